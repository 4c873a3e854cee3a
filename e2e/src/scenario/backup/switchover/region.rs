//! A cluster with its schedule and a queue, which are changed only through a Helm release.

use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::harness::{FlinCluster, TestNamespace, small_spec_with};

/// The path of the chart, relative to the repository root.
const CHART: &str = "e2e/region";
/// How long Helm waits for an upgrade that should become ready.
const TIMEOUT: Duration = Duration::from_secs(240);

/// What a region's spec asks for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Primary,
    /// A primary with one more node than usual.
    LargerPrimary,
    Demoted,
    Standby,
    Promoted,
}

/// The Helm release of one region.
pub(super) struct Region {
    pub(super) cluster: FlinCluster,
    /// The usual number of nodes, which is also the replication factor.
    nodes: u32,
    store: Value,
}

impl Region {
    pub(super) fn new(namespace: &TestNamespace, name: &str, nodes: u32, store: &Value) -> Self {
        Self { cluster: FlinCluster::named(namespace, name), nodes, store: store.clone() }
    }

    /// Deploys `role`, and returns once Helm finds the release ready.
    pub(super) async fn deploy(&self, role: Role) -> Result<()> {
        let output = self.upgrade(role, false, TIMEOUT).await?;
        ensure!(output.status.success(), "{}", self.describe(role, &output));
        Ok(())
    }

    /// Deploys `role`, and makes Helm roll it back as soon as the release is ready.
    pub(super) async fn deploy_and_roll_back(&self, role: Role) -> Result<()> {
        let output = self.upgrade(role, true, TIMEOUT).await?;
        let description = self.describe(role, &output);
        ensure!(description.contains("post-upgrade"), "never became ready: {description}");
        ensure!(description.contains("has been rolled back"), "no rollback: {description}");
        Ok(())
    }

    /// Deploys `role`, and makes Helm roll it back when the release is ready or after `timeout`.
    /// The rollback may never become ready, in which case Helm waits for `timeout` again. Returns
    /// whether the release was ready before the rollback.
    pub(super) async fn interrupt(&self, role: Role, timeout: Duration) -> Result<bool> {
        let output = self.upgrade(role, true, timeout).await?;
        let description = self.describe(role, &output);
        let has_rolled_back =
            ["rolled back", "rolling back"].iter().any(|words| description.contains(words));
        ensure!(has_rolled_back, "no rollback: {description}");
        Ok(description.contains("post-upgrade"))
    }

    async fn upgrade(&self, role: Role, should_fail: bool, timeout: Duration) -> Result<Output> {
        let values = json!({"spec": self.spec(role), "store": self.store, "fail": should_fail});
        let mut helm = self.cluster.namespace.helm();
        helm.args(["upgrade", "--install", &self.cluster.name, CHART, "--reset-values"])
            .args(["--wait", "--rollback-on-failure"])
            .arg(format!("--timeout={}s", timeout.as_secs()))
            .arg(format!("--set-json={values}"));
        helm.output().await.context("run $HELM or helm")
    }

    fn spec(&self, role: Role) -> Value {
        let mut spec = small_spec_with(json!({
            "replicas": self.nodes,
            "replicationFactor": self.nodes,
            "tls": {"mode": "Required"},
        }));

        match role {
            Role::Primary => {}
            Role::LargerPrimary => spec["replicas"] = json!(self.nodes + 1),
            Role::Demoted => spec["demoted"] = json!(true),
            Role::Standby => spec["standby"] = json!({"store": self.store}),
            Role::Promoted => spec["standby"] = json!({"store": self.store, "promote": "Planned"}),
        }
        spec
    }

    fn describe(&self, role: Role, output: &Output) -> String {
        let errors = String::from_utf8_lossy(&output.stderr);
        format!(
            "deploy {} as {role:?}: helm ended with {}: {errors}",
            self.cluster.name, output.status
        )
    }
}
