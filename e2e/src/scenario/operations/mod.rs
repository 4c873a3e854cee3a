//! Scenarios for the day-2 operations that administrators perform on a cluster.

pub(super) mod addresses;
pub(super) mod evictions;
pub(super) mod full_volumes;
pub(super) mod lifecycle;
pub(super) mod pod_template;
pub(super) mod volumes;

use std::time::Duration;

use anyhow::{Result, ensure};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::harness::{FlinCluster, Poll, await_condition, condition, small_spec_with};

/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns a single-node spec with the given additional fields.
fn single_node(mut fields: Value) -> Value {
    fields["replicas"] = json!(1);
    fields["replicationFactor"] = json!(1);
    small_spec_with(fields)
}

/// Waits for the `Ready` condition like a deployment tool would, and returns the object.
async fn await_ready(cluster: &FlinCluster) -> Result<Value> {
    let is_ready = |object: &Value| condition(object, "Ready")["status"] == "True";
    cluster.await_status("it is Ready", TIMEOUT, is_ready).await
}

/// Changes the spec and waits until the change is applied.
async fn apply(cluster: &FlinCluster, spec: Value) -> Result<Value> {
    cluster.change(spec).await?;
    await_ready(cluster).await
}

async fn pod_uids(cluster: &FlinCluster) -> Result<Vec<String>> {
    Ok(cluster.pods().await?.iter().filter_map(ResourceExt::uid).collect())
}

/// Waits until `condition` is true for every member that the nodes report.
async fn await_members(
    cluster: &FlinCluster,
    what: &str,
    condition: impl Fn(&Value) -> bool,
) -> Result<()> {
    await_condition(what, TIMEOUT, async || {
        let members = cluster.flin_json(&["cluster", "members"]).await?;
        let all = members.as_array().is_some_and(|all| all.iter().all(&condition));
        Ok(Poll::when(all, members.to_string()))
    })
    .await
}

/// Checks that a request was rejected with an error that contains `expected`.
fn ensure_rejected<T>(result: Result<T, impl Into<anyhow::Error>>, expected: &str) -> Result<()> {
    let error = result.err().map(|error| format!("{:#}", error.into()));
    ensure!(
        error.as_ref().is_some_and(|error| error.contains(expected)),
        "not rejected with {expected:?}: {error:?}"
    );
    Ok(())
}
