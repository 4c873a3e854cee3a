//! Runs the operator with failpoints (docs/internals/development.md), which make it exit between
//! two steps, and restores its Deployment afterwards.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;
use super::operator::{self, OPERATOR_TIMEOUT};
use super::{OPERATOR, OPERATOR_NAMESPACE};

/// The environment variable that lists the failpoints at which the operator exits.
const FAILPOINT: &str = "FLIN_OPERATOR_FAILPOINT";

/// The environment variable that names the directory where the operator records the failpoints it
/// has already hit.
const HIT_DIR_VARIABLE: &str = "FLIN_OPERATOR_FAILPOINT_MEMORY";
/// The volume that holds that directory. It lives as long as the pod.
const VOLUME: &str = "failpoints";
/// The name of the container in the operator's pod.
const CONTAINER: &str = "operator";
/// The exit code of an operator that hits a failpoint.
const EXIT_FAILPOINT: i32 = 86;

/// The message that the operator logs, along with the failpoint's name, before it exits.
const EXIT_MESSAGE: &str = "exiting at a failpoint";
/// How long to wait for the operator to hit all failpoints.
const EXIT_TIMEOUT: Duration = Duration::from_secs(240);
/// How long to keep retrying if the API server is unavailable while the Deployment is being
/// restored.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30);

/// The operator's Deployment and its original spec.
pub(crate) struct Failpoints {
    kubernetes: Kubernetes,
    api: Api<Deployment>,
    original: DeploymentSpec,
}

/// Runs `body`, which can set failpoints on the operator, and then restores the operator's
/// Deployment regardless of the outcome.
///
/// # Errors
/// Fails if `body` fails or takes longer than `time_limit`, or if the Deployment cannot be
/// restored.
pub(crate) async fn with_failpoints<T>(
    kubernetes: &Kubernetes,
    time_limit: Duration,
    body: impl AsyncFnOnce(&Failpoints) -> Result<T>,
) -> Result<T> {
    let api = kubernetes.api::<Deployment>(OPERATOR_NAMESPACE);
    let original = api.get(OPERATOR).await.context("read the operator's Deployment")?.spec;
    let kubernetes = kubernetes.clone();
    let failpoints = Failpoints { kubernetes, api, original: without_failpoints(original) };

    let result = timeout(time_limit, body(&failpoints)).await;
    let result =
        result.unwrap_or_else(|_| Err(anyhow!("timed out after {} s", time_limit.as_secs())));

    match (result, failpoints.restore().await) {
        (result, Ok(())) => result,
        (Ok(_), Err(error)) => Err(error.context("restore the operator")),
        (Err(error), Err(restore_error)) => {
            Err(error.context(format!("the operator was not restored: {restore_error:#}")))
        }
    }
}

impl Failpoints {
    /// Runs `body` with an operator that exits once at each of these failpoints.
    ///
    /// # Errors
    /// Fails if `body` fails, if the operator never reaches one of the failpoints, or if it exits
    /// more often than expected.
    pub(crate) async fn with_exits_at<T>(
        &self,
        failpoints: &[&str],
        body: impl AsyncFnOnce() -> Result<T>,
    ) -> Result<T> {
        let at = failpoints.join(",");
        let armed = Patch::Strategic(armed(&at));
        let parameters = PatchParams::default();
        self.api
            .patch(OPERATOR, &parameters, &armed)
            .await
            .context("set the operator's failpoints")?;
        let pod = self.await_operator(Some(&at)).await?;

        let (value, ()) = futures::try_join!(body(), self.await_exits(&pod, failpoints))?;

        let pod = self.await_operator(Some(&at)).await?;
        let exits: i32 = containers(&pod).map(|container| container.restart_count).sum();
        ensure!(
            usize::try_from(exits) == Ok(failpoints.len()),
            "the operator exited {exits} times, not once at each of {at}"
        );
        println!("    the operator exited at {}", failpoints.join(", "));
        Ok(value)
    }

    /// Waits until the operator in this pod has exited at all of these failpoints.
    async fn await_exits(&self, pod: &Pod, failpoints: &[&str]) -> Result<()> {
        let name = pod.metadata.name.as_deref().context("the pod has no name")?;
        let pods = self.kubernetes.api::<Pod>(OPERATOR_NAMESPACE);
        let seen = RefCell::new(BTreeSet::<&str>::new());
        let what = format!("the operator exits at {}", failpoints.join(", "));
        await_condition(&what, EXIT_TIMEOUT, async || {
            let pod = pods.get(name).await?;
            let mut seen = seen.borrow_mut();
            seen.extend(failpoints.iter().copied().filter(|failpoint| exited_at(&pod, failpoint)));
            let missing = failpoints.iter().copied().filter(|failpoint| !seen.contains(failpoint));
            let missing: Vec<_> = missing.collect();
            Ok(Poll::when(
                missing.is_empty(),
                format!("it has not exited at {}", missing.join(", ")),
            ))
        })
        .await
    }

    /// Waits until an operator that is configured with the failpoints in `at` holds the lease, and
    /// returns its pod.
    async fn await_operator(&self, at: Option<&str>) -> Result<Pod> {
        let what = format!("an operator runs with the failpoints {}", at.unwrap_or("none"));
        await_condition(&what, OPERATOR_TIMEOUT, async || {
            let Some(pod) = operator::active_pod(&self.kubernetes).await? else {
                return Ok(Poll::Pending("no operator is running".to_owned()));
            };
            let actual = failpoints_of(&pod);
            Ok(if actual == at {
                Poll::Ready(pod)
            } else {
                Poll::Pending(format!(
                    "the operator has the failpoints {}",
                    actual.unwrap_or("none")
                ))
            })
        })
        .await
    }

