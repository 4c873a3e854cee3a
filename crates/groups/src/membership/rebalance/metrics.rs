//! The balancer's metrics.

use std::sync::{Arc, Mutex};

use flin_meta::{ClusterState, Plan};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::moment::Moment;
use super::move_rate::MoveRate;
use super::progress::{Progress, StallDetector};
use crate::metrics::Registration;
use crate::routing::cluster_view::ClusterView;

/// The balancer's metrics. Clones share the same metrics.
///
/// Cluster-wide metrics are set on the node that leads the meta group and are zero on all other
/// nodes, so summing over all nodes gives the correct value.
#[derive(Clone)]
pub struct RebalanceMetrics {
    moving: Gauge,
    replicas_left: Gauge,
    bytes_left: Gauge,
    stalled: Gauge,
    data_bytes: Gauge,
    raft_groups: Gauge,
    handovers_running: Gauge,
    handovers: Family<[(&'static str, &'static str); 1], Counter>,
    moves_finished: Counter,
    moves_undone: Counter,
    history: Arc<Mutex<History>>,
}

/// The history derived from this node's samples.
#[derive(Default)]
struct History {
    move_rate: MoveRate,
    stall_watch: StallDetector,
}

impl RebalanceMetrics {
    /// Creates the metrics and registers them with `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let mut new = Registration(registry);
        let metrics = RebalanceMetrics {
            moving: new.metric("rebalance_moving", "Replica moves in progress in the cluster"),
            replicas_left: new
                .metric("rebalance_replicas_left", "Replicas that have yet to be moved"),
            bytes_left: new.metric(
                "rebalance_bytes_left",
                "Live data in the replicas that have yet to be moved",
            ),
            stalled: new.metric(
                "rebalance_stalled",
                "Transfers, moves, splits and merges that are making no progress",
            ),
            data_bytes: new.metric("data_bytes", "Estimated live data in this node's replicas"),
            raft_groups: new
                .metric("raft_groups", "Raft groups that own partitions, according to this node"),
            handovers_running: new
                .metric("handovers_running", "Raft group splits and merges in progress"),
            moves_finished: new.metric("rebalance_moves_finished", "Replica moves completed"),
            moves_undone: new.metric("rebalance_moves_undone", "Replica moves rolled back"),
            handovers: new.metric("handovers", "Raft group splits and merges that have ended"),
            history: Arc::default(),
        };

        for outcome in ["split", "merge", "called_off"] {
            drop(metrics.handovers.get_or_create(&[("outcome", outcome)]));
        }
        metrics
    }

    /// Records the size of this node's live data, and how much data the cluster has moved.
    pub(crate) fn sample(&self, cluster_view: &ClusterView, state: &ClusterState, now_ms: u64) {
        let held = state.groups_on(cluster_view.node());
        let data_bytes = held.map(|(group, _)| cluster_view.leadership(group).bytes).sum();
        self.data_bytes.set(gauge_value(data_bytes));
        self.raft_groups.set(gauge_value(state.data_groups().count() as u64));

        let now = Moment { cluster_view, state, now_ms };
        let mut history = self.history.lock().expect(POISON);
        history.move_rate.sample(state, now.copied(&[]), now_ms);
        history.stall_watch.sample(now);
    }

    /// Sets the cluster-wide metrics. `balanced` is `None` on a node that is not the balancer.
    pub(crate) fn set_plan(&self, balanced: Option<(&ClusterState, &Plan, &Progress)>) {
        let moving = balanced.map_or(0, |(state, ..)| state.jobs.len() as u64);
        self.moving.set(gauge_value(moving));
        self.handovers_running
            .set(gauge_value(balanced.map_or(0, |(state, ..)| state.handovers.len() as u64)));
        self.replicas_left.set(balanced.map_or(0, |(_, plan, _)| plan.replicas_left.into()));
        self.bytes_left.set(gauge_value(balanced.map_or(0, |(.., progress)| progress.bytes_left)));
        self.stalled
            .set(gauge_value(balanced.map_or(0, |(.., progress)| progress.stalls.len() as u64)));
    }

    /// Counts a finished move.
    pub(crate) fn record_move(&self, undone: bool) {
        if undone { &self.moves_undone } else { &self.moves_finished }.inc();
    }

    /// Counts a finished handover.
    pub(crate) fn record_handover(&self, is_merge: bool, is_taken: bool) {
        let outcome = match (is_taken, is_merge) {
            (false, _) => "called_off",
            (true, false) => "split",
            (true, true) => "merge",
        };
        self.handovers.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// Returns the progress of `plan`, based on the latest reports and the last minute's samples.
    pub fn progress(
        &self,
        cluster_view: &ClusterView,
        state: &ClusterState,
        plan: &Plan,
        now_ms: u64,
    ) -> Progress {
        let now = Moment { cluster_view, state, now_ms };
        let history = self.history.lock().expect(POISON);
        let mut progress = history.stall_watch.progress(now, plan);
        if !state.jobs.is_empty() && progress.stalls.is_empty() {
            progress.seconds_left = history.move_rate.seconds_left(plan, now.copied(&plan.undo));
        }
        progress
    }
}

fn gauge_value(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

const POISON: &str = "no thread panics while it holds the history of moves";
