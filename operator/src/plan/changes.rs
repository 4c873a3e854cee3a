//! Plans scaling and restarts. Only one of the two runs at a time, and whichever has started
//! finishes first.

use flin_crds::{Bootstrap, BootstrapPhase};
use k8s_openapi::jiff::Timestamp;

use super::input::PlanInput;
use super::maintenance::Maintenance;
use super::mode::Mode;
use super::rollout::{self, Rollout};
use super::scale::{self, Scale};
use super::versions::ImagePlan;
use crate::nodes::Report;
use crate::observe::{Observed, Pod};
use crate::rejection::Rejection;
use crate::validate::ValidatedCluster;

/// How long a new pod is expected to take to join the cluster on its own.
const JOIN_SECONDS_MAX: i64 = 60;

/// Plans scaling and the rollout. `revision` is the desired pod revision.
pub(super) fn plan(
    input: PlanInput<'_>,
    bootstrap: &Bootstrap,
    revision: &str,
    image: &ImagePlan,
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
        awaits_feature_level: image.blocks_restarts,
        prior: &cluster.recorded.rollout,
        now,
    };

    // A rollout waits for a lost node, and adding nodes is how the cluster recovers from that loss,
    // so the rollout must not block such a scale-up.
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
        Mode::Paused if matches!(image.rejection, Some(Rejection::NodesTooOld { .. })) => {
            Some("the nodes' version is too old")
        }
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
        // Hold the rollout, because a restart that never happens must not block evictions and
        // replacements.
        return (scale, rollout::hold(&rollout, "waiting for the API server to accept the change"));
    }

    rollout.scale_under_way = scale.is_under_way();
    let refusal =
        observed.obstacle.as_ref().filter(|found| found.is_rejection() && !scale.is_under_way());
    let rollout = match refusal {
        Some(refusal) => rollout::block(&rollout, &refusal.message()),
        None => rollout::plan(&rollout),
    };
    (scale, rollout)
}

/// Returns whether the members support different feature levels, counting only those that have
/// reported one.
fn has_mixed_versions(report: &Report) -> bool {
    let levels = report.members.iter().map(|member| member.feature_level);
    let known = levels.filter(|level| *level > 0);
    known.clone().min() != known.max()
}

/// Returns `spec.replicas`, unless that would revert a scale-up whose nodes are still starting.
/// Such a node could join at the moment its pod is deleted, so it is allowed to join first and is
/// drained afterwards.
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

/// Returns the number of nodes after the last pass.
fn recorded_replicas(input: PlanInput<'_>, bootstrap: &Bootstrap) -> u32 {
    let PlanInput { cluster, observed, .. } = input;
    match (bootstrap.phase, cluster.recorded.replicas) {
        (BootstrapPhase::Forming, _) => u32::try_from(bootstrap.members.len()).unwrap_or(u32::MAX),
        // The status was lost, or the cluster is adopting volumes.
        (_, 0) => {
            observed.statefulset_replicas().filter(|pods| *pods > 0).unwrap_or(cluster.replicas)
        }
        (_, replicas) => replicas,
    }
}
