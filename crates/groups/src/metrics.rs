//! The metrics of raft worker and executor.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The metrics of raft worker and executor; clones share them.
#[derive(Clone)]
pub struct RaftMetrics {
    pub(crate) proposals: Counter,
    /// Entries that the executors were given.
    pub entries_committed: Counter,
    pub(crate) commit_seconds: Histogram,
    /// Log entries applied here.
    pub entries_applied: Counter,
    /// Log entries of which a replica here has computed another result than the leader.
    pub digest_mismatches: Counter,
    /// Keys that leaders here removed before their time.
    pub keys_evicted: Counter,
    /// Keys that leaders here removed after their time.
    pub keys_expired: Counter,
    pub(crate) follower_reads: Counter,
    pub(crate) log_syncs: Counter,
    pub(crate) log_sync_seconds: Histogram,
    pub(crate) messages_sent: Counter,
    pub(crate) messages_dropped: Counter,
    pub(crate) messages_refused: Counter,
    pub(crate) snapshots_sent: Counter,
    /// Bytes of keys and values sent in snapshots.
    pub snapshot_bytes_sent: Counter,
    /// Times a snapshot went on over a new connection after the one before broke.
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
    /// Metrics that are not exported.
    pub fn unregistered() -> Self {
        RaftMetrics::register(&mut Registry::default())
    }

    /// Metrics that `registry` exports.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = RaftMetrics {
            proposals: Counter::default(),
            entries_committed: Counter::default(),
            commit_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 14)),
            entries_applied: Counter::default(),
            digest_mismatches: Counter::default(),
            keys_evicted: Counter::default(),
            keys_expired: Counter::default(),
            follower_reads: Counter::default(),
            log_syncs: Counter::default(),
            log_sync_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 14)),
            messages_sent: Counter::default(),
            messages_dropped: Counter::default(),
            messages_refused: Counter::default(),
            snapshots_sent: Counter::default(),
            snapshot_bytes_sent: Counter::default(),
            snapshots_resumed: Counter::default(),
            snapshots_installed: Counter::default(),
            leaders: Gauge::default(),
            replicas: Gauge::default(),
            log_bytes: Gauge::default(),
            data_damaged: Gauge::default(),
            replica_differs: Gauge::default(),
            clock_offset_seconds: Gauge::default(),
            time_ahead_seconds: Gauge::default(),
        };
        let m = &metrics;
        let counters = [
            ("raft_proposals", "Runs of writes proposed by leaders here", &m.proposals),
            (
                "raft_entries_committed",
                "Log entries committed in groups here",
                &m.entries_committed,
            ),
            ("raft_entries_applied", "Log entries applied here", &m.entries_applied),
            (
                "raft_digest_mismatches",
                "Log entries with another result here than on their leader",
                &m.digest_mismatches,
            ),
            ("keys_evicted", "Keys that leaders here removed before their time", &m.keys_evicted),
            ("keys_expired", "Keys that leaders here removed after their time", &m.keys_expired),
            (
                "follower_reads",
                "Linearizable reads that followers here answered",
                &m.follower_reads,
            ),
            ("log_syncs", "Times the log was brought to stable storage", &m.log_syncs),
            ("raft_messages_sent", "Raft messages given to the transport", &m.messages_sent),
            ("raft_messages_dropped", "Raft messages lost to full outboxes", &m.messages_dropped),
            (
                "raft_messages_refused",
                "Raft messages received and not accepted",
                &m.messages_refused,
            ),
            ("snapshots_sent", "Snapshots delivered to followers", &m.snapshots_sent),
            (
                "snapshot_bytes_sent",
                "Bytes of keys and values sent in snapshots",
                &m.snapshot_bytes_sent,
            ),
            (
                "snapshots_resumed",
                "Times a snapshot went on over a new connection",
                &m.snapshots_resumed,
            ),
            ("snapshots_installed", "Snapshots installed here", &m.snapshots_installed),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
        let gauges = [
            ("raft_leaders", "Groups that this node leads", &m.leaders),
            ("raft_replicas", "Replicas that this node hosts", &m.replicas),
            ("log_bytes", "Bytes of log files on disk", &m.log_bytes),
            (
                "data_damaged",
                "1 if this node has found a file that it cannot read",
                &m.data_damaged,
            ),
            (
                "replica_differs",
                "1 if a replica here has differed from its leader",
                &m.replica_differs,
            ),
        ];
        for (name, help, gauge) in gauges {
            registry.register(name, help, gauge.clone());
        }
        let help = "How far the machine's clock is ahead of the median of all nodes";
        registry.register("clock_offset_seconds", help, m.clock_offset_seconds.clone());
        let help = "How far the time of a partition that is led here is ahead, if that is too far";
        registry.register("partition_time_ahead_seconds", help, m.time_ahead_seconds.clone());
        let help = "How long it took to bring the log to stable storage";
        registry.register("log_sync_seconds", help, m.log_sync_seconds.clone());
        let help = "How long entries that were proposed here waited for a majority";
        registry.register("raft_commit_seconds", help, m.commit_seconds.clone());
        metrics
    }

    pub(crate) fn log_synced(&self, seconds: f64) {
        self.log_syncs.inc();
        self.log_sync_seconds.observe(seconds);
    }
}
