//! The installer: a thread that replaces whole partitions in the engine, which can take seconds.
//!
//! Neither the raft worker nor an executor waits for it. The worker
//! [suspends](crate::raft::suspension) the group, its executor drops the state machine, and only
//! then does the installer get the job. So nothing reads or writes the partitions meanwhile.
//!
//! | job | the partitions then have |
//! |---|---|
//! | install a snapshot | its rows |
//! | discard outdated data, to make room for a snapshot | only their records |
//! | reclaim the space of partitions that are deleted | nothing |
//!
//! Each job is one [`Engine::install`], which a crash cannot divide.

use std::collections::{BTreeSet, VecDeque};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use flin_data::keys::{GroupState, PartitionState, group_key, group_range, partition_range};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Engine, KeyRange, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::mutex::lock;

use crate::error::{Fatal, Result};
use crate::handover::local::LocalOwnership;
use crate::snapshot::stage_name;

/// The stage of the jobs that install no snapshot.
const OWN_STAGE: &str = "installer";

/// What takes the place of a group's state.
pub(crate) enum NewState {
    /// The staged snapshot, whose partitions are reserved for the group.
    Snapshot(BTreeSet<PartitionId>),
    /// No data, until a snapshot comes that has this entry.
    Discarded((LogIndex, Term)),
}

/// Replaces the state of a suspended group, and returns the new record of the group.
pub(crate) struct Replacement {
    pub(crate) group: GroupId,
    pub(crate) by: NewState,
    pub(crate) done: SyncSender<GroupState>,
}

/// What waits for the installer: at most one replacement for each group.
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

    /// Has the space of the deleted partitions freed.
    pub(crate) fn request_reclaim(&self) {
        self.change(|content| content.is_reclaim_due = true);
    }

    /// The worker has ended. The jobs that have not begun are dropped, as by a crash.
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

    /// Waits for a job. Returns false once the worker has ended.
    fn wait(&self) -> bool {
        let content =
            self.changed.wait_while(lock(&self.content), |it| !it.is_closed && !it.has_work());
        !content.unwrap_or_else(PoisonError::into_inner).is_closed
    }
}

impl Content {
    fn has_work(&self) -> bool {
        self.is_reclaim_due || !self.replacements.is_empty()
    }
}

/// The state of the thread.
pub(crate) struct Installer {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) ownership: Arc<LocalOwnership>,
    pub(crate) queue: Arc<InstallerQueue>,
    pub(crate) wake_worker: Box<dyn Fn() + Send>,
}

impl Installer {
    /// Runs until the worker has ended, or until a failure that stops the node.
    pub(crate) fn run(self) -> Result<()> {
        while self.queue.wait() {
            self.turn()?;
        }
        Ok(())
    }

    /// Does one job, if there is one.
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
        self.engine.install(&stage_name(group), &ranges_of(group, partitions))?;
        let state = self.load(group)?;

        let mut table = self.ownership.lock();
        let mut batch = WriteBatch::default();
        table.groups.insert(group, state.ownership.clone());
        table.reserved.remove(&group);
        table.collect_garbage(&*self.engine, &mut batch)?;
        self.engine.write_at_once(batch)?;
        Ok(state)
    }

    /// The group keeps its partitions with their records, so no other replica can bring them back
    /// in an earlier state. Frozen ones stay whole, because another replica may be about to take
    /// them over.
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

        self.engine.install(OWN_STAGE, &ranges_of(group, &state.ownership.partitions))?;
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

/// The ranges of a group's state, in their order.
fn ranges_of(group: GroupId, partitions: &BTreeSet<PartitionId>) -> Vec<KeyRange> {
    partitions.iter().copied().map(partition_range).chain([group_range(group)]).collect()
}
