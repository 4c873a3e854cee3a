//! Detects time-related defects on this node, and transfers its leaderships away while it has any
//! defect.

use flin_storage::ids::{GroupId, NodeId};
use tracing::{info, warn};

use crate::agreed_clock::PARTITION_TOLERANCE_MS;
use crate::raft::worker::Worker;
use crate::routing::defects::is_unfit_to_lead;

impl Worker {
    /// Updates this node's defects and acts on them. Called on every tick.
    pub(crate) fn check_defects(&mut self) {
        let partitions = self.groups.values().flat_map(|hosted| &hosted.ownership.partitions);
        let data_time = partitions.map(|id| self.shared.partitions.last_time(*id)).max();
        self.deps.clock.note_data_time(data_time.unwrap_or_default());

        let clock = self.deps.clock.compare();
        let clock_skew_ms = if clock.is_skewed { clock.offset_ms } else { 0 };
        let time_ahead_ms = self.time_ahead_ms();
        let defects = &self.deps.cluster_view.defects;
        defects.change(|own| {
            log_clock_change(own.clock_skew_ms, clock_skew_ms);
            own.clock_skew_ms = clock_skew_ms;
            own.time_ahead_ms = time_ahead_ms;
        });

        let own = defects.own();
        let metrics = &self.deps.metrics;
        metrics.clock_offset_seconds.set(clock.offset_ms as f64 / 1e3);
        metrics.time_ahead_seconds.set(time_ahead_ms as f64 / 1e3);
        metrics.data_damaged.set((!own.damage.is_empty()).into());
        metrics.replica_differs.set(own.differs.into());

        let is_unfit = is_unfit_to_lead(&own);
        let unfit = self.deps.cluster_view.unfit_to_lead();
        self.report_due |= is_unfit != unfit.contains(&self.deps.cluster_view.node());
        if is_unfit {
            self.transfer_leaders_except_to(&unfit);
        }
    }

    /// Returns whether this node must not serve a group's reads even though it is the leader,
    /// because its data may be wrong and another node can lead.
    pub(crate) fn must_not_serve_reads(&self, group: GroupId) -> bool {
        let differing = self.groups.get(&group).filter(|_| self.shared.partitions.differs());
        let Some(hosted) = differing.filter(|hosted| hosted.is_leader()) else { return false };

        let view = &self.deps.cluster_view;
        let now_ms = self.deps.clock.monotonic_ms();
        let can_lead = |node: &NodeId| {
            *node != view.node()
                && view.is_alive(*node, now_ms)
                && !is_unfit_to_lead(&view.defects_of(*node))
                && !view.awaits_snapshot(group, *node)
        };
        let configuration = &hosted.configuration;
        configuration.voters.iter().filter_map(|id| configuration.nodes.get(id)).any(can_lead)
    }

    /// Returns the largest amount by which the time of a partition that this node leads is ahead,
    /// or 0 if that is within the tolerance.
    fn time_ahead_ms(&self) -> u64 {
        let now = self.deps.clock.now();
        let led = self.groups.values().filter(|hosted| hosted.is_leader());
        let partitions = led.flat_map(|hosted| &hosted.ownership.partitions);
        let ahead_ms = partitions.map(|id| self.shared.partitions.time_ahead_ms(*id, now)).max();
        ahead_ms.filter(|ms| *ms > PARTITION_TOLERANCE_MS).unwrap_or(0)
    }
}

fn log_clock_change(before_ms: i64, ahead_ms: i64) {
    match (before_ms, ahead_ms) {
        (0, 0) => {}
        (0, _) => warn!(ahead_ms, "this host's clock is wrong; using the majority's time instead"),
        (_, 0) => info!("this host's clock agrees with the majority again"),
        _ => {}
    }
}
