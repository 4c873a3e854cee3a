//! Checks that a request for more replicas than the disks can hold is rejected with a message that
//! gives the sizes. Also checks that the operator waits for an unschedulable node and reports this
//! in the status. Clients must be served throughout, and reverting the change must restore the
//! previous state.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Poll, SmallDisks, TestNamespace, await_condition, condition,
    small_spec_with, with_namespace,
};

const NODES: u32 = 3;
const PARTITIONS: u32 = 6;
/// The number of keys. They amount to 2 MiB per node, so going to three replicas adds 4 MiB per
/// node.
const KEYS: &str = "1500";
const VALUE_BYTES: &str = "4096";
/// The minimum data size that each node reports once everything is written.
const DATA_BYTES_MIN: u64 = 1 << 20;
/// The storage class of the volumes, which is also the name of their underlying file systems.
const CLASS: &str = "e2e-no-room";
/// The size of each disk, which is enough for a node's log and little else.
const DISK_MIB: u32 = 128;
/// The space left after filling a disk. Flin keeps 10% of a disk free, so this leaves about 1 MiB
/// usable.
const LEFT_MIB: u32 = 14;
/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-no-room", async |namespace| {
        let disks = SmallDisks::make(kubernetes, CLASS, DISK_MIB).await;
        let disks = disks.context("create small disks")?;
        let result = try_changes(namespace, &disks).await;
        if result.is_ok() || !kubernetes.keep {
            let removed = disks.remove().await.context("remove the small disks");
            return result.and_then(|summary| removed.map(|()| summary));
        }
        result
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
    await_disk_reports(&cluster).await?;

    let numbers = more_replicas(&cluster).await.context("replicationFactor 1 -> 3")?;
    one_node_too_many(&cluster).await.context("replicas 3 -> 4")?;
    cluster.delete().await?;
    Ok(format!("rejected: {numbers}; an unschedulable node was waited for and removed"))
}

async fn write(cluster: &FlinCluster) -> Result<()> {
    let address = cluster.address();
    let args = ["traffic", "write", "--target", &address, "--keys", KEYS, "--value-bytes"];
    let args = args.into_iter().chain([VALUE_BYTES]).map(str::to_owned).collect();
    let output = cluster.namespace.run_job(cluster.job("write", args), TIMEOUT).await?;
    ensure!(!output.records.is_empty(), "nothing was written");
    Ok(())
}

/// Waits until every node reports its data size and disk usage. Nodes only measure their disks
/// periodically, and the operator queries them when it plans a change.
async fn await_disk_reports(cluster: &FlinCluster) -> Result<()> {
    await_condition("every node reports its data size and disk size", TIMEOUT, async || {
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

/// Checks that raising the replication factor is rejected before anything moves. Returns the sizes
/// from the message.
async fn more_replicas(cluster: &FlinCluster) -> Result<String> {
    cluster.change(json!({"replicationFactor": 3})).await?;
    let message = cluster.await_reason("Progressing", "False", "InsufficientCapacity").await?;
    for part in ["spec.replicationFactor 3", "nothing was changed", "on 3 nodes cramped-"] {
        ensure!(message.contains(part), "the rejection does not mention {part:?}: {message}");
    }
    let numbers = numbers(&message).with_context(|| format!("no numbers in: {message}"))?;

    let status = cluster.flin_json(&["cluster", "status"]).await?;
    ensure!(status["replicationFactor"] == 1, "the change was started: {status}");
    ensure!(status["healthy"] == true, "the cluster is no longer healthy: {status}");
    let object = cluster.get().await?.data;
    ensure!(is_available(&object), "the cluster is not available");
    ensure_degraded_only_by_disks(&object)?;

    cluster.change(json!({"replicationFactor": 1})).await?;
    cluster.await_reason("Progressing", "False", "Settled").await?;
    Ok(numbers)
}

/// Adds a fourth node, which cannot be scheduled because there is only one volume per worker. A
/// volume could appear at any time, so the change is not rejected.
async fn one_node_too_many(cluster: &FlinCluster) -> Result<()> {
    cluster.scale(NODES + 1).await?;
    let what = "the status says that it waits for cramped-3, and why";
    let object = cluster.await_status(what, TIMEOUT, |object| {
        let progressing = condition(object, "Progressing");
        let message = progressing["message"].as_str().unwrap_or_default();
        progressing["reason"] == "Joining" && message.contains("cramped-3 waits: Unschedulable")
    });
    let object = object.await?;
    ensure!(is_available(&object), "the cluster is not available");
    ensure_degraded_only_by_disks(&object).context("a node that never joined counts as missing")?;

    cluster.scale(NODES).await?;
    cluster.await_reason("Progressing", "False", "Settled").await?;
    await_condition("its pod is gone", TIMEOUT, async || {
        let pods = cluster.pods().await?.len();
        Ok(Poll::when(pods == NODES as usize, format!("{pods} pods")))
    })
    .await
}

/// Checks that nearly full disks are the reason for `Degraded`. This rules out missing nodes, which
/// would take precedence as the reason.
fn ensure_degraded_only_by_disks(object: &Value) -> Result<()> {
    let degraded = condition(object, "Degraded");
    ensure!(
        degraded["reason"] == "DisksNearlyFull",
        "the cluster is degraded for another reason: {degraded}"
    );
    Ok(())
}

fn is_available(object: &Value) -> bool {
    condition(object, "Available")["status"] == "True"
}

/// Extracts the sizes from a rejection message, for example `cramped-1 would have to take in 3.9
/// MiB and has room for 1.2 MiB`.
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
    fn numbers_are_found_in_a_rejection() {
        let words = "spec.replicas 3 with spec.replicationFactor 3 has no room for the data, \
                     nothing was changed: on 3 nodes cramped-1 would have to take in 3.9 MiB and \
                     has room for 1.2 MiB (10 % of its disk are kept free). Ask for more nodes, or \
                     delete data";
        let summary = "cramped-1 would have to take in 3.9 MiB and has room for 1.2 MiB";
        assert_eq!(numbers(words).as_deref(), Some(summary));
        assert_eq!(numbers("there are 3 nodes (all well)"), None);
    }
}
