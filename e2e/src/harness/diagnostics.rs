//! Describes the contents of a namespace when a scenario fails.

use std::fmt::Write as _;

use anyhow::Result;
use k8s_openapi::api::core::v1::{ContainerStatus, Event, Pod};
use kube::Api;
use kube::api::{ListParams, LogParams};

use super::flincluster::{flinclusters, summary};
use super::namespace::TestNamespace;
use super::{OPERATOR, OPERATOR_NAMESPACE};

/// The number of lines to include from each log.
const LOG_LINES: i64 = 15;

/// The number of events to include.
const EVENTS: usize = 15;

/// Describes the FlinClusters, events, pods and logs. If a section cannot be read, the error is
/// shown in its place.
pub(crate) async fn describe(namespace: &TestNamespace) -> String {
    let mut text = format!("in namespace {} at that moment:", namespace.name);
    for part in [clusters(namespace).await, events(namespace).await, pods(namespace).await] {
        text.push_str(&part.unwrap_or_else(|error| format!("\n  (unknown: {error:#})")));
    }

    let operator = namespace.kubernetes.api::<Pod>(OPERATOR_NAMESPACE);
    let label = ListParams::default().labels(&format!("app.kubernetes.io/name={OPERATOR}"));
    let mut pods = operator.list(&label).await.map(|list| list.items).unwrap_or_default();
    if pods.is_empty() {
        // No pod has the operator's label, so assume that all pods in the operator's namespace are
        // operator pods.
        let all = operator.list(&ListParams::default()).await;
        pods = all.map(|list| list.items).unwrap_or_default();
    }
    for pod in pods {
        text.push_str(&logs(&operator, &pod, false).await);
    }
    text
}

/// Returns the reason and message of each of a FlinCluster's events since `from_us` (microseconds
/// since the Unix epoch), oldest first.
///
/// # Errors
/// Fails if the events cannot be listed.
pub(crate) async fn events_since(
    namespace: &TestNamespace,
    cluster: &str,
    from_us: u64,
) -> Result<Vec<(String, String)>> {
    let selector = format!("involvedObject.kind=FlinCluster,involvedObject.name={cluster}");
    let selector = ListParams::default().fields(&selector);
    let mut events = namespace.api::<Event>().list(&selector).await?.items;
    events.sort_by_key(last_us);
    // Some event timestamps are truncated to whole seconds, so truncate the lower bound too.
    let from_us = i64::try_from(from_us / 1_000_000 * 1_000_000)?;
    let matching = events.into_iter().filter(|event| last_us(event) >= from_us);
    Ok(matching.map(|e| (e.reason.unwrap_or_default(), e.message.unwrap_or_default())).collect())
}

/// Returns the time at which an event was last seen, in microseconds since the Unix epoch.
fn last_us(event: &Event) -> i64 {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let times = [
        series.map(|time| time.0),
        event.event_time.as_ref().map(|time| time.0),
        event.last_timestamp.as_ref().map(|time| time.0),
    ];
    times.into_iter().flatten().max().map_or(0, |time| time.as_microsecond())
}

async fn clusters(namespace: &TestNamespace) -> Result<String> {
    let mut text = String::new();
    for cluster in flinclusters(namespace).list(&ListParams::default()).await? {
        let name = cluster.metadata.name.as_deref().unwrap_or_default();
        write!(text, "\n  FlinCluster {name}: {}", summary(&cluster.data))?;
    }
    Ok(text)
}

async fn events(namespace: &TestNamespace) -> Result<String> {
    let mut events = namespace.api::<Event>().list(&ListParams::default()).await?.items;
    events.sort_by_key(last_us);

    let mut text = String::new();
    for event in events.iter().rev().take(EVENTS).rev() {
        let object = &event.involved_object;
        let reason = event.reason.as_deref().unwrap_or("?");
        let kind = object.kind.as_deref();
        let name = object.name.as_deref();
        let message = event.message.as_deref().unwrap_or_default();
        write!(
            text,
            "\n  event {}/{} {reason}: {message}",
            kind.unwrap_or("?"),
            name.unwrap_or("?")
        )?;
    }
    Ok(text)
}

async fn pods(namespace: &TestNamespace) -> Result<String> {
    let api = namespace.api::<Pod>();
    let mut text = String::new();
    for pod in api.list(&ListParams::default()).await? {
        let name = pod.metadata.name.as_deref().unwrap_or_default();
        let status = pod.status.as_ref();
        let phase = status.and_then(|status| status.phase.as_deref()).unwrap_or("?");
        write!(text, "\n  pod {name}: {phase}")?;
        let containers = status.and_then(|status| status.container_statuses.as_deref());
        for container in containers.unwrap_or_default() {
            write!(text, ", {}", describe_container(container))?;
        }

        text.push_str(&logs(&api, &pod, false).await);
        let restarted = containers.unwrap_or_default().iter().any(|c| c.restart_count > 0);
        if restarted {
            text.push_str(&logs(&api, &pod, true).await);
        }
    }
    Ok(text)
}

fn describe_container(container: &ContainerStatus) -> String {
    let mut text = format!("ready={} restarts={}", container.ready, container.restart_count);
    if let Some(waiting) = container.state.as_ref().and_then(|state| state.waiting.as_ref()) {
        let message = waiting.message.as_deref().unwrap_or_default();
        text += &format!(" waiting: {} {message}", waiting.reason.as_deref().unwrap_or("?"));
    }
    if let Some(ended) = container.last_state.as_ref().and_then(|state| state.terminated.as_ref()) {
        let reason = ended.reason.as_deref().unwrap_or("?");
        text += &format!(" previously terminated: {reason}, exit code {}", ended.exit_code);
    }
    text
}

async fn logs(api: &Api<Pod>, pod: &Pod, previous: bool) -> String {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let options = LogParams { tail_lines: Some(LOG_LINES), previous, ..Default::default() };
    let when = if previous { " before its restart" } else { "" };
    match api.logs(name, &options).await {
        Ok(text) => {
            let lines: String =
                text.lines().map(|line| format!("\n    | {}", truncate_line(line))).collect();
            format!("\n  log of {name}{when}:{lines}")
        }
        Err(error) => format!("\n  log of {name}{when}: {error}"),
    }
}

/// Truncates a log line. Long lines are history records, which are not useful in diagnostics.
fn truncate_line(line: &str) -> String {
    line.chars().take(300).collect()
}
