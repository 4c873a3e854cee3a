//! Plans scaling and restarts. Only one of them is in progress at a time; the one that has started
//! is finished first.

use flin_crds::{Bootstrap, BootstrapPhase};
use k8s_openapi::jiff::Timestamp;

use super::input::PlanInput;
use super::maintenance::Maintenance;
use super::mode::Mode;
use super::rollout::{self, Rollout};
use super::scale::{self, Scale};
use crate::nodes::Report;
use crate::observe::{Observed, Pod};
use crate::validate::ValidatedCluster;

/// For so long a new pod is expected to join by itself.
const JOIN_SECONDS_MAX: i64 = 60;

/// Plans both. `revision` is that of the desired pods.
pub(super) fn plan(
    input: PlanInput<'_>,
    bootstrap: &Bootstrap,
    revision: &str,
    maintenance: &Maintenance,
) -> (Scale, Rollout) {
    let PlanInput { cluster, observed, report, now } = input;
    let recorded = recorded_replicas(input, bootstrap);
    let mut rollout = rollout::Input {
        revision,
        replicas: recorded,
        pods: &observed.pods,
        report,
        is_forming_with_mixed_versions: (observed.report.as_ref())
            .is_some_and(|report| !report.formed && has_mixed_versions(report)),
        scale_under_way: false,
        prior: &cluster.recorded.rollout,
        now,
    };
    // A rollout waits for a node that is lost, and more nodes are what makes up for it.
    let is_repair = cluster.replicas > recorded
        && cluster.recorded.rollout.current.is_none()
        && report.is_some_and(|report| report.members.iter().any(|member| !member.alive));
    let obstacle = rollout::obstacle(&rollout).filter(|_| !is_repair);
    let scale = scale::Input {
        cluster: &cluster.name,
        spec_replicas: wanted_replicas(cluster, observed, now),
        replication_factor: cluster.replication_factor,
        recorded_replicas: recorded,
        statefulset_replicas: observed.statefulset_replicas(),
        pods: &observed.pods,
        report,
        rollout: obstacle.as_deref(),
        prior: &cluster.recorded.scale,
    };
    let hold = match Mode::of(cluster, observed) {
        Mode::Paused => Some("spec.paused is set"),
        Mode::Hibernated => Some("spec.hibernated is set"),
        Mode::Active => {
            maintenance.node.as_ref().map(|_| "waiting for the end of spec.maintenance")
        }
    };
    if let Some(reason) = hold {
        return (scale::hold(&scale, reason), rollout::hold(&rollout, reason));
    }
    let scale = scale::plan(&scale);
    rollout.replicas = scale.replicas;
    if cluster.recorded.was_refused && cluster.rejection.is_none() {
        // A restart that never happens must not block evictions and replacements.
        return (scale, rollout::hold(&rollout, "waiting for the API server to accept the change"));
    }
    rollout.scale_under_way = scale.is_under_way();
    let refusal = observed.obstacle.as_ref().filter(|it| it.is_refusal() && !scale.is_under_way());
    let rollout = match refusal {
        Some(refusal) => rollout::block(&rollout, &refusal.message()),
        None => rollout::plan(&rollout),
    };
    (scale, rollout)
}

/// Whether the members know different feature levels, as far as they have reported them.
fn has_mixed_versions(report: &Report) -> bool {
    let levels = report.members.iter().map(|member| member.feature_level);
    let known = levels.filter(|level| *level > 0);
    known.clone().min() != known.max()
}

/// `spec.replicas`, unless that takes back a scale-up whose nodes are starting. One of those could
/// join just as its pod is deleted, so it joins first, and is then drained.
fn wanted_replicas(cluster: &ValidatedCluster, observed: &Observed, now: Timestamp) -> u32 {
    let is_starting = |pod: &&Pod| {
        let is_new = pod
            .unready_since
            .is_some_and(|since| now.as_second() - since.as_second() < JOIN_SECONDS_MAX);
        cluster.recorded.scale.joining.contains(&pod.name)
            && is_new
            && !pod.terminating
            && pod.problem().is_none()
    };
    let starting = observed.pods.iter().filter(is_starting);
    starting.map(|pod| pod.ordinal + 1).fold(cluster.replicas, u32::max)
}

/// The number of nodes after the last pass.
fn recorded_replicas(input: PlanInput<'_>, bootstrap: &Bootstrap) -> u32 {
    let PlanInput { cluster, observed, .. } = input;
    match (bootstrap.phase, cluster.recorded.replicas) {
        (BootstrapPhase::Forming, _) => u32::try_from(bootstrap.members.len()).unwrap_or(u32::MAX),
        // The status was lost, or volumes are adopted.
        (_, 0) => {
            observed.statefulset_replicas().filter(|pods| *pods > 0).unwrap_or(cluster.replicas)
        }
        (_, replicas) => replicas,
    }
}
