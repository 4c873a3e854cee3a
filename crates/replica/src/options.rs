//! Timeouts and limits of a replica.

use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};

use crate::catch_up::CatchUpWindow;

/// The maximum number of read index requests that can be pending on a leader. Further requests are
/// rejected. One request serves a whole batch of reads, so this limit is never reached in practice.
pub const READS_PENDING_MAX: usize = 1024;

/// The maximum number of committed entries that a peer can be missing and still count as caught up.
pub const CAUGHT_UP_LAG_MAX: u64 = 256;

/// The highest valid term. Messages with a higher term are rejected as malformed, because no
/// cluster reaches it through elections and raft-rs does not check terms for overflow.
pub const TERM_MAX: Term = Term(1 << 56);

/// The highest valid log index. Messages with a higher index are rejected for the same reason.
pub const INDEX_MAX: LogIndex = LogIndex(1 << 56);

/// The options of a replica. [`Options::new`] provides the defaults.
#[derive(Clone, Debug)]
pub struct Options {
    /// The group.
    pub group: GroupId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The election timeout, which must be greater than `heartbeat_ticks`. A follower campaigns if
    /// it has not heard from a leader for `election_ticks..2 * election_ticks` ticks. A leader
    /// steps down if it has not heard from a majority for `election_ticks` ticks.
    pub election_ticks: u32,
    /// The number of ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// The maximum total size of the entries in one append message. A larger entry is sent on its
    /// own.
    pub message_bytes_max: u64,
    /// The maximum number of append messages in flight to one peer.
    pub inflight_max: usize,
    /// The limit on old entries in flight, which is shared with all other replicas that use the
    /// same window.
    pub catch_up_window: CatchUpWindow,
    /// The maximum total size of uncommitted proposals, which must be at least `message_bytes_max`.
    /// Further proposals are rejected with [`crate::ProposeError::Busy`], unless no other proposal
    /// is uncommitted.
    pub uncommitted_bytes_max: u64,
    /// The maximum total size of the committed entries that are returned in one page. A larger
    /// entry is returned on its own.
    pub committed_page_bytes_max: u64,
    /// The seed for election timeouts and read index contexts. It must be different each time the
    /// replica restarts. A node uses a new random number at each start, and a simulation derives
    /// the seed from its own seed and the restart count.
    pub seed: u64,
    /// The value that [`crate::Replica::lacked_snapshot`] returned, if the state machine was
    /// discarded. While this is set, the replica accepts no entries and keeps requesting a snapshot
    /// until it has installed one.
    pub needed_snapshot: Option<(LogIndex, Term)>,
}

impl Options {
    /// Returns the default options: elections after 8 to 15 ticks, heartbeats every 2 ticks, 1 MiB
    /// messages, 256 messages in flight, 64 MiB of uncommitted proposals, and 4 MiB pages.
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
