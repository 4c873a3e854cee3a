//! Reads the output of `flin backup`, which reports progress in its log and its result in the
//! termination message. Also reads what Kubernetes reports about a pod that is not running.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::api::LogParams;
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::pod::{CONTAINER, LABEL_TASK};
use crate::observe::{self, Source};

/// The timeout for reading a pod's log, so that an unresponsive Kubernetes node cannot block a
/// pass.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_LINES: i64 = 5;
const LOG_BYTES_MAX: i64 = 16 << 10;

/// Lists the pods of a Job or Deployment, newest first.
pub(super) async fn pods(at: Source<'_>, task: &str) -> observe::Result<Vec<Pod>> {
    let mut pods = observe::list::<Pod>(at, "Pod", Some((LABEL_TASK, task))).await?;
    pods.sort_by_key(|pod| std::cmp::Reverse(pod.creation_timestamp()));
    Ok(pods)
}

/// Returns the most recent of a running pod's last few log lines that parses as `T`.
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

/// Returns the result that a successful pod left in its termination message.
pub(super) fn result<T: DeserializeOwned>(pod: &Pod) -> Option<T> {
    serde_json::from_str(termination(container(pod)?)?.message.as_ref()?).ok()
}

/// Returns the exit code of `flin`, or `None` if it has not exited.
pub(super) fn exit_code(pod: &Pod) -> Option<i32> {
    termination(container(pod)?).map(|ended| ended.exit_code)
}

/// Returns the name of an injected container that keeps the pod running after `flin` has exited.
pub(super) fn lingering_sidecar(pod: &Pod) -> Option<&str> {
    exit_code(pod)?;
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let runs = |sidecar: &&ContainerStatus| {
        sidecar.state.as_ref().is_some_and(|current| current.running.is_some())
    };
    containers.find(runs).map(|sidecar| sidecar.name.as_str())
}

/// Explains why a pod has failed or is not starting. Some reasons appear only in the pod's events.
pub(super) async fn diagnose(client: &Client, pod: &Pod) -> Option<String> {
    let is_pending = pod.status.as_ref()?.phase.as_deref() == Some("Pending");
    match problem(pod) {
        None if is_pending => observe::last_warning(client, &pod.metadata).await,
        problem => problem,
    }
}

/// Returns the reason that a pod's status gives for failing or not starting.
pub(super) fn problem(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;

    let init_container_problem = || {
        // A sidecar that runs as an init container is killed when `flin` exits, which is not a
        // failure.
        let mut all = status.init_container_statuses.iter().flatten();
        let describe = |init: &ContainerStatus| {
            container_problem(init).map(|problem| format!("container {}: {problem}", init.name))
        };
        all.find_map(describe).filter(|_| exit_code(pod).is_none())
    };
    let scheduling_problem = || {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == "PodScheduled")?.message.clone()
    };

    // An evicted pod has a message of its own, which takes precedence.
    let any_container_problem =
        || container(pod).and_then(container_problem).or_else(init_container_problem);
    status.message.clone().or_else(any_container_problem).or_else(scheduling_problem)
}

fn container_problem(container: &ContainerStatus) -> Option<String> {
    let Some(ended) = termination(container).filter(|ended| ended.exit_code != 0) else {
        return container.state.as_ref()?.waiting.as_ref()?.message.clone();
    };
    let message = ended.message.as_ref().or(ended.reason.as_ref())?;
    let json: Value = serde_json::from_str(message).unwrap_or_default();
    Some(json["error"].as_str().unwrap_or(message).trim().replace('\n', "; "))
}

/// Returns how a container terminated, or `None` if it is running again.
fn termination(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let state = container.state.as_ref().filter(|state| state.running.is_none())?;
    state.terminated.as_ref().or_else(|| container.last_state.as_ref()?.terminated.as_ref())
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|status| status.name == CONTAINER)
}
