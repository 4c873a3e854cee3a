//! An executor's inputs: tasks from the Raft worker and requests from clients.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use flin_data::keys::GroupState;
use flin_data::operation::{Read, Write};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::log::Entry;
use tokio::sync::oneshot;

use crate::executor::batch::SubmittedBatch;
use crate::installer::Replacement;
use crate::read::lease::Lease;
use crate::routing::requests::{ReplySender, RequestError};

/// The channel that receives the outcome of a change to the meta state.
pub(crate) type ChangeSender = oneshot::Sender<Result<(), RequestError>>;

/// A task from the Raft worker. Each group's tasks run in order.
pub(crate) enum Task {
    /// Apply the group's next committed entries. Only the meta group has `waiters`.
    Commit { group: GroupId, entries: Vec<Entry>, waiters: Vec<(LogIndex, Vec<ChangeSender>)> },
    /// Retry a handover step that had to wait.
    Resume { group: GroupId },
    /// Serve reads once the group has applied `index`. `led_in` is the term in which this replica
    /// was confirmed as the leader, or `None` for reads that may be stale.
    Read { group: GroupId, index: LogIndex, batches: Vec<Reads>, led_in: Option<Term> },
    /// Start executing requests.
    Permit { group: GroupId, permit: Permit },
    /// Stop executing requests. The entries after `proposed` never reached the log, so their
    /// requests fail with `error`. This task always precedes the commit of any entry that replaced
    /// one of the executor's entries.
    Revoke { group: GroupId, proposed: LogIndex, error: RequestError },
    /// Stop applying a group's entries, and have the installer replace its state.
    Replace(Replacement),
    /// Start applying the entries of a group whose replica was just created on this node, or whose
    /// state was replaced.
    AddGroup { group: GroupId, state: Box<GroupState>, lease: Arc<Lease> },
    /// Stop applying the entries of a group whose replica has left it, and serving its partitions.
    /// If the group is dissolved, also release the partitions that the replica has frozen.
    RetireGroup { group: GroupId, is_dissolved: bool },
    /// Delete the state of a group whose replica was removed from this node.
    RemoveGroup { group: GroupId, done: SyncSender<()> },
    /// Look for expired keys in groups that this node leads, plan their evictions, and estimate
    /// their sizes.
    Sweep { groups: Vec<GroupId>, with_upkeep: bool },
}

impl Task {
    /// Returns the task's group, or `None` if the task covers several groups.
    pub(super) fn group(&self) -> Option<GroupId> {
        match self {
            Task::Commit { group, .. }
            | Task::Resume { group }
            | Task::Read { group, .. }
            | Task::Permit { group, .. }
            | Task::Revoke { group, .. }
            | Task::Replace(Replacement { group, .. })
            | Task::AddGroup { group, .. }
            | Task::RetireGroup { group, .. }
            | Task::RemoveGroup { group, .. } => Some(*group),
            Task::Sweep { .. } => None,
        }
    }
}

/// A batch of reads from one partition, which must all see the same state.
pub(crate) struct Reads {
    pub(crate) partition: PartitionId,
    pub(crate) reads: Vec<Read>,
    pub(crate) answer: ReplySender,
}

/// The permission for an executor to create the next entries of a group that this node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Permit {
    /// An id that is unique among the permits in this process.
    pub(crate) id: u64,
    pub(crate) term: Term,
    /// The index of the last entry in the log. The executor starts once it has applied that entry.
    pub(crate) after: LogIndex,
}

/// A request to the leader of a partition.
pub(crate) enum Request {
    /// Writes that go into one entry.
    Writes { partition: PartitionId, writes: Vec<Write>, answer: ReplySender },
    /// A batch of one client's requests, which run in order.
    Batch(SubmittedBatch),
}

impl Request {
    /// Returns the partition of the request's first key.
    pub(crate) fn partition(&self) -> PartitionId {
        match self {
            Request::Writes { partition, .. } => *partition,
            Request::Batch(submitted) => submitted.partition,
        }
    }

    /// Fails a request that has not been executed.
    pub(crate) fn fail(self, error: &RequestError) {
        match self {
            Request::Writes { answer, .. } => drop(answer.send(Err(error.clone()))),
            Request::Batch(submitted) => submitted.end(Err(error.clone())),
        }
    }

    /// Returns whether the request's sender has stopped waiting.
    pub(crate) fn is_abandoned(&self) -> bool {
        match self {
            Request::Writes { answer, .. } => answer.is_closed(),
            Request::Batch(submitted) => submitted.answer.is_closed(),
        }
    }
}
