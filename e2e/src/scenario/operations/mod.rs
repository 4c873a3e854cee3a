//! What administrators do with a cluster after its first day.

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

/// The spec of a single node, with other fields.
fn single_node(mut fields: Value) -> Value {
    (fields["replicas"], fields["replicationFactor"]) = (json!(1), json!(1));
    small_spec_with(fields)
}

/// Waits as deployment tools do, and returns the object.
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

/// Waits until something holds for every member, as the nodes report them.
async fn await_members(
    cluster: &FlinCluster,
    what: &str,
    holds: impl Fn(&Value) -> bool,
) -> Result<()> {
    await_condition(what, TIMEOUT, async || {
        let members = cluster.flin_json(&["cluster", "members"]).await?;
        let all = members.as_array().is_some_and(|all| all.iter().all(&holds));
        Ok(Poll::when(all, members.to_string()))
    })
    .await
}

/// Checks that a request was refused with these words.
fn ensure_refused<T>(result: Result<T, impl Into<anyhow::Error>>, words: &str) -> Result<()> {
    let error = result.err().map(|error| format!("{:#}", error.into()));
    ensure!(
        error.as_ref().is_some_and(|error| error.contains(words)),
        "not refused with {words:?}: {error:?}"
    );
    Ok(())
}
