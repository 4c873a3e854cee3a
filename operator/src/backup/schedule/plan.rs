//! Decides what a schedule does, as a pure function of its backups and the time.

use flin_crds::{FlinBackup, FlinBackupSchedule, FlinBackupScheduleStatus, TransferPhase, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::cron;
use crate::collection::NotReady;

/// The most finished FlinBackups of a schedule. The store keeps what the retention says.
const HISTORY_MAX: usize = 3;

pub(super) struct Plan<'a> {
    pub(super) starts_backup: bool,
    pub(super) obsolete: Vec<&'a FlinBackup>,
    /// The new status, except for archive and conditions.
    pub(super) status: FlinBackupScheduleStatus,
    pub(super) not_ready: Option<NotReady>,
}

/// Plans for a schedule whose `backups` are sorted from new to old. Missed times lead to one backup.
pub(super) fn plan<'a>(
    schedule: &FlinBackupSchedule,
    backups: &'a [FlinBackup],
    cluster_problem: Option<&String>,
    now: Timestamp,
) -> Plan<'a> {
    let (spec, mut status) = (&schedule.spec, schedule.status.clone().unwrap_or_default());
    status.observed_generation = schedule.metadata.generation;
    let created = backups.first().and_then(ResourceExt::creation_timestamp);
    status.last_schedule_time = status.last_schedule_time.max(created);
    let results =
        backups.iter().filter_map(|backup| backup.status.as_ref()?.transfer.backup.clone());
    status.last_backup = results.chain(status.last_backup).max_by_key(|backup| backup.time.0);

    let due = match &status.last_schedule_time {
        Some(last) => cron::next_after(&spec.schedule, last.0),
        None => cron::next_after(&spec.schedule, now)
            .map(|_| schedule.creation_timestamp().map_or(now, |time| time.0)),
    };
    status.next_schedule_time = due.as_ref().ok().filter(|_| !spec.suspend).copied().map(Time);
    let is_due = status.next_schedule_time.as_ref().is_some_and(|due| due.0 <= now);
    let obstacle = match (due, cluster_problem) {
        (Err(error), _) => Some((
            reason::INVALID_SPEC,
            format!("spec.schedule needs five fields such as \"0 3 * * *\": {error}"),
        )),
        _ if spec.suspend => Some((reason::SUSPENDED, "spec.suspend is set".to_owned())),
        (_, problem) => problem.map(|problem| (reason::CLUSTER_NOT_AVAILABLE, problem.clone())),
    };
    // A backup with a mistyped Secret or claim never ends, so a correction replaces it.
    let is_outdated =
        |backup: &&FlinBackup| !backup.is_finished() && backup.spec.store != spec.store;
    let is_idle = backups.iter().all(|backup| backup.is_finished() || is_outdated(&backup));
    let replaces_newest = backups.first().as_ref().is_some_and(is_outdated);
    let starts_backup = (is_due || replaces_newest) && obstacle.is_none() && is_idle;
    let replaced = backups.iter().skip(1).filter(is_outdated);
    let not_ready =
        obstacle.or_else(|| backup_problem(backups, status.last_backup.is_some(), is_due));
    let count = spec.retention.and_then(|retention| usize::try_from(retention.count?).ok());
    let history = count.unwrap_or(HISTORY_MAX).clamp(1, HISTORY_MAX);
    Plan {
        starts_backup,
        obsolete: backups
            .iter()
            .filter(|backup| backup.is_finished())
            .skip(history)
            .chain(replaced)
            .collect(),
        status,
        not_ready: not_ready.map(|(reason, message)| NotReady { reason, message }),
    }
}

fn backup_problem(
    backups: &[FlinBackup],
    has_succeeded: bool,
    is_due: bool,
) -> Option<(&'static str, String)> {
    let describe = |backup: &FlinBackup| {
        let message = backup.status.as_ref().map_or("it is new", |status| &status.transfer.message);
        format!("FlinBackup {}: {message}", backup.name_any())
    };
    let finished = backups.iter().find(|backup| backup.is_finished());
    match (finished, backups.iter().find(|backup| !backup.is_finished())) {
        (Some(last), _) if last.phase() == TransferPhase::Failed => {
            Some((reason::BACKUP_FAILED, describe(last)))
        }
        (_, Some(running)) if is_due || !has_succeeded => {
            Some((reason::WAITING_FOR_BACKUP, describe(running)))
        }
        _ => (!has_succeeded)
            .then(|| (reason::WAITING_FOR_BACKUP, "no backup has succeeded yet".to_owned())),
    }
}
