//! Metrics for the Raft worker and the executors.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

/// The metrics of the Raft worker and the executors. Clones share the same metrics.
#[derive(Clone)]
pub struct RaftMetrics {
    pub(crate) proposals: Counter,
    /// The number of committed entries that were handed to the executors.
    pub entries_committed: Counter,
    pub(crate) commit_seconds: Histogram,
    /// The number of log entries applied on this node.
    pub entries_applied: Counter,
    /// The number of log entries for which a replica on this node computed a different result from
    /// the leader.
    pub digest_mismatches: Counter,
    /// The number of keys that leaders on this node evicted.
    pub keys_evicted: Counter,
    /// The number of expired keys that leaders on this node removed.
    pub keys_expired: Counter,
    pub(crate) follower_reads: Counter,
    pub(crate) confirmation_rounds: Counter,
    pub(crate) log_syncs: Counter,
    pub(crate) log_sync_seconds: Histogram,
    pub(crate) messages_sent: Counter,
    pub(crate) messages_dropped: Counter,
    pub(crate) messages_refused: Counter,
    pub(crate) snapshots_sent: Counter,
    /// The number of bytes of keys and values sent in snapshots.
    pub snapshot_bytes_sent: Counter,
    /// The number of times that a snapshot resumed on a new connection after the previous
    /// connection broke.
    pub snapshots_resumed: Counter,
    pub(crate) snapshots_installed: Counter,
    pub(crate) leaders: Gauge,
    pub(crate) replicas: Gauge,
    pub(crate) log_bytes: Gauge,
    pub(crate) data_damaged: Gauge,
    pub(crate) replica_differs: Gauge,
    pub(crate) clock_offset_seconds: Gauge<f64, AtomicU64>,
    pub(crate) time_ahead_seconds: Gauge<f64, AtomicU64>,
}

impl RaftMetrics {
    /// Creates metrics that are not exported.
    pub fn unregistered() -> Self {
        RaftMetrics::register(&mut Registry::default())
    }

    /// Creates the metrics and registers them with `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let mut new = Registration(registry);
        RaftMetrics {
            proposals: new
                .metric("raft_proposals", "Write batches proposed by leaders on this node"),
            entries_committed: new.metric(
                "raft_entries_committed",
                "Log entries committed in this node's Raft \
                    groups",
            ),
            entries_applied: new.metric("raft_entries_applied", "Log entries applied on this node"),
            digest_mismatches: new.metric(
                "raft_digest_mismatches",
                "Log entries whose result on this node differed from the leader's",
            ),
            keys_evicted: new.metric("keys_evicted", "Keys evicted by leaders on this node"),
            keys_expired: new
                .metric("keys_expired", "Expired keys removed by leaders on this node"),
            follower_reads: new
                .metric("follower_reads", "Linearizable reads served by followers on this node"),
            confirmation_rounds: new.metric(
                "read_confirmations",
                "Rounds in which a leader on this node asked other nodes to confirm its reads",
            ),
            log_syncs: new.metric("log_syncs", "Syncs of the log to stable storage"),
            messages_sent: new
                .metric("raft_messages_sent", "Raft messages passed to the transport"),
            messages_dropped: new.metric(
                "raft_messages_dropped",
                "Raft messages dropped because an outbox was \
                    full",
            ),
            messages_refused: new
                .metric("raft_messages_refused", "Raft messages received but rejected"),
            snapshots_sent: new.metric("snapshots_sent", "Snapshots delivered to followers"),
            snapshot_bytes_sent: new
                .metric("snapshot_bytes_sent", "Bytes of keys and values sent in snapshots"),
            snapshots_resumed: new
                .metric("snapshots_resumed", "Snapshot transfers resumed on a new connection"),
            snapshots_installed: new
                .metric("snapshots_installed", "Snapshots installed on this node"),
            leaders: new.metric("raft_leaders", "Groups that this node leads"),
            replicas: new.metric("raft_replicas", "Replicas that this node hosts"),
            log_bytes: new.metric("log_bytes", "Bytes of log files on disk"),
            data_damaged: new
                .metric("data_damaged", "1 if this node has found a file that it cannot read"),
            replica_differs: new.metric(
                "replica_differs",
                "1 if a replica on this node has diverged from its \
                    leader",
            ),
            clock_offset_seconds: new.metric(
                "clock_offset_seconds",
                "How far this node's clock is ahead of the median of all nodes",
            ),
            time_ahead_seconds: new.metric(
                "partition_time_ahead_seconds",
                "How far the time of a partition that this node leads is ahead, if it exceeds the \
                 tolerance",
            ),
            log_sync_seconds: new
                .latencies("log_sync_seconds", "Time taken to sync the log to stable storage"),
            commit_seconds: new.latencies(
                "raft_commit_seconds",
                "Time that entries proposed on this node waited for a majority",
            ),
        }
    }

    pub(crate) fn log_synced(&self, seconds: f64) {
        self.log_syncs.inc();
        self.log_sync_seconds.observe(seconds);
    }
}

/// A helper that creates metrics and adds them to a registry.
pub(crate) struct Registration<'a>(pub(crate) &'a mut Registry);

impl Registration<'_> {
    /// Registers a counter, a gauge, or a family of either.
    pub(crate) fn metric<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        let metric = M::default();
        self.0.register(name, help, metric.clone());
        metric
    }

    /// Registers a histogram of durations in seconds.
    fn latencies(&mut self, name: &str, help: &str) -> Histogram {
        let histogram = Histogram::new(exponential_buckets(0.000_1, 2.0, 14));
        self.0.register(name, help, histogram.clone());
        histogram
    }
}
