//! Reconciles a FlinBackupSchedule by creating FlinBackups when they are due and running the log
//! archive.
//!
//! A schedule that should take backups is ready only if a restore with its current settings would
//! work. Each backup and each log archive pod therefore carries a fingerprint of its settings, and
//! counts only as long as that fingerprint matches the current one.

mod archive;
mod cron;
mod plan;
mod watch;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use flin_crds::{
    FlinBackup, FlinBackupSchedule, FlinBackupScheduleStatus, FlinBackupSpec, TransferPhase, names,
    reason,
};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::runtime::controller::Action;
use kube::{Client, ResourceExt};

use super::context::Context;
use super::deployment::deployment;
use super::fingerprint::{ANNOTATION_FINGERPRINT, fingerprint};
use super::pod::{PodBuilder, Task, owned_metadata};
use super::{guards, history};
use crate::apply::{self, Applier};
use crate::not_ready::NotReady;
use crate::object_parts::string_map;
use crate::observe;
use crate::pod_template::PodPatch;
use crate::reconcile::{Result, guarded_client};
use crate::requests::{is_owned_by, namespace_of, namespaced_api};
use crate::status::ConditionState;
use crate::status::ConditionStatus::{False, True};
use archive::{ArchiveGoal, ArchiveHealth};
use plan::{Plan, PlanInput, Trigger, plan};

const REQUEUE_SECONDS_MIN: i64 = 3;
/// The maximum delay between passes. Secrets are not watched, so this bounds how long it takes to
/// notice a change to one.
const REQUEUE_SECONDS_MAX: i64 = 10;

/// A cluster that can be backed up.
struct Source {
    pods: PodBuilder,
    fingerprint: String,
}

/// The inputs for building the pod of one of a schedule's Deployments.
#[derive(Clone, Copy)]
struct PodSettings<'a> {
    pods: &'a PodBuilder,
    patch: Option<&'a PodPatch>,
    fingerprint: &'a str,
}

impl PodSettings<'_> {
    fn deployment(
        &self,
        schedule: &FlinBackupSchedule,
        name: &str,
        arguments: Vec<String>,
    ) -> apply::Result<Deployment> {
        let store = &schedule.spec.store;
        let patch = self.patch;
        let task = Task { name, store, arguments, patch, scratch: None };
        deployment(schedule, self.pods, task, self.fingerprint)
    }
}

/// Runs one pass over a FlinBackupSchedule and returns when to run the next pass.
///
/// # Errors
/// Fails if a request to the API server fails.
pub async fn reconcile(
    schedule: Arc<FlinBackupSchedule>,
    context: Arc<Context>,
    now: Timestamp,
) -> Result<Action> {
    let client = &guarded_client(&context.operator.client, &*schedule);
    let applier = Applier { client, ..context.applier() };
    let (backups, copies) = backups(applier.client, &schedule).await?;
    let source = find_source(&context, &schedule).await?;
    let patch = guards::parse(schedule.spec.pod_template.as_ref());
    let Plan { start, obsolete, mut status, mut not_ready } = plan(&PlanInput {
        schedule: &schedule,
        backups: &backups,
        fingerprint: source.as_ref().map(|found| found.fingerprint.as_str()),
        invalid_template: patch.as_ref().err(),
        now,
    });

    if let (Some(occasion), Ok(source)) = (start, &source) {
        let name = backup_name(&schedule, backups.iter().chain(&copies), now);
        let backup = new_backup(&schedule, &name, occasion, &source.fingerprint);
        if let Err(error) = applier.create_missing(&backup).await {
            let message = error.refusal().ok_or(error)?;
            not_ready = Some(NotReady { reason: reason::BACKUP_FAILED, message });
        }
    }

    let archive = schedule.spec.log_archive.filter(|_| !schedule.spec.suspend);
    let pod =
        source.as_ref().ok().zip(patch.as_ref().ok()).filter(|_| status.fingerprint.is_some());
    let pod = pod.map(|(Source { pods, fingerprint }, patch)| PodSettings {
        pods,
        patch: patch.as_ref(),
        fingerprint,
    });
    let goal = match (archive, &source, pod) {
        (None, ..) | (_, Err(_), _) => ArchiveGoal::Stop,
        (Some(archive), _, Some(pod)) => ArchiveGoal::Run(archive, pod),
        _ => ArchiveGoal::Keep,
    };
    let health =
        archive::reconcile(applier, &schedule, goal, &mut status.archived_until, now).await?;

    // Do not run the watch pod during a backup, because the backup's pod may need its share of a
    // resource quota.
    let is_idle = start.is_none() && backups.iter().all(FlinBackup::is_finished);
    let watches = is_idle && schedule.spec.log_archive.is_none() && !schedule.spec.suspend;
    let last = status.last_backup.as_ref().map(|backup| backup.name.as_str()).filter(|_| watches);
    if watch::reconcile(applier, &schedule, last.zip(pod)).await? {
        status.last_backup_missing = true;
        status.fingerprint = None;
        let message = "the last backup is no longer in the store, so a new one is being taken";
        not_ready = Some(NotReady::new(reason::BACKUP_FAILED, message));
    }

    let delay = requeue_delay(&schedule, &status, now);
    report(&context, &schedule, status, readiness(not_ready, health), now).await?;

    // Delete obsolete FlinBackups only after their results have been written to the status.
    for backup in obsolete {
        applier.delete_observed::<FlinBackup>(&backup.metadata).await?;
    }
    Ok(Action::requeue(delay))
}

