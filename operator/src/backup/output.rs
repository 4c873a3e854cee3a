//! Reads what `flin backup` reports: progress in its log, and the result as termination message.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::pod::{CONTAINER, LABEL_TASK};
use crate::observe;

/// A machine that does not answer must not hold up a pass.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_LINES: i64 = 5;
const LOG_BYTES_MAX: i64 = 16 << 10;

/// The pods of a Job or Deployment, the newest first.
pub(super) async fn pods(
    client: &Client,
    namespace: &str,
    task: &str,
) -> Result<Vec<Pod>, observe::Error> {
    let selector = ListParams::default().labels(&format!("{LABEL_TASK}={task}"));
    let pods = Api::<Pod>::namespaced(client.clone(), namespace).list(&selector).await;
    let mut pods = pods
        .map_err(|source| observe::Error { kind: "Pod", name: format!("of {task}"), source })?
        .items;
    pods.sort_by_key(|pod| std::cmp::Reverse(pod.creation_timestamp()));
    Ok(pods)
}

/// The last line of this type that a running pod has printed lately.
pub(super) async fn last_report<T: DeserializeOwned>(
    client: &Client,
    pod: Option<&Pod>,
) -> Option<T> {
    let pod = pod?;
    container(pod)?.state.as_ref()?.running.as_ref()?;
    let tail = LogParams {
        container: Some(CONTAINER.to_owned()),
        tail_lines: Some(LOG_LINES),
        limit_bytes: Some(LOG_BYTES_MAX),
        ..LogParams::default()
    };
    let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace()?);
    let log =
        tokio::time::timeout(LOG_TIMEOUT, api.logs(&pod.name_any(), &tail)).await.ok()?.ok()?;
    log.lines().rev().find_map(|line| serde_json::from_str(line).ok())
}

/// The result of a pod that has succeeded.
pub(super) fn result<T: DeserializeOwned>(pod: &Pod) -> Option<T> {
    serde_json::from_str(termination(pod)?.message.as_ref()?).ok()
}

/// Why a pod has failed or does not start.
pub(super) fn problem(pod: &Pod) -> Option<String> {
    if let Some(ended) = termination(pod).filter(|ended| ended.exit_code != 0) {
        let message = ended.message.as_ref().or(ended.reason.as_ref())?;
        let json: Value = serde_json::from_str(message).unwrap_or_default();
        return Some(json["error"].as_str().unwrap_or(message).trim().replace('\n', "; "));
    }
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    match container(pod) {
        Some(container) => container.state.as_ref()?.waiting.as_ref()?.message.clone(),
        None => conditions.find(|one| one.type_ == "PodScheduled")?.message.clone(),
    }
}

/// How the container ended, unless it runs again.
fn termination(pod: &Pod) -> Option<&ContainerStateTerminated> {
    let container = container(pod)?;
    let state = container.state.as_ref().filter(|state| state.running.is_none())?;
    state.terminated.as_ref().or_else(|| container.last_state.as_ref()?.terminated.as_ref())
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|one| one.name == CONTAINER)
}
