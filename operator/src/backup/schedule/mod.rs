//! Reconciles a FlinBackupSchedule: creates FlinBackups when they are due, and runs the log archive.

mod archive;
mod cron;
mod plan;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use flin_crds::{
    FlinBackup, FlinBackupSchedule, FlinBackupScheduleStatus, FlinBackupSpec, condition, names,
    reason,
};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::runtime::controller::Action;
use kube::{Api, Client, ResourceExt};

use super::context::Context;
use super::pod::{is_owned_by, owned_by};
use crate::collection::NotReady;
use crate::observe;
use crate::reconcile::Error;
use crate::status::ConditionState;
use crate::status::ConditionStatus::{False, True};
use plan::{Plan, plan};

const REQUEUE_SECONDS_MIN: i64 = 3;
const REQUEUE_SECONDS_MAX: i64 = 60;

/// One pass over a schedule. Returns when to do the next.
///
/// # Errors
/// If the API server fails.
pub async fn reconcile(
    schedule: Arc<FlinBackupSchedule>,
    context: Arc<Context>,
    now: Timestamp,
) -> Result<Action, Error> {
    let (applier, namespace) = (context.applier(), schedule.namespace().unwrap_or_default());
    let backups = backups(applier.client, &schedule).await?;
    let cluster = context.find_cluster(&namespace, &schedule.spec.cluster).await?;
    let Plan { starts_backup, obsolete, mut status, not_ready } =
        plan(&schedule, &backups, cluster.as_ref().err(), now);
    if starts_backup {
        applier.create_missing(&new_backup(&schedule, now)).await?;
    }
    // The archive continues a full backup, and would make one of its own before the first.
    let pods =
        cluster.as_ref().ok().filter(|_| !schedule.spec.suspend && status.last_backup.is_some());
    let archive = archive::reconcile(applier, &schedule, pods, now).await?;
    let ready = match (not_ready, archive.problem) {
        (Some(NotReady { reason, message }), _) => ConditionState::new(False, reason, message),
        (None, Some(problem)) => ConditionState::new(False, reason::ARCHIVE_BEHIND, problem),
        (None, None) => ConditionState::new(True, reason::SETTLED, "the last backup succeeded"),
    };
    status.archived_until = archive.until;
    status.conditions = vec![ready.condition(
        condition::READY,
        &status.conditions,
        status.observed_generation,
        now,
    )];
    let delay = requeue_delay(&schedule, &status, now);
    if schedule.status.as_ref() != Some(&status) {
        context
            .write_status(FlinBackupSchedule { status: Some(status), ..(*schedule).clone() })
            .await?;
    }
    // Their results are in the status by now.
    for backup in obsolete {
        applier.delete_observed::<FlinBackup>(&backup.metadata).await?;
    }
    Ok(Action::requeue(delay))
}

/// The backups of a schedule, the newest first. A cache could lack the one that was just created.
async fn backups(client: &Client, schedule: &FlinBackupSchedule) -> Result<Vec<FlinBackup>, Error> {
    let api =
        Api::<FlinBackup>::namespaced(client.clone(), &schedule.namespace().unwrap_or_default());
    let selector = format!("{}={}", names::LABEL_BACKUP_SCHEDULE, schedule.name_any());
    let listed = api.list(&ListParams::default().labels(&selector)).await;
    let mut backups = listed
        .map_err(|source| observe::Error { kind: "FlinBackup", name: selector, source })?
        .items;
    backups.retain(|backup| is_owned_by(backup, schedule));
    backups.sort_by_key(|backup| Reverse(backup.creation_timestamp()));
    Ok(backups)
}

fn new_backup(schedule: &FlinBackupSchedule, now: Timestamp) -> FlinBackup {
    let name = format!("{}-{}", schedule.name_any(), now.strftime("%Y%m%d-%H%M"));
    let spec = schedule.spec.clone();
    let spec =
        FlinBackupSpec { cluster: spec.cluster, store: spec.store, retention: spec.retention };
    let mut backup = FlinBackup { metadata: owned_by(schedule, &name), spec, status: None };
    backup.labels_mut().insert(names::LABEL_BACKUP_SCHEDULE.to_owned(), schedule.name_any());
    if let Some(class) = schedule.labels().get(names::LABEL_OPERATOR_CLASS) {
        backup.labels_mut().insert(names::LABEL_OPERATOR_CLASS.to_owned(), class.clone());
    }
    backup
}

/// Until the next backup is due, or the archive has made three rounds. It ends a little late, so
/// that the backup is not early by the clock of the API server.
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
