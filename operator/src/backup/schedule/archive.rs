//! The Deployment that archives the log.

use flin_crds::{FlinBackupSchedule, LogArchive};
use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde::Deserialize;

use crate::apply::Applier;
use crate::backup::output;
use crate::backup::pod::{LABEL_TASK, PodBuilder, labels, owned_by, unique_name};
use crate::observe::read;
use crate::reconcile::Error;

/// The archive is behind if it has missed three rounds and this time.
const GRACE_SECONDS: i64 = 120;

pub(super) struct ArchiveState {
    pub(super) until: Option<Time>,
    /// Why it does not keep up.
    pub(super) problem: Option<String>,
}

#[derive(Deserialize)]
struct Report {
    archived_until: Time,
}

/// Runs the archive if the schedule has one and `pods` are given, and else stops it.
pub(super) async fn reconcile(
    applier: Applier<'_>,
    schedule: &FlinBackupSchedule,
    pods: Option<&PodBuilder>,
    now: Timestamp,
) -> Result<ArchiveState, Error> {
    let (namespace, name) =
        (schedule.namespace().unwrap_or_default(), unique_name(schedule, "-archive"));
    let observed =
        read::<Deployment>((applier.client, &namespace), "Deployment", name.clone()).await?;
    let prior = schedule.status.as_ref().and_then(|status| status.archived_until.clone());
    let Some((archive, pods)) = schedule.spec.log_archive.zip(pods) else {
        if let Some(deployment) = observed {
            applier.delete_observed::<Deployment>(&deployment.metadata).await?;
        }
        return Ok(ArchiveState { until: schedule.spec.log_archive.and(prior), problem: None });
    };
    if let Err(error) =
        applier.apply(&deployment(schedule, &name, archive, pods), observed.as_ref()).await
    {
        return Ok(ArchiveState { until: prior, problem: Some(error.refusal().ok_or(error)?) });
    }
    let pods = output::pods(applier.client, &namespace, &name).await?;
    let report = output::last_report::<Report>(applier.client, pods.first()).await;
    // The status stores whole seconds.
    let until =
        report.and_then(|report| Timestamp::from_second(report.archived_until.0.as_second()).ok());
    let until = until.map(Time).or(prior);
    let oldest = now.as_second() - 3 * i64::from(archive.interval_seconds) - GRACE_SECONDS;
    let is_behind = until.as_ref().is_none_or(|until| until.0.as_second() < oldest);
    let behind = || {
        is_behind.then(|| {
            format!("recent writes are not archived yet: see the log of Deployment {name}")
        })
    };
    Ok(ArchiveState { until, problem: pods.first().and_then(output::problem).or_else(behind) })
}

fn deployment(
    schedule: &FlinBackupSchedule,
    name: &str,
    archive: LogArchive,
    pods: &PodBuilder,
) -> Deployment {
    let arguments = vec!["archive".to_owned(), format!("--every={}s", archive.interval_seconds)];
    let spec = DeploymentSpec {
        replicas: Some(1),
        // An archive has one writer.
        strategy: Some(DeploymentStrategy {
            type_: Some("Recreate".to_owned()),
            rolling_update: None,
        }),
        selector: LabelSelector {
            match_labels: Some(labels([(LABEL_TASK, name)])),
            ..Default::default()
        },
        template: pods.build(name, &schedule.spec.store, arguments),
        ..DeploymentSpec::default()
    };
    Deployment { metadata: owned_by(schedule, name), spec, status: None }
}
