//! The balancer's metrics.

use std::sync::{Arc, Mutex};

use flin_meta::{ClusterState, Plan};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::move_rate::MoveRate;

/// The balancer's metrics; clones share them.
///
/// Those about the whole cluster are set on the node that leads the meta group and zero on all others, so that
/// a sum over all nodes is right.
#[derive(Clone)]
pub struct RebalanceMetrics {
    moving: Gauge,
    replicas_left: Gauge,
    bytes_left: Gauge,
    data_bytes: Gauge,
    raft_groups: Gauge,
    handovers_running: Gauge,
    handovers: Family<[(&'static str, &'static str); 1], Counter>,
    moves_finished: Counter,
    moves_undone: Counter,
    move_rate: Arc<Mutex<MoveRate>>,
}

impl RebalanceMetrics {
    /// Metrics that `registry` exports.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = RebalanceMetrics {
            moving: Gauge::default(),
            replicas_left: Gauge::default(),
            bytes_left: Gauge::default(),
            data_bytes: Gauge::default(),
            raft_groups: Gauge::default(),
            handovers_running: Gauge::default(),
            handovers: Family::default(),
            moves_finished: Counter::default(),
            moves_undone: Counter::default(),
            move_rate: Arc::default(),
        };
        let m = &metrics;
        let gauges = [
            ("rebalance_moving", "Moves of replicas under way in the cluster", &m.moving),
            ("rebalance_replicas_left", "Replicas that have yet to be moved", &m.replicas_left),
            ("rebalance_bytes_left", "Live data of replicas yet to be moved", &m.bytes_left),
            ("data_bytes", "Live data of the replicas on this node, estimated", &m.data_bytes),
            (
                "raft_groups",
                "Raft groups that own partitions, as this node knows them",
                &m.raft_groups,
            ),
            (
                "handovers_running",
                "Splits and merges of Raft groups under way",
                &m.handovers_running,
            ),
        ];
        for (name, help, gauge) in gauges {
            registry.register(name, help, gauge.clone());
        }
        let counters = [
            ("rebalance_moves_finished", "Moves of replicas done", &m.moves_finished),
            ("rebalance_moves_undone", "Moves of replicas taken back", &m.moves_undone),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
        for outcome in ["split", "merge", "called_off"] {
            drop(m.handovers.get_or_create(&[("outcome", outcome)]));
        }
        registry.register(
            "handovers",
            "Splits and merges of Raft groups that have ended",
            m.handovers.clone(),
        );
        metrics
    }

    /// Records the live data of this node, and how much the cluster has moved.
    pub(crate) fn sample(&self, state: &ClusterState, data_bytes: u64, now_ms: u64) {
        self.data_bytes.set(gauge_value(data_bytes));
        self.raft_groups.set(gauge_value(state.data_groups().count() as u64));
        self.move_rate.lock().expect(POISON).sample(state, now_ms);
    }

    /// Sets the metrics about the whole cluster; `None` on a node that is not the balancer.
    pub(crate) fn set_plan(&self, balanced: Option<(&ClusterState, &Plan)>) {
        let moving = balanced.map_or(0, |(state, _)| state.jobs.len() as u64);
        self.moving.set(gauge_value(moving));
        self.handovers_running
            .set(gauge_value(balanced.map_or(0, |(state, _)| state.handovers.len() as u64)));
        self.replicas_left.set(balanced.map_or(0, |(_, plan)| plan.replicas_left.into()));
        self.bytes_left.set(gauge_value(balanced.map_or(0, |(_, plan)| plan.bytes_left)));
    }

    /// Counts a finished move.
    pub(crate) fn record_move(&self, undone: bool) {
        if undone { &self.moves_undone } else { &self.moves_finished }.inc();
    }

    /// Counts a finished hand-over.
    pub(crate) fn record_handover(&self, is_merge: bool, is_taken: bool) {
        let outcome = match (is_taken, is_merge) {
            (false, _) => "called_off",
            (true, false) => "split",
            (true, true) => "merge",
        };
        self.handovers.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// The seconds until everything is moved at the rate of the last minute; `None` if nothing is moving, or
    /// nothing was moved in that minute.
    pub fn seconds_left(&self, state: &ClusterState, plan: &Plan, now_ms: u64) -> Option<u64> {
        if state.jobs.is_empty() {
            return None;
        }
        let move_rate = self.move_rate.lock().expect(POISON);
        move_rate.seconds_left(state.moved, plan.replicas_left, plan.bytes_left, now_ms)
    }
}

fn gauge_value(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

const POISON: &str = "no thread panics while it holds the move rate";
