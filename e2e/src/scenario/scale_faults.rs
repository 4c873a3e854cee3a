//! Injects faults while a cluster scales: the operator is killed at every step, nodes are killed
//! while replicas move, and changes are reverted halfway. The cluster is under load and its status
//! is checked throughout.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::harness::{
    FlinCluster, Kubernetes, OPERATOR_TIMEOUT, Observation, small_spec_with, with_namespace,
};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 2_000;
const PARTITIONS: u32 = 16;
/// How long the next step of a change may take to begin, including the start of a new operator.
const STEP_TIMEOUT: Duration = Duration::from_secs(150);
/// How long a change may take.
const TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-scale-faults", async |namespace| {
        // With three zones, a change involves only one or two moves. This rate makes each move take
        // several seconds, so that it can be interrupted.
        let spec = small_spec_with(json!({
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "rebalance": {"maxMoves": 1, "bytesPerSecond": "96Ki"},
        }));
        let cluster = FlinCluster::create_available(namespace, "tried", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (kills, settled) = with_load(&cluster, &options, async |loaded| {
            let up =
                scale_killing_operators(loaded, 4).await.context("3 -> 4, killing the operator")?;
            revert_draining(loaded).await.context("4 -> 3, reverted while it drains")?;
            let down =
                scale_killing_operators(loaded, 3).await.context("4 -> 3, killing the operator")?;
            scale_killing_nodes(loaded).await.context("3 -> 5, killing nodes, reverted halfway")?;
            Ok(up + down)
        })
        .await?;
        Ok(format!(
            "the operator was killed {kills} times, two nodes were killed, two changes were \
             reverted; {}",
            summarize(&settled)
        ))
    })
    .await
}

/// Scales the cluster and kills the operator at every step that the status shows. Returns the
/// number of kills.
async fn scale_killing_operators(loaded: &LoadedCluster, nodes: u32) -> Result<u32> {
    loaded.cluster.scale(nodes).await?;
    let mut last = String::from("Idle");
    let mut kills = 0;
    loop {
        let next =
            |observation: &Observation| !["", last.as_str()].contains(&observation.scale_phase());
        let observation = loaded.observer.until("the next step begins", STEP_TIMEOUT, next).await?;
        observation.scale_phase().clone_into(&mut last);
        if last == "Idle" {
            break;
        }
        loaded.cluster.namespace.kill_operator().await?;
        kills += 1;
    }

    ensure!(kills > 0, "the status showed no step");
    settled(loaded, nodes).await?;
    Ok(kills)
}

/// Scales from 4 to 3 nodes, and back to 4 while the node is being drained. The node must be
/// refilled.
async fn revert_draining(loaded: &LoadedCluster) -> Result<()> {
    let pods = uids(loaded).await?;
    loaded.cluster.scale(3).await?;
    await_moves_in_step(loaded, "Draining").await?;
    loaded.cluster.scale(4).await?;
    settled(loaded, 4).await?;
    ensure!(uids(loaded).await? == pods, "pods were replaced for a change that was reverted");
    Ok(())
}

/// Scales from 3 to 5 nodes, kills the meta group's leader and then another node, and finally
/// reverts the change.
async fn scale_killing_nodes(loaded: &LoadedCluster) -> Result<()> {
    loaded.cluster.scale(5).await?;
    let observation = await_moves_in_step(loaded, "Rebalancing").await?;
    let leader =
        observation.cluster().map(|cluster| cluster.meta_leader.clone()).unwrap_or_default();
    ensure!(!leader.is_empty(), "the meta group has no leader: {}", observation.summary());
    kill(loaded, &leader).await?;

    let has_resumed =
        |observation: &Observation| observation.is_moving() && observation.probe.silent == 0;
    loaded
        .observer
        .until("replicas keep moving without the leader", OPERATOR_TIMEOUT, has_resumed)
        .await?;
    let other = loaded.cluster.pods().await?.into_iter().filter_map(|pod| pod.metadata.name);
    let other =
        other.into_iter().find(|name| *name != leader).context("there are no other pods")?;
    kill(loaded, &other).await?;

    loaded.cluster.scale(3).await?;
    settled(loaded, 3).await
}

/// Waits until replicas are moving during the given step of a change.
async fn await_moves_in_step(loaded: &LoadedCluster, step: &str) -> Result<Observation> {
    let moving =
        |observation: &Observation| observation.scale_phase() == step && observation.is_moving();
    loaded.observer.until(&format!("replicas move while it is {step}"), STEP_TIMEOUT, moving).await
}

async fn kill(loaded: &LoadedCluster, pod: &str) -> Result<()> {
    let pod = loaded.cluster.pod(pod).await?;
    loaded.cluster.namespace.sigkill(std::slice::from_ref(&pod)).await
}

/// Waits until the cluster has settled and nothing is left over from an earlier change.
async fn settled(loaded: &LoadedCluster, nodes: u32) -> Result<()> {
    loaded.settled(nodes, TIMEOUT).await?;
    loaded.await_no_leftovers(nodes).await
}

async fn uids(loaded: &LoadedCluster) -> Result<Vec<Option<String>>> {
    Ok(loaded.cluster.pods().await?.into_iter().map(|pod| pod.metadata.uid).collect())
}
