//! The installer is a thread that replaces whole partitions in the engine, which can take seconds.
//!
//! Neither the Raft worker nor an executor waits for it. The worker first
//! [suspends](crate::raft::suspension) the group, then the group's executor drops the state
//! machine, and only then does the installer receive the job. As a result, nothing reads or writes
//! the partitions while the job runs.
//!
//! | job | contents of the partitions afterwards |
//! |---|---|
//! | install a snapshot | the snapshot's rows |
//! | discard outdated data to free space for a snapshot | only the partition records |
//! | reclaim the space of deleted partitions | nothing |
//!
//! Each job is a single call to [`Engine::install`], which is atomic even across a crash.

use std::collections::{BTreeSet, VecDeque};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use flin_data::keys::{GroupState, PartitionState, group_key, group_range, partition_range};
use flin_storage::engine::{Engine, KeyRange, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

use crate::error::{Fatal, Result};
use crate::handover::local::LocalOwnership;
use crate::snapshot::stage_name;

/// The name of the stage used by jobs that do not install a snapshot.
const OWN_STAGE: &str = "installer";

/// The state that replaces a group's current state.
pub(crate) enum NewState {
    /// The staged snapshot, whose partitions are reserved for the group.
    Snapshot(BTreeSet<PartitionId>),
    /// An empty state, which the group keeps until a snapshot that includes this entry arrives.
    Discarded((LogIndex, Term)),
}

/// A request to replace the state of a suspended group. The group's new record is sent to `done`.
pub(crate) struct Replacement {
    pub(crate) group: GroupId,
    pub(crate) by: NewState,
    pub(crate) done: SyncSender<GroupState>,
}

/// The installer's job queue. It holds at most one replacement per group.
#[derive(Default)]
pub(crate) struct InstallerQueue {
    content: Mutex<Content>,
    changed: Condvar,
}

#[derive(Default)]
struct Content {
    replacements: VecDeque<Replacement>,
    is_reclaim_due: bool,
    is_closed: bool,
}

impl InstallerQueue {
    pub(crate) fn push(&self, replacement: Replacement) {
        self.change(|content| content.replacements.push_back(replacement));
    }

    /// Asks the installer to free the space of deleted partitions.
    pub(crate) fn request_reclaim(&self) {
        self.change(|content| content.is_reclaim_due = true);
    }

    /// Closes the queue after the worker has stopped. Jobs that have not started are dropped, as
    /// they would be in a crash.
    pub(crate) fn close(&self) {
        self.change(|content| content.is_closed = true);
    }

    pub(crate) fn has_work(&self) -> bool {
        lock(&self.content).has_work()
    }

    fn change(&self, change: impl FnOnce(&mut Content)) {
        change(&mut lock(&self.content));
        self.changed.notify_one();
    }

    /// Waits for a job. Returns false once the worker has stopped.
    fn wait(&self) -> bool {
        let content = self
            .changed
            .wait_while(lock(&self.content), |state| !state.is_closed && !state.has_work());
        !content.unwrap_or_else(PoisonError::into_inner).is_closed
    }
}

impl Content {
    fn has_work(&self) -> bool {
        self.is_reclaim_due || !self.replacements.is_empty()
    }
}

/// The state of the installer thread.
pub(crate) struct Installer {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) ownership: Arc<LocalOwnership>,
    pub(crate) queue: Arc<InstallerQueue>,
    pub(crate) wake_worker: Box<dyn Fn() + Send>,
}

impl Installer {
    /// Runs jobs until the worker stops or a fatal error occurs.
    pub(crate) fn run(self) -> Result<()> {
        while self.queue.wait() {
            self.turn()?;
        }
        Ok(())
    }

    /// Runs the next job, if there is one.
    pub(crate) fn turn(&self) -> Result<()> {
        let mut content = lock(&self.queue.content);
        let Some(Replacement { group, by, done }) = content.replacements.pop_front() else {
            let is_due = std::mem::take(&mut content.is_reclaim_due);
            drop(content);
            return if is_due { self.reclaim() } else { Ok(()) };
        };
        drop(content);

        let state = match by {
            NewState::Snapshot(partitions) => self.install(group, &partitions)?,
            NewState::Discarded(needed) => self.discard(group, needed)?,
        };
        let _ = done.send(state);
        (self.wake_worker)();
        Ok(())
    }

    fn install(&self, group: GroupId, partitions: &BTreeSet<PartitionId>) -> Result<GroupState> {
        let table = self.ownership.lock();
        assert!(
            partitions.iter().all(|partition| table.is_free(*partition, group)),
            "a snapshot must not replace a partition that another replica owns"
        );
        drop(table);

        self.engine.install(&stage_name(group), &state_ranges(group, partitions))?;
        let state = self.load(group)?;

        let mut table = self.ownership.lock();
        let mut batch = WriteBatch::default();
        table.groups.insert(group, state.ownership.clone());
        table.reserved.remove(&group);
        table.collect_garbage(&*self.engine, &mut batch)?;
        self.engine.write_unthrottled(batch)?;
        Ok(state)
    }

    /// Discards a group's data but keeps its partitions and their records, so that no other replica
    /// can restore the partitions to an earlier state. Frozen partitions are left intact, because
    /// another replica may be about to take them over.
    fn discard(&self, group: GroupId, needed: (LogIndex, Term)) -> Result<GroupState> {
        let needed_snapshot = Some(needed).filter(|_| !is_active(Bug::ForgetDiscard));
        let state = GroupState { needed_snapshot, ..self.load(group)? };

        let mut stage = self.engine.stage(OWN_STAGE)?;
        for key in state.ownership.partitions.iter().copied().map(PartitionState::key) {
            if let Some(record) = self.engine.get(&key)? {
                stage.put(&key, &record)?;
            }
        }
        stage.put(&group_key(group), &state.encode())?;
        stage.finish()?;

        self.engine.install(OWN_STAGE, &state_ranges(group, &state.ownership.partitions))?;
        Ok(state)
    }

    fn reclaim(&self) -> Result<()> {
        let partitions = self.ownership.lock().begin_reclaim(&*self.engine)?;
        if partitions.is_empty() {
            return Ok(());
        }
        self.engine.stage(OWN_STAGE)?.finish()?;
        self.engine
            .install(OWN_STAGE, &partitions.into_iter().map(partition_range).collect::<Vec<_>>())?;
        self.ownership.lock().reclaiming.clear();
        Ok(())
    }

    fn load(&self, group: GroupId) -> Result<GroupState> {
        let what = || "the record of the group is missing".to_owned();
        let state = GroupState::load(&*self.engine, group)?;
        state.ok_or_else(|| Fatal::Entry { group, index: LogIndex(0), what: what() })
    }
}

/// Returns the key ranges that make up a group's state, in key order.
fn state_ranges(group: GroupId, partitions: &BTreeSet<PartitionId>) -> Vec<KeyRange> {
    partitions.iter().copied().map(partition_range).chain([group_range(group)]).collect()
}
