//! Manages the Deployment that checks whether the last backup is still in the store, since
//! something outside Flin may empty the store. A schedule with a log archive does not need this
//! Deployment, because the archiver notices a missing backup on its own.

use flin_crds::FlinBackupSchedule;
use k8s_openapi::api::apps::v1::Deployment;
use serde::Deserialize;
use tracing::warn;

use super::PodSettings;
use crate::apply::Applier;
use crate::backup::output;
use crate::backup::pod::unique_name;
use crate::observe::read;
use crate::reconcile::Result;
use crate::requests::namespace_of;

#[derive(Deserialize)]
struct Report {
    watched: String,
    exists: bool,
}

/// Watches the backup that `goal` names, or stops watching if `goal` is `None`. Returns whether
/// that backup has disappeared.
pub(super) async fn reconcile(
    applier: Applier<'_>,
    schedule: &FlinBackupSchedule,
    goal: Option<(&str, PodSettings<'_>)>,
) -> Result<bool> {
    let client = applier.client;
    let namespace = namespace_of(schedule);
    let name = unique_name(schedule, "-watch");
    let observed = read::<Deployment>((client, namespace), name.clone()).await?;
    let Some((backup, settings)) = goal else {
        if let Some(deployment) = observed {
            applier.delete_observed::<Deployment>(&deployment.metadata).await?;
        }
        return Ok(false);
    };

    let desired =
        settings.deployment(schedule, &name, vec!["watch".to_owned(), backup.to_owned()])?;
    if let Err(error) = applier.apply(&desired, observed.as_ref()).await {
        let refusal = error.refusal().ok_or(error)?;
        warn!(%name, %refusal, "cannot watch the store");
    }

    let pods = output::pods((client, namespace), &name).await?;
    let report = output::last_report::<Report>(client, pods.first()).await;
    Ok(report.is_some_and(|report| report.watched == backup && !report.exists))
}
