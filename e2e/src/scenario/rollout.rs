//! Rolls out a pod change under load. Pods must restart one at a time, and the rollout must stop at
//! the first pod that does not become ready.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::harness::{FlinCluster, Kubernetes, Observation, small_spec_with, with_namespace};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// How long a rollout may take.
const TIMEOUT: Duration = Duration::from_secs(240);
/// How long the operator may take to give up on a pod that does not come back.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(180);
/// An image that does not exist. No registry listens on that port, so the pull fails immediately.
const BAD_IMAGE: &str = "localhost:1/flin-node:missing";

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-rollout", async |namespace| {
        let spec = small_spec_with(json!({"replicas": NODES, "partitions": PARTITIONS}));
        let cluster = FlinCluster::create_available(namespace, "rolled", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (impact, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES, TIMEOUT).await?;
            let impact =
                loaded.restart_all(NODES, TIMEOUT).await.context("rolling out a new log level")?;
            blocked(loaded).await.context("an image that does not exist")?;
            Ok(impact)
        })
        .await?;
        Ok(format!(
            "every pod restarted once: {impact}; a bad image reached only the first pod; {}",
            summarize(&settled)
        ))
    })
    .await
}

/// Checks that a bad image blocks the rollout at the first pod, that a later change waits and the
/// status reports this, and that reverting the image unblocks the rollout.
async fn blocked(loaded: &LoadedCluster) -> Result<()> {
    loaded.observer.forget_pods();
    loaded.cluster.change(json!({"image": BAD_IMAGE})).await?;
    let given_up = |observation: &Observation| observation.rollout_phase() == "Blocked";
    let observation =
        loaded.observer.until("the rollout is Blocked", GIVE_UP_TIMEOUT, given_up).await?;
    let current = observation.string_at("/status/rollout/current").to_owned();
    let message = observation.message("Progressing");
    ensure!(
        observation.is("Progressing", "False"),
        "Progressing is not False: {}",
        observation.summary()
    );
    ensure!(
        !current.is_empty() && message.contains(&current),
        "the message of Progressing does not name {current:?}: {message}"
    );
    ensure!(
        observation.is("Available", "True"),
        "the cluster is no longer available: {}",
        observation.summary()
    );

    let before = check_serving_after_one_replacement(loaded).await?;
    loaded.cluster.scale(NODES + 1).await?;
    let waits = |observation: &Observation| {
        let message = format!(
            "{} {}",
            observation.message("Progressing"),
            observation.string_at("/status/scale/message")
        );
        observation.is_current()
            && message.to_lowercase().contains("rollout")
            && message.contains('4')
    };
    loaded
        .observer
        .until("the status says that scaling to 4 nodes is waiting for the rollout", TIMEOUT, waits)
        .await?;
    ensure!(
        loaded.cluster.pods().await?.len() == NODES as usize,
        "a node was added despite the blocked rollout"
    );

    loaded.cluster.change(json!({"image": null})).await?;
    loaded.settled(NODES + 1, TIMEOUT).await.context("after the image was reverted")?;
    let after = loaded.observer.pods().uids;
    let untouched = before.iter().filter(|(name, _)| **name != current);
    for (name, uids) in untouched {
        ensure!(after.get(name) == Some(uids), "{name} was restarted unnecessarily");
    }
    Ok(())
}

/// Checks that every partition responds and that exactly one pod was replaced. Returns the pod uids
/// by name.
async fn check_serving_after_one_replacement(
    loaded: &LoadedCluster,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let answers = |observation: &Observation| observation.probe.silent == 0;
    loaded.observer.until("every partition answers", TIMEOUT, answers).await?;
    let uids = loaded.observer.pods().uids;
    let changed = uids.values().filter(|uids| uids.len() > 1).count();
    ensure!(changed == 1, "{changed} pods were replaced, not 1: {uids:?}");
    Ok(uids)
}
