//! Builds the Deployments that run `flin backup` to archive the log, watch the store or keep a
//! standby following its source.

use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, Resource, ResourceExt};

use super::fingerprint::ANNOTATION_FINGERPRINT;
use super::output;
use super::pod::{LABEL_TASK, PodBuilder, Task, task_metadata};
use crate::apply;
use crate::object_parts::{label_selector, string_map};

/// Builds a Deployment whose single pod runs `task` with the settings that `fingerprint`
/// identifies.
pub(super) fn deployment(
    owner: &impl Resource<DynamicType = ()>,
    pods: &PodBuilder,
    task: Task<'_>,
    fingerprint: &str,
) -> apply::Result<Deployment> {
    let name = task.name;
    let mut template = pods.build(task)?;

    // The process reads its Secrets only once, so the pod must be replaced when they change.
    let annotations = template.metadata.get_or_insert_default().annotations.get_or_insert_default();
    annotations.extend(string_map([(ANNOTATION_FINGERPRINT, fingerprint)]));

    let spec = DeploymentSpec {
        replicas: Some(1),
        // An archive must have only one writer at a time.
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

/// Returns the pod among a Deployment's `pods` that runs with the settings that `fingerprint`
/// identifies.
pub(super) fn current_pod<'a>(pods: &'a [Pod], fingerprint: &str) -> Option<&'a Pod> {
    pods.iter().find(|pod| {
        let found = pod.annotations().get(ANNOTATION_FINGERPRINT);
        pod.metadata.deletion_timestamp.is_none() && found.is_some_and(|value| value == fingerprint)
    })
}

/// Explains why a Deployment has no pod, or why its pod is not running.
pub(super) async fn diagnose(
    client: &Client,
    deployment: Option<&Deployment>,
    pod: Option<&Pod>,
) -> Option<String> {
    if let Some(pod) = pod {
        return output::diagnose(client, pod).await;
    }
    let mut conditions = deployment?.status.as_ref()?.conditions.iter().flatten();
    // Kubernetes removes this condition once it stops being true.
    conditions
        .find(|condition| condition.type_.as_deref() == Some("ReplicaFailure"))?
        .message
        .clone()
}
