//! Runs the operator with failpoints (docs/internals/development.md), at which it exits between two
//! of its steps, and restores its Deployment afterwards.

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

/// The operator's settings: at which failpoints it exits, and the folder in which it records those
/// that it has passed.
const FAILPOINT: &str = "FLIN_OPERATOR_FAILPOINT";
const MEMORY: &str = "FLIN_OPERATOR_FAILPOINT_MEMORY";
/// The volume with that folder. It exists as long as the pod.
const VOLUME: &str = "failpoints";
/// The container in the operator's pod.
const CONTAINER: &str = "operator";
/// The exit code of the operator at a failpoint. Its log then has these words and the failpoint's
/// name.
const EXIT_FAILPOINT: i32 = 86;
const WORDS: &str = "exiting at a failpoint";
/// How long the operator may take to exit at all failpoints.
const ENDED_TIMEOUT: Duration = Duration::from_secs(240);
/// How long the API server may be unavailable when the Deployment is restored.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30);

/// The operator's Deployment, and its original spec.
pub(crate) struct Failpoints {
    kubernetes: Kubernetes,
    api: Api<Deployment>,
    original: DeploymentSpec,
}

/// Runs `body` with an operator that can be given failpoints, and restores its Deployment in any
/// case.
///
/// # Errors
/// Those of `body`; that it took longer than `time_limit`; that the Deployment was not restored.
pub(crate) async fn with_failpoints<T>(
    kubernetes: &Kubernetes,
    time_limit: Duration,
    body: impl AsyncFnOnce(&Failpoints) -> Result<T>,
) -> Result<T> {
    let api = kubernetes.api::<Deployment>(OPERATOR_NAMESPACE);
    let original = api.get(OPERATOR).await.context("read the operator's Deployment")?.spec;
    let kubernetes = kubernetes.clone();
    let failpoints = Failpoints { kubernetes, api, original: plain(original) };
    let result = timeout(time_limit, body(&failpoints)).await;
    let result = result.unwrap_or_else(|_| Err(anyhow!("not in {} s", time_limit.as_secs())));
    match (result, failpoints.restore().await) {
        (result, Ok(())) => result,
        (Ok(_), Err(error)) => Err(error.context("restore the operator")),
        (Err(error), Err(other)) => {
            Err(error.context(format!("the operator was not restored: {other:#}")))
        }
    }
}

impl Failpoints {
    /// Runs `body` with an operator that exits once at each of these failpoints.
    ///
    /// # Errors
    /// Those of `body`; that the operator did not reach a failpoint, or exited more often.
    pub(crate) async fn ending_at<T>(
        &self,
        failpoints: &[&str],
        body: impl AsyncFnOnce() -> Result<T>,
    ) -> Result<T> {
        let at = failpoints.join(",");
        let armed = Patch::Strategic(armed(&at));
        let parameters = PatchParams::default();
        self.api.patch(OPERATOR, &parameters, &armed).await.context("give it failpoints")?;
        let pod = self.await_operator(Some(&at)).await?;
        let (value, ()) = futures::try_join!(body(), self.ended(&pod, failpoints))?;
        let pod = self.await_operator(Some(&at)).await?;
        let ends: i32 = containers(&pod).map(|container| container.restart_count).sum();
        ensure!(
            usize::try_from(ends) == Ok(failpoints.len()),
            "the operator exited {ends} times, not once at each of {at}"
        );
        println!("    the operator exited at {}", failpoints.join(", "));
        Ok(value)
    }

    /// Waits until the operator in this pod has exited at all of these failpoints.
    async fn ended(&self, pod: &Pod, failpoints: &[&str]) -> Result<()> {
        let name = pod.metadata.name.as_deref().context("a pod has a name")?;
        let pods = self.kubernetes.api::<Pod>(OPERATOR_NAMESPACE);
        let seen = RefCell::new(BTreeSet::<&str>::new());
        let what = format!("the operator exits at {}", failpoints.join(", "));
        await_condition(&what, ENDED_TIMEOUT, async || {
            let pod = pods.get(name).await?;
            let mut seen = seen.borrow_mut();
            seen.extend(failpoints.iter().copied().filter(|failpoint| ended_at(&pod, failpoint)));
            let missing = failpoints.iter().copied().filter(|failpoint| !seen.contains(failpoint));
            let missing: Vec<_> = missing.collect();
            Ok(Poll::when(missing.is_empty(), format!("it has not at {}", missing.join(", "))))
        })
        .await
    }

