//! Freezes the control plane for a minute while replicas are moving, which takes out the API
//! server, the operator and DNS. Clients and moves must continue, and the scaling operation must
//! complete afterwards.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::sleep;

use crate::harness::{
    FlinCluster, Kubernetes, Machine, Observation, small_spec_with, with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 2_000;
const PARTITIONS: u32 = 32;
/// How long the control plane stays frozen. This is the length of the outage under test, not a
/// timeout.
const OUTAGE_DURATION: Duration = Duration::from_secs(60);
/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let control_plane = Machine::control_plane(kubernetes).await?;
    with_namespace(kubernetes, "e2e-control-plane-away", async |namespace| {
        // The new node receives half of the data in a single move. At this rate, the move is still
        // running when the control plane is frozen.
        let spec = small_spec_with(json!({
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "rebalance": {"maxMoves": 1, "bytesPerSecond": "96Ki"},
        }));
        let cluster = FlinCluster::create_available(namespace, "alone", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let outcome = with_load(&cluster, &options, async |loaded| {
            freeze_during_moves(loaded, &control_plane).await
        });
        let outcome = outcome.await;
        if outcome.is_err() {
            // The control plane may still be frozen, and the next scenario needs it.
            control_plane.thaw().await.ok();
        }
        let (result, settled) = outcome?;
        Ok(format!("{result}; {}", summarize(&settled)))
    })
    .await
}

async fn freeze_during_moves(loaded: &LoadedCluster, control_plane: &Machine) -> Result<String> {
    loaded.settled(3, TIMEOUT).await?;
    loaded.cluster.scale(4).await?;
    let moving = |observation: &Observation| {
        observation.scale_phase() == "Rebalancing"
            && observation.cluster().is_some_and(|cluster| cluster.moving > 0)
    };
    let observation = loaded.observer.until("replicas move", TIMEOUT, moving).await?;
    let before = observation.cluster().map_or(0, |cluster| cluster.replicas_moved);

    control_plane.freeze().await?;
    sleep(OUTAGE_DURATION).await;
    let back_us = unix_us();
    control_plane.thaw().await?;

    // Older measurements arrive first, so wait for one that was taken after the outage.
    let is_after_outage = |observation: &Observation| observation.probe.at_us >= back_us;
    let observation =
        loaded.observer.until("the cluster is observed again", TIMEOUT, is_after_outage).await?;
    let moved = observation.cluster().map_or(0, |cluster| cluster.replicas_moved) - before;
    ensure!(moved > 4, "replicas did not move without Kubernetes: {}", observation.summary());
    ensure!(
        observation.is("Available", "True"),
        "the cluster is not available: {}",
        observation.summary()
    );
    loaded.settled(4, TIMEOUT).await.context("after Kubernetes was back")?;
    Ok(format!(
        "Kubernetes was down for {} s, and {moved} replicas moved in that time",
        OUTAGE_DURATION.as_secs()
    ))
}
