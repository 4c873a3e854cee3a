//! Reads the StatefulSet's pods and extracts the fields that planning and the status need.

use flin_crds::names;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateTerminated, Pod as KubePod, PodStatus,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::quota::{QuotaUsage, quota_usage};
use super::{Observer, Result, list};
use crate::nodes::Report;
use crate::requests::is_owned_by;

/// The exit code of a node that cannot use its data directory. For example, the directory may
/// belong to another cluster, or it may be corrupted while the other nodes still depend on its
/// data.
const EXIT_DATA_DIR: i32 = 78;
/// The exit code of a node whose volume is full.
const EXIT_DISK_FULL: i32 = 73;
/// The start of the message from a node whose volume is full.
const DISK_FULL_MESSAGE: &str = "the data volume is full";
/// The exit code of a node that rejects its settings, for example because its version does not know
/// one of them.
const EXIT_SETTINGS: i32 = 64;
/// Part of the message from a node whose version is too old to read its data directory. Such a node
/// also exits with [`EXIT_DATA_DIR`].
const VERSION_TOO_OLD_MESSAGE: &str = "this version reads up to";
/// The maximum length of a node's message when it is quoted in the status.
const EXIT_REASON_CHARS_MAX: usize = 240;

/// One of the StatefulSet's pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    /// The pod's name.
    pub name: String,
    /// The pod's ordinal in the StatefulSet.
    pub ordinal: u32,
    /// The pod's UID, which distinguishes it from earlier and later pods with the same name.
    pub uid: String,
    /// The revision of the pod template that the pod was created from.
    pub revision: Option<String>,
    /// The image of the node container.
    pub image: Option<String>,
    /// Whether the pod is being deleted.
    pub terminating: bool,
    /// The time by which the pod should be gone, if it is being deleted.
    pub deletion_deadline: Option<Timestamp>,
    /// Whether none of the pod's containers has started yet.
    pub is_pending: bool,
    /// Whether the node container is running.
    pub is_running: bool,
    /// The pod's IP address.
    pub ip: Option<String>,
    /// Whether the pod is ready and therefore serves clients.
    pub ready: bool,
    /// The time since which the pod has not been ready.
    pub unready_since: Option<Timestamp>,
    /// The node's own explanation of why it cannot use its data directory.
    pub disk_error: Option<String>,
    /// The node's own explanation of why it rejects its settings.
    pub settings_error: Option<String>,
    /// Why the node container is not running, as reported by Kubernetes.
    pub waiting_reason: Option<String>,
    /// The message from the scheduler or the kubelet that explains why the pod is waiting.
    pub waiting_message: Option<String>,
    /// Why a sidecar or an init container is not running.
    pub sidecar_problem: Option<String>,
    /// The name of the Kubernetes node that the pod runs on.
    pub machine: Option<String>,
    /// The IP address of the Kubernetes node that the pod runs on.
    pub host_ip: Option<String>,
    /// Whether the pod has the zone label.
    pub has_zone: bool,
    /// The value of the annotation that says what the node should advertise.
    pub advertised: Option<String>,
    /// The resources that the pod counts against a quota.
    pub quota_usage: QuotaUsage,
    /// The pod's PriorityClass.
    pub priority_class: Option<String>,
}

impl Pod {
    /// Returns why the pod cannot become ready.
    pub fn problem(&self) -> Option<&str> {
        self.node_problem().or(self.sidecar_problem.as_deref())
    }

    /// Returns why the node cannot run. The node's own explanation is preferred, because it is the
    /// most informative.
    pub fn node_problem(&self) -> Option<&str> {
        let problems = [&self.disk_error, &self.settings_error, &self.waiting_reason];
        problems.into_iter().find_map(Option::as_deref)
    }

    /// Returns whether a full volume is the only reason why the node cannot start.
    pub fn has_full_disk(&self) -> bool {
        self.disk_error.as_deref().is_some_and(|error| error.contains(DISK_FULL_MESSAGE))
    }

    /// Returns whether the data directory was written by a newer version that this version cannot
    /// read.
    pub fn is_too_old(&self) -> bool {
        self.disk_error.as_deref().is_some_and(|error| error.contains(VERSION_TOO_OLD_MESSAGE))
    }
}

