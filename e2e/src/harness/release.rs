//! Installs a scenario's private operator into the scenario's namespace with Helm.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::client::metric_value;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::ListParams;
use tokio::process::Command;

use super::condition::{Poll, await_condition};
use super::namespace::TestNamespace;

/// The path of this checkout's chart, relative to the repository root.
pub(crate) const CHART: &str = "charts/flin";

impl TestNamespace {
    /// Returns a command that runs Helm in this namespace.
    pub(crate) fn helm(&self) -> Command {
        let mut helm = Command::new(std::env::var_os("HELM").unwrap_or_else(|| "helm".into()));
        helm.args(["--kube-context", &self.kubernetes.context, "--namespace", &self.name]);
        helm.kill_on_drop(true);
        helm
    }
}

/// A Helm release without CustomResourceDefinitions. All of its objects are deleted along with the
/// namespaces that it watches.
pub(crate) struct Release<'a>(pub(crate) &'a TestNamespace);

impl Release<'_> {
    /// Installs or upgrades the release, applying `values` on top of the previous values, and waits
    /// until the operator is ready.
    pub(crate) async fn install(&self, chart: &str, values: &[&str]) -> Result<()> {
        let mut helm = self.0.helm();
        helm.args(["upgrade", "--install", "own", chart, "--reuse-values"])
            .args(["--wait", "--timeout=3m"])
            .arg(format!("--set=crds.install=false,watchNamespace={}", self.0.name))
            .args(values.iter().map(|value| format!("--set={value}")));

        let output = helm.output().await.context("run $HELM or helm")?;
        ensure!(output.status.success(), "helm: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Returns the operator's pod. Fails unless there is exactly one.
    pub(crate) async fn pod(&self) -> Result<Pod> {
        let selector = ListParams::default().labels("app.kubernetes.io/component=operator");
        let mut pods = self.0.api::<Pod>().list(&selector).await?.items;
        ensure!(pods.len() == 1, "expected one operator, found {}", pods.len());
        Ok(pods.remove(0))
    }

    pub(crate) async fn metrics(&self) -> Result<String> {
        let namespace = &self.0.name;
        let pod = self.pod().await?.name_any();
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:8080/proxy/metrics");
        Ok(self
            .0
            .kubernetes
            .client
            .request_text(http::Request::get(path).body(Vec::new())?)
            .await?)
    }

    /// Waits until the operator has completed `count` successful reconcile passes since it started,
    /// and returns its metrics.
    pub(crate) async fn await_passes(&self, count: u64, timeout: Duration) -> Result<String> {
        await_condition(&format!("{count} passes have succeeded"), timeout, async || {
            let metrics = self.metrics().await?;
            let passes = Self::passes(&metrics);
            Ok(if passes >= count {
                Poll::Ready(metrics)
            } else {
                Poll::Pending(passes.to_string())
            })
        })
        .await
    }

    /// Waits until the operator holds its lease or, if `is_leading` is false, until it has stopped
    /// working.
    pub(crate) async fn await_leading(&self, is_leading: bool, timeout: Duration) -> Result<()> {
        let what = if is_leading { "the operator leads" } else { "the operator stands by" };
        await_condition(what, timeout, async || {
            let leading = metric_value(&self.metrics().await?, "flin_operator_leading");
            Ok(Poll::when(leading == Some(is_leading.into()), format!("{leading:?}")))
        })
        .await
    }

    pub(crate) fn passes(metrics: &str) -> u64 {
        metric_value(metrics, r#"flin_operator_reconciles_total{outcome="ok"}"#).unwrap_or(0)
    }
}
