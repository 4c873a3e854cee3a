//! Runs BullMQ alongside a large cache while the cluster scales from 3 nodes to 6 and back.
//!
//! With the default key families, the cache spreads across the nodes. Without key families, BullMQ
//! ties all partitions together, so they stay on three nodes until those nodes' disks fill up.
//! That tie needs 100 uses of scattered partitions per second, and each of the 50 jobs per second
//! causes several.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::scale_large::{
    DATA_BYTES, FREE_DISK_GIB, PARTITIONS, VALUE_BYTES, bulk, print_progress,
};
use crate::harness::{
    FlinCluster, Kubernetes, Machine, Observation, SmallDisks, TestNamespace, condition,
    small_spec_with, with_namespace,
};
use crate::under_load::{LoadOptions, LoadedCluster, with_load};

/// How long each of the two scenarios may take.
pub(super) const TIME_MAX: Duration = Duration::from_secs(2_400);

/// The BullMQ script, whose packages must be in `NODE_PATH`. It runs on the host because no image
/// contains Node.js.
const BULLMQ: &str = "e2e/frameworks/node/bullmq-steady.js";
const CLIENT_KEYS: u32 = 5_000;
const NODE_MEMORY_MIB: u32 = 1_024;
/// How long the jobs run before the scale-up.
const WARM_UP: Duration = Duration::from_secs(60);
/// How long the layout is watched after each change.
const STABILITY_WINDOW: Duration = Duration::from_secs(45);
/// How long a change may take. It moves 3 GiB, and the moves slow down to about 6 MiB/s in total
/// when the clients keep the CPUs busy.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(720);

/// The storage class of the disks that fill up. Each worker has two of them.
const SMALL_CLASS: &str = "e2e-scale-tied";

/// The size of each of those disks.
const SMALL_DISK_MIB: u32 = 4_096;
/// The size of the cache before it grows. Together with the Raft log and a compaction's output, it
/// must stay below 70% of a small disk, where tied partitions begin to move.
const TIED_DATA_BYTES: u64 = 1 << 30;
/// The number of new keys per second, which amounts to 5 MiB/s.
const GROWTH_PER_SECOND: u64 = (5 << 20) / VALUE_BYTES;

/// The duration of each step in which new data is written.
const GROWTH_STEP_SECONDS: u64 = 15;

/// Runs the scenario with the default key families.
pub(super) async fn spread(kubernetes: &Kubernetes) -> Result<String> {
    for machine in Machine::workers(kubernetes).await? {
        machine.require_free_disk(FREE_DISK_GIB).await?;
    }

    with_namespace(kubernetes, "e2e-scale-jobs", async |namespace| {
        let spec = json!({"storage": {"size": "9Gi", "onScaleDown": "Delete"}});
        scale_up_and_down(namespace, spec, NODE_MEMORY_MIB, DATA_BYTES, async |_, seen| {
            let last_scale_up = seen.string_at("/status/raftGroups/lastScaleUp");
            ensure!(
                last_scale_up.contains("stores from 100% to 5"),
                "the cache did not spread: {last_scale_up}"
            );
            Ok(last_scale_up.to_owned())
        })
        .await
    })
    .await
}

/// Runs the scenario without key families.
pub(super) async fn tied(kubernetes: &Kubernetes) -> Result<String> {
    let mut disks = Vec::new();
    for name in ["e2e-scale-tied-1", "e2e-scale-tied-2"] {
        disks.push(SmallDisks::make_named(kubernetes, SMALL_CLASS, name, SMALL_DISK_MIB).await?);
    }

    let result = with_namespace(kubernetes, "e2e-scale-tied", async |namespace| {
        let storage = json!({"size": "1Gi", "storageClassName": SMALL_CLASS, "retain": "Delete"});

        // The small disks are in memory, and their files count against the pod's memory limit. The
        // write buffers must not grow with that limit, or their compactions would fill the disks.
        let memory_mib = NODE_MEMORY_MIB + SMALL_DISK_MIB;
        let config = json!({"writeBufferBytes": (NODE_MEMORY_MIB / 32) << 20});
        let spec = json!({"keyFamilies": [], "storage": storage, "config": config});

        scale_up_and_down(namespace, spec, memory_mib, TIED_DATA_BYTES, async |loaded, seen| {
            let members = &seen.cluster().context("the nodes were never observed")?.members;
            let empty = members.iter().filter(|member| member.replicas == 0).count();
            ensure!(reason(&seen.object) == "KeysUsedTogether" && empty == 3, "{}", seen.summary());
            grow_until_split(loaded).await
        })
        .await
    })
    .await;

    for disks in disks {
        disks.remove().await.context("remove the small disks")?;
    }
    result
}

