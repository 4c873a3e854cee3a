//! What the raft store of a node is given: log, engine, clock, network, and limits.
//!
//! A node passes real ones, a simulation its own, so that both run the same code.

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

/// What the raft store of a node is given.
pub struct Dependencies {
    /// The log that all groups of the node share.
    pub log: Arc<dyn Log>,
    /// The state machines' storage.
    pub engine: Arc<dyn Engine>,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// Sends raft messages to other nodes.
    pub outbox: Box<dyn Outbox>,
    /// What this node knows of leaders, members and peers.
    pub cluster_view: Arc<ClusterView>,
    /// The metrics of worker and executor.
    pub metrics: RaftMetrics,
    /// The length of ticks, and the timeouts in ticks.
    pub timing: Timing,
    /// Whether leaders answer reads under a lease; else each read waits for a majority.
    pub lease_reads: bool,
    /// Whether the data was copied from a node of another cluster, which has gone on since.
    pub is_copy: bool,
    /// The most bytes of large values that may be in memory between the engine and the clients that
    /// read them.
    pub answer_bytes_max: u64,
    /// The most bytes of large writes that are executed and not committed yet: each is in memory
    /// several times meanwhile. A Raft round takes at most four times as many.
    pub write_bytes_max: u64,
    /// The bytes of entries that may wait for the executor before the node takes no new ones.
    pub apply_bytes_max: u64,
    /// Limits the old entries that all leaders of the node have in flight to followers.
    pub catch_up_window: CatchUpWindow,
    /// The size above which the log is compacted, unless followers need it.
    pub log_budget_bytes: u64,
    /// The memory for the positions of entries, beyond which the log is not kept for followers.
    pub log_index_bytes_max: u64,
    /// The limit and the policy of a cache.
    pub eviction: Option<EvictionPolicy>,
    /// Runs what would hold up an event loop: reads that may wait for a disk, and slow turns of
    /// executors.
    pub blocking: Blocking,
    /// The seed of the election timeouts.
    pub seed: u64,
    /// What the other nodes are told about this program.
    pub build: Build,
}

/// Sends raft messages to other nodes. Neither method blocks, and messages may be lost.
pub trait Outbox: Send {
    /// Queues messages for one node; returns false when they were dropped.
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool;

    /// Begins to send a group's state.
    fn send_snapshot(&self, transfer: Transfer);
}

/// The length of raft's ticks, and its timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The length of a tick.
    pub tick: Duration,
    /// A follower that hears no leader for this many ticks, and at most for twice as many,
    /// campaigns.
    pub election_ticks: u32,
    /// The ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u32,
}
