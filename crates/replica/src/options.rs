//! Timeouts and limits of a replica.

use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};

use crate::catch_up::CatchUpWindow;

/// The most read index requests that wait at a leader; more are refused. One request serves a whole
/// batch of reads, so this is never reached in practice.
pub const READS_PENDING_MAX: usize = 1024;

/// A peer counts as caught up while it lacks at most this many committed entries.
pub const CAUGHT_UP_LAG_MAX: u64 = 256;

/// Messages with a greater term are refused as malformed. No cluster gets there by elections, and
/// raft-rs does not check terms for overflow.
pub const TERM_MAX: Term = Term(1 << 56);

/// Messages with greater indexes are refused for the same reason.
pub const INDEX_MAX: LogIndex = LogIndex(1 << 56);

/// The options of a replica. [`Options::new`] has the defaults.
#[derive(Clone, Debug)]
pub struct Options {
    /// The group.
    pub group: GroupId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The election timeout. A follower that hears no leader for
    /// `election_ticks..2 * election_ticks` ticks campaigns, and a leader that hears no majority
    /// for `election_ticks` steps down. Greater than `heartbeat_ticks`.
    pub election_ticks: u32,
    /// The ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u32,
    /// The most bytes of entries in one append message. A larger entry is sent alone.
    pub message_bytes_max: u64,
    /// The most append messages in flight to one peer.
    pub inflight_max: usize,
    /// Limits the old entries in flight, together with the other replicas that have this window.
    pub catch_up_window: CatchUpWindow,
    /// The most bytes of proposals that are not committed yet; more are refused with
    /// [`crate::ProposeError::Busy`], except if there is no other. Not less than
    /// `message_bytes_max`.
    pub uncommitted_bytes_max: u64,
    /// The most bytes of committed entries that are returned at once. A larger entry is returned
    /// alone.
    pub committed_page_bytes_max: u64,
    /// Determines the election timeouts, and the contexts of read index requests. It must differ
    /// after a restart of the replica: a node uses a new random number at each start, a simulation
    /// derives it from its own seed and the number of the restart.
    pub seed: u64,
    /// Set if the state machine was discarded: what [`crate::Replica::lacked_snapshot`] had
    /// returned. The replica takes no entries then, and asks for a snapshot until it has installed
    /// one.
    pub needed_snapshot: Option<(LogIndex, Term)>,
}

impl Options {
    /// The defaults: elections after 8 to 15 ticks, heartbeats every 2, 1 MiB messages, 256 in
    /// flight, 64 MiB uncommitted, pages of 4 MiB.
    pub fn new(group: GroupId, replica: ReplicaId, seed: u64) -> Self {
        Options {
            group,
            replica,
            election_ticks: 8,
            heartbeat_ticks: 2,
            message_bytes_max: 1 << 20,
            inflight_max: 256,
            catch_up_window: CatchUpWindow::new(u64::MAX),
            uncommitted_bytes_max: 64 << 20,
            committed_page_bytes_max: 4 << 20,
            seed,
            needed_snapshot: None,
        }
    }

    pub(crate) fn raft_config(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: self.replica.0,
            election_tick: self.election_ticks as usize,
            heartbeat_tick: self.heartbeat_ticks as usize,
            applied,
            max_size_per_msg: self.message_bytes_max,
            max_inflight_msgs: self.inflight_max,
            check_quorum: true,
            pre_vote: true,
            read_only_option: raft::ReadOnlyOption::Safe,
            skip_bcast_commit: true,
            batch_append: false,
            max_uncommitted_size: self.uncommitted_bytes_max,
            max_committed_size_per_ready: self.committed_page_bytes_max,
            ..raft::Config::default()
        }
    }
}
