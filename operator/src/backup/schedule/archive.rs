//! Manages the Deployment that archives the log.

use flin_crds::{FlinBackupSchedule, LogArchive};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde::Deserialize;

use super::PodSettings;
use crate::apply::Applier;
use crate::backup::deployment::{current_pod, diagnose};
use crate::backup::output;
use crate::backup::pod::unique_name;
use crate::observe::read;
use crate::reconcile::Result;
use crate::requests::namespace_of;

/// The grace period for the archive. It counts as behind once it lags by three rounds plus this
/// many seconds.
const GRACE_SECONDS: i64 = 120;

/// The desired state of a schedule's log archive.
pub(super) enum ArchiveGoal<'a> {
    Stop,
    /// Leaves the archive as it is. The archive keeps protecting new writes with its old settings
    /// until a full backup with the new settings exists. Switching earlier would make the archive
    /// take that full backup a second time.
    Keep,
    Run(LogArchive, PodSettings<'a>),
}

pub(super) enum ArchiveHealth {
    Fine,
    Starting,
    /// The archive is not keeping up, for the given reason.
    Behind(String),
}

#[derive(Deserialize)]
struct Report {
    archived_until: Time,
}

/// Brings the archive in line with `goal`, and advances `until` to the time that the archive
/// reports.
pub(super) async fn reconcile(
    applier: Applier<'_>,
    schedule: &FlinBackupSchedule,
    goal: ArchiveGoal<'_>,
    until: &mut Option<Time>,
    now: Timestamp,
) -> Result<ArchiveHealth> {
    let client = applier.client;
    let namespace = namespace_of(schedule);
    let name = unique_name(schedule, "-archive");
    let observed = read::<Deployment>((client, namespace), name.clone()).await?;

    let (archive, settings) = match (goal, &observed) {
        (ArchiveGoal::Run(archive, settings), _) => (archive, settings),
        (ArchiveGoal::Stop, Some(deployment)) => {
            applier.delete_observed::<Deployment>(&deployment.metadata).await?;
            return Ok(ArchiveHealth::Fine);
        }
        (ArchiveGoal::Stop | ArchiveGoal::Keep, _) => return Ok(ArchiveHealth::Fine),
    };

    let arguments = vec!["archive".to_owned(), format!("--every={}s", archive.interval_seconds)];
    let desired = settings.deployment(schedule, &name, arguments)?;
    if let Err(error) = applier.apply(&desired, observed.as_ref()).await {
        return Ok(ArchiveHealth::Behind(error.refusal().ok_or(error)?));
    }

    // Ignore pods with other settings, because their archive cannot be restored with the current
    // settings.
    let pods = output::pods((client, namespace), &name).await?;
    let pod = current_pod(&pods, settings.fingerprint);
    if let Some(report) = output::last_report::<Report>(client, pod).await {
        // Truncate to whole seconds, which is all that the status stores.
        *until = Timestamp::from_second(report.archived_until.0.as_second()).ok().map(Time);
    }
    if let Some(problem) = diagnose(client, observed.as_ref(), pod).await {
        return Ok(ArchiveHealth::Behind(problem));
    }

    let oldest = now.as_second() - 3 * i64::from(archive.interval_seconds) - GRACE_SECONDS;
    let is_recent = |time: &Time| time.0.as_second() >= oldest;
    let created = pod.and_then(ResourceExt::creation_timestamp);
    Ok(if until.as_ref().is_some_and(is_recent) {
        ArchiveHealth::Fine
    } else if pod.is_none() || created.as_ref().is_some_and(is_recent) {
        ArchiveHealth::Starting
    } else {
        let message = format!(
            "recent writes are not being archived: see the log of Deployment \
            {name}"
        );
        ArchiveHealth::Behind(message)
    })
}
