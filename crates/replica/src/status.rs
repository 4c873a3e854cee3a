//! The raft status of a replica, and on a leader that of its peers.

use flin_storage::ids::{LogIndex, ReplicaId, Term};

/// The role of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Role {
    /// Replicates the log of a leader.
    #[default]
    Follower,
    /// Asks whether it would win an election, without a new term (pre-vote).
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Proposes entries and replicates them.
    Leader,
}

impl From<raft::StateRole> for Role {
    fn from(role: raft::StateRole) -> Self {
        match role {
            raft::StateRole::Follower => Role::Follower,
            raft::StateRole::PreCandidate => Role::PreCandidate,
            raft::StateRole::Candidate => Role::Candidate,
            raft::StateRole::Leader => Role::Leader,
        }
    }
}

/// The raft status of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader, if the replica knows one.
    pub leader: Option<ReplicaId>,
    /// The commit index.
    pub commit: LogIndex,
    /// The last index of the log, including entries that are not persisted yet.
    pub last: LogIndex,
    /// The last index that the caller has reported as applied.
    pub applied_to: LogIndex,
    /// Whether this leader may propose the next configuration change. It has applied the last one,
    /// and a majority of the voters (in a joint configuration of both the old and the new ones)
    /// have durably recorded that it is committed.
    pub configuration_settled: bool,
    /// The replica to which the leadership is being transferred.
    pub transferring_to: Option<ReplicaId>,
    /// The other replicas, by ascending id. Empty unless this replica leads.
    pub peers: Vec<PeerProgress>,
}

/// What a leader knows of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The replica.
    pub replica: ReplicaId,
    /// Whether it is a voter.
    pub voter: bool,
    /// The last index that it has acknowledged in this term.
    pub matched: LogIndex,
    /// Whether it has sent a message within the last `election_ticks`.
    pub active: bool,
    /// Whether it lacks at most [`crate::CAUGHT_UP_LAG_MAX`] committed entries; if it is being
    /// probed, it has to have the whole log.
    pub caught_up: bool,
    /// Whether it is being sent a snapshot. It gets nothing else before the result is reported.
    pub in_snapshot: bool,
}
