//! An upgrade from the released version under load: half of the way and back, then forward. Once it is final, the
//! released version is refused and the cluster serves on.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::harness::{FlinCluster, Kubernetes, Observation, small_spec_with, with_namespace};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// The released version, whose image must be in the cluster.
const RELEASED: &str = "0.1.0";
/// The version of this checkout.
const CURRENT: &str = env!("CARGO_PKG_VERSION");
/// How long a rollout may take.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the operator may take to finalize the upgrade or to refuse an image.
const DECISION_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-upgrade", async |namespace| {
        let fields = json!({
            "replicas": NODES, "partitions": PARTITIONS, "image": image(RELEASED), "tls": {"mode": "Off"},
        });
        let cluster =
            FlinCluster::create_available(namespace, "upgraded", small_spec_with(fields)).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (impact, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES, TIMEOUT).await?;
            let begin_us = unix_us();
            half_way(loaded).await.context("upgrade half of the nodes")?;
            roll_out(loaded, RELEASED).await.context("go back")?;
            roll_out(loaded, CURRENT).await.context("upgrade all nodes")?;
            finalize(loaded).await.context("finalize the upgrade")?;
            refuse(loaded).await.context("go back after the upgrade is final")?;
            loaded.impact(begin_us, unix_us()).await
        })
        .await?;
        Ok(format!(
            "{RELEASED} -> {CURRENT}, once half of the way and back: {impact}; {}",
            summarize(&settled)
        ))
    })
    .await
}

fn image(version: &str) -> String {
    format!("flin-node:{version}")
}

/// Begins the upgrade, and returns when the first node is upgraded and the second one is next.
async fn half_way(loaded: &LoadedCluster) -> Result<()> {
    loaded.cluster.change(json!({"image": image(CURRENT)})).await?;
    let second = format!("{}-{}", loaded.cluster.name, NODES - 2);
    let is_next = |observation: &Observation| observation.word("/status/rollout/current") == second;
    loaded.observer.until(&format!("{second} is restarted next"), TIMEOUT, is_next).await?;
    Ok(())
}

/// Sets the image of a version, and waits until every node runs it and all is well.
async fn roll_out(loaded: &LoadedCluster, version: &str) -> Result<()> {
    loaded.cluster.change(json!({"image": image(version)})).await?;
    let runs = |observation: &Observation| {
        observation.is_settled(NODES) && observation.word("/status/version") == version
    };
    loaded.observer.until(&format!("every node runs {version}"), TIMEOUT, runs).await?;
    Ok(())
}

async fn finalize(loaded: &LoadedCluster) -> Result<()> {
    let is_pending =
        |observation: &Observation| observation.word("/status/upgrade/pendingVersion") == CURRENT;
    let what = "the upgrade waits to be finalized";
    let before = loaded.observer.until(what, DECISION_TIMEOUT, is_pending).await?;
    loaded.cluster.change(json!({"upgrade": {"finalizeVersion": CURRENT}})).await?;
    let level = |observation: &Observation| {
        observation.object["status"]["upgrade"]["featureLevel"].as_i64().unwrap_or_default()
    };
    let is_final = |observation: &Observation| {
        level(observation) > level(&before)
            && observation.word("/status/upgrade/pendingVersion").is_empty()
    };
    loaded.observer.until("the feature level has risen", DECISION_TIMEOUT, is_final).await?;
    Ok(())
}

/// The released version is refused with the oldest version that is possible, and no pod is touched.
async fn refuse(loaded: &LoadedCluster) -> Result<()> {
    loaded.observer.forget_pods();
    loaded.cluster.change(json!({"image": image(RELEASED)})).await?;
    let message = loaded.cluster.await_reason("Progressing", "False", "VersionTooOld").await?;
    ensure!(
        message.contains(&image(RELEASED)) && message.contains("Set spec.image to version"),
        "the message does not say what to do: {message}"
    );
    let serves =
        |observation: &Observation| observation.is_settled(NODES) && observation.probe.silent == 0;
    loaded.observer.until("every partition answers", DECISION_TIMEOUT, serves).await?;
    let uids = loaded.observer.pods().uids;
    ensure!(uids.values().all(|uids| uids.len() == 1), "a pod was replaced: {uids:?}");
    Ok(())
}
