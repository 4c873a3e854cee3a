//! A node permanently loses its volume. It must be replaced by a new node with the same name, which
//! receives the replicas again.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;

use crate::harness::{FlinCluster, Kubernetes, Observation, small_spec, with_namespace};
use crate::under_load::{LoadOptions, summarize, with_load};

const KEYS: u32 = 2_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// How long the cluster may take to restore all replicas.
const TIMEOUT: Duration = Duration::from_secs(240);
/// The pod that loses its volume.
const VICTIM: &str = "robbed-1";

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-volume-lost", async |namespace| {
        let cluster = FlinCluster::create_available(namespace, "robbed", small_spec()).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (result, settled) = with_load(&cluster, &options, async |loaded| {
            let before = loaded.settled(NODES, TIMEOUT).await?;
            let old = node_id(&before).with_context(|| format!("{VICTIM} is not a member"))?;

            let claim = format!("data-{VICTIM}");
            let claims = namespace.api::<PersistentVolumeClaim>();
            let lost = claims.get(&claim).await?.metadata.uid;
            // Kubernetes removes the claim once no pod uses it.
            claims.delete(&claim, &DeleteParams::default()).await.context("delete the volume")?;
            let pods = namespace.api::<Pod>();
            pods.delete(VICTIM, &DeleteParams::default()).await.context("delete the pod")?;

            let replaced = |observation: &Observation| {
                node_id(observation).is_some_and(|new| new != old) && observation.is_settled(NODES)
            };
            let what = "a new node with that name holds its share";
            let after = loaded.observer.until(what, TIMEOUT, replaced).await?;

            ensure!(claims.get(&claim).await?.metadata.uid != lost, "the volume was not deleted");
            let new = node_id(&after).unwrap_or_default();
            ensure!(new > old, "node {old} was replaced by {new}, but ids must never be reused");
            Ok(format!("node {old} was replaced by node {new}"))
        })
        .await?;
        Ok(format!("{result}; {}", summarize(&settled)))
    })
    .await
}

/// Returns the id of the member with the victim's name, provided that there is exactly one.
fn node_id(observation: &Observation) -> Option<u64> {
    let members = &observation.cluster()?.members;
    let mut named = members.iter().filter(|member| member.name == VICTIM);
    let first = named.next()?.node_id;
    named.next().is_none().then_some(first)
}
