//! More replicas than the disks hold are refused with the sizes. A node that cannot be scheduled is
//! waited for, and the status says so. Clients are served all the time, and reverting the change
//! restores the previous state.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Poll, SmallDisks, TestNamespace, await_condition, condition,
    small_spec_with, with_namespace,
};

const NODES: u32 = 3;
const PARTITIONS: u32 = 6;
/// The data: 2 MiB for each node, so that three replicas are 4 MiB more.
const KEYS: &str = "1500";
const VALUE_BYTES: &str = "4096";
/// The least data that each node reports when all is written.
const DATA_BYTES_MIN: u64 = 1 << 20;
/// The class of the volumes, and the name of the file systems below them.
const CLASS: &str = "e2e-no-room";
/// A disk holds the log of a node and little else.
const DISK_MIB: u32 = 128;
/// A tenth is kept free, which leaves room for 1 MiB.
const LEFT_MIB: u32 = 14;
/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-no-room", async |namespace| {
        let disks = SmallDisks::make(kubernetes, CLASS, DISK_MIB).await;
        let disks = disks.context("make small disks")?;
        let tried = try_changes(namespace, &disks).await;
        if tried.is_ok() || !kubernetes.keep {
            let removed = disks.remove().await.context("remove the small disks");
            return tried.and_then(|summary| removed.map(|()| summary));
        }
        tried
    })
    .await
}

async fn try_changes(namespace: &TestNamespace, disks: &SmallDisks) -> Result<String> {
    let spec = small_spec_with(json!({
        "replicas": NODES,
        "replicationFactor": 1,
        "partitions": PARTITIONS,
        "storage": {
            "size": "1Gi", "storageClassName": CLASS, "retain": "Delete", "onScaleDown": "Delete",
        },
    }));
    let cluster = FlinCluster::create_available(namespace, "cramped", spec).await?;
    write(&cluster).await.context("write")?;
    disks.fill(LEFT_MIB).await.context("fill the disks")?;
    await_known(&cluster).await?;
    let numbers = more_replicas(&cluster).await.context("replicationFactor 1 -> 3")?;
    one_node_too_many(&cluster).await.context("replicas 3 -> 4")?;
    cluster.delete().await?;
    Ok(format!("refused: {numbers}; an unschedulable node was waited for and removed"))
}

async fn write(cluster: &FlinCluster) -> Result<()> {
    let address = cluster.address();
    let args = ["traffic", "write", "--target", &address, "--keys", KEYS, "--value-bytes"];
    let args = args.into_iter().chain([VALUE_BYTES]).map(str::to_owned).collect();
    let output = cluster.namespace.run_job(cluster.job("write", args), TIMEOUT).await?;
    ensure!(!output.records.is_empty(), "nothing was written");
    Ok(())
}

/// Nodes measure their disks periodically; the operator asks them when it plans.
async fn await_known(cluster: &FlinCluster) -> Result<()> {
    await_condition("every node knows its data and its disk", TIMEOUT, async || {
        let members = cluster.flin_json(&["cluster", "members"]).await?;
        let nodes = members.as_array().map(Vec::as_slice).unwrap_or_default();
        let known = nodes.iter().filter(|node| {
            let number = |field: &str| node[field].as_u64().unwrap_or_default();
            let is_full = number("diskFreeBytes") <= u64::from(LEFT_MIB) << 20;
            is_full && number("diskTotalBytes") > 0 && number("dataBytes") >= DATA_BYTES_MIN
        });
        Ok(Poll::when(known.count() == NODES as usize, members.to_string()))
    })
    .await
}

/// The change is refused before anything moves. Returns the sizes in the message.
async fn more_replicas(cluster: &FlinCluster) -> Result<String> {
    cluster.change(json!({"replicationFactor": 3})).await?;
    let words = cluster.await_reason("Progressing", "False", "InsufficientCapacity").await?;
    for part in ["spec.replicationFactor 3", "nothing was changed", "on 3 nodes cramped-"] {
        ensure!(words.contains(part), "the refusal lacks {part:?}: {words}");
    }
    let numbers = numbers(&words).with_context(|| format!("no numbers in: {words}"))?;
    let status = cluster.flin_json(&["cluster", "status"]).await?;
    ensure!(status["replicationFactor"] == 1, "the change was begun: {status}");
    ensure!(status["healthy"] == true, "it is not healthy any more: {status}");
    let object = cluster.get().await?.data;
    ensure!(is_available(&object), "the cluster is not available");
    ensure_only_disks_are_short(&object)?;
    cluster.change(json!({"replicationFactor": 1})).await?;
    cluster.await_reason("Progressing", "False", "Settled").await?;
    Ok(numbers)
}

/// There are as many volumes as machines, so a fourth node cannot be scheduled. That may change at
/// any time, so it is not refused.
async fn one_node_too_many(cluster: &FlinCluster) -> Result<()> {
    cluster.scale(NODES + 1).await?;
    let what = "the status says that it waits for cramped-3, and why";
    let object = cluster.await_status(what, TIMEOUT, |object| {
        let progressing = condition(object, "Progressing");
        let words = progressing["message"].as_str().unwrap_or_default();
        progressing["reason"] == "Joining" && words.contains("cramped-3 waits: Unschedulable")
    });
    let object = object.await?;
    ensure!(is_available(&object), "the cluster is not available");
    ensure_only_disks_are_short(&object).context("a node that never joined counts as missing")?;
    cluster.scale(NODES).await?;
    cluster.await_reason("Progressing", "False", "Settled").await?;
    await_condition("its pod is gone", TIMEOUT, async || {
        let pods = cluster.pods().await?.len();
        Ok(Poll::when(pods == NODES as usize, format!("{pods} pods")))
    })
    .await
}

/// Missing nodes would be a reason of higher priority.
fn ensure_only_disks_are_short(object: &Value) -> Result<()> {
    let degraded = condition(object, "Degraded");
    ensure!(degraded["reason"] == "DisksNearlyFull", "it is degraded otherwise: {degraded}");
    Ok(())
}

fn is_available(object: &Value) -> bool {
    condition(object, "Available")["status"] == "True"
}

/// `cramped-1 would have to take in 3.9 MiB and has room for 1.2 MiB`, out of the refusal.
fn numbers(words: &str) -> Option<String> {
    let (_, from_node) = words.split_once(" nodes ")?;
    let (numbers, _) = from_node.split_once(" (")?;
    let amounts = [" would have to take in ", " and has room for "];
    amounts.iter().all(|amount| numbers.contains(amount)).then(|| numbers.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_in_a_refusal() {
        let words = "spec.replicas 3 with spec.replicationFactor 3 has no room for the data, \
                     nothing was changed: on 3 nodes cramped-1 would have to take in 3.9 MiB and \
                     has room for 1.2 MiB (10 % of its disk are kept free). Ask for more nodes, or \
                     delete data";
        let summary = "cramped-1 would have to take in 3.9 MiB and has room for 1.2 MiB";
        assert_eq!(numbers(words).as_deref(), Some(summary));
        assert_eq!(numbers("there are 3 nodes (all well)"), None);
    }
}
