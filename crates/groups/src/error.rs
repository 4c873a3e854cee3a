//! Failures after which a node must stop, and why a replica could not be restored or created.

use flin_replica::StepError;
use flin_storage::engine::EngineError;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, ReplicaId};
use flin_storage::log::LogError;

/// The result of work whose failure stops the node.
pub(crate) type Result<T, E = Fatal> = std::result::Result<T, E>;

/// A failure that stops the node: it can no longer keep what it has acknowledged, or cannot know
/// whether it does.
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
    #[error("raft of group {group} failed")]
    Replica { group: GroupId, source: flin_replica::Error },
    /// The log no longer contains entries that this node had acknowledged.
    #[error("the log of group {group} lost what it had acknowledged; the disk cannot be trusted")]
    LostLog {
        /// The group.
        group: GroupId,
        /// What the leader has committed, and where the log ends.
        source: StepError,
    },
    /// The node has confirmed the freeze of a partition that it no longer has, as after a rollback
    /// of its disk. The replica could never apply the take-over.
    #[error("group {group} takes over partition {partition}, which this disk has lost")]
    LostPartition { group: GroupId, partition: PartitionId },
    /// Raft has accepted a snapshot whose content the engine does not have, which is a bug.
    #[error("the snapshot of group {group} was accepted before it was staged")]
    SnapshotNotStaged { group: GroupId },
    /// A replica could not be restored or created.
    #[error("host a group")]
    Host(#[from] HostError),
    /// An executor or the installer stopped first; its own result has the cause.
    #[error("the executor ended")]
    ExecutorGone,
    /// A thread has met a bug.
    #[error("the {0} thread panicked")]
    Panicked(&'static str),
    /// A committed entry cannot be read: a newer version wrote it, or it is damaged.
    #[error("entry {index} of group {group} cannot be applied: {what}")]
    Entry { group: GroupId, index: LogIndex, what: String },
}

/// Why a replica could not be restored or created on this node.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum HostError {
    /// The log has a replica of the group, the engine has no state of it.
    #[error("the log hosts replica {replica} of group {group}, but its state is gone")]
    StateMissing { group: GroupId, replica: ReplicaId },
    /// Log and state do not fit together.
    #[error("restore group {group}")]
    Replica { group: GroupId, source: flin_replica::Error },
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// The log failed.
    #[error("the log failed")]
    Log(#[from] LogError),
}
