//! What an executor is told: tasks by the raft worker, and requests by clients.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use flin_data::keys::GroupState;
use flin_data::operation::{Read, Write};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::log::Entry;
use tokio::sync::oneshot;

use crate::executor::job::SubmittedJob;
use crate::installer::Replacement;
use crate::read::lease::Lease;
use crate::routing::requests::{ReplySender, RequestError};

/// Who waits for a change of the meta state.
pub(crate) type ChangeSender = oneshot::Sender<Result<(), RequestError>>;

/// A task from the raft worker. Those of a group are run in their order.
pub(crate) enum Task {
    /// Apply committed entries, the next ones of their group. Only the meta group has `waiters`.
    Commit { group: GroupId, entries: Vec<Entry>, waiters: Vec<(LogIndex, Vec<ChangeSender>)> },
    /// Try again to apply a step of a hand-over that had to wait.
    Resume { group: GroupId },
    /// Answer reads once the group has applied `index`.
    Read { group: GroupId, index: LogIndex, batches: Vec<Reads>, is_leader: bool },
    /// Begin to execute requests.
    Permit { group: GroupId, permit: Permit },
    /// Stop executing requests. No entry after `proposed` is in the log, and their requests end in
    /// `error`. This comes before the commit of any entry that has taken the place of one of the
    /// executor's.
    Revoke { group: GroupId, proposed: LogIndex, error: RequestError },
    /// Stop applying the entries of a group, and have the installer replace its state.
    Replace(Replacement),
    /// Begin to apply entries of a group whose replica was just created here, or whose state was
    /// replaced.
    AddGroup { group: GroupId, state: Box<GroupState>, lease: Arc<Lease> },
    /// Delete the state of a group whose replica was removed from this node.
    RemoveGroup { group: GroupId, done: SyncSender<()> },
    /// Look for expired keys in groups that are led here, plan their eviction, and estimate sizes.
    Sweep { groups: Vec<GroupId>, with_upkeep: bool },
}

impl Task {
    /// The group that it is about, unless there are several.
    pub(super) fn group(&self) -> Option<GroupId> {
        match self {
            Task::Commit { group, .. }
            | Task::Resume { group }
            | Task::Read { group, .. }
            | Task::Permit { group, .. }
            | Task::Revoke { group, .. }
            | Task::Replace(Replacement { group, .. })
            | Task::AddGroup { group, .. }
            | Task::RemoveGroup { group, .. } => Some(*group),
            Task::Sweep { .. } => None,
        }
    }
}

/// Reads of one partition, to be answered at one moment.
pub(crate) struct Reads {
    pub(crate) partition: PartitionId,
    pub(crate) reads: Vec<Read>,
    pub(crate) answer: ReplySender,
}

/// Allows an executor to make the next entries of a group that this node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Permit {
    /// Unique among the permits of this process.
    pub(crate) id: u64,
    pub(crate) term: Term,
    /// The last entry of the log. The executor begins once it has applied that.
    pub(crate) after: LogIndex,
}

/// A request to the leader of a partition.
pub(crate) enum Request {
    /// Writes that go into one entry.
    Writes { partition: PartitionId, writes: Vec<Write>, answer: ReplySender },
    /// The requests of one client, which run in their order.
    Job(SubmittedJob),
}

impl Request {
    /// The partition of its first key.
    pub(crate) fn partition(&self) -> PartitionId {
        match self {
            Request::Writes { partition, .. } => *partition,
            Request::Job(submitted) => submitted.partition,
        }
    }

    /// Ends a request that was not executed.
    pub(crate) fn fail(self, error: &RequestError) {
        match self {
            Request::Writes { answer, .. } => drop(answer.send(Err(error.clone()))),
            Request::Job(submitted) => submitted.end(Err(error.clone())),
        }
    }

    /// Whether its sender has stopped waiting.
    pub(crate) fn is_abandoned(&self) -> bool {
        match self {
            Request::Writes { answer, .. } => answer.is_closed(),
            Request::Job(submitted) => submitted.answer.is_closed(),
        }
    }
}
