//! The Raft status of a replica and, on a leader, the progress of its peers.

use flin_storage::ids::{LogIndex, ReplicaId, Term};

/// The role of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Role {
    /// Replicates the log of a leader.
    #[default]
    Follower,
    /// Asks whether it would win an election, without starting a new term (pre-vote).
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

/// The Raft status of a replica.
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
    /// Whether this leader may propose the next configuration change. This requires that it has
    /// applied the previous change, and that a majority of the voters have durably recorded that
    /// change as committed. In a joint configuration, it requires majorities of both the old and
    /// the new voters.
    pub configuration_settled: bool,
    /// The replica to which the leadership is being transferred.
    pub transferring_to: Option<ReplicaId>,
    /// The other replicas, in ascending order of id. Empty unless this replica is the leader.
    pub peers: Vec<PeerProgress>,
}

/// A leader's view of another replica's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The replica.
    pub replica: ReplicaId,
    /// Whether the replica is a voter.
    pub voter: bool,
    /// The last index that the replica has acknowledged in this term.
    pub matched: LogIndex,
    /// Whether the replica has sent a message within the last `election_ticks`.
    pub active: bool,
    /// Whether the replica is missing at most [`crate::CAUGHT_UP_LAG_MAX`] committed entries. A
    /// replica that is being probed must have the whole log.
    pub caught_up: bool,
    /// Whether a snapshot is being sent to the replica. It receives nothing else until the outcome
    /// is reported.
    pub in_snapshot: bool,
}
