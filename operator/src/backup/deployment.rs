//! A Deployment that runs `flin backup`: an archive, a watch of the store, or the follower of a
//! standby.

use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, Resource, ResourceExt};

use super::fingerprint::ANNOTATION_FINGERPRINT;
use super::output;
use super::pod::{LABEL_TASK, PodBuilder, Task, task_metadata};
use crate::apply;
use crate::object_parts::{label_selector, string_map};

/// A Deployment whose one pod does `task` with the settings that have this `fingerprint`.
pub(super) fn deployment(
    owner: &impl Resource<DynamicType = ()>,
    pods: &PodBuilder,
    task: Task<'_>,
    fingerprint: &str,
) -> apply::Result<Deployment> {
    let name = task.name;
    let mut template = pods.build(task)?;
    // A process reads its Secrets once, so a change of them has to replace the pod.
    let annotations = template.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.extend(string_map([(ANNOTATION_FINGERPRINT, fingerprint)]));
    let spec = DeploymentSpec {
        replicas: Some(1),
        // An archive has one writer.
        strategy: Some(DeploymentStrategy {
            type_: Some("Recreate".to_owned()),
            rolling_update: None,
        }),
        selector: label_selector(string_map([(LABEL_TASK, name)])),
        template,
        ..DeploymentSpec::default()
    };
    Ok(Deployment { metadata: task_metadata(owner, name), spec, status: None })
}

/// The one among the `pods` of a Deployment that has the settings with this `fingerprint`.
pub(super) fn current_pod<'a>(pods: &'a [Pod], fingerprint: &str) -> Option<&'a Pod> {
    pods.iter().find(|pod| {
        let found = pod.annotations().get(ANNOTATION_FINGERPRINT);
        pod.metadata.deletion_timestamp.is_none() && found.is_some_and(|it| it == fingerprint)
    })
}

/// Why a Deployment has no pod, or why its pod does not run.
pub(super) async fn diagnose(
    client: &Client,
    deployment: Option<&Deployment>,
    pod: Option<&Pod>,
) -> Option<String> {
    if let Some(pod) = pod {
        return output::diagnose(client, pod).await;
    }
    let mut conditions = deployment?.status.as_ref()?.conditions.iter().flatten();
    // The condition is removed when it is no longer true.
    conditions.find(|one| one.type_.as_deref() == Some("ReplicaFailure"))?.message.clone()
}
