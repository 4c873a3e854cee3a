//! Plans which pods may be evicted. The budget protects replicas rather than pods. A node without
//! replicas can always be evicted, and its absence does not block the eviction of any other node.

use flin_crds::{ScalePhase, names};
use flin_proto::admin::Member;
use flin_proto::admin::member::State;

use super::input::PlanInput;
use super::scale::Scale;
use crate::nodes::Report;
use crate::observe::{Obstacle, Pod};

/// The contents of the PodDisruptionBudget.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disruptions {
    /// Whether one node that holds replicas may be evicted.
    pub allows_one: bool,
    /// The pods that the budget does not cover.
    pub exempt: Vec<String>,
}

/// Plans the budget. `is_taking_node_out` means that the operator itself is taking a node out of
/// service.
pub(super) fn plan(input: PlanInput<'_>, scale: &Scale, is_taking_node_out: bool) -> Disruptions {
    let PlanInput { cluster, observed, .. } = input;
    let Some(report) = &observed.report else { return Disruptions::default() };

    // Only consider pods that the StatefulSet counts both before and after this pass.
    let replicas = observed.statefulset_replicas().unwrap_or_default().min(scale.replicas);
    let pods = observed.pods.iter().filter(|pod| pod.ordinal < replicas);
    let mut exempt: Vec<_> =
        pods.filter(|pod| is_exempt(pod, report)).map(|pod| pod.name.clone()).collect();
    if observed.obstacle.as_ref().is_some_and(Obstacle::is_rejection) {
        let never_existed = |name: &String| {
            observed.pods.iter().all(|pod| pod.name != *name)
                && report.members.iter().all(|member| member.name != *name)
        };
        exempt.extend(
            (0..replicas).map(|ordinal| names::pod(&cluster.name, ordinal)).filter(never_existed),
        );
    }

    // Evictions are delayed by a change that will finish on its own. A halted change does not delay
    // them, because it must not also block the drain of a Kubernetes node.
    let progress = &report.rebalance;
    let is_quiet = match scale.status.phase {
        _ if cluster.spec.paused => true,
        ScalePhase::Idle => true,
        ScalePhase::Joining => scale.status.joining.iter().all(|name| exempt.contains(name)),
        _ => progress.settings().paused || !progress.blocked.is_empty(),
    };
    Disruptions { allows_one: !is_taking_node_out && is_quiet && can_spare_a_node(report), exempt }
}

/// Returns whether no leader or replica is missing, no replica is moving, and no Raft group is
/// being split or merged.
pub(super) fn can_spare_a_node(report: &Report) -> bool {
    report.meta_led
        && report.leaderless == 0
        && report.under_replicated == 0
        && report.rebalance.moving == 0
        && report.raft_groups.handovers_running == 0
        && report.members.iter().all(|member| member.alive || is_empty(member, report))
}

/// Returns whether the pod's node has no replicas and will not get any in the current state.
fn is_exempt(pod: &Pod, report: &Report) -> bool {
    let mut members = report.members.iter().filter(|member| member.name == pod.name).peekable();
    match members.peek() {
        Some(_) => members.all(|member| is_empty(member, report)),
        None => pod.problem().is_some(),
    }
}

/// Returns whether a member holds no replicas and will stay that way. A serving node stays empty
/// only if the layout is uneven, because of too few Raft groups or tied partitions.
fn is_empty(member: &Member, report: &Report) -> bool {
    let is_unused = report.raft_groups.uneven.is_some()
        && report.rebalance.handovers_left == 0
        && report.rebalance.replicas_left == 0;
    member.holds == 0 && (member.state() != State::Serving || is_unused)
}
