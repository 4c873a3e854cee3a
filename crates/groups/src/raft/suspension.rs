//! Suspends a group while the [installer](crate::installer) replaces its state or the executor
//! deletes it.
//!
//! Either operation may wait on the disk for longer than an election timeout, so the worker
//! continues with the other groups in the meantime. A suspended group receives no ticks, its
//! messages are dropped, and no new replica of it is created on this node.

use std::mem;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use flin_data::keys::GroupState;
use flin_replica::{Message, Ready};
use flin_storage::ids::GroupId;
use flin_storage::log::GroupRecord;
use tokio::sync::oneshot;
use tracing::{info, warn};

use crate::error::{Fatal, Result};
use crate::executor::task::Task;
use crate::installer::{NewState, Replacement};
use crate::membership::hosting::start_replica;
use crate::raft::group::{Installation, RaftGroup, Suspended};
use crate::raft::pending::UNKNOWN_AFTER_SNAPSHOT;
use crate::raft::worker::Worker;
use crate::routing::requests::RequestError;
use crate::snapshot::SnapshotContent;

impl Worker {
    /// Passes Raft the message for a snapshot whose content is staged in the engine. Raft may
    /// ignore the snapshot, for example if the log has caught up in the meantime. The group
    /// receives no other snapshot until `done` is signaled.
    pub(crate) fn step_snapshot(
        &mut self,
        message: Message,
        content: &SnapshotContent,
        done: oneshot::Sender<()>,
    ) -> Result<()> {
        let group = message.group;
        let engine = &*self.deps.engine;
        if self.groups.contains_key(&group)
            && !self.shared.ownership.lock().reserve(engine, group, &content.partitions)?
        {
            info!(
                %group,
                "ignored a snapshot: another replica on this node holds some of its partitions"
            );
        } else if let Some(hosted) = self.groups.get_mut(&group) {
            self.staged.insert(group, content.partitions.keys().copied().collect());
            if let Err(error) = hosted.replica.step(message) {
                info!(%group, %error, "ignored a snapshot");
            }
            self.dirty.insert(group);
            self.round()?;
        }

        // If Raft accepted the snapshot, the group is suspended. Otherwise, release the partitions.
        if let Some(Suspended::Installing(installation)) = self.suspended.get_mut(&group) {
            installation.done = Some(done);
        } else {
            self.staged.remove(&group);
            self.shared.ownership.lock().reserved.remove(&group);
            let _ = done.send(());
        }
        Ok(())
    }

    /// Starts replacing a group's state with the staged snapshot, first in the engine and then in
    /// the log. A crash between the two leaves the engine ahead of the log, which
    /// [`flin_replica::repair_log`] fixes at startup.
    pub(crate) fn begin_install(&mut self, group: GroupId, ready: Ready) -> Result<()> {
        let partitions = self.staged.remove(&group).ok_or(Fatal::SnapshotNotStaged { group })?;
        self.begin_replacement(group, NewState::Snapshot(partitions), Some(ready), None)
    }

    /// Discards the data of a replica that needs the snapshot announced by `message`. A majority
    /// that excludes this replica has committed the snapshot, so the snapshot contains everything
    /// in the discarded data. The log and the vote are kept.
    pub(crate) fn discard_data_for_snapshot(
        &mut self,
        message: &Message,
        done: oneshot::Sender<()>,
    ) -> Result<()> {
        let group = message.group;
        if !self.deps.cluster_view.has_served_level() {
            return Ok(());
        }

        let hosted = self.groups.get(&group);
        let Some(needed) = hosted.and_then(|hosted| hosted.replica.missing_snapshot(message))
        else {
            return Ok(());
        };

        let state = GroupState::load(&*self.deps.engine, group)?;
        if !state.is_some_and(|state| state.is_separate && state.needed_snapshot.is_none()) {
            return Ok(());
        }

        warn!(
            %group,
            "discarding a replica's outdated data: the disk has no space for both that data and a \
             snapshot"
        );
        self.begin_replacement(group, NewState::Discarded(needed), None, Some(done))
    }

