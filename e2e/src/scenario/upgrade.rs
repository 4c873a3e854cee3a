//! Upgrades from the last release under load, first halfway and back, and then completely.
//!
//! If finalizing raises the feature level, the operator must then reject the old release while the
//! cluster keeps serving. Otherwise, the cluster is downgraded to the old release once more.
//!
//! The cluster has no `spec.tls` and its clients use plaintext. It must end up in the mode
//! `Internal`, and no application may see an error on the way.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use crate::harness::{
    FlinCluster, Kubernetes, Observation, ReleasedVersion, small_spec_with, with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// The version of this checkout.
const CURRENT: &str = env!("CARGO_PKG_VERSION");
/// How long a rollout may take.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the operator may take to finalize the upgrade or reject an image.
const DECISION_TIMEOUT: Duration = Duration::from_secs(30);
const SECOND_US: u64 = 1_000_000;

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let release = &ReleasedVersion::last()?;
    let released = release.version.as_str();
    with_namespace(kubernetes, "e2e-upgrade", async |namespace| {
        let fields = json!({
            "replicas": NODES,
            "partitions": PARTITIONS,
            "image": image(released),
            "tls": null,
        });
        let mut cluster =
            FlinCluster::create(namespace, "upgraded", small_spec_with(fields)).await?;
        cluster.add_user().await?;
        cluster.await_available().await?;
        let user_secret = user_secret_data(&cluster).await?;

        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (impact, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES, TIMEOUT).await?;
            let begin_us = unix_us();
            upgrade_first_node(loaded).await.context("upgrade half of the nodes")?;
            roll_out(loaded, released).await.context("roll back")?;
            roll_out(loaded, CURRENT).await.context("upgrade all nodes")?;
            if known_level(&loaded.cluster).await? > release.level {
                finalize(loaded).await.context("finalize the upgrade")?;
                check_downgrade_rejected(loaded, released)
                    .await
                    .context("roll back after the upgrade is finalized")?;
            } else {
                return_to(loaded, release).await.context("roll back with nothing to finalize")?;
            }
            loaded.impact(begin_us, unix_us()).await
        })
        .await?;

        let summary = format!("{impact}; {}", summarize(&settled));
        ensure!(impact.proxied_retries == 0 && settled.maybe == 0, "clients saw errors: {summary}");
        ensure!(user_secret_data(&cluster).await? == user_secret, "the user's Secret has changed");
        Ok(format!("{released} -> {CURRENT}, with one rollback from halfway: {summary}"))
    })
    .await
}

async fn user_secret_data(cluster: &FlinCluster) -> Result<BTreeMap<String, ByteString>> {
    let secret = cluster.namespace.api::<Secret>().get(&cluster.user().name).await?;
    secret.data.context("the user's Secret is empty")
}

fn image(version: &str) -> String {
    format!("flin-node:{version}")
}

/// Starts the upgrade, and returns when the first node has been upgraded and the second is next.
async fn upgrade_first_node(loaded: &LoadedCluster) -> Result<()> {
    loaded.cluster.change(json!({"image": image(CURRENT)})).await?;
    let second = format!("{}-{}", loaded.cluster.name, NODES - 2);
    let is_next =
        |observation: &Observation| observation.string_at("/status/rollout/current") == second;
    loaded.observer.until(&format!("{second} will be restarted next"), TIMEOUT, is_next).await?;
    Ok(())
}

/// Sets the image for a version, and waits until every node runs that version and the cluster has
/// settled.
async fn roll_out(loaded: &LoadedCluster, version: &str) -> Result<()> {
    loaded.cluster.change(json!({"image": image(version)})).await?;
    let runs = |observation: &Observation| {
        observation.is_settled(NODES) && observation.string_at("/status/version") == version
    };
    loaded.observer.until(&format!("every node runs {version}"), TIMEOUT, runs).await?;
    Ok(())
}

