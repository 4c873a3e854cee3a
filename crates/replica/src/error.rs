//! The crate's errors, classified by what the caller can do about them.

use std::sync::Arc;

use flin_storage::ids::{GroupId, LogIndex, ReplicaId};
use flin_storage::log::LogError;
use flin_storage::membership::ImpossibleChange;

/// The replica cannot start or cannot continue, and the node has to stop.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// The options contradict each other.
    #[error("invalid options for group {group}: {what}")]
    Options { group: GroupId, what: String },
    /// The configuration breaks Raft's rules.
    #[error("invalid configuration for group {group}: {what}")]
    Configuration { group: GroupId, what: String },
    /// The log has no such replica, or has only a tombstone for it. A removed replica never comes
    /// back.
    #[error("the log does not host replica {replica} of group {group}")]
    NotHosted { group: GroupId, replica: ReplicaId },
    /// Entries are missing between the applied state and the start of the log.
    #[error("group {group}: the log begins at {first}, but the state ends at {applied}")]
    StateBehindLog {
        /// The group.
        group: GroupId,
        /// The last index applied to the durable state.
        applied: LogIndex,
        /// The first index of the log.
        first: LogIndex,
    },
    /// The log ends before the last index that is known to be committed. It has lost entries, so
    /// the replica must not vote. After an interrupted snapshot installation, [`crate::repair_log`]
    /// has to be called first.
    #[error("group {group}: the log ends at {last}, but {known} was committed")]
    LogBehindState { group: GroupId, known: LogIndex, last: LogIndex },
    /// The log could not be read. Any output that Raft has produced since the failure is discarded.
    #[error("failed to read the log of group {group}")]
    Log { group: GroupId, source: Arc<LogError> },
}

/// The reason why some bytes are not a valid message in this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The message has a different version.
    #[error("the message has envelope version {found}, but this node supports version {known}")]
    Version {
        /// The version in the message.
        found: u8,
        /// The version that this code writes and reads.
        known: u8,
    },
    /// The message cannot be decoded.
    #[error("undecodable message: {0}")]
    Undecodable(String),
    /// No correct replica would send this message.
    #[error("impossible message: {0}")]
    Impossible(&'static str),
    /// A configuration change cannot be decoded.
    #[error("malformed configuration change: {0}")]
    Change(String),
}

/// The reason why a message was dropped. Raft tolerates lost messages, so the reason is only used
/// for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum StepError {
    /// The message is for another group.
    #[error("the message is for group {found}, but this is group {own}")]
    WrongGroup { found: GroupId, own: GroupId },
    /// The message is for another replica. Either the replica on this node was replaced, or the
    /// sender has an outdated configuration.
    #[error("the message is for replica {found}, but this is replica {own}")]
    WrongReplica { found: ReplicaId, own: ReplicaId },
    /// The sender is not in the configuration. Either it was removed, or the message is an
    /// unsolicited response.
    #[error("message from replica {0}, which is not in the configuration")]
    NotMember(ReplicaId),
    /// The message is not valid in this version.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The message has a type that Raft only uses locally. This includes proposals and leadership
    /// transfers, because Flin does not use Raft to forward them.
    #[error("messages of kind {0} are not accepted from peers")]
    LocalMessage(&'static str),
    /// A vote request arrived while a leader may still hold a lease (leader stickiness). The
    /// candidate will retry.
    #[error(
        "vote rejected: this replica heard from a leader recently, or may have before it restarted"
    )]
    LeaderAlive,
    /// This replica cannot answer a read index request at the moment. The sender will retry.
    #[error("a read request cannot be answered: {0}")]
    ReadNotReady(&'static str),
    /// The leader has committed entries that this replica acknowledged, but they are missing from
    /// this replica's log. This means that the disk has lost synced data. The replica must not
    /// continue, and the node stops.
    #[error("the leader's commit index is {commit}, but the log ends at {last}: entries were lost")]
    LostLog {
        /// The leader's commit index for this replica.
        commit: LogIndex,
        /// The last index of the log.
        last: LogIndex,
    },
    /// The log has failed. [`crate::Replica::ready`] returns the cause.
    #[error("the replica stopped because its log failed")]
    Stopped,
}

/// The reason why a proposal was rejected. In every case, the data is definitely not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this replica knows one.
        leader: Option<ReplicaId>,
    },
    /// A leadership transfer is in progress. It will succeed or fail within `election_ticks`.
    #[error("leadership is being transferred")]
    Transferring,
    /// [`crate::Options::uncommitted_bytes_max`] has been reached.
    #[error("too much is waiting to be committed")]
    Busy,
    /// The data is empty. Empty entries are reserved for a leader's first entry.
    #[error("empty data cannot be proposed")]
    Empty,
    /// The last configuration change has not settled yet. See
    /// [`crate::Status::configuration_settled`].
    #[error("the last change of the configuration is not settled yet")]
    ConfigurationPending,
    /// The change is not possible in the current configuration.
    #[error(transparent)]
    Impossible(#[from] ImpossibleChange),
}

/// The reason why a read index could not be requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
    /// A new leader has to commit an entry in its own term first. Retry shortly.
    #[error("the leader has not committed in its term yet")]
    TryLater,
    /// [`crate::READS_PENDING_MAX`] requests are already pending.
    #[error("too many reads are waiting")]
    Busy,
    /// The context is not greater than the previous one. Contexts must increase, so that a response
    /// cannot be mistaken for the response to a later request.
    #[error("a read's context must be greater than the contexts of all earlier reads")]
    ContextReused,
}
