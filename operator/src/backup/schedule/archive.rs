//! The Deployment that archives the log.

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

/// The archive is behind if it has missed three rounds and this time.
const GRACE_SECONDS: i64 = 120;

/// What the archive of a schedule should do.
pub(super) enum ArchiveGoal<'a> {
    Stop,
    /// Stay as it is. With its old settings it protects new writes until there is a full backup
    /// with the new ones, which it would otherwise make a second time.
    Keep,
    Run(LogArchive, PodSettings<'a>),
}

pub(super) enum ArchiveHealth {
    Fine,
    Starting,
    /// It does not keep up, for this reason.
    Behind(String),
}

#[derive(Deserialize)]
struct Report {
    archived_until: Time,
}

/// Pursues `goal`, and advances `until` to what the archive reports.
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

    // What a pod with other settings has archived cannot be restored with these.
    let pods = output::pods((client, namespace), &name).await?;
    let pod = current_pod(&pods, settings.fingerprint);
    if let Some(report) = output::last_report::<Report>(client, pod).await {
        // The status stores whole seconds.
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
        let message = format!("recent writes are not archived: see the log of Deployment {name}");
        ArchiveHealth::Behind(message)
    })
}
