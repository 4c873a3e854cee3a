//! Handles `spec.bootstrap.restoreFrom` as a step of the pass over a FlinCluster.
//!
//! A restore can only begin in a cluster that is still forming. The cluster's Services are created
//! closed (they select no pods), and stay closed until the status records that the restore
//! succeeded. A closed Service therefore indicates an unfinished restore even if the status is
//! lost, and a cluster that has served clients is never restored into.

use flin_crds::TransferPhase::{Failed, Pending, Skipped, Succeeded};
use flin_crds::{BootstrapPhase, FlinCluster, RestoreFrom, TransferStatus};
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use serde_json::json;

use super::cluster_step::ClusterStep;
pub use super::job::Error;
use super::job::Result;
use super::pod::{PodBuilder, Scratch, Task, short_hash, task_metadata, unique_name};
use super::{ClientBlock, guards, job, output};
use crate::object_parts::string_map;
use crate::observe::read;
use crate::plan::{Mode, Restore};
use crate::requests::namespace_of;

/// The Job annotation that holds a hash of `restoreFrom`.
const ANNOTATION_SOURCE: &str = "flin.io/restore-from";

/// Starts or tracks the cluster's restore, if it has one.
pub(crate) async fn reconcile(step: ClusterStep<'_>) -> Result<Option<Restore>> {
    let ClusterStep { applier, cluster, state, observed } = step;
    let prior = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
    let is_forming = state.bootstrap.phase == BootstrapPhase::Forming;
    let closed = |status| Restore { status, blocks_clients: true };
    let open = |status| Restore { status, blocks_clients: false };

    Ok(match (prior, cluster.restore_from()) {
        (_, from) if is_forming => from
            .map(|_| closed(TransferStatus::new(Pending, "waiting until the cluster is formed"))),
        (Some(prior), _) if !cluster.is_restoring() => {
            job::remove_lingering(applier, namespace_of(cluster), job_name(cluster), prior).await?;
            Some(open(prior.clone()))
        }
        (None, from) if !ClientBlock::UNTIL_RESTORED.is_observed(observed) => from.map(|_| {
            open(TransferStatus::new(Skipped, "the cluster already existed, so it keeps its data"))
        }),
        (_, Some(from)) => Some(closed(advance(step, from).await?)),
        (_, None) => Some(closed(TransferStatus::new(
            Failed,
            "spec.bootstrap.restoreFrom was removed before the restore was complete: add it again, \
             or delete the cluster and its volumes",
        ))),
    })
}

async fn advance(step: ClusterStep<'_>, from: &RestoreFrom) -> Result<TransferStatus> {
    let ClusterStep { applier, cluster, state, .. } = step;
    let name = job_name(cluster);
    let source = short_hash(&json!(from).to_string());
    let replacing = TransferStatus::new(Pending, "waiting until the previous Job has stopped");

    // Track an existing Job, and replace it if `restoreFrom` has changed since it started.
    if let Some(job) = read::<Job>(step.source(), name.clone()).await? {
        let prior = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
        let mut status = job::track(applier, &job, prior).await?;
        let is_outdated = job.annotations().get(ANNOTATION_SOURCE) != Some(&source);
        if is_outdated && status.phase != Succeeded && state.mode == Mode::Active {
            applier.delete_observed::<Job>(&job.metadata).await?;
            return Ok(replacing);
        }
        if status.phase == Failed {
            status.message += "; to try again, change spec.bootstrap.restoreFrom or delete the Job";
        }
        return Ok(status);
    }

    // Do not start a new Job while pods of the previous Job still exist.
    if !output::pods(step.source(), &name).await?.is_empty() {
        return Ok(replacing);
    }

    let patch = match guards::parse(from.pod_template.as_ref()) {
        Ok(patch) => patch,
        Err(invalid) => {
            let message = format!("spec.bootstrap.restoreFrom.{invalid}");
            return Ok(TransferStatus::new(Failed, message));
        }
    };
    let pods = match pod_builder(step) {
        Ok(pods) => pods,
        Err(waiting) => return Ok(TransferStatus::new(Pending, waiting)),
    };

    let claim_name = from.scratch_claim_name.as_deref();
    let size = from.scratch_size.as_ref();
    let pod = pods.build(Task {
        name: &name,
        store: &from.store,
        arguments: arguments(from),
        patch: patch.as_ref(),
        scratch: Some(Scratch { claim_name, size }),
    })?;
    let mut metadata = task_metadata(cluster, &name);
    metadata.annotations = Some(string_map([(ANNOTATION_SOURCE, &source)]));
    Ok(job::start(applier, metadata, pod, job::deadline_seconds(from.deadline_seconds)).await?)
}

fn job_name(cluster: &FlinCluster) -> String {
    unique_name(cluster, "-restore")
}

/// Returns the pod builder once the restore can start, or otherwise what the restore is waiting
/// for.
fn pod_builder(step: ClusterStep<'_>) -> Result<PodBuilder, &'static str> {
    const NOT_READY: &str = "waiting until all nodes are ready";
    let ClusterStep { state, observed, .. } = step;
    if state.mode != Mode::Active {
        return Err("the cluster is paused or hibernated");
    }

    // The feature level is 0 until the nodes have reported that the cluster is formed.
    if observed.ready() < state.scale.replicas as usize || state.upgrade.status.feature_level == 0 {
        return Err(NOT_READY);
    }
    step.pod_builder().ok_or(NOT_READY)
}

fn arguments(from: &RestoreFrom) -> Vec<String> {
    let mut arguments = vec!["restore".to_owned()];
    arguments.extend(from.backup_name.clone());
    arguments.extend(from.cluster_id.iter().map(|id| format!("--cluster-id={id}")));

    // The pod runs the nodes' version of `flin`, and 0.5.0 leaves out the archive by default.
    match (&from.time, &from.backup_name) {
        (Some(time), _) => arguments.push(format!("--time={time}")),
        (None, None) => arguments.push("--time=latest".to_owned()),
        (None, Some(_)) => {}
    }
    arguments
}
