//! Controls the Kubernetes nodes ("machines") of the kind cluster. They are containers, so they can
//! be stopped and started as if by a power switch.

use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;
use tokio::process::Command;
use tokio::time::timeout;

use super::OPERATOR_NAMESPACE;
use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;

/// The label that marks a control plane node.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The timeout for a Docker command.
const DOCKER_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a Kubernetes node may take to become ready, or its pods to start running elsewhere.
const READY_TIMEOUT: Duration = Duration::from_secs(180);

/// A Kubernetes node of the kind cluster.
pub(crate) struct Machine {
    kubernetes: Kubernetes,
    pub(crate) name: String,
}

impl Machine {
    /// Returns the worker nodes, sorted by name.
    ///
    /// # Errors
    /// Fails if the API server does not respond.
    pub(crate) async fn workers(kubernetes: &Kubernetes) -> Result<Vec<Self>> {
        Self::labelled(kubernetes, &format!("!{CONTROL_PLANE}")).await
    }

    /// Returns the control plane node.
    ///
    /// # Errors
    /// Fails if the API server does not respond, or if there is not exactly one control plane node.
    pub(crate) async fn control_plane(kubernetes: &Kubernetes) -> Result<Self> {
        let mut machines = Self::labelled(kubernetes, CONTROL_PLANE).await?;
        ensure!(
            machines.len() == 1,
            "expected one control plane machine, found {}",
            machines.len()
        );
        machines.pop().context("no control plane node")
    }

    async fn labelled(kubernetes: &Kubernetes, selector: &str) -> Result<Vec<Self>> {
        let label = ListParams::default().labels(selector);
        let nodes = Api::<Node>::all(kubernetes.client.clone()).list(&label).await?.items;
        let names = nodes.into_iter().filter_map(|node| node.metadata.name);
        let to_machine = |name| Self { kubernetes: kubernetes.clone(), name };
        let mut machines: Vec<_> = names.map(to_machine).collect();
        machines.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(machines)
    }

    /// Cordons the Kubernetes node and moves the operator and the `kube-system` pods to other
    /// nodes.
    ///
    /// # Errors
    /// Fails if those pods are not running elsewhere in time.
    pub(crate) async fn clear(&self) -> Result<()> {
        self.cordon().await?;

        for namespace in [OPERATOR_NAMESPACE, "kube-system"] {
            let pods = self.kubernetes.api::<Pod>(namespace);
            for pod in pods.list(&ListParams::default()).await? {
                if self.hosts(&pod) && !belongs_to_daemon_set(&pod) {
                    let name = pod.metadata.name.unwrap_or_default();
                    pods.delete(&name, &DeleteParams::default()).await?;
                }
            }

            let what = format!("the pods of {namespace} run elsewhere");
            await_condition(&what, READY_TIMEOUT, async || {
                let all = pods.list(&ListParams::default()).await?.items;
                let missing = |pod: &&Pod| {
                    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
                    !belongs_to_daemon_set(pod) && (self.hosts(pod) || phase != Some("Running"))
                };
                let missing = all.iter().filter(missing).count();
                Ok(Poll::when(missing == 0, format!("{missing} have not moved")))
            })
            .await?;
        }
        Ok(())
    }

    /// Freezes all processes on the Kubernetes node until it is thawed.
    ///
    /// # Errors
    /// Fails if the Docker command fails.
    pub(crate) async fn freeze(&self) -> Result<()> {
        docker(&["pause", &self.name]).await
    }

    /// Resumes all processes on the Kubernetes node.
    ///
    /// # Errors
    /// Fails if the Docker command fails.
    pub(crate) async fn thaw(&self) -> Result<()> {
        docker(&["unpause", &self.name]).await
    }

    /// Powers off the Kubernetes node.
    ///
    /// # Errors
    /// Fails if the Docker command fails.
    pub(crate) async fn stop(&self) -> Result<()> {
        docker(&["stop", "--time", "1", &self.name]).await
    }

