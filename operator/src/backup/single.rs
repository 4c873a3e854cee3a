//! Reconciles a FlinBackup by running a single Job, whose result is final.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::TransferPhase::{Failed, Pending, Running, Skipped, Succeeded};
use flin_crds::{FlinBackup, FlinBackupStatus, Retention, TransferStatus, names, reason};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::runtime::controller::Action;

use super::context::Context;
use super::pod::{CONTAINER, Task, task_metadata, unique_name};
use super::{guards, history, job};
use crate::object_parts::variable;
use crate::observe::read;
use crate::reconcile::Result;
use crate::requests::namespace_of;
use crate::status::ConditionStatus;

/// How often the backup's progress is polled.
const REQUEUE: Duration = Duration::from_secs(5);
/// The name prefix of backups that `flin backup` does not count towards `--keep`, so that they do
/// not displace other backups.
const UNCOUNTED_PREFIX: &str = "gap-";

/// Runs one pass over a FlinBackup and returns when to run the next pass.
///
/// # Errors
/// Fails if a request to the API server fails.
pub async fn reconcile(
    backup: Arc<FlinBackup>,
    context: Arc<Context>,
    now: Timestamp,
) -> Result<Action> {
    let prior = backup.status.clone().unwrap_or_default();
    let observed_generation = backup.metadata.generation;
    if backup.is_finished() {
        if prior.observed_generation.is_some() && prior.observed_generation != observed_generation {
            let status = FlinBackupStatus { observed_generation, ..prior.clone() };
            context.write_status(&*backup, status).await?;
        }
        return finish(&backup, &context, &prior.transfer).await;
    }

    let mut transfer = advance(&backup, &context, &prior.transfer, now).await?;
    if has_omitted_retention(&backup, &transfer) {
        transfer.message += "; spec.retention was not applied, because a FlinBackup with this name \
                             may have applied it before";
    }

    let (ready, reason) = match transfer.phase {
        Succeeded => (ConditionStatus::True, "Succeeded"),
        Failed => (ConditionStatus::False, reason::FAILED),
        Running => (ConditionStatus::False, "Running"),
        Pending => (ConditionStatus::False, "Pending"),
        Skipped => (ConditionStatus::False, reason::SKIPPED),
    };
    let ready = ready.because(reason, &transfer.message);
    let conditions = ready.as_ready(&prior.conditions, observed_generation, now);
    let status = FlinBackupStatus { observed_generation, transfer: transfer.clone(), conditions };

    if status != prior {
        context.write_status(&*backup, status).await?;
        if let Some(reason) = warning_reason(&backup, &prior.transfer, &transfer) {
            context.warn(&*backup, reason, &transfer.message).await;
        }
    }

    match transfer.phase {
        Pending | Running => Ok(Action::requeue(REQUEUE)),
        Succeeded | Failed | Skipped => finish(&backup, &context, &transfer).await,
    }
}

/// Records the backup in the history and cleans up its Job, once the result is in the status.
async fn finish(backup: &FlinBackup, context: &Context, result: &TransferStatus) -> Result<Action> {
    history::record_result(context.applier(), backup, result).await?;
    job::remove_lingering(context.applier(), namespace_of(backup), job_name(backup), result)
        .await?;
    Ok(Action::await_change())
}

async fn advance(
    backup: &FlinBackup,
    context: &Context,
    prior: &TransferStatus,
    now: Timestamp,
) -> Result<TransferStatus> {
    let applier = context.applier();
    let namespace = namespace_of(backup);
    let deadline_seconds = job::deadline_seconds(backup.spec.deadline_seconds);
    let created = backup.creation_timestamp().map_or(now, |time| time.0);
    let is_overdue = now.as_second() - created.as_second() > deadline_seconds;

    let Some(job) = read::<Job>((applier.client, namespace), job_name(backup)).await? else {
        return match status_of_copy(backup) {
            Some(status) => Ok(status),
            None if is_overdue && prior.phase == Pending && !prior.message.is_empty() => {
                Ok(job::deadline_exceeded_status(deadline_seconds, Some(prior.message.clone())))
            }
            None => start(backup, context, deadline_seconds).await,
        };
    };

    Ok(job::track(applier, &job, Some(prior)).await?)
}

