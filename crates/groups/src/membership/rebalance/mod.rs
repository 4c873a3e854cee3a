//! The balancer decides where replicas and leaders should be placed. It runs on the node that leads
//! the meta group.
//!
//! Once a second, and immediately after each change to the meta state, the balancer reads the group
//! leaders' reports, decides what to change ([`decide()`], a pure function), and proposes the
//! changes to the meta group. It keeps no state between passes that affects its decisions, so the
//! meta group's next leader makes the same decisions. The groups carry out the moves themselves
//! ([`moves`](crate::membership::moves)).
//!
//! On every other node, the balancer only records the load, updates the node's metrics
//! ([`RebalanceMetrics`]), and tracks the [`Progress`] of the moves.

mod decide;
mod metrics;
mod moment;
mod move_rate;
mod progress;
mod stall;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flin_meta::{
    BalancerInput, Change, ClusterState, Handover, Move, Placement, Plan, Usage, Workload, adapt,
    plan_moves,
};
use flin_proto::peer::GroupMember;
use flin_storage::ids::{GroupId, NodeId, ReplicaId};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::clock::Clock;
use crate::routing::cluster_view::{ClusterView, Leadership};
use crate::routing::requests::RequestError;
use crate::routing::router::Router;
use decide::{Observation, ObservedGroup, decide};
pub use metrics::RebalanceMetrics;
pub use progress::Progress;
pub use stall::{Stall, describe_stalls};
pub use usage::{tie_causes, usage};

/// The interval between passes while the meta state does not change.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval between passes while handovers are open, since they take less than a second.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait before the next handover after one was called off. Each attempt may pause its
/// partitions for a second.
const HANDOVER_BACKOFF_MS: u64 = 5_000;
/// The longest normal gap between passes. After a longer gap, the balancer may have been suspended
/// or cut off from the network, so the lack of reports from other nodes says nothing about their
/// health.
const PASS_GAP_MS_MAX: u64 = 5_000;

/// Balances the cluster whenever this node leads the meta group, until `stop` is cancelled.
pub async fn rebalance(
    cluster_view: Arc<ClusterView>,
    router: Router,
    clock: Arc<dyn Clock>,
    metrics: RebalanceMetrics,
    stop: CancellationToken,
) {
    let mut states = cluster_view.cluster();
    let mut balancer = Balancer {
        cluster_view,
        router,
        clock,
        metrics,
        watch: MemberTracker::default(),
        warned: None,
        stalls: 0,
        no_handovers_before_ms: 0,
    };

    let work = async {
        loop {
            let is_idle = states.borrow().as_ref().is_none_or(|state| state.handovers.is_empty());
            tokio::select! {
                biased;
                changed = states.changed() => if changed.is_err() { return },
                () = balancer.clock.sleep(if is_idle { INTERVAL } else { HANDOVER_INTERVAL }) => {}
            }

            let state = states.borrow_and_update().clone();
            if let Some(state) = state {
                balancer.pass(&state).await;
            }
        }
    };
    let _ = stop.run_until_cancelled(work).await;
}

/// Collects the planner's input from the reports received by `now_ms`: the size of every group, and
/// the members that are down.
pub fn balancer_input(
    cluster_view: &ClusterView,
    state: &ClusterState,
    now_ms: u64,
) -> BalancerInput {
    let members = state.members.keys().copied();
    BalancerInput {
        down: members.filter(|node| !cluster_view.is_alive(*node, now_ms)).collect(),
        bytes: state.groups().map(|group| (group, cluster_view.leadership(group).bytes)).collect(),
    }
}

fn voters(members: &[GroupMember]) -> Vec<Placement> {
    let placement = |member: &GroupMember| Placement {
        replica: ReplicaId(member.replica),
        node: NodeId(member.node),
    };
    members.iter().filter(|member| member.votes).map(placement).collect()
}

struct Balancer {
    cluster_view: Arc<ClusterView>,
    router: Router,
    clock: Arc<dyn Clock>,
    metrics: RebalanceMetrics,
    watch: MemberTracker,
    /// The last warning, so that it is not repeated every second.
    warned: Option<String>,
    /// The number of stalls in the last pass.
    stalls: usize,
    no_handovers_before_ms: u64,
}

/// The time since which this node, acting as the balancer, has watched each member without
/// interruption.
#[derive(Debug, Default)]
struct MemberTracker {
    since_ms: BTreeMap<NodeId, u64>,
    last_pass_ms: u64,
}

