//! The dependencies of a node's Raft store: log, engine, clock, network and limits.
//!
//! A real node passes real implementations and a simulation passes its own, so both run the same
//! code.

use std::sync::Arc;
use std::time::Duration;

use flin_replica::{CatchUpWindow, Message};
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::ids::NodeId;
use flin_storage::log::Log;

use crate::clock::Clock;
use crate::eviction_policy::EvictionPolicy;
use crate::membership::build::Build;
use crate::metrics::RaftMetrics;
use crate::routing::cluster_view::ClusterView;
use crate::snapshot::Transfer;

/// The dependencies and settings of a node's Raft store.
pub struct Dependencies {
    /// The log that all groups of the node share.
    pub log: Arc<dyn Log>,
    /// The state machines' storage.
    pub engine: Arc<dyn Engine>,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The channel for sending Raft messages to other nodes.
    pub outbox: Box<dyn Outbox>,
    /// This node's view of leaders, members and peers.
    pub cluster_view: Arc<ClusterView>,
    /// The metrics of the Raft worker and the executors.
    pub metrics: RaftMetrics,
    /// The tick length, and the timeouts measured in ticks.
    pub timing: Timing,
    /// Whether leaders serve reads under a lease. Otherwise, every read waits for a majority.
    pub lease_reads: bool,
    /// Whether the data was copied from a node of another cluster that has kept running since.
    pub is_copy: bool,
    /// The maximum number of bytes of large values that may be in memory on their way from the
    /// engine to the clients that read them.
    pub answer_bytes_max: u64,
    /// The maximum number of bytes of large writes that have been executed but not committed yet.
    /// Until its commit, each write has several copies in memory. A Raft round takes at most four
    /// times this amount.
    pub write_bytes_max: u64,
    /// The maximum number of bytes of entries that may wait for the executor. Beyond it, the node
    /// stops accepting new entries.
    pub apply_bytes_max: u64,
    /// The combined limit on the old entries that all leaders on this node have in flight to
    /// followers.
    pub catch_up_window: CatchUpWindow,
    /// The size above which the log is compacted, unless followers need it.
    pub log_budget_bytes: u64,
    /// The memory limit for the index of entry positions. Beyond it, the log is not retained for
    /// followers.
    pub log_index_bytes_max: u64,
    /// The size limit and eviction policy, if the cluster is used as a cache.
    pub eviction: Option<EvictionPolicy>,
    /// The runner for work that would block an event loop: reads that may wait for the disk, and
    /// slow executor turns.
    pub blocking: Blocking,
    /// The seed for the randomized election timeouts.
    pub seed: u64,
    /// The version information that this node reports to other nodes.
    pub build: Build,
}

/// Sends Raft messages to other nodes. Neither method blocks, and messages may be lost.
pub trait Outbox: Send {
    /// Queues messages for one node. Returns false if they were dropped.
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool;

    /// Starts sending a snapshot of a group's state.
    fn send_snapshot(&self, transfer: Transfer);
}

/// Raft's tick length and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The length of a tick.
    pub tick: Duration,
    /// The election timeout in ticks. A follower starts an election if it has not heard from a
    /// leader for between one and two times this many ticks.
    pub election_ticks: u32,
    /// The number of ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
}
