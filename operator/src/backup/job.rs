//! The Job of a backup or restore. Both commands are safe to repeat, so it retries them.

use flin_crds::{BackupSummary, TransferPhase, TransferProgress, TransferStatus};
use k8s_openapi::api::batch::v1::{
    Job, JobCondition, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement,
    PodFailurePolicyRule,
};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::core::ObjectMeta;
use kube::{Client, ResourceExt};

use super::output;
use super::pod::{CONTAINER, is_owned_by};
use crate::apply::{self, Applier};
use crate::observe;

/// With the back-off of Kubernetes, about ten minutes.
const RETRIES: i32 = 6;
/// The exit codes after which a retry cannot help.
const PERMANENT_FAILURES: [i32; 2] = [2, 65];
/// How long a finished Job stays for its log.
const KEPT_SECONDS: i32 = 86_400;

pub(super) async fn start(
    applier: Applier<'_>,
    metadata: ObjectMeta,
    template: PodTemplateSpec,
) -> Result<TransferStatus, apply::Error> {
    let job = job(metadata, template);
    match applier.create_missing(&job).await {
        Ok(()) => Ok(running(&job, None, None)),
        Err(error) => {
            Ok(TransferStatus::new(TransferPhase::Pending, error.refusal().ok_or(error)?))
        }
    }
}

fn job(metadata: ObjectMeta, mut template: PodTemplateSpec) -> Job {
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
        backoff_limit: Some(RETRIES),
        // With a policy, a pod is also replaced only after it has ended.
        pod_failure_policy: Some(PodFailurePolicy { rules: vec![give_up] }),
        ttl_seconds_after_finished: Some(KEPT_SECONDS),
        ..JobSpec::default()
    };
    Job { metadata, spec: Some(spec), status: None }
}

pub(super) async fn observe(client: &Client, job: &Job) -> Result<TransferStatus, observe::Error> {
    let mut pods =
        output::pods(client, &job.namespace().unwrap_or_default(), &job.name_any()).await?;
    pods.retain(|pod| is_owned_by(pod, job));
    let problem = pods.iter().find_map(output::problem);
    if condition(job, "Complete").is_some() {
        let backup = pods.iter().find_map(output::result::<BackupSummary>);
        let message = match &backup {
            Some(backup) => {
                format!("backup {}: {} keys as of {}", backup.name, backup.keys, backup.time.0)
            }
            None => format!("Job {} is complete; its pod with the result is gone", job.name_any()),
        };
        return Ok(TransferStatus {
            backup,
            ..TransferStatus::new(TransferPhase::Succeeded, message)
        });
    }
    if let Some(failed) = condition(job, "Failed") {
        let reason = problem.or_else(|| failed.message.clone()).unwrap_or_default();
        return Ok(TransferStatus::new(
            TransferPhase::Failed,
            format!("Job {} failed: {reason}", job.name_any()),
        ));
    }
    Ok(running(job, output::last_report(client, pods.first()).await, problem))
}

fn running(
    job: &Job,
    progress: Option<TransferProgress>,
    problem: Option<String>,
) -> TransferStatus {
    let message = match (progress, problem) {
        (Some(progress), _) => {
            format!("{} of {} partitions", progress.partitions_done, progress.partitions)
        }
        (None, Some(problem)) => format!("Job {} keeps trying: {problem}", job.name_any()),
        (None, None) => format!("Job {} has started", job.name_any()),
    };
    TransferStatus { progress, ..TransferStatus::new(TransferPhase::Running, message) }
}

fn condition<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|one| one.type_ == type_ && one.status == "True")
}