impl MemberTracker {
    /// Records a pass over `members` at `now_ms`, and returns how long each member has been
    /// watched.
    fn pass(
        &mut self,
        members: impl Iterator<Item = NodeId>,
        now_ms: u64,
    ) -> BTreeMap<NodeId, u64> {
        if now_ms.saturating_sub(self.last_pass_ms) > PASS_GAP_MS_MAX {
            self.since_ms.clear();
        }
        let since_ms = members.map(|node| (node, *self.since_ms.get(&node).unwrap_or(&now_ms)));
        *self = MemberTracker { since_ms: since_ms.collect(), last_pass_ms: now_ms };
        self.since_ms.iter().map(|(node, ms)| (*node, now_ms.saturating_sub(*ms))).collect()
    }
}

impl Balancer {
    async fn pass(&mut self, state: &ClusterState) {
        let now_ms = self.clock.monotonic_ms();
        let node = self.cluster_view.node();
        self.metrics.sample(&self.cluster_view, state, now_ms);
        usage::record(&self.cluster_view, state, now_ms);

        // Only the meta group's leader balances the cluster.
        if !state.formed || self.cluster_view.leadership(GroupId::META).leader != Some(node) {
            self.watch = MemberTracker::default();
            self.metrics.set_plan(None);
            return;
        }

        let mut plan = plan_moves(state, &balancer_input(&self.cluster_view, state, now_ms));
        if now_ms < self.no_handovers_before_ms {
            plan.handovers.clear();
        }
        let progress = self.metrics.progress(&self.cluster_view, state, &plan, now_ms);
        self.metrics.set_plan(Some((state, &plan, &progress)));
        self.log_stalls(&progress.stalls);

        let now_s = self.clock.now().0 / 1_000;
        let usage = Usage { now_s, ..usage(&self.cluster_view, state, now_ms) };
        let workload = adapt(state, &usage, plan.balanced);
        let observation = Observation { workload, ..self.observe(state, now_ms) };
        self.propose(state, &observation, plan).await;
    }

    /// Collects what this node knows about the groups and members for the pass at `now_ms`.
    fn observe(&mut self, state: &ClusterState, now_ms: u64) -> Observation {
        let watched_ms = self.watch.pass(state.members.keys().copied(), now_ms);
        let group = |group| {
            let known = self.cluster_view.leadership(group);
            let Leadership { bytes, job, as_of, resolved, .. } = known;
            let is_recent = known.is_recent(now_ms);
            let voters = self.cluster_view.members(group, now_ms).map(|members| voters(&members));
            (group, ObservedGroup { bytes, job, is_recent, voters, as_of, resolved })
        };
        let unresponsive =
            |node: &NodeId| Some((*node, self.cluster_view.unresponsive_ms(*node, now_ms)?));
        Observation {
            watched_ms,
            groups: state.groups().map(group).collect(),
            unresponsive_ms: state.members.keys().filter_map(unresponsive).collect(),
            workload: None,
        }
    }

    /// Proposes the decided changes in order. Planned moves are valid only for `state`, so they are
    /// skipped once another change has been accepted. The next pass follows immediately and plans
    /// them again.
    async fn propose(&mut self, state: &ClusterState, observation: &Observation, plan: Plan) {
        let mut is_changed = false;
        for change in decide(state, observation, plan) {
            let is_planned = matches!(
                change,
                Change::StartMoves { .. }
                    | Change::StartHandovers { .. }
                    | Change::PreferLeaders { .. }
                    | Change::SetWorkload { .. }
            );
            if is_planned && is_changed {
                return;
            }

            match self.router.change(change.clone()).await {
                Ok(()) => {
                    is_changed = true;
                    if let Change::FinishHandover { taken: false, .. } = change {
                        self.no_handovers_before_ms =
                            self.clock.monotonic_ms() + HANDOVER_BACKOFF_MS;
                    }
                    self.log_change(state, observation, &change);
                }
                Err(RequestError::Refused(reason)) => {
                    let revision =
                        self.cluster_view.topology().cluster.as_ref().map(|latest| latest.revision);
                    if is_planned && revision != Some(state.revision) {
                        debug!(reason, "the cluster changed while moves were being planned");
                    } else if self.warned.as_ref() != Some(&reason) {
                        warn!(
                            ?change,
                            reason,
                            "the meta group rejected a change from the \
                            balancer"
                        );
                        self.warned = Some(reason);
                    }
                }
                Err(error) => {
                    debug!(%error, "a change from the balancer failed and will be retried");
                    return;
                }
            }
        }
    }

    fn log_stalls(&mut self, stalls: &[Stall]) {
        let before = std::mem::replace(&mut self.stalls, stalls.len());
        if stalls.len() > before {
            warn!(stalled = describe_stalls(stalls), "rebalancing is stalled");
        } else if stalls.is_empty() && before > 0 {
            info!("rebalancing is no longer stalled");
        }
    }

