//! Manages the Job that runs a backup or restore. Both commands are safe to run again, so the Job
//! retries them.

use flin_crds::{BackupSummary, TransferPhase, TransferProgress, TransferStatus};
use k8s_openapi::api::batch::v1::{
    Job, JobCondition, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement,
    PodFailurePolicyRule,
};
use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
use kube::core::ObjectMeta;
use kube::{Client, ResourceExt};
use serde_json::Value;

use super::output;
use super::pod::CONTAINER;
use crate::apply::{self, Applier};
use crate::observe::{self, read};
use crate::requests::{is_owned_by, namespace_of};

/// The number of times that a Job retries. With the Kubernetes backoff, the retries span about ten
/// minutes.
const RETRIES: i32 = 6;
/// The exit codes that indicate a failure that a retry cannot fix.
pub(super) const PERMANENT_FAILURES: [i32; 2] = [2, 65];
/// How long a finished Job is kept so that its log can be read.
const TTL_AFTER_FINISHED_SECONDS: i32 = 86_400;
/// The default for `deadlineSeconds`.
const DEADLINE_SECONDS: i32 = 86_400;

/// A failed request to the API server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A read failed.
    #[error(transparent)]
    Observe(#[from] observe::Error),
    /// A write failed.
    #[error(transparent)]
    Apply(#[from] apply::Error),
}

/// The result of a step that manages a Job or Deployment.
pub(super) type Result<T, E = Error> = std::result::Result<T, E>;

pub(super) fn deadline_seconds(of_spec: Option<i32>) -> i64 {
    of_spec.unwrap_or(DEADLINE_SECONDS).into()
}

pub(super) async fn start(
    applier: Applier<'_>,
    metadata: ObjectMeta,
    template: PodTemplateSpec,
    deadline_seconds: i64,
) -> apply::Result<TransferStatus> {
    let job = job(metadata, template, deadline_seconds);
    let Err(error) = applier.create_missing(&job).await else {
        return Ok(running_status(&job, None, None));
    };
    let refusal = error.refusal().ok_or(error)?;
    let problem = Some(refusal.clone());
    Ok(TransferStatus { problem, ..TransferStatus::new(TransferPhase::Pending, refusal) })
}

fn job(metadata: ObjectMeta, mut template: PodTemplateSpec, deadline_seconds: i64) -> Job {
    template.spec.get_or_insert_default().restart_policy = Some("Never".to_owned());
    let give_up = PodFailurePolicyRule {
        action: "FailJob".to_owned(),
        on_exit_codes: Some(PodFailurePolicyOnExitCodesRequirement {
            container_name: Some(CONTAINER.to_owned()),
            operator: "In".to_owned(),
            values: PERMANENT_FAILURES.into(),
        }),
        ..PodFailurePolicyRule::default()
    };

    let spec = JobSpec {
        template,
        active_deadline_seconds: Some(deadline_seconds),
        backoff_limit: Some(RETRIES),
        // Setting a failure policy also ensures that a pod is replaced only after it has
        // terminated.
        pod_failure_policy: Some(PodFailurePolicy { rules: vec![give_up] }),
        ttl_seconds_after_finished: Some(TTL_AFTER_FINISHED_SECONDS),
        ..JobSpec::default()
    };
    Job { metadata, spec: Some(spec), status: None }
}

/// Returns the status of a Job. `prior` supplies the last known problem, which would otherwise be
/// lost when the pods are deleted.
pub(super) async fn track(
    applier: Applier<'_>,
    job: &Job,
    prior: Option<&TransferStatus>,
) -> Result<TransferStatus> {
    let client = applier.client;
    let mut pods = output::pods((client, namespace_of(job)), &job.name_any()).await?;
    pods.retain(|pod| is_owned_by(pod, job));

    let done = pods.iter().find(|pod| output::exit_code(pod) == Some(0));
    if done.is_some() || condition(job, "Complete").is_some() {
        return Ok(succeeded_status(job, done));
    }

    let known = prior.and_then(|prior| prior.problem.clone());
    if let Some(failure) = condition(job, "Failed").or_else(|| condition(job, "FailureTarget")) {
        return Ok(failed_status(job, failure, &pods, known));
    }

    // A Job retries only after the whole pod has terminated, so delete a pod that a sidecar keeps
    // alive.
    if let Some(pod) = pods.first().filter(|pod| output::lingering_sidecar(pod).is_some()) {
        applier.delete_observed::<Pod>(&pod.metadata).await?;
    }

    let progress = output::last_report(client, pods.first()).await;
    let problem = match progress {
        Some(_) => None,
        None => diagnose(client, job, &pods).await.or(known.filter(|_| pods.is_empty())),
    };
    Ok(running_status(job, progress, problem))
}

/// Deletes a Job that a sidecar keeps running after its success has been recorded in `status`.
pub(super) async fn remove_lingering(
    applier: Applier<'_>,
    namespace: &str,
    name: String,
    status: &TransferStatus,
) -> Result<()> {
    if status.phase == TransferPhase::Succeeded
        && status.problem.is_some()
        && let Some(job) = read::<Job>((applier.client, namespace), name).await?
    {
        applier.delete_observed::<Job>(&job.metadata).await?;
    }
    Ok(())
}

/// Returns the failed status for a backup or restore that has exceeded its deadline.
pub(super) fn deadline_exceeded_status(
    deadline_seconds: i64,
    problem: Option<String>,
) -> TransferStatus {
    let mut message = format!("not complete after {deadline_seconds} s (deadlineSeconds)");
    message.extend(problem.iter().map(|problem| format!(": {problem}")));
    TransferStatus { problem, ..TransferStatus::new(TransferPhase::Failed, message) }
}

async fn diagnose(client: &Client, job: &Job, pods: &[Pod]) -> Option<String> {
    // If a quota or an admission policy rejects the pod, only the Job's events report it.
    let Some((newest, older)) = pods.split_first() else {
        return observe::last_warning(client, &job.metadata).await;
    };
    output::diagnose(client, newest).await.or_else(|| older.iter().find_map(output::problem))
}

fn succeeded_status(job: &Job, pod: Option<&Pod>) -> TransferStatus {
    let backup = pod.and_then(output::result::<BackupSummary>);
    let mut message = match &backup {
        Some(backup) => {
            format!("backup {}: {} keys as of {}", backup.name, backup.keys, backup.time.0)
        }
        None => {
            format!("Job {} is complete, but the pod that held its result is gone", job.name_any())
        }
    };

    let result = pod.and_then(output::result::<Value>).unwrap_or_default();
    let prune_error = result["prune_error"].as_str();
    message.extend(prune_error.map(|error| format!("; old backups were not deleted: {error}")));

    let problem = pod.and_then(output::lingering_sidecar).map(|sidecar| {
        format!(
            "the sidecar {sidecar} did not exit, so the Job is being deleted: turn off its \
             injection with podTemplate"
        )
    });
    message.extend(problem.iter().map(|problem| format!("; {problem}")));

    TransferStatus { backup, problem, ..TransferStatus::new(TransferPhase::Succeeded, message) }
}

fn failed_status(
    job: &Job,
    failure: &JobCondition,
    pods: &[Pod],
    known: Option<String>,
) -> TransferStatus {
    if failure.reason.as_deref() == Some("DeadlineExceeded") {
        // Any remaining pod only reports that it was stopped, so use the last known problem.
        let seconds = job.spec.as_ref().and_then(|spec| spec.active_deadline_seconds);
        return deadline_exceeded_status(seconds.unwrap_or_default(), known);
    }

    let problem = pods.iter().find_map(output::problem).or(known);
    let reason = problem.as_deref().or(failure.message.as_deref()).unwrap_or_default();
    let message = format!("Job {} failed: {reason}", job.name_any());
    TransferStatus { problem, ..TransferStatus::new(TransferPhase::Failed, message) }
}

fn running_status(
    job: &Job,
    progress: Option<TransferProgress>,
    problem: Option<String>,
) -> TransferStatus {
    let message = match (progress, &problem) {
        (Some(progress), _) => {
            format!("{} of {} partitions", progress.partitions_done, progress.partitions)
        }
        (None, Some(problem)) => format!("Job {} keeps retrying: {problem}", job.name_any()),
        (None, None) => format!("Job {} has started", job.name_any()),
    };
    TransferStatus { progress, problem, ..TransferStatus::new(TransferPhase::Running, message) }
}

fn condition<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|entry| entry.type_ == type_ && entry.status == "True")
}
