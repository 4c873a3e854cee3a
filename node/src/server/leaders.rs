//! Watches for partitions without a leader, whose keys are unavailable until a majority of their
//! replicas is back. Also detects when only this node is unable to reach the leaders.

use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::ClusterState;
use flin_storage::ids::{NodeId, PartitionId};
use prometheus_client::metrics::gauge::Gauge;
use tracing::{info, warn};

use super::readiness::Readiness;
use crate::peer::cluster::has_leader;
use crate::peer::transport::peers::Peers;

/// How often the partitions are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a partition may be without a leader before it is reported. An election takes less time
/// than this.
const LEADERLESS_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How often an ongoing outage is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The node reports that it is not ready after this many consecutive checks without a connection to
/// any leader. A leader that has died is forgotten before that many checks have passed.
const CUT_OFF_CHECKS: u32 = 5;
/// The maximum number of partitions listed in a log message.
const NAMED_MAX: usize = 8;

/// Reports partitions without a leader to the log, `readiness` and `gauge`.
pub(super) async fn watch(
    cluster_view: Arc<ClusterView>,
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
    readiness: Arc<Readiness>,
    gauge: Gauge,
) {
    let mut outage = Outage::default();
    let mut cut_off_checks = 0_u32;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let state = cluster_view.topology().cluster.clone();
        let Some(state) = state.filter(|state| state.formed) else { continue };

        let now_ms = clock.monotonic_ms();
        let leaderless = leaderless(&cluster_view, &state, now_ms);
        let report = outage.update(now_ms, !leaderless.is_empty());
        let silent = || silent_nodes(&cluster_view, &state, now_ms);
        match report {
            Report::Nothing => {}
            Report::Lasts => warn!(
                leaderless = leaderless.len(),
                partitions = state.partitions,
                which = format_partitions(&leaderless),
                not_heard_of = silent(),
                "some partitions have no leader, so their keys are unavailable; bring the missing \
                 nodes back"
            ),
            Report::Over => info!("every partition has a leader again"),
        }

        let count = if outage.is_reported() { leaderless.len() } else { 0 };
        gauge.set(count as i64);
        readiness.set_leaderless(count, state.partitions.into());

        let can_reach = |node| node == cluster_view.node() || peers.can_forward(node);
        let is_cut_off = is_cut_off(&leaders(&cluster_view, &state, now_ms), can_reach);
        cut_off_checks = if is_cut_off { cut_off_checks.saturating_add(1) } else { 0 };
        if cut_off_checks == CUT_OFF_CHECKS {
            warn!(
                "this node cannot connect to any leader; check the rules for its outgoing traffic"
            );
        }
        readiness.set_cut_off(cut_off_checks >= CUT_OFF_CHECKS);
    }
}

/// Returns the partitions whose leader has not been heard from recently.
fn leaderless(cluster_view: &ClusterView, state: &ClusterState, now_ms: u64) -> Vec<PartitionId> {
    let partitions = (0..state.partitions).map(PartitionId);
    partitions.filter(|id| !has_leader(&cluster_view.partition_leadership(*id), now_ms)).collect()
}

/// Returns the partition leaders that have been heard from recently.
fn leaders(cluster_view: &ClusterView, state: &ClusterState, now_ms: u64) -> Vec<NodeId> {
    let known = (0..state.partitions).map(|id| cluster_view.partition_leadership(PartitionId(id)));
    known.filter(|known| has_leader(known, now_ms)).filter_map(|known| known.leader).collect()
}

fn is_cut_off(leaders: &[NodeId], can_reach: impl Fn(NodeId) -> bool) -> bool {
    !leaders.is_empty() && !leaders.iter().copied().any(can_reach)
}

/// Returns the names of the members that have not been heard from recently.
fn silent_nodes(cluster_view: &ClusterView, state: &ClusterState, now_ms: u64) -> String {
    let silent = state.members.iter().filter(|(node, _)| !cluster_view.is_alive(**node, now_ms));
    silent.map(|(_, member)| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn format_partitions(partitions: &[PartitionId]) -> String {
    let names: Vec<_> = partitions.iter().take(NAMED_MAX).map(|id| id.0.to_string()).collect();
    let more = if partitions.len() > NAMED_MAX { ", ..." } else { "" };
    names.join(", ") + more
}

/// A period during which at least one partition has no leader.
#[derive(Debug, Default)]
struct Outage {
    since_ms: Option<u64>,
    logged_ms: Option<u64>,
}

/// The message to log after a check.
#[derive(Debug, PartialEq, Eq)]
enum Report {
    Nothing,
    Lasts,
    Over,
}

impl Outage {
    fn update(&mut self, now_ms: u64, is_leaderless: bool) -> Report {
        if !is_leaderless {
            let ended = std::mem::take(self);
            return if ended.is_reported() { Report::Over } else { Report::Nothing };
        }

        let since_ms = *self.since_ms.get_or_insert(now_ms);
        let after = |from_ms, pause: Duration| u128::from(now_ms - from_ms) >= pause.as_millis();
        let is_due = match self.logged_ms {
            Some(logged_ms) => after(logged_ms, LOG_INTERVAL),
            None => after(since_ms, LEADERLESS_GRACE_PERIOD),
        };
        if !is_due {
            return Report::Nothing;
        }

        self.logged_ms = Some(now_ms);
        Report::Lasts
    }

    /// Returns whether the outage has lasted longer than an election.
    fn is_reported(&self) -> bool {
        self.logged_ms.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_is_not_reported_and_an_outage_is_reported_once_a_minute() {
        let mut outage = Outage::default();
        assert_eq!(outage.update(0, false), Report::Nothing);
        assert_eq!(outage.update(1_000, true), Report::Nothing);
        assert_eq!(outage.update(3_000, false), Report::Nothing, "it was an election");
        let reports: Vec<_> = (10..80)
            .filter(|second| outage.update(second * 1_000, true) == Report::Lasts)
            .collect();
        assert_eq!(reports, [13, 73]);
        assert_eq!(outage.update(80_000, false), Report::Over);
        assert_eq!(outage.update(81_000, false), Report::Nothing);
    }

    #[test]
    fn node_is_cut_off_if_it_knows_leaders_but_can_reach_none() {
        let is_cut_off = |leaders: &[NodeId]| is_cut_off(leaders, |node| node == NodeId(1));
        assert!(is_cut_off(&[NodeId(2), NodeId(3)]));
        assert!(!is_cut_off(&[NodeId(2), NodeId(1)]));
        assert!(!is_cut_off(&[]));
    }

    #[test]
    fn message_names_a_few_partitions() {
        let partitions: Vec<_> = (0..64).map(PartitionId).collect();
        assert_eq!(format_partitions(&partitions[..2]), "0, 1");
        assert_eq!(format_partitions(&partitions), "0, 1, 2, 3, 4, 5, 6, 7, ...");
    }
}
