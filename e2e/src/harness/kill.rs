//! Ways to kill a pod without a graceful shutdown.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DeleteParams;

use super::job::JobOptions;
use super::namespace::TestNamespace;
use crate::traffic::recorder::unix_us;

/// The timeout for the Job that sends the signal, including its startup.
const TIMEOUT: Duration = Duration::from_secs(90);

impl TestNamespace {
    /// Kills the processes of the given pods with `SIGKILL`, all at about the same time. The
    /// kubelet then restarts them. The pods may be in any namespace.
    ///
    /// # Errors
    /// Fails if a pod has no process to kill.
    pub(crate) async fn sigkill(&self, pods: &[Pod]) -> Result<()> {
        try_join_all(pods.iter().map(|pod| self.sigkill_one(pod))).await?;
        Ok(())
    }

    async fn sigkill_one(&self, pod: &Pod) -> Result<()> {
        let name = pod.metadata.name.clone().unwrap_or_default();
        self.signal(pod, "kill").await.with_context(|| format!("kill {name}"))
    }

    /// Sends `SIGTERM` to the processes in one of the tests' own pods.
    ///
    /// # Errors
    /// Fails if the pod has no processes.
    pub(crate) async fn terminate(&self, pod: &Pod) -> Result<()> {
        self.signal(pod, "term").await.context("terminate the pod")
    }

    async fn signal(&self, pod: &Pod, signal: &str) -> Result<()> {
        let name = pod.metadata.name.clone().unwrap_or_default();
        let uid = pod.metadata.uid.clone().context("the pod has no uid")?;
        let machine = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
        let args = ["traffic", "signal", "--pod-uid", &uid, "--signal", signal];
        let options = JobOptions {
            name: format!("sig{signal}-{name}-{}", unix_us() % 1_000_000_000),
            args: args.map(str::to_owned).into(),
            machine: Some(
                machine.with_context(|| format!("{name} is not scheduled on any machine"))?,
            ),
            sees_processes: true,
            ..JobOptions::default()
        };
        self.run_job(options, TIMEOUT).await?;
        Ok(())
    }

    /// Deletes pods without a grace period, like `kubectl delete --force`.
    ///
    /// # Errors
    /// Fails if the API server rejects the request.
    pub(crate) async fn force_delete(&self, pods: &[Pod]) -> Result<()> {
        for pod in pods {
            let name = pod.metadata.name.as_deref().context("the pod has no name")?;
            let namespace = pod.metadata.namespace.as_deref().unwrap_or(&self.name);
            let api = self.kubernetes.api::<Pod>(namespace);
            let deleted = api.delete(name, &DeleteParams::default().grace_period(0)).await;
            deleted.with_context(|| format!("delete pod {name}"))?;
        }
        Ok(())
    }
}