/// Lists the FlinBackups with the schedule's label, newest first, split into those that the
/// schedule created and all others. Reads from the API server, because a cache might not contain a
/// backup that was just created.
async fn backups(
    client: &Client,
    schedule: &FlinBackupSchedule,
) -> Result<(Vec<FlinBackup>, Vec<FlinBackup>)> {
    let api = namespaced_api::<FlinBackup>(client, &schedule.metadata);
    let selector = format!("{}={}", names::LABEL_BACKUP_SCHEDULE, schedule.name_any());
    let listed = api.list(&ListParams::default().labels(&selector)).await;
    let mut backups = listed
        .map_err(|source| observe::Error { kind: "FlinBackup", name: selector, source })?
        .items;

    backups.sort_by_key(|backup| Reverse((backup.creation_timestamp(), backup.name_any())));
    Ok(backups.into_iter().partition(|backup| {
        is_owned_by(backup, schedule)
            && backup.phase() != TransferPhase::Skipped
            && history::earlier_result(backup).is_none()
    }))
}

/// Returns the cluster to back up, or the reason why it cannot be backed up.
async fn find_source(
    context: &Context,
    schedule: &FlinBackupSchedule,
) -> Result<Result<Source, NotReady>> {
    let namespace = namespace_of(schedule);
    let cluster = &schedule.spec.cluster;
    let pods = match context.find_cluster(namespace, cluster).await? {
        Ok(pods) => pods,
        Err(problem) => return Ok(Err(problem)),
    };
    let found = fingerprint(&context.operator.client, &pods.cluster, &schedule.spec.store).await?;
    let missing = || {
        let message = format!("Secret {} has no password yet", names::internal_secret(cluster));
        NotReady::new(reason::CLUSTER_NOT_AVAILABLE, message)
    };
    Ok(found.map(|fingerprint| Source { pods, fingerprint }).ok_or_else(missing))
}

/// Returns a name that includes the current time to the minute, or to the second if that name is
/// taken. The second form shortens the year because the name cannot be any longer.
fn backup_name<'a>(
    schedule: &FlinBackupSchedule,
    mut existing: impl Iterator<Item = &'a FlinBackup>,
    now: Timestamp,
) -> String {
    let named = |format: &str| format!("{}-{}", schedule.name_any(), now.strftime(format));
    let name = named("%Y%m%d-%H%M");
    if existing.any(|backup| backup.name_any() == name) { named("%y%m%d-%H%M%S") } else { name }
}

