//! Reads what `flin backup` reports: progress in its log, and the result as termination message.
//! Reads also what Kubernetes reports about a pod that does not run.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::api::LogParams;
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::pod::{CONTAINER, LABEL_TASK};
use crate::observe::{self, Source};

/// A machine that does not answer must not hold up a pass.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_LINES: i64 = 5;
const LOG_BYTES_MAX: i64 = 16 << 10;

/// The pods of a Job or Deployment, the newest first.
pub(super) async fn pods(at: Source<'_>, task: &str) -> observe::Result<Vec<Pod>> {
    let mut pods = observe::list::<Pod>(at, "Pod", Some((LABEL_TASK, task))).await?;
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
    serde_json::from_str(termination(container(pod)?)?.message.as_ref()?).ok()
}

/// The exit code of `flin`, once it has ended.
pub(super) fn exit_code(pod: &Pod) -> Option<i32> {
    termination(container(pod)?).map(|ended| ended.exit_code)
}

/// An injected container that keeps the pod running after `flin` has ended.
pub(super) fn lingering_sidecar(pod: &Pod) -> Option<&str> {
    exit_code(pod)?;
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let runs = |one: &&ContainerStatus| one.state.as_ref().is_some_and(|now| now.running.is_some());
    containers.find(runs).map(|sidecar| sidecar.name.as_str())
}

/// Why a pod has failed or does not start. Some reasons are only in its events.
pub(super) async fn diagnose(client: &Client, pod: &Pod) -> Option<String> {
    let is_pending = pod.status.as_ref()?.phase.as_deref() == Some("Pending");
    match problem(pod) {
        None if is_pending => observe::last_warning(client, &pod.metadata).await,
        problem => problem,
    }
}

/// What the status of a pod says about why it has failed or does not start.
pub(super) fn problem(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let of_init_containers = || {
        // A sidecar among them is killed when `flin` has ended.
        let mut all = status.init_container_statuses.iter().flatten();
        let describe = |one: &ContainerStatus| {
            container_problem(one).map(|problem| format!("container {}: {problem}", one.name))
        };
        all.find_map(describe).filter(|_| exit_code(pod).is_none())
    };
    let of_scheduler = || {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|one| one.type_ == "PodScheduled")?.message.clone()
    };
    // The pod has a message of its own after an eviction.
    let of_containers = || container(pod).and_then(container_problem).or_else(of_init_containers);
    status.message.clone().or_else(of_containers).or_else(of_scheduler)
}

fn container_problem(container: &ContainerStatus) -> Option<String> {
    let Some(ended) = termination(container).filter(|ended| ended.exit_code != 0) else {
        return container.state.as_ref()?.waiting.as_ref()?.message.clone();
    };
    let message = ended.message.as_ref().or(ended.reason.as_ref())?;
    let json: Value = serde_json::from_str(message).unwrap_or_default();
    Some(json["error"].as_str().unwrap_or(message).trim().replace('\n', "; "))
}

/// How a container ended, unless it runs again.
fn termination(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let state = container.state.as_ref().filter(|state| state.running.is_none())?;
    state.terminated.as_ref().or_else(|| container.last_state.as_ref()?.terminated.as_ref())
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|one| one.name == CONTAINER)
}
