//! Runs `flin` in a node's pod, like `kubectl exec`. Inside the pod, `flin` finds the address and
//! password automatically.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::AttachParams;
use serde_json::Value;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

use super::flincluster::FlinCluster;

/// The default timeout for a command.
const TIMEOUT: Duration = Duration::from_secs(30);

impl FlinCluster {
    /// Runs `flin` in the pod of this cluster's first node and returns its output.
    ///
    /// # Errors
    /// Fails if the command cannot be run or exits with a non-zero code. The error includes the
    /// command's error message.
    pub(crate) async fn flin(&self, arguments: &[&str]) -> Result<String> {
        self.flin_within(TIMEOUT, arguments).await
    }

    /// Works like [`FlinCluster::flin`], with a custom time limit for slow commands.
    ///
    /// # Errors
    /// See [`FlinCluster::flin`].
    pub(crate) async fn flin_within(
        &self,
        time_limit: Duration,
        arguments: &[&str],
    ) -> Result<String> {
        let command = [&["flin"], arguments].concat();
        let what = format!("`{}` in {}-0", command.join(" "), self.name);
        let output = timeout(time_limit, self.exec_in(&format!("{}-0", self.name), &command)).await;
        output.with_context(|| format!("{what} timed out"))?.context(what)
    }

    /// Works like [`FlinCluster::flin`], but requests JSON output and parses it.
    ///
    /// # Errors
    /// See [`FlinCluster::flin`].
    pub(crate) async fn flin_json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.flin(&[arguments, &["-o", "json"]].concat()).await?;
        serde_json::from_str(&output).with_context(|| format!("no JSON: {output}"))
    }

    /// Runs a command in a pod in this cluster's namespace and returns its output.
    ///
    /// # Errors
    /// See [`FlinCluster::flin`].
    pub(crate) async fn exec_in(&self, pod: &str, command: &[&str]) -> Result<String> {
        let pods = self.namespace.api::<Pod>();
        let mut process = pods.exec(pod, command.to_vec(), &AttachParams::default()).await?;
        let mut out = process.stdout().context("stdout is missing")?;
        let mut error = process.stderr().context("stderr is missing")?;
        let exit = process.take_status().context("the status was already taken")?;

        let mut output = String::new();
        let mut error_output = String::new();
        let read = (out.read_to_string(&mut output), error.read_to_string(&mut error_output));
        futures::try_join!(read.0, read.1)?;

        let exit = exit.await.context("there is no exit status")?;
        let message = exit.message.unwrap_or_default();
        ensure!(exit.status.as_deref() == Some("Success"), "{message}: {}", error_output.trim());
        Ok(output)
    }
}