/// Builds a FlinBackup for the schedule. Only a backup that starts at its scheduled time gets the
/// retention policy, because a backup started for any other reason may follow an incident or a
/// mistake.
fn new_backup(
    schedule: &FlinBackupSchedule,
    name: &str,
    occasion: Trigger,
    fingerprint: &str,
) -> FlinBackup {
    let schedule_spec = schedule.spec.clone();
    let spec = FlinBackupSpec {
        cluster: schedule_spec.cluster,
        store: schedule_spec.store,
        retention: schedule_spec.retention.filter(|_| occasion == Trigger::Due),
        deadline_seconds: schedule_spec.deadline_seconds,
        pod_template: schedule_spec.pod_template,
    };

    let mut backup = FlinBackup { metadata: owned_metadata(schedule, name), spec, status: None };
    backup.labels_mut().insert(names::LABEL_BACKUP_SCHEDULE.to_owned(), schedule.name_any());
    if let Some(class) = schedule.labels().get(names::LABEL_OPERATOR_CLASS) {
        backup.labels_mut().insert(names::LABEL_OPERATOR_CLASS.to_owned(), class.clone());
    }

    backup.annotations_mut().extend(string_map([(ANNOTATION_FINGERPRINT, fingerprint)]));
    let has_count = schedule_spec.retention.is_some_and(|retention| retention.count.is_some());
    if occasion == Trigger::Extra && has_count {
        backup.annotations_mut().extend(string_map([(history::ANNOTATION_EXTRA, "true")]));
    }
    backup
}

/// Returns the Ready condition, and whether it warrants a warning event.
fn readiness(not_ready: Option<NotReady>, archive: ArchiveHealth) -> (ConditionState, bool) {
    let behind = |message: String| False.because(reason::ARCHIVE_BEHIND, message);
    match (not_ready, archive) {
        // The specs ask for no backups, so deployment tools have nothing to wait for.
        (Some(NotReady { reason: reason @ (reason::SUSPENDED | reason::STANDBY), message }), _) => {
            (True.because(reason, message), false)
        }
        (Some(NotReady { reason, message }), _) => {
            let is_warning = [reason::BACKUP_FAILED, reason::INVALID_SPEC].contains(&reason);
            (False.because(reason, message), is_warning)
        }
        (None, ArchiveHealth::Behind(problem)) => (behind(problem), true),
        (None, ArchiveHealth::Starting) => (behind("the archive is starting".to_owned()), false),
        (None, ArchiveHealth::Fine) => {
            (True.because(reason::SETTLED, "the last backup succeeded"), false)
        }
    }
}

/// Writes the status if it has changed, and publishes a warning for a new problem.
async fn report(
    context: &Context,
    schedule: &FlinBackupSchedule,
    mut status: FlinBackupScheduleStatus,
    (ready, is_warning): (ConditionState, bool),
    now: Timestamp,
) -> Result<()> {
    let conditions = ready.as_ready(&status.conditions, status.observed_generation, now);
    let ready = conditions[0].clone();
    let is_new = status.conditions.iter().all(|prior| prior.message != ready.message);
    status.conditions = conditions;

    if schedule.status.as_ref() != Some(&status) {
        context.write_status(schedule, status).await?;
    }
    if is_warning && is_new {
        context.warn(schedule, &ready.reason, &ready.message).await;
    }
    Ok(())
}

/// Returns the delay until the next backup is due or the archive has completed three rounds, within
/// the requeue bounds. The delay ends slightly late, so that the backup does not appear early by
/// the API server's clock.
fn requeue_delay(
    schedule: &FlinBackupSchedule,
    status: &FlinBackupScheduleStatus,
    now: Timestamp,
) -> Duration {
    let until_due =
        status.next_schedule_time.iter().map(|due| due.0.as_second() - now.as_second() + 1);
    let rounds = schedule.spec.log_archive.map(|archive| 3 * i64::from(archive.interval_seconds));
    let seconds = until_due.chain(rounds).fold(REQUEUE_SECONDS_MAX, i64::min);
    Duration::from_secs(seconds.max(REQUEUE_SECONDS_MIN).unsigned_abs())
}
