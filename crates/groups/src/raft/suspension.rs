//! Suspends a group while the executor installs its snapshot or deletes its state.
//!
//! Both may wait for the disk for longer than an election timeout, so the worker goes on with the other groups. A
//! suspended group gets no ticks, its messages are dropped, and no new replica of it is created on this node.

use std::mem;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use flin_data::keys::GroupState;
use flin_replica::{Message, Ready};
use flin_storage::ids::GroupId;
use tokio::sync::oneshot;
use tracing::info;

use crate::error::Fatal;
use crate::executor::task::Task;
use crate::raft::group::{Installation, Suspended};
use crate::raft::pending::UNKNOWN_AFTER_SNAPSHOT;
use crate::raft::worker::Worker;
use crate::routing::requests::RequestError;
use crate::snapshot::{SnapshotContent, stage_name};

impl Worker {
    /// Gives raft the message of a snapshot whose content is staged in the engine. Raft may ignore it, for
    /// example when the log has caught up meanwhile. The group gets no other snapshot before `done`.
    pub(crate) fn step_snapshot(
        &mut self,
        message: Message,
        content: &SnapshotContent,
        done: oneshot::Sender<()>,
    ) -> Result<(), Fatal> {
        let group = message.group;
        if self.groups.contains_key(&group)
            && !self.ownership.lock().reserve(&*self.deps.engine, group, &content.partitions)?
        {
            info!(%group, "ignored a snapshot: another replica of this node has some of its partitions");
        } else if let Some(hosted) = self.groups.get_mut(&group) {
            self.staged.insert(group, content.partitions.keys().copied().collect());
            if let Err(error) = hosted.replica.step(message) {
                info!(%group, %error, "ignored a snapshot");
            }
            self.dirty.insert(group);
            self.round()?;
        }
        if let Some(Suspended::Installing(installation)) = self.suspended.get_mut(&group) {
            installation.done = Some(done);
        } else {
            self.staged.remove(&group);
            self.ownership.lock().reserved.remove(&group);
            self.deps.engine.discard_stage(&stage_name(group))?;
            let _ = done.send(());
        }
        Ok(())
    }

    /// Begins to replace a group's state by the staged snapshot, first in the engine and then in the log. After a crash
    /// between the two the engine is ahead of the log, which [`flin_replica::repair_log`] mends at start.
    pub(crate) fn begin_install(&mut self, group: GroupId, ready: Ready) -> Result<(), Fatal> {
        let Some(hosted) = self.groups.remove(&group) else { return Ok(()) };
        hosted.lease.invalidate();
        let (done, installed) = sync_channel(1);
        let installation = Installation { hosted, ready, installed, done: None };
        self.suspended.insert(group, Suspended::Installing(Box::new(installation)));
        let partitions = self.staged.remove(&group).unwrap_or_default();
        self.executors.push(group, Task::InstallSnapshot { group, partitions, done })
    }

    /// Begins to delete the state of a group whose replica was removed.
    pub(crate) fn begin_deletion(&mut self, group: GroupId) -> Result<(), Fatal> {
        let (done, deleted) = sync_channel(1);
        self.suspended.insert(group, Suspended::Deleting(deleted));
        self.executors.push(group, Task::RemoveGroup { group, done })
    }

    /// Ends the suspension of the groups that the executor is done with.
    pub(crate) fn resume_groups(&mut self) -> Result<(), Fatal> {
        let before = self.suspended.len();
        for (group, suspended) in mem::take(&mut self.suspended) {
            match suspended {
                Suspended::Installing(installation) => match poll(&installation.installed)? {
                    Some(state) => self.finish_install(group, *installation, &state)?,
                    None => drop(self.suspended.insert(group, Suspended::Installing(installation))),
                },
                Suspended::Deleting(deleted) if poll(&deleted)?.is_some() => {}
                deleting => drop(self.suspended.insert(group, deleting)),
            }
        }
        if self.suspended.len() < before { self.sync_placement() } else { Ok(()) }
    }

    fn finish_install(
        &mut self,
        group: GroupId,
        installation: Installation,
        state: &GroupState,
    ) -> Result<(), Fatal> {
        let Installation { mut hosted, ready, done, .. } = installation;
        let head = ready.snapshot.as_ref().expect("an installation begins with a snapshot");
        if (state.applied, state.applied_term) != (head.index, head.term) {
            let what =
                format!("the staged snapshot is of {}, raft took {}", state.applied, head.index);
            return Err(Fatal::Entry { group, index: head.index, what });
        }
        info!(%group, index = %state.applied, "installed a snapshot");
        self.deps.metrics.snapshots_installed.inc();
        hosted.set_applied(state.applied);
        hosted.configuration = state.configuration.clone();
        hosted.set_ownership(state.applied, state.ownership.clone());
        hosted.preferred_leader =
            self.cluster.as_ref().and_then(|cluster| cluster.preferred_replica(group));
        for answer in hosted.pending.skip(state.applied) {
            let _ = answer.send(Err(RequestError::Unknown(UNKNOWN_AFTER_SNAPSHOT.into())));
        }
        self.groups.insert(group, hosted);
        self.finish_round(vec![(group, ready)])?;
        if let Some(done) = done {
            let _ = done.send(());
        }
        Ok(())
    }
}

fn poll<T>(result: &Receiver<T>) -> Result<Option<T>, Fatal> {
    match result.try_recv() {
        Ok(result) => Ok(Some(result)),
        Err(TryRecvError::Empty) => Ok(None),
        Err(TryRecvError::Disconnected) => Err(Fatal::ExecutorGone),
    }
}