    /// Logs a description of an accepted change.
    fn log_change(&self, state: &ClusterState, observation: &Observation, change: &Change) {
        match change {
            Change::StartMoves { moves, .. } => {
                for &Move { group, add, remove } in moves {
                    let from = remove.and_then(|replica| state.node_of(group, replica));
                    let to_node = add.unwrap_or_default().0;
                    let from_node = from.unwrap_or_default().0;
                    let bytes = observation.bytes(group);
                    info!(group = name(group), to_node, from_node, bytes, "moving a replica");
                }
            }
            Change::FinishMove { group, undone, bytes, .. } => {
                let Some(job) = state.jobs.get(group) else { return };
                self.metrics.record_move(*undone);
                let to_node = node_id_for_log(job.add);
                let from_node = node_id_for_log(job.remove);
                let group = name(*group);
                if *undone {
                    info!(group, to_node, from_node, bytes, "rolled back a replica move");
                } else {
                    info!(group, to_node, from_node, bytes, "moved a replica");
                }
            }
            Change::FinishHandover { id, taken } => {
                let Some(handover) = state.handovers.get(id) else { return };
                let is_merge = state.is_merge(handover);
                let partitions = handover.partitions.len();
                self.metrics.record_handover(is_merge, *taken);
                let Handover { source, target, .. } = handover;
                match (taken, is_merge) {
                    (true, true) => {
                        info!(%source, %target, partitions, "merged partitions into a raft group")
                    }
                    (true, false) => info!(%source, %target, partitions, "split a raft group"),
                    (false, _) => {
                        warn!(
                            %source,
                            %target,
                            "cancelled a split or merge: not all replicas took part in time"
                        )
                    }
                }
            }
            Change::UndoMove { group, .. } => {
                let Some(job) = state.jobs.get(group) else { return };
                let to_node = node_id_for_log(job.add);
                let from_node = node_id_for_log(job.remove);
                info!(group = name(*group), to_node, from_node, "rolling back a replica move");
            }
            Change::SetLost { node, lost } => {
                let name = state.members.get(node).map_or("", |member| &member.name);
                if *lost {
                    let unresponsive_ms = observation.unresponsive_ms(*node);
                    warn!(
                        %node,
                        name,
                        unresponsive_ms,
                        "a node is lost; recreating its replicas on other nodes"
                    );
                } else {
                    info!(%node, name, "a node that was lost is back");
                }
            }
            Change::RemoveMember { node } => {
                let name = state.members.get(node).map_or("", |member| &member.name);
                info!(%node, name, "removed a member that was replaced");
            }
            Change::SetWorkload { workload, .. } => log_workload(&state.workload, workload),
            Change::PreferLeaders { leaders, .. } => {
                info!(groups = leaders.len(), "changed preferred leaders");
            }
            _ => {}
        }
    }
}

/// Logs the decisions contained in a new workload. Merely renewing a tie does not count as a
/// decision.
fn log_workload(old: &Workload, new: &Workload) {
    let tied = new.tied().len();
    if (old.tied().len(), &old.home, old.separation) != (tied, &new.home, new.separation) {
        let separation = new.separation.map(tracing::field::debug);
        let together = new.home.len();
        info!(tied, together, separation, "changed the partitions that stay in one Raft group");
    }
    if old.hold.is_some() != new.hold.is_some() {
        info!(is_held = new.hold.is_some(), "changed the hold of pipelines on a Raft group");
    }
    if old.weights != new.weights {
        info!("balancing the leaders by measured load");
    }
}

/// Returns a replica's node id for log messages, or 0 if there is no replica.
fn node_id_for_log(replica: Option<Placement>) -> u64 {
    replica.map_or(0, |placed| placed.node.0)
}

/// Returns a group's name for log messages.
fn name(group: GroupId) -> String {
    if group == GroupId::META { "meta".to_owned() } else { group.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_watched_since_it_joined_or_since_the_last_pause() {
        let mut watch = MemberTracker::default();
        let mut pass = |members, now_ms| {
            watch.pass((1..=members).map(NodeId), now_ms).into_values().collect::<Vec<_>>()
        };
        assert_eq!(pass(1, 1_000), [0]);
        assert_eq!(pass(2, 1_000 + PASS_GAP_MS_MAX), [PASS_GAP_MS_MAX, 0]);
        assert_eq!(pass(2, 2_000 + PASS_GAP_MS_MAX), [1_000 + PASS_GAP_MS_MAX, 1_000]);
        assert_eq!(pass(2, 2_001 + 2 * PASS_GAP_MS_MAX), [0, 0]);
    }
}
