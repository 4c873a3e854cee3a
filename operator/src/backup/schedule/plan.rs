//! Decides what a schedule should do, as a pure function of its backups, its settings and the time.

use flin_crds::{FlinBackup, FlinBackupSchedule, FlinBackupScheduleStatus, TransferPhase, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::cron;
use crate::backup::fingerprint::ANNOTATION_FINGERPRINT;
use crate::not_ready::NotReady;

/// The maximum number of finished FlinBackup objects that a schedule keeps. The backups in the
/// store are governed by the retention policy instead.
const HISTORY_MAX: usize = 3;
/// The minimum and maximum delay between retries of a failed backup, if no restore is possible
/// without that backup.
const RETRY_SECONDS_MIN: i64 = 30;
const RETRY_SECONDS_MAX: i64 = 3600;

pub(super) struct PlanInput<'a> {
    pub(super) schedule: &'a FlinBackupSchedule,
    /// The schedule's backups, newest first.
    pub(super) backups: &'a [FlinBackup],
    /// The fingerprint of the current settings, or the reason why the cluster is unavailable.
    pub(super) fingerprint: Result<&'a str, &'a NotReady>,
    /// The validation error for `spec.podTemplate`, if any.
    pub(super) invalid_template: Option<&'a String>,
    pub(super) now: Timestamp,
}

/// The reason for starting a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// This is the schedule's first backup. The schedule may have been recreated after an incident.
    First,
    /// The scheduled time has arrived.
    Due,
    /// The settings have changed, or the last attempt with the current settings failed.
    Extra,
}

pub(super) struct Plan<'a> {
    pub(super) start: Option<Trigger>,
    pub(super) obsolete: Vec<&'a FlinBackup>,
    /// The new status, except for the conditions and the archive's progress.
    pub(super) status: FlinBackupScheduleStatus,
    pub(super) not_ready: Option<NotReady>,
}

/// Plans one pass. Any number of missed scheduled times results in a single backup.
pub(super) fn plan<'a>(input: &PlanInput<'a>) -> Plan<'a> {
    let PlanInput { schedule, backups, now, .. } = *input;
    let spec = &schedule.spec;
    let mut status = input.status_with_results();

    // A schedule that has never run is due immediately, provided that its expression is valid.
    let due = match &status.last_schedule_time {
        Some(last) => cron::next_after(&spec.schedule, last.0),
        None => cron::next_after(&spec.schedule, now)
            .map(|_| schedule.creation_timestamp().map_or(now, |time| time.0)),
    };

    // No backup is due on a standby. The alerts rely on this to ignore its schedule.
    status.next_schedule_time = match due {
        Ok(due) if !spec.suspend && !input.is_standby() => Some(Time(due)),
        _ => None,
    };
    let is_due = status.next_schedule_time.as_ref().is_some_and(|due| due.0 <= now);

    // Find what keeps any backup from starting.
    let obstacle = if let Err(error) = due {
        let message = format!("spec.schedule needs five fields such as \"0 3 * * *\": {error}");
        Some((reason::INVALID_SPEC, message))
    } else if let Some(invalid) = input.invalid_template {
        Some((reason::INVALID_SPEC, format!("spec.{invalid}")))
    } else if spec.suspend {
        Some((reason::SUSPENDED, "spec.suspend is set".to_owned()))
    } else if let Err(problem) = input.fingerprint {
        Some((problem.reason, problem.message.clone()))
    } else {
        None
    };

    // One backup runs at a time. An outdated backup does not count, because it will be replaced.
    let is_idle = backups.iter().all(|backup| backup.is_finished() || input.is_outdated(backup));
    let start = if obstacle.is_none() && is_idle { input.trigger(&status, is_due) } else { None };

    let not_ready =
        obstacle.or_else(|| backup_problem(backups, status.fingerprint.is_some(), is_due));
    let not_ready = not_ready.map(|(reason, message)| NotReady { reason, message });
    Plan { start, obsolete: input.obsolete(), status, not_ready }
}

impl<'a> PlanInput<'a> {
    /// Returns whether the cluster is a standby. Backups from its time as a primary describe data
    /// that it no longer has, so the schedule forgets them and takes a new one after a promotion.
    fn is_standby(&self) -> bool {
        self.fingerprint.is_err_and(|problem| problem.reason == reason::STANDBY)
    }