    /// Powers the Kubernetes node back on, waits until it is ready, and uncordons it.
    ///
    /// # Errors
    /// Fails if the node does not become ready.
    pub(crate) async fn start(&self) -> Result<()> {
        docker(&["start", &self.name]).await?;
        let nodes = self.nodes();
        await_condition(&format!("{} is ready", self.name), READY_TIMEOUT, async || {
            let status = nodes.get(&self.name).await?.status.unwrap_or_default();
            let ready = status.conditions.into_iter().flatten().find(|c| c.type_ == "Ready");
            let message = ready.as_ref().and_then(|c| c.message.clone()).unwrap_or_default();
            Ok(Poll::when(ready.is_some_and(|c| c.status == "True"), message))
        })
        .await?;
        self.uncordon().await
    }

    /// Marks the Kubernetes node as unschedulable.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn cordon(&self) -> Result<()> {
        let done = self.nodes().cordon(&self.name).await;
        done.map(drop).with_context(|| format!("cordon {}", self.name))
    }

    /// Marks the Kubernetes node as schedulable again.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn uncordon(&self) -> Result<()> {
        let done = self.nodes().uncordon(&self.name).await;
        done.map(drop).with_context(|| format!("uncordon {}", self.name))
    }

    /// Sets or removes the taint that an administrator uses to declare that the Kubernetes node is
    /// powered off.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn set_out_of_service(&self, is_off: bool) -> Result<()> {
        let taint = json!({"key": OUT_OF_SERVICE, "value": "nodeshutdown", "effect": "NoExecute"});
        // The patch replaces all taints, but Kubernetes adds its own back.
        let patch =
            json!({"spec": {"taints": is_off.then_some(taint).into_iter().collect::<Vec<_>>()}});
        let done =
            self.nodes().patch(&self.name, &PatchParams::default(), &Patch::Merge(patch)).await;
        done.map(drop).with_context(|| format!("change the taints of {}", self.name))
    }

    /// Returns the Kubernetes node's IP address on the kind network.
    pub(super) async fn address(&self) -> Result<IpAddr> {
        let addresses =
            self.nodes().get(&self.name).await?.status.and_then(|status| status.addresses);
        let internal =
            addresses.into_iter().flatten().find(|address| address.type_ == "InternalIP");
        Ok(internal.with_context(|| format!("{} has no address", self.name))?.address.parse()?)
    }

    fn nodes(&self) -> Api<Node> {
        Api::all(self.kubernetes.client.clone())
    }

    /// Runs a shell script on the Kubernetes node. The script stops at the first command that
    /// fails.
    ///
    /// # Errors
    /// Fails if a command fails.
    pub(super) async fn run(&self, script: &str) -> Result<()> {
        docker(&["exec", &self.name, "sh", "-ec", script]).await
    }

    /// Checks that the disk holding this Kubernetes node's volumes has at least `gib` GiB free.
    ///
    /// # Errors
    /// Fails if less space is free.
    pub(crate) async fn require_free_disk(&self, gib: u64) -> Result<()> {
        let script = format!("test $(df --output=avail -k /var | tail -n 1) -ge {}", gib << 20);
        let remedy =
            || format!("{} has less than {gib} GiB of free disk space: free some up", self.name);
        self.run(&script).await.with_context(remedy)
    }

    /// Copies a file into the directory `dir` on the Kubernetes node.
    ///
    /// # Errors
    /// Fails if the Docker command fails.
    pub(super) async fn upload(&self, file: &Path, dir: &str) -> Result<()> {
        let target = format!("{}:{dir}/", self.name);
        docker(&["cp", "--follow-link", &file.to_string_lossy(), &target]).await
    }

    /// Returns whether a pod runs on this Kubernetes node.
    pub(crate) fn hosts(&self, pod: &Pod) -> bool {
        pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) == Some(&self.name)
    }
}

fn belongs_to_daemon_set(pod: &Pod) -> bool {
    let owners = pod.metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().any(|owner| owner.kind == "DaemonSet" || owner.kind == "Node")
}

async fn docker(args: &[&str]) -> Result<()> {
    docker_output(args).await.map(drop)
}

/// Runs a Docker command and returns its output.
pub(super) async fn docker_output(args: &[&str]) -> Result<String> {
    let what = format!("docker {}", args.join(" "));
    let mut command = Command::new("docker");
    let command = command.args(args).stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(DOCKER_TIMEOUT, command.output()).await;
    let output = output.with_context(|| format!("{what} timed out"))?;
    let output = output.with_context(|| what.clone())?;
    ensure!(output.status.success(), "{what}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
