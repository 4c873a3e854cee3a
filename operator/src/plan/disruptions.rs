//! Plans which pods may be evicted. The budget protects replicas, not pods: a node without
//! replicas can always be evicted, and its absence keeps no other node from it.

use flin_crds::{ScalePhase, names};
use flin_proto::admin::Member;
use flin_proto::admin::member::State;

use super::input::PlanInput;
use super::scale::Scale;
use crate::nodes::Report;
use crate::observe::{Obstacle, Pod};

/// The content of the PodDisruptionBudget.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disruptions {
    /// Whether one node with replicas may be evicted.
    pub allows_one: bool,
    /// The pods that the budget does not cover.
    pub exempt: Vec<String>,
}

/// Plans the budget. `is_reserved`: the operator itself takes a node out of service.
pub(super) fn plan(input: PlanInput<'_>, scale: &Scale, is_reserved: bool) -> Disruptions {
    let PlanInput { cluster, observed, .. } = input;
    let Some(report) = &observed.report else { return Disruptions::default() };
    // Only pods that the StatefulSet counts both before and after this pass.
    let replicas = observed.statefulset_replicas().unwrap_or_default().min(scale.replicas);
    let pods = observed.pods.iter().filter(|pod| pod.ordinal < replicas);
    let mut exempt: Vec<_> =
        pods.filter(|pod| is_exempt(pod, report)).map(|pod| pod.name.clone()).collect();
    if observed.obstacle.as_ref().is_some_and(Obstacle::is_refusal) {
        let is_unborn = |name: &String| {
            observed.pods.iter().all(|pod| pod.name != *name)
                && report.members.iter().all(|member| member.name != *name)
        };
        exempt.extend(
            (0..replicas).map(|ordinal| names::pod(&cluster.name, ordinal)).filter(is_unborn),
        );
    }
    // A change that ends by itself is awaited; one that is halted must not halt a drain, too.
    let progress = &report.rebalance;
    let is_quiet = match scale.status.phase {
        _ if cluster.spec.paused => true,
        ScalePhase::Idle => true,
        ScalePhase::Joining => scale.status.joining.iter().all(|name| exempt.contains(name)),
        _ => progress.settings().paused || !progress.blocked.is_empty(),
    };
    Disruptions { allows_one: !is_reserved && is_quiet && can_spare_a_node(report), exempt }
}

/// Whether no leader or replica is missing, no replica moves, and no Raft group is split or merged.
pub(super) fn can_spare_a_node(report: &Report) -> bool {
    report.meta_led
        && report.leaderless == 0
        && report.under_replicated == 0
        && report.rebalance.moving == 0
        && report.raft_groups.handovers_running == 0
        && report.members.iter().all(|member| member.alive || is_empty(member, report))
}

/// Whether the pod's node has no replicas, and gets none as things are.
fn is_exempt(pod: &Pod, report: &Report) -> bool {
    let mut members = report.members.iter().filter(|member| member.name == pod.name).peekable();
    match members.peek() {
        Some(_) => members.all(|member| is_empty(member, report)),
        None => pod.problem().is_some(),
    }
}

/// A serving node stays empty only if the layout is uneven: too few Raft groups, or tied
/// partitions.
fn is_empty(member: &Member, report: &Report) -> bool {
    let is_unused = report.raft_groups.uneven.is_some()
        && report.rebalance.handovers_left == 0
        && report.rebalance.replicas_left == 0;
    member.holds == 0 && (member.state() != State::Serving || is_unused)
}