    async fn restore(&self) -> Result<()> {
        await_condition("the operator's Deployment is restored", RESTORE_TIMEOUT, async || {
            let mut deployment = self.api.get(OPERATOR).await?;
            // Overwriting unconditionally is safe because other writers only change the status.
            deployment.metadata.resource_version = None;
            deployment.spec = self.original.clone();
            self.api.replace(OPERATOR, &PostParams::default(), &deployment).await?;
            Ok(Poll::Ready(()))
        })
        .await?;
        self.await_operator(None).await?;
        Ok(())
    }
}

/// Returns the patch that sets the failpoints. The `Recreate` strategy makes the old operator
/// release its lease before the new one starts. The termination message policy keeps the tail of
/// the log in the container status.
fn armed(at: &str) -> Value {
    let mount = format!("/{VOLUME}");
    json!({"spec": {
        "strategy": {"type": "Recreate", "rollingUpdate": null},
        "template": {"spec": {
            "containers": [{
                "name": CONTAINER,
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "env": [
                    {"name": FAILPOINT, "value": at},
                    {"name": HIT_DIR_VARIABLE, "value": mount},
                ],
                "volumeMounts": [{"name": VOLUME, "mountPath": mount}],
            }],
            "volumes": [{"name": VOLUME, "emptyDir": {}}],
        }},
    }})
}

/// Removes from a Deployment spec anything that [`armed`] added in an earlier, interrupted run.
fn without_failpoints(mut spec: DeploymentSpec) -> DeploymentSpec {
    let Some(pod) = &mut spec.template.spec else { return spec };
    let count = pod.volumes.as_ref().map(Vec::len);
    pod.volumes.iter_mut().for_each(|volumes| volumes.retain(|volume| volume.name != VOLUME));
    if pod.volumes.as_ref().map(Vec::len) == count {
        return spec;
    }

    for container in &mut pod.containers {
        let env = &mut container.env;
        let mounts = &mut container.volume_mounts;
        env.iter_mut()
            .for_each(|all| all.retain(|var| ![FAILPOINT, HIT_DIR_VARIABLE].contains(&&*var.name)));
        mounts.iter_mut().for_each(|all| all.retain(|mount| mount.name != VOLUME));
        container.termination_message_policy = None;
    }

    spec.strategy = None;
    spec
}

/// Returns the failpoints configured for the operator in a pod.
fn failpoints_of(pod: &Pod) -> Option<&str> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut env = containers.flat_map(|container| container.env.iter().flatten());
    env.find(|variable| variable.name == FAILPOINT)?.value.as_deref()
}

/// Returns whether the pod's operator exited at this failpoint, according to the container's
/// current or previous state.
fn exited_at(pod: &Pod, failpoint: &str) -> bool {
    let states = containers(pod).flat_map(|container| [&container.state, &container.last_state]);
    let mut exits = states.flatten().filter_map(|state| state.terminated.as_ref());
    exits.any(|end| {
        let log = end.message.as_deref().unwrap_or_default();
        let name = format!("\"{failpoint}\"");
        let is_logged = log.lines().any(|line| line.contains(EXIT_MESSAGE) && line.contains(&name));
        end.exit_code == EXIT_FAILPOINT && is_logged
    })
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_logs_the_expected_messages() {
        let source = include_str!("../../../operator/src/failpoint.rs");
        assert!(source.contains(&format!("\"{EXIT_MESSAGE}\"")));
    }

    #[test]
    fn operator_exited_at_the_failpoint_that_it_logged_last() {
        let log = "INFO starting\nERROR exiting at a failpoint failpoint=\"after-grow\"\n";
        let end = |code: i32| json!({"terminated": {"exitCode": code, "message": log}});
        let pod = |states: Value| -> Pod {
            let mut status = json!({"name": "operator", "image": "", "imageID": "", "ready": false,
                                    "restartCount": 1});
            status["state"] = states[0].clone();
            status["lastState"] = states[1].clone();
            let pod = json!({"metadata": {}, "status": {"containerStatuses": [status]}});
            serde_json::from_value(pod).expect("a pod")
        };
        assert!(exited_at(&pod(json!([end(86), {}])), "after-grow"));
        assert!(exited_at(&pod(json!([{"running": {}}, end(86)])), "after-grow"));
        assert!(!exited_at(&pod(json!([end(86), {}])), "after-shrink"));
        assert!(!exited_at(&pod(json!([end(1), {}])), "after-grow"));
    }

    #[test]
    fn leftovers_of_an_earlier_run_are_stripped_from_the_original_spec() {
        let spec = |more: Value| -> DeploymentSpec {
            let mut container = json!({"name": "operator", "env": [{"name": "A", "value": "1"}],
                                       "volumeMounts": []});
            let mut volumes = json!([]);
            for list in ["env", "volumeMounts"] {
                let added = more["spec"]["template"]["spec"]["containers"][0][list].as_array();
                let all = container[list].as_array_mut().expect("a list");
                all.extend(added.into_iter().flatten().cloned());
            }
            let added = more["spec"]["template"]["spec"]["volumes"].as_array();
            let all = volumes.as_array_mut().expect("a list");
            all.extend(added.into_iter().flatten().cloned());
            let pod = json!({"containers": [container], "volumes": volumes});
            let spec = json!({"selector": {}, "template": {"spec": pod}});
            serde_json::from_value(spec).expect("the spec of a Deployment")
        };
        let original = spec(json!({}));
        assert_eq!(without_failpoints(spec(armed("after-grow"))), original);
        assert_eq!(without_failpoints(original.clone()), original);
    }
}
