//! Errors, split by what the caller can do about them.

use std::sync::Arc;

use flin_storage::ids::{GroupId, LogIndex, ReplicaId};
use flin_storage::log::LogError;
use flin_storage::membership::ImpossibleChange;

/// The replica cannot start, or cannot go on. The node has to stop.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// Options that contradict each other.
    #[error("impossible options for group {group}: {what}")]
    Options { group: GroupId, what: String },
    /// A configuration that breaks the rules of raft.
    #[error("impossible configuration of group {group}: {what}")]
    Configuration { group: GroupId, what: String },
    /// The log has no such replica, or a tombstone of it. A removed replica never comes back.
    #[error("the log does not host replica {replica} of group {group}")]
    NotHosted { group: GroupId, replica: ReplicaId },
    /// Entries between the applied state and the log are missing.
    #[error("group {group}: the log begins at {first}, but the state ends at {applied}")]
    StateBehindLog {
        /// The group.
        group: GroupId,
        /// The last index applied to the durable state.
        applied: LogIndex,
        /// The first index of the log.
        first: LogIndex,
    },
    /// The log ends before the last index that is known as committed. It has lost entries, so the
    /// replica may not vote. After an interrupted installation of a snapshot, [`crate::repair_log`]
    /// has to be called first.
    #[error("group {group}: the log ends at {last}, but {known} was committed")]
    LogBehindState { group: GroupId, known: LogIndex, last: LogIndex },
    /// The log could not be read. What raft has decided since is discarded.
    #[error("read the log of group {group}")]
    Log { group: GroupId, source: Arc<LogError> },
}

/// Bytes that are not a valid message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The message has another version.
    #[error("message envelope version {found}, this node speaks {known}")]
    Version {
        /// The version found.
        found: u8,
        /// The version that this code writes and reads.
        known: u8,
    },
    /// The message cannot be decoded.
    #[error("undecodable message: {0}")]
    Undecodable(String),
    /// No correct replica sends such a message.
    #[error("impossible message: {0}")]
    Impossible(&'static str),
    /// A configuration change cannot be decoded.
    #[error("malformed change of the configuration: {0}")]
    Change(String),
}

/// Why a message was dropped. Raft tolerates lost messages; the reason is for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum StepError {
    /// The message is for another group.
    #[error("message for group {found}, this is group {own}")]
    WrongGroup { found: GroupId, own: GroupId },
    /// The message is for another replica: the one on this node was replaced, or the sender has an
    /// old configuration.
    #[error("message for replica {found}, this is replica {own}")]
    WrongReplica { found: ReplicaId, own: ReplicaId },
    /// The sender is not in the configuration: it was removed, or this is a response to no request.
    #[error("message from replica {0}, which is not in the configuration")]
    NotMember(ReplicaId),
    /// The message is not valid in this version.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A kind that raft only uses locally. That includes proposals and leader transfers, since raft
    /// does not forward them here.
    #[error("messages of kind {0} are not accepted from peers")]
    LocalMessage(&'static str),
    /// A vote request while a leader may have a lease (leader stickiness). The candidate tries
    /// again.
    #[error("no vote while a leader was heard, or might have been before the start, a moment ago")]
    LeaderAlive,
    /// A read index request that this replica cannot answer now. The sender tries again.
    #[error("a read request cannot be answered: {0}")]
    ReadNotReady(&'static str),
    /// The leader has committed entries that this replica acknowledged, and its log does not have
    /// them: the disk has lost synced data. The replica must not go on, and the node stops.
    #[error("the leader committed {commit} here, but the log ends at {last}: entries were lost")]
    LostLog {
        /// The leader's commit index for this replica.
        commit: LogIndex,
        /// The last index of the log.
        last: LogIndex,
    },
    /// The log has failed; [`crate::Replica::ready`] returns the cause.
    #[error("the replica stopped after a failure of its log")]
    Stopped,
}

/// Why nothing was proposed. In every case the data is certainly not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica does not lead.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this replica knows one.
        leader: Option<ReplicaId>,
    },
    /// The leadership is being transferred. That succeeds or fails within `election_ticks`.
    #[error("leadership is being transferred")]
    Transferring,
    /// [`crate::Options::uncommitted_bytes_max`] is reached.
    #[error("too much is waiting to be committed")]
    Busy,
    /// Entries without data are reserved for the first one of a leader.
    #[error("empty data cannot be proposed")]
    Empty,
    /// The last configuration change is not settled, see [`crate::Status::configuration_settled`].
    #[error("the last change of the configuration is not settled yet")]
    ConfigurationPending,
    /// The change is not possible in the current configuration.
    #[error(transparent)]
    Impossible(#[from] ImpossibleChange),
}

/// Why no read index was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
    /// A new leader has to commit an entry of its term first. Try again in a moment.
    #[error("the leader has not committed in its term yet")]
    TryLater,
    /// [`crate::READS_PENDING_MAX`] requests wait already.
    #[error("too many reads are waiting")]
    Busy,
    /// Contexts must ascend, so that an answer cannot be taken for one to a later request.
    #[error("the context of a read must be greater than those before")]
    ContextReused,
}