impl Observer<'_> {
    pub(super) async fn pods(&self, statefulset: Option<&StatefulSet>) -> Result<Vec<Pod>> {
        let Some(owner) = statefulset.filter(|set| set.metadata.uid.is_some()) else {
            return Ok(Vec::new());
        };
        let all = list::<KubePod>(self.source(), "Pods", Some(self.label())).await?;
        let owned = all.iter().filter(|pod| is_owned_by(*pod, owner));
        let mut pods: Vec<_> = owned.filter_map(|pod| parse(&self.cluster.name, pod)).collect();
        pods.sort_by_key(|pod| pod.ordinal);
        Ok(pods)
    }
}

/// Clears the disk errors of nodes that have rejoined the cluster. Kubernetes keeps a container's
/// last exit status indefinitely, but a node that is participating again has recovered, for example
/// by wiping its corrupted data directory. Such a node may stay unready for a long time while it
/// receives its replicas.
pub(super) fn forget_past_disk_errors(pods: &mut [Pod], report: &Report) {
    for pod in pods.iter_mut().filter(|pod| pod.is_running && report.is_alive(&pod.name)) {
        pod.disk_error = None;
    }
}

fn parse(cluster: &str, pod: &KubePod) -> Option<Pod> {
    let name = pod.metadata.name.clone()?;
    let ordinal = names::pod_ordinal(cluster, &name)?;
    let status = pod.status.as_ref();
    let conditions = || status.and_then(|status| status.conditions.as_ref()).into_iter().flatten();

    let terminating = pod.metadata.deletion_timestamp.is_some();
    let readiness = conditions().find(|condition| condition.type_ == "Ready");
    let ready = !terminating && readiness.is_some_and(|condition| condition.status == "True");
    let unready_since = readiness
        .and_then(|condition| condition.last_transition_time.as_ref())
        .or(pod.metadata.creation_timestamp.as_ref())
        .map(|time| time.0);

    let container =
        status.and_then(|status| status.container_statuses.as_ref()).and_then(|containers| {
            containers.iter().find(|candidate| candidate.name == names::CONTAINER_NODE)
        });
    let current_state = container.and_then(|container| container.state.as_ref());
    let last_state = container.and_then(|container| container.last_state.as_ref());
    let exit_with = |code| {
        let ended = termination_with_code(current_state, code)
            .or_else(|| termination_with_code(last_state, code));
        ended.filter(|_| !ready).map(exit_reason)
    };

    let unschedulable = conditions().find(|condition| {
        condition.type_ == "PodScheduled"
            && condition.reason.as_deref() == Some("Unschedulable")
            && condition.status == "False"
    });
    let waiting_reason = current_state
        .and_then(waiting_reason)
        .or_else(|| unschedulable.map(|_| "Unschedulable".to_owned()));

    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let node = containers.find(|candidate| candidate.name == names::CONTAINER_NODE);

    Some(Pod {
        name,
        ordinal,
        uid: pod.metadata.uid.clone().unwrap_or_default(),
        revision: pod.annotations().get(names::ANNOTATION_REVISION).cloned(),
        image: node.and_then(|node| node.image.clone()),
        terminating,
        deletion_deadline: pod.metadata.deletion_timestamp.as_ref().map(|time| time.0),
        is_pending: status.is_some_and(|status| status.phase.as_deref() == Some("Pending")),
        is_running: current_state.is_some_and(|state| state.running.is_some()),
        ip: status.and_then(|status| status.pod_ip.clone()).filter(|ip| !ip.is_empty()),
        ready,
        unready_since: unready_since.filter(|_| !ready),
        disk_error: exit_with(EXIT_DISK_FULL).or_else(|| exit_with(EXIT_DATA_DIR)),
        settings_error: exit_with(EXIT_SETTINGS),
        waiting_reason,
        waiting_message: status
            .and_then(waiting_message)
            .or_else(|| unschedulable?.message.clone()),
        sidecar_problem: status.and_then(sidecar_problem),
        machine: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        host_ip: status.and_then(|status| status.host_ip.clone()),
        has_zone: pod.labels().contains_key(names::LABEL_ZONE),
        advertised: pod.annotations().get(names::ANNOTATION_ADVERTISE).cloned(),
        priority_class: pod.spec.as_ref().and_then(|spec| spec.priority_class_name.clone()),
        quota_usage: pod.spec.as_ref().map(quota_usage).unwrap_or_default(),
    })
}