    fn begin_replacement(
        &mut self,
        group: GroupId,
        by: NewState,
        ready: Option<Ready>,
        done: Option<oneshot::Sender<()>>,
    ) -> Result<()> {
        let Some(mut hosted) = self.groups.remove(&group) else { return Ok(()) };
        hosted.lease.invalidate();
        hosted.recipients.clear();
        let (finished, installed) = sync_channel(1);
        let installation = Installation { hosted, ready, installed, done };
        self.suspended.insert(group, Suspended::Installing(Box::new(installation)));
        self.shared.executors.push(group, Task::Replace(Replacement { group, by, done: finished }))
    }

    /// Starts deleting the state of a group whose replica was removed.
    pub(crate) fn begin_deletion(&mut self, group: GroupId) -> Result<()> {
        let record = self.deps.log.groups().into_iter().find(|(id, _)| *id == group);
        assert!(
            matches!(record, Some((_, GroupRecord::Removed(_)))),
            "a replica must leave a tombstone before its state is deleted"
        );

        let (done, deleted) = sync_channel(1);
        self.suspended.insert(group, Suspended::Deleting(deleted));
        self.shared.executors.push(group, Task::RemoveGroup { group, done })
    }

    /// Resumes the suspended groups whose state has been replaced or deleted.
    pub(crate) fn resume_groups(&mut self) -> Result<()> {
        let before = self.suspended.len();
        for (group, suspended) in mem::take(&mut self.suspended) {
            match suspended {
                Suspended::Installing(installation) => match poll(&installation.installed)? {
                    Some(state) => self.finish_replacement(*installation, state)?,
                    None => drop(self.suspended.insert(group, Suspended::Installing(installation))),
                },
                Suspended::Deleting(deleted) if poll(&deleted)?.is_some() => {}
                deleting => drop(self.suspended.insert(group, deleting)),
            }
        }
        if self.suspended.len() < before { self.sync_placement() } else { Ok(()) }
    }

    fn finish_replacement(&mut self, installation: Installation, state: GroupState) -> Result<()> {
        let Installation { hosted, ready, done, .. } = installation;
        if let Some(ready) = ready {
            self.finish_install(hosted, ready, state)?;
        } else {
            // The replica's data was discarded, so restart it as the node would at startup.
            let restarted = start_replica(&self.deps, hosted.replica.group(), hosted.id, &state)?;
            hosted.fail_requests(&RequestError::NotLeader { leader: None });
            self.host(restarted, state)?;
        }
        if let Some(done) = done {
            let _ = done.send(());
        }
        Ok(())
    }

    fn finish_install(
        &mut self,
        mut hosted: RaftGroup,
        ready: Ready,
        state: GroupState,
    ) -> Result<()> {
        let group = hosted.replica.group();
        let head = ready.snapshot.as_ref().expect("an installation begins with a snapshot");
        if (state.applied, state.applied_term) != (head.index, head.term) {
            let what = format!(
                "the staged snapshot is of {}, but Raft accepted {}",
                state.applied, head.index
            );
            return Err(Fatal::Entry { group, index: head.index, what });
        }
        if state.configuration != head.configuration {
            let what = "the staged snapshot has other members than Raft accepted".to_owned();
            return Err(Fatal::Entry { group, index: head.index, what });
        }

        info!(%group, index = %state.applied, "installed a snapshot");
        self.deps.metrics.snapshots_installed.inc();
        hosted.set_applied(state.applied);
        hosted.configuration = state.configuration.clone();
        hosted.set_ownership(state.applied, state.ownership.clone());

        // The snapshot does not reveal whether the proposals that it covers took effect.
        for answer in hosted.pending.skip(state.applied) {
            let _ = answer.send(Err(RequestError::Unknown(UNKNOWN_AFTER_SNAPSHOT.into())));
        }

        self.host(hosted, state)?;
        self.finish_round(vec![(group, ready)])
    }
}

fn poll<T>(result: &Receiver<T>) -> Result<Option<T>> {
    match result.try_recv() {
        Ok(result) => Ok(Some(result)),
        Err(TryRecvError::Empty) => Ok(None),
        Err(TryRecvError::Disconnected) => Err(Fatal::ExecutorGone),
    }
}