/// Creates a cluster with the given spec fields, fills it with `bytes` of data, and scales it up
/// and down under load. `on_six` checks the cluster while it has six nodes.
async fn scale_up_and_down(
    namespace: &TestNamespace,
    mut fields: Value,
    memory_mib: u32,
    bytes: u64,
    on_six: impl AsyncFnOnce(&LoadedCluster, &Observation) -> Result<String>,
) -> Result<String> {
    fields["partitions"] = PARTITIONS.into();
    fields["resources"] = json!({
        "requests": {"cpu": "50m", "memory": "96Mi"},
        "limits": {"memory": format!("{memory_mib}Mi")},
    });
    let cluster = FlinCluster::create_available(namespace, "jobs", small_spec_with(fields)).await?;
    bulk(&cluster, "fill", bytes).await.context("write the data")?;

    let options = LoadOptions::modest(CLIENT_KEYS, PARTITIONS);
    let (summary, _) = with_load(&cluster, &options, async |loaded| {
        let changes = async {
            sleep(WARM_UP).await;
            let seen = scale(loaded, 6).await.context("3 -> 6")?;
            let summary = on_six(loaded, &seen).await?;
            scale(loaded, 3).await.context("6 -> 3")?;
            Ok(summary)
        };
        tokio::select! {
            summary = with_bullmq(&cluster, changes) => summary,
            never = print_progress(loaded) => match never {},
        }
    })
    .await?;

    bulk(&cluster, "verify", bytes).await.context("read the data")?;
    Ok(summary)
}

/// Scales the cluster and checks that its layout is stable afterwards.
async fn scale(loaded: &LoadedCluster, nodes: u32) -> Result<Observation> {
    loaded.cluster.scale(nodes).await?;
    loaded.settled(nodes, SETTLE_TIMEOUT).await?;

    let before = layout(&loaded.cluster).await?;
    sleep(STABILITY_WINDOW).await;
    let after = layout(&loaded.cluster).await?;
    ensure!(before == after, "the layout still changes, from {before} to {after}");
    Ok(loaded.observer.now())
}

/// Returns the total numbers of splits, merges and moves so far.
async fn layout(cluster: &FlinCluster) -> Result<Value> {
    let status = cluster.flin_json(&["cluster", "status"]).await?;
    let groups = &status["raftGroups"];
    Ok(json!([groups["splits"], groups["merges"], status["rebalance"]["replicasMoved"]]))
}

/// Writes new keys until tied partitions have been moved off their full disks. No write may be
/// rejected.
async fn grow_until_split(loaded: &LoadedCluster) -> Result<String> {
    let began = Instant::now();
    let keys = GROWTH_PER_SECOND * GROWTH_STEP_SECONDS;

    for step in 1.. {
        let line = format!(
            "bench --reads 0 --no-fill --warm-up 0 --order sequential --prefix new{step}: --keys \
             {keys} --requests {keys} --rate {GROWTH_PER_SECOND} --value-size {VALUE_BYTES} \
             --timeout 30 -o json"
        );
        let words: Vec<_> = line.split(' ').collect();
        let report: Value =
            serde_json::from_str(&loaded.cluster.flin_within(SETTLE_TIMEOUT, &words).await?)?;
        ensure!(report["errors"] == json!([]), "writes were rejected: {}", report["errors"]);

        if reason(&loaded.observer.now().object) == "SplitForSpace" {
            let written_mib = (step * keys * VALUE_BYTES) >> 20;
            return Ok(format!(
                "tied partitions moved after another {written_mib} MiB in {:.0?}",
                began.elapsed()
            ));
        }
    }
    unreachable!("the disks fill up, and then writes are rejected")
}

fn reason(object: &Value) -> &Value {
    &condition(object, "Rebalancing")["reason"]
}

/// Runs BullMQ against the first node while `changes` runs, and appends BullMQ's result to the
/// summary from `changes`.
async fn with_bullmq(
    cluster: &FlinCluster,
    changes: impl Future<Output = Result<String>>,
) -> Result<String> {
    let mut command = Command::new("node");
    command.arg(BULLMQ).kill_on_drop(true);
    cluster.with_host_program(&mut command, &format!("{}-0", cluster.name), changes).await
}