/// Returns the message of a waiting container. Skips crash loops, whose message only states the
/// backoff delay.
fn waiting_message(status: &PodStatus) -> Option<String> {
    let all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    all.filter_map(|container| container.state.as_ref()?.waiting.as_ref())
        .filter(|waiting| waiting.reason.as_deref() != Some("CrashLoopBackOff"))
        .find_map(|waiting| waiting.message.clone())
}

fn sidecar_problem(status: &PodStatus) -> Option<String> {
    let all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    all.filter(|container| container.name != names::CONTAINER_NODE).find_map(|container| {
        let state = container.state.as_ref()?;
        let failure = state.terminated.as_ref().filter(|ended| ended.exit_code != 0);
        let crashes = failure.is_some() && container.restart_count > 0;
        let reason =
            waiting_reason(state).or_else(|| crashes.then(|| "CrashLoopBackOff".to_owned()))?;
        Some(format!("container {}: {reason}", container.name))
    })
}

/// Returns why a container is waiting. Kubernetes alternates between reporting a failure and
/// reporting the backoff. Both map to the same reason here, because the status would otherwise
/// change with every attempt.
fn waiting_reason(state: &ContainerState) -> Option<String> {
    match state.waiting.as_ref()?.reason.as_deref()? {
        "ContainerCreating" | "PodInitializing" => None,
        "ErrImagePull" => Some("ImagePullBackOff".to_owned()),
        reason => Some(reason.to_owned()),
    }
}

fn termination_with_code(
    state: Option<&ContainerState>,
    code: i32,
) -> Option<&ContainerStateTerminated> {
    state?.terminated.as_ref().filter(|ended| ended.exit_code == code)
}

/// Extracts the reason from the node's last log line, which is
/// `<time> ERROR ...: node ended reason="..."`, or `flin-node: ...` if the node exited before it
/// could log. The time is dropped, because the status would otherwise change with every restart.
fn exit_reason(ended: &ContainerStateTerminated) -> String {
    let logged = ended.message.as_deref().unwrap_or_default();
    let line = logged.lines().map(str::trim).rfind(|line| !line.is_empty());
    let reason = line.map(|line| match line.split_once("reason=\"") {
        Some((_, reason)) => reason.trim_end_matches('"'),
        None => line.trim_start_matches("flin-node: "),
    });
    match reason {
        Some(reason) => reason.chars().take(EXIT_REASON_CHARS_MAX).collect(),
        None if ended.exit_code == EXIT_SETTINGS => "the node rejects its settings".to_owned(),
        None if ended.exit_code == EXIT_DISK_FULL => DISK_FULL_MESSAGE.to_owned(),
        None => "the node cannot use its data directory".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(status: serde_json::Value) -> Pod {
        let json = json!({"metadata": {"name": "demo-2"}, "status": status});
        let pod = serde_json::from_value(json).expect("it is a pod");
        parse("demo", &pod).expect("the pod belongs to demo")
    }

    #[test]
    fn data_dir_error_is_reported_between_restarts() {
        let ended = json!({"terminated": {
            "exitCode": 78, "message": "starting\n2026-01-01T00:00:00Z ERROR flin_node: node ended \
                exit_code=78 reason=\"this member's data is gone\"\n"}});
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let container = json!({"name": "node", "image": "", "imageID": "", "ready": false,
            "restartCount": 1, "state": waiting, "lastState": ended});
        let pod = pod(json!({"podIP": "10.1.2.3", "containerStatuses": [container]}));
        assert_eq!(pod.disk_error.as_deref(), Some("this member's data is gone"));
        assert_eq!(pod.waiting_reason.as_deref(), Some("CrashLoopBackOff"));
        assert_eq!((pod.ordinal, pod.ip.as_deref()), (2, Some("10.1.2.3")));
    }

    #[test]
    fn ready_node_has_no_data_dir_error() {
        let ended = json!({"terminated": {"exitCode": 78}});
        let container = json!({"name": "node", "image": "", "imageID": "", "ready": true,
            "restartCount": 1, "lastState": ended});
        let ready = json!([{"type": "Ready", "status": "True"}]);
        let pod = pod(json!({"conditions": ready, "containerStatuses": [container]}));
        assert!(pod.ready);
        assert_eq!(pod.disk_error, None);
    }
}