/// Returns the highest feature level that any node supports.
async fn known_level(cluster: &FlinCluster) -> Result<i64> {
    let members = cluster.flin_json(&["cluster", "members"]).await?;
    let levels = members.as_array().into_iter().flatten().map(|node| node["featureLevel"].as_i64());
    levels.flatten().max().with_context(|| format!("no node has a feature level: {members}"))
}

/// Returns the feature level that is in effect.
fn level(observation: &Observation) -> i64 {
    observation.object["status"]["upgrade"]["featureLevel"].as_i64().unwrap_or_default()
}

/// Checks that there is nothing to finalize, and that requesting finalization does not prevent a
/// downgrade.
async fn return_to(loaded: &LoadedCluster, release: &ReleasedVersion) -> Result<()> {
    let is_unchanged = |observation: &Observation| {
        level(observation) == release.level
            && observation.string_at("/status/upgrade/pendingVersion").is_empty()
    };
    loaded.observer.until("nothing waits to be finalized", DECISION_TIMEOUT, is_unchanged).await?;
    let finalized = loaded.cluster.flin_json(&["cluster", "finalize"]).await?;
    ensure!(finalized["raised"] == false, "the feature level was raised: {finalized}");
    loaded.cluster.change(json!({"upgrade": {"finalizeVersion": CURRENT}})).await?;
    roll_out(loaded, &release.version).await
}

/// Finalizes the upgrade, which also turns on TLS between the nodes. No pod may be replaced, and no
/// client may have to retry.
async fn finalize(loaded: &LoadedCluster) -> Result<()> {
    let is_pending = |observation: &Observation| {
        observation.string_at("/status/upgrade/pendingVersion") == CURRENT
    };
    let what = "the upgrade waits to be finalized";
    let before = loaded.observer.until(what, DECISION_TIMEOUT, is_pending).await?;
    let mode = before.string_at("/status/tls/mode");
    ensure!(mode == "Off", "the TLS mode is {mode:?} before the upgrade is finalized");

    // The load reports whole seconds, so leave out the one in which the last pod came back.
    loaded.observer.forget_pods();
    let begin_us = unix_us() + SECOND_US;
    loaded.impact(begin_us, begin_us + SECOND_US).await?;

    loaded.cluster.change(json!({"upgrade": {"finalizeVersion": CURRENT}})).await?;
    let is_final = |observation: &Observation| {
        level(observation) > level(&before)
            && observation.string_at("/status/upgrade/pendingVersion").is_empty()
    };
    loaded.observer.until("the feature level has risen", DECISION_TIMEOUT, is_final).await?;
    loaded.cluster.await_tls_mode("Internal").await?;

    let impact = loaded.impact(begin_us, unix_us() + SECOND_US).await?;
    ensure!(impact.retries == 0 && impact.writes > 0, "clients were affected: {impact}");
    let uids = loaded.observer.pods().uids;
    ensure!(uids.values().all(|uids| uids.len() == 1), "a pod was replaced: {uids:?}");
    Ok(())
}

/// Checks that the released version is rejected with a message that names the oldest allowed
/// version, and that no pod is touched.
async fn check_downgrade_rejected(loaded: &LoadedCluster, released: &str) -> Result<()> {
    loaded.observer.forget_pods();
    loaded.cluster.change(json!({"image": image(released)})).await?;
    let message = loaded.cluster.await_reason("Progressing", "False", "VersionTooOld").await?;
    ensure!(
        message.contains(&image(released)) && message.contains("Set spec.image to version"),
        "the message does not say what to do: {message}"
    );

    let serves =
        |observation: &Observation| observation.is_settled(NODES) && observation.probe.silent == 0;
    loaded.observer.until("every partition answers", DECISION_TIMEOUT, serves).await?;
    let uids = loaded.observer.pods().uids;
    ensure!(uids.values().all(|uids| uids.len() == 1), "a pod was replaced: {uids:?}");
    Ok(())
}
