//! Plans the maintenance of one node. The node transfers its leaderships and stops being ready, so
//! that it gets no new clients and its pod can be evicted. It continues to replicate while it is
//! running, and returns to service whenever the other nodes cannot do without it.

use flin_crds::ScalePhase;

use super::disruptions::can_spare_a_node;
use super::input::PlanInput;
use super::rollout::PodRef;
use crate::nodes::Report;
use crate::observe::Pod;

/// The plan for `spec.maintenance` in this pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// The node to record as being in maintenance.
    pub node: Option<String>,
    /// A node that must transfer its leaderships.
    pub step_down: Option<PodRef>,
    /// A node that may lead again. It stays recorded until it has been told.
    pub release: Option<PodRef>,
    /// Why the node that the spec names is still in service.
    pub waiting: Option<String>,
}

pub(super) fn plan(input: PlanInput<'_>) -> Maintenance {
    let PlanInput { cluster, observed, report, .. } = input;
    let requested = cluster.spec.maintenance.as_ref().map(|maintenance| maintenance.node.as_str());
    let recorded = &cluster.recorded.maintenance;
    if cluster.spec.paused {
        return Maintenance { node: recorded.clone(), ..Maintenance::default() };
    }

    let obstacle = requested.and_then(|node| obstacle(input, node));
    let desired = requested.filter(|_| obstacle.is_none());
    let pod = observed.pods.iter().find(|pod| Some(&pod.name) == recorded.as_ref());

    let mut plan = Maintenance::default();
    match recorded.as_deref() {
        None => plan.node = desired.map(str::to_owned),
        Some(node) if desired == Some(node) => {
            plan.node = Some(node.to_owned());
            plan.step_down = pod.filter(|pod| pod.ready).map(PodRef::from);
        }
        // Only a running node needs to be released, because a stopped node forgets that it stepped
        // down.
        Some(_) => plan.release = pod.filter(|pod| is_running(pod, report)).map(PodRef::from),
    }

    let is_out = |node: &&str| {
        desired.is_some() && recorded.as_deref() == Some(*node) && plan.step_down.is_none()
    };
    plan.waiting = requested.filter(|node| !is_out(node)).map(|node| {
        let reason = obstacle.unwrap_or("it is transferring its leaderships");
        format!("{node} is still in service: {reason}")
    });
    plan
}

/// Returns whether the pod's node is running. A pod on a lost Kubernetes node still appears to run,
/// so the report from the other nodes is checked too.
fn is_running(pod: &Pod, report: Option<&Report>) -> bool {
    let is_alive = report.is_none_or(|report| report.is_alive(&pod.name));
    is_alive && pod.ip.is_some() && !pod.terminating
}

/// Returns why the cluster cannot do without `node`, or `None` if it can.
fn obstacle(input: PlanInput<'_>, node: &str) -> Option<&'static str> {
    let PlanInput { cluster, observed, report, .. } = input;
    let recorded = &cluster.recorded;
    let Some(report) = report else { return Some("no node is responding to the operator") };
    let mut others = report.members.iter().filter(|member| member.name != node && member.holds > 0);

    if report.replication_factor == 1 {
        Some("its partitions have no other replica")
    } else if others.any(|member| !member.alive || !observed.is_ready(&member.name)) {
        Some("another node is missing")
    } else if recorded.maintenance.as_deref() == Some(node) {
        None
    } else if recorded.scale.phase != ScalePhase::Idle || recorded.rollout.current.is_some() {
        Some("waiting for the change that is in progress")
    } else if observed.is_ready(node) && !can_spare_a_node(report) {
        Some("waiting for every partition to have a leader and all replicas")
    } else {
        None
    }
}