    /// Waits until an operator with these failpoints holds the lease; returns its pod.
    async fn await_operator(&self, at: Option<&str>) -> Result<Pod> {
        let what = format!("an operator runs with the failpoints {}", at.unwrap_or("none"));
        await_condition(&what, OPERATOR_TIMEOUT, async || {
            let Some(pod) = operator::active_pod(&self.kubernetes).await? else {
                return Ok(Poll::Pending("none runs".to_owned()));
            };
            let ends = failpoints_of(&pod);
            Ok(if ends == at {
                Poll::Ready(pod)
            } else {
                Poll::Pending(format!("one with the failpoints {}", ends.unwrap_or("none")))
            })
        })
        .await
    }

    async fn restore(&self) -> Result<()> {
        await_condition("the operator's Deployment is as it was", RESTORE_TIMEOUT, async || {
            let mut deployment = self.api.get(OPERATOR).await?;
            // Other writers only change its status.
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

/// The patch that sets failpoints. With the strategy `Recreate` the old operator releases its lease
/// before the new one starts; the end of the log is kept in the status of the container.
fn armed(at: &str) -> Value {
    let mount = format!("/{VOLUME}");
    json!({"spec": {
        "strategy": {"type": "Recreate", "rollingUpdate": null},
        "template": {"spec": {
            "containers": [{
                "name": CONTAINER,
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "env": [{"name": FAILPOINT, "value": at}, {"name": MEMORY, "value": mount}],
                "volumeMounts": [{"name": VOLUME, "mountPath": mount}],
            }],
            "volumes": [{"name": VOLUME, "emptyDir": {}}],
        }},
    }})
}

/// A Deployment without what [`armed`] added in an earlier run that was interrupted.
fn plain(mut spec: DeploymentSpec) -> DeploymentSpec {
    let Some(pod) = &mut spec.template.spec else { return spec };
    let count = pod.volumes.as_ref().map(Vec::len);
    pod.volumes.iter_mut().for_each(|volumes| volumes.retain(|volume| volume.name != VOLUME));
    if pod.volumes.as_ref().map(Vec::len) == count {
        return spec;
    }
    for container in &mut pod.containers {
        let env = &mut container.env;
        let mounts = &mut container.volume_mounts;
        env.iter_mut().for_each(|all| all.retain(|one| ![FAILPOINT, MEMORY].contains(&&*one.name)));
        mounts.iter_mut().for_each(|all| all.retain(|mount| mount.name != VOLUME));
        container.termination_message_policy = None;
    }
    spec.strategy = None;
    spec
}

/// The failpoints of the operator in a pod.
fn failpoints_of(pod: &Pod) -> Option<&str> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut env = containers.flat_map(|container| container.env.iter().flatten());
    env.find(|variable| variable.name == FAILPOINT)?.value.as_deref()
}

/// Whether the last or the previous exit of the operator in a pod was at this failpoint.
fn ended_at(pod: &Pod, failpoint: &str) -> bool {
    let states = containers(pod).flat_map(|container| [&container.state, &container.last_state]);
    let mut ends = states.flatten().filter_map(|state| state.terminated.as_ref());
    ends.any(|end| {
        let said = end.message.as_deref().unwrap_or_default();
        let name = format!("\"{failpoint}\"");
        let is_said = said.lines().any(|line| line.contains(WORDS) && line.contains(&name));
        end.exit_code == EXIT_FAILPOINT && is_said
    })
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_logs_the_words_that_are_looked_for() {
        let source = include_str!("../../../operator/src/failpoint.rs");
        assert!(source.contains(&format!("\"{WORDS}\"")));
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
        assert!(ended_at(&pod(json!([end(86), {}])), "after-grow"));
        assert!(ended_at(&pod(json!([{"running": {}}, end(86)])), "after-grow"));
        assert!(!ended_at(&pod(json!([end(86), {}])), "after-shrink"));
        assert!(!ended_at(&pod(json!([end(1), {}])), "after-grow"));
    }

    #[test]
    fn leftovers_of_an_earlier_run_are_no_part_of_the_original() {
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
        assert_eq!(plain(spec(armed("after-grow"))), original);
        assert_eq!(plain(original.clone()), original);
    }
}
