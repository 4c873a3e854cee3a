//! Raises and lowers the replication factor under load.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::harness::{FlinCluster, Kubernetes, Observation, small_spec_with, with_namespace};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// How long a change may take.
const TIMEOUT: Duration = Duration::from_secs(150);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-replication-factor", async |namespace| {
        let spec = small_spec_with(json!({
            "replicas": NODES, "partitions": PARTITIONS, "replicationFactor": 1,
        }));
        let cluster = FlinCluster::create_available(namespace, "replicated", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let ((), settled) = with_load(&cluster, &options, async |loaded| {
            change_to(loaded, 3).await.context("1 -> 3")?;
            change_to(loaded, 1).await.context("3 -> 1")
        })
        .await?;
        Ok(summarize(&settled))
    })
    .await
}

async fn change_to(loaded: &LoadedCluster, factor: u32) -> Result<()> {
    loaded.cluster.change(json!({"replicationFactor": factor})).await?;
    let what = format!("there are {factor} replicas of each partition, and the status says so");
    let is_applied = |observation: &Observation| {
        let has_replicas = observation.cluster().is_some_and(|cluster| {
            let held: u32 = cluster.members.iter().map(|member| member.replicas).sum();
            cluster.replication_factor == factor && held == factor * PARTITIONS
        });
        has_replicas && observation.is_settled(NODES)
    };
    loaded.observer.until(&what, TIMEOUT, is_applied).await?;
    Ok(())
}