async fn start(
    backup: &FlinBackup,
    context: &Context,
    deadline_seconds: i64,
) -> Result<TransferStatus> {
    let applier = context.applier();
    let namespace = namespace_of(backup);
    let patch = match guards::parse(backup.spec.pod_template.as_ref()) {
        Ok(patch) => patch,
        Err(invalid) => return Ok(TransferStatus::new(Failed, format!("spec.{invalid}"))),
    };
    let pods = match context.find_cluster(namespace, &backup.spec.cluster).await? {
        Ok(pods) => pods,
        Err(problem) => return Ok(TransferStatus::new(Pending, problem.message)),
    };

    let is_extra = backup.annotations().contains_key(history::ANNOTATION_EXTRA)
        || history::may_have_applied_retention(applier.client, backup, &pods.cluster).await?;
    let name = job_name(backup);
    let mut pod = pods.build(Task {
        name: &name,
        store: &backup.spec.store,
        arguments: arguments(backup, is_extra),
        patch: patch.as_ref(),
        scratch: None,
    })?;

    // A retry of the Job must succeed if an earlier pod has already stored the backup.
    set_option(&mut pod, "FLIN_BACKUP_IF_NOT_EXISTS", "true");

    // The series keeps the schedule from pruning other backups.
    if let Some(schedule) = backup.labels().get(names::LABEL_BACKUP_SCHEDULE) {
        set_option(&mut pod, "FLIN_BACKUP_SERIES", schedule);
    }
    Ok(job::start(applier, task_metadata(backup, &name), pod, deadline_seconds).await?)
}

/// Sets an option of `flin backup`. This uses a variable because the pod may run version 0.5.0,
/// which would reject an argument that it does not know.
fn set_option(pod: &mut PodTemplateSpec, name: &str, value: &str) {
    let mut containers = pod.spec.iter_mut().flat_map(|spec| &mut spec.containers);
    if let Some(container) = containers.find(|container| container.name == CONTAINER) {
        container.env.get_or_insert_default().push(variable(name, value));
    }
}

/// Returns the arguments to `flin backup`. An extra backup neither deletes nor displaces other
/// backups.
fn arguments(backup: &FlinBackup, is_extra: bool) -> Vec<String> {
    if is_extra {
        return vec!["create".to_owned(), format!("--name={}", extra_name(backup))];
    }
    let Retention { count, days } = backup.spec.retention.unwrap_or_default();
    let mut arguments = vec!["create".to_owned(), format!("--name={}", job_name(backup))];
    arguments.extend(count.map(|count| format!("--keep={count}")));
    arguments.extend(days.map(|days| format!("--keep-for={days}d")));
    arguments
}

/// Returns the Job's name, which is also the backup's name in the store. It must be unique, because
/// reusing an earlier backup's name would let the Job succeed without copying anything.
fn job_name(backup: &FlinBackup) -> String {
    unique_name(backup, "")
}

fn extra_name(backup: &FlinBackup) -> String {
    format!("{UNCOUNTED_PREFIX}{}", job_name(backup))
}

fn has_omitted_retention(backup: &FlinBackup, status: &TransferStatus) -> bool {
    let is_extra = status.backup.as_ref().is_some_and(|summary| summary.name == extra_name(backup));
    is_extra && backup.spec.retention.is_some()
}

/// Returns the final status if this FlinBackup is a saved copy that must not run.
fn status_of_copy(backup: &FlinBackup) -> Option<TransferStatus> {
    if let Some(earlier) = earlier_success(backup) {
        let message = format!(
            "no new backup was made, because this is a copy of a finished FlinBackup, which \
             reported: {}",
            earlier.message
        );
        return Some(TransferStatus { message, problem: None, ..earlier });
    }
    let message = "no backup was made, because only a schedule can start a backup with this label";
    history::is_copy_of_scheduled(backup).then(|| TransferStatus::new(Skipped, message))
}

fn earlier_success(backup: &FlinBackup) -> Option<TransferStatus> {
    history::earlier_result(backup).filter(|earlier| earlier.phase == Succeeded)
}

/// Returns the reason for the warning event that a new status calls for, if any.
fn warning_reason(
    backup: &FlinBackup,
    prior: &TransferStatus,
    status: &TransferStatus,
) -> Option<&'static str> {
    let is_recreated = earlier_success(backup).is_some() || has_omitted_retention(backup, status);
    if status.phase == Failed {
        Some(reason::BACKUP_FAILED)
    } else if status.phase == Skipped || is_recreated {
        Some(reason::BACKUP_RECREATED)
    } else {
        let is_new = status.problem.is_some() && status.problem != prior.problem;
        is_new.then_some(reason::BACKUP_STALLED)
    }
}
