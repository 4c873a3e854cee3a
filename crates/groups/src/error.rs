//! Errors that force a node to stop, and errors from restoring or creating a replica.

use flin_replica::StepError;
use flin_storage::engine::EngineError;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, ReplicaId};
use flin_storage::log::LogError;

/// The result of an operation whose failure stops the node.
pub(crate) type Result<T, E = Fatal> = std::result::Result<T, E>;

/// A failure that stops the node, because the node can no longer guarantee that it retains the
/// writes it has acknowledged.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum Fatal {
    /// The log failed.
    #[error("the log failed")]
    Log(#[from] LogError),
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// A replica failed.
    #[error("Raft failed in group {group}")]
    Replica { group: GroupId, source: flin_replica::Error },
    /// The log no longer contains entries that this node had acknowledged.
    #[error("the log of group {group} lost acknowledged entries; the disk cannot be trusted")]
    LostLog {
        /// The group.
        group: GroupId,
        /// The underlying error, which gives the leader's commit index and the end of the local
        /// log.
        source: StepError,
    },
    /// The node confirmed the freeze of a partition that it no longer has, for example because its
    /// disk was rolled back. The replica would never be able to apply the takeover.
    #[error("group {group} is taking over partition {partition}, which this disk has lost")]
    LostPartition { group: GroupId, partition: PartitionId },
    /// Raft accepted a snapshot whose content is not staged in the engine. This is a bug.
    #[error("the snapshot of group {group} was accepted before it was staged")]
    SnapshotNotStaged { group: GroupId },
    /// A replica could not be restored or created.
    #[error("failed to host a group")]
    Host(#[from] HostError),
    /// An executor or the installer stopped first. Its own result contains the cause.
    #[error("the executor stopped")]
    ExecutorGone,
    /// A thread panicked because of a bug.
    #[error("the {0} thread panicked")]
    Panicked(&'static str),
    /// A committed entry cannot be read, because it is corrupted or was written by a newer version.
    #[error("entry {index} of group {group} cannot be applied: {what}")]
    Entry { group: GroupId, index: LogIndex, what: String },
}

/// The reason why a replica could not be restored or created on this node.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum HostError {
    /// The log lists a replica of the group, but the engine has no state for it.
    #[error("the log hosts replica {replica} of group {group}, but its state is missing")]
    StateMissing { group: GroupId, replica: ReplicaId },
    /// The log and the state are inconsistent.
    #[error("failed to restore group {group}")]
    Replica { group: GroupId, source: flin_replica::Error },
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// The log failed.
    #[error("the log failed")]
    Log(#[from] LogError),
}