    fn status_with_results(&self) -> FlinBackupScheduleStatus {
        let mut status = self.schedule.status.clone().unwrap_or_default();
        status.observed_generation = self.schedule.metadata.generation;
        let created = self.backups.first().and_then(ResourceExt::creation_timestamp);
        status.last_schedule_time = status.last_schedule_time.max(created);

        let results = self
            .backups
            .iter()
            .filter_map(|backup| backup.status.as_ref()?.transfer.backup.clone());
        let known = status.last_backup.take();
        status.last_backup = results.chain(known.clone()).max_by_key(|backup| backup.time.0);
        status.last_backup_missing &= status.last_backup == known;

        if self.is_standby() {
            status.fingerprint = None;
            status.archived_until = None;
        }
        if let Ok(fingerprint) = self.fingerprint {
            if status.fingerprint.as_deref() != Some(fingerprint) {
                status.fingerprint = None;
                status.archived_until = None;
            }
            // A restore uses the newest backup, so ignore backups from before a change of settings,
            // even if the change was later reverted.
            let mut current = self.backups.iter().take_while(|backup| self.is_current(backup));
            if !status.last_backup_missing
                && current.any(|backup| backup.phase() == TransferPhase::Succeeded)
            {
                status.fingerprint = Some(fingerprint.to_owned());
            }
        }

        status.archived_until = self.schedule.spec.log_archive.and(status.archived_until);
        status
    }

    fn trigger(&self, status: &FlinBackupScheduleStatus, is_due: bool) -> Option<Trigger> {
        if is_due {
            let is_first = status.last_schedule_time.is_none();
            return Some(if is_first { Trigger::First } else { Trigger::Due });
        }
        let lacks_backup = status.fingerprint.is_none();
        let is_needed = match self.backups.first() {
            Some(newest) if newest.phase() != TransferPhase::Succeeded => {
                self.is_outdated(newest) || (lacks_backup && self.may_retry(status, newest))
            }
            _ => lacks_backup,
        };
        is_needed.then_some(Trigger::Extra)
    }

    /// Returns whether it is time to retry a failed backup. The delay is the time from when the
    /// schedule stopped being ready until the last attempt, so it doubles with each attempt.
    fn may_retry(&self, status: &FlinBackupScheduleStatus, failed: &FlinBackup) -> bool {
        let created = failed.creation_timestamp().map_or(self.now, |time| time.0).as_second();
        let since = status.conditions.first().map(|ready| ready.last_transition_time.0.as_second());
        let pause =
            (created - since.unwrap_or(created)).clamp(RETRY_SECONDS_MIN, RETRY_SECONDS_MAX);
        self.now.as_second() >= created + pause
    }

    /// Returns whether a backup has the current fingerprint. Assumes that it does if the current
    /// fingerprint is unknown.
    fn is_current(&self, backup: &FlinBackup) -> bool {
        let own = backup.annotations().get(ANNOTATION_FINGERPRINT).map(String::as_str);
        self.fingerprint.ok().is_none_or(|current| own == Some(current))
    }

    /// Returns whether the schedule's settings have changed since a backup was created. A backup
    /// with a mistyped Secret or insufficient resources will never succeed, so correcting the
    /// schedule replaces it.
    fn is_outdated(&self, backup: &FlinBackup) -> bool {
        let own = &backup.spec;
        let current = &self.schedule.spec;
        !self.is_current(backup)
            || own.store != current.store
            || own.pod_template != current.pod_template
            || own.deadline_seconds != current.deadline_seconds
    }

    fn obsolete(&self) -> Vec<&'a FlinBackup> {
        if self.is_standby() {
            return self.backups.iter().collect();
        }

        let retention = self.schedule.spec.retention;
        let count = retention.and_then(|retention| usize::try_from(retention.count?).ok());
        let history = count.unwrap_or(HISTORY_MAX).clamp(1, HISTORY_MAX);
        let old = self.backups.iter().filter(|backup| backup.is_finished()).skip(history);
        let earlier = self.backups.iter().skip(1);
        old.chain(earlier.filter(|backup| !backup.is_finished() && self.is_outdated(backup)))
            .collect()
    }
}

fn backup_problem(
    backups: &[FlinBackup],
    has_backup: bool,
    is_due: bool,
) -> Option<(&'static str, String)> {
    const MISSING: &str = "no backup has succeeded with the current cluster, store and Secrets";
    let describe = |backup: &FlinBackup| {
        let message = backup.status.as_ref().map(|status| status.transfer.message.as_str());
        let message = message.filter(|message| !message.is_empty()).unwrap_or("it is new");
        format!("FlinBackup {}: {message}", backup.name_any())
    };

    let finished = backups.iter().find(|backup| backup.is_finished());
    match (finished, backups.iter().find(|backup| !backup.is_finished())) {
        (Some(last), _) if last.phase() == TransferPhase::Failed => {
            Some((reason::BACKUP_FAILED, describe(last)))
        }
        (_, Some(running)) if is_due || !has_backup => {
            Some((reason::WAITING_FOR_BACKUP, describe(running)))
        }
        _ => (!has_backup).then(|| (reason::WAITING_FOR_BACKUP, MISSING.to_owned())),
    }
}
