//! Takes nodes out of service under load: for maintenance, after `flin cluster drain`, and by
//! draining each Kubernetes node in turn. No client may see an error.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::EvictParams;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{TIMEOUT, apply, await_members, pod_uids};
use crate::harness::{
    FlinCluster, Kubernetes, Machine, Observation, Poll, await_condition, small_spec_with,
    with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
/// The time after which an eviction counts as rejected. A timeout is needed because the Kubernetes
/// client retries rejected evictions.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run_drain(kubernetes: &Kubernetes) -> Result<String> {
    change_without_client_errors(kubernetes, "e2e-worker-drained", 3, async |loaded| {
        for machine in Machine::workers(kubernetes).await? {
            let drained = drain(loaded, &machine).await;
            // The volumes are local to the Kubernetes node, so its pods cannot start until it is
            // uncordoned.
            machine.uncordon().await?;
            drained.with_context(|| format!("drain {}", machine.name))?;
            loaded.settled(3, TIMEOUT).await?;
        }
        Ok(())
    })
    .await
}

pub(crate) async fn run_maintenance(kubernetes: &Kubernetes) -> Result<String> {
    change_without_client_errors(kubernetes, "e2e-maintenance", 4, async |loaded| {
        let cluster = &loaded.cluster;
        loaded.observer.forget_pods();
        apply(cluster, json!({"restartedAt": "now"})).await?;
        loaded.check_restarted_once(4)?;

        apply(cluster, json!({"maintenance": {"node": "drained-1"}})).await?;
        let is_idle = |member: &Value| member["name"] != "drained-1" || member["leaders"] == 0;
        await_members(cluster, "the node in maintenance leads no group", is_idle).await?;
        ensure!(!evict(cluster, "drained-2").await?, "another node was evicted");
        await_eviction(cluster, "drained-1").await?;
        apply(cluster, json!({"maintenance": null})).await?;

        cluster.flin_within(TIMEOUT, &["cluster", "drain", "drained-3"]).await?;
        await_eviction(cluster, "drained-3").await?;
        await_eviction(cluster, "drained-2").await
    })
    .await
}

/// Checks that a broken pod can be evicted. Rolling out a sidecar with a missing image leaves one
/// pod broken and the disruption budget at zero.
pub(crate) async fn run_unhealthy(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-unhealthy-evicted", async |namespace| {
        let spec = small_spec_with(json!({"replicas": 3}));
        let cluster = FlinCluster::create_available(namespace, "broken", spec).await?;
        let sidecar = json!({"name": "agent", "image": "missing", "imagePullPolicy": "Never"});
        cluster.change(json!({"podTemplate": {"spec": {"containers": [sidecar]}}})).await?;
        cluster.await_reason("Ready", "False", "RolloutBlocked").await?;
        ensure!(!evict(&cluster, "broken-0").await?, "a healthy node was evicted");
        ensure!(evict(&cluster, "broken-2").await?, "the broken pod blocks a drain");
        Ok("the broken pod was evicted, a healthy one was not".to_owned())
    })
    .await
}

async fn change_without_client_errors(
    kubernetes: &Kubernetes,
    namespace: &str,
    nodes: u32,
    change: impl AsyncFnOnce(&LoadedCluster) -> Result<()>,
) -> Result<String> {
    with_namespace(kubernetes, namespace, async |namespace| {
        let spec = small_spec_with(json!({"replicas": nodes}));
        let cluster = FlinCluster::create_available(namespace, "drained", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (impact, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(nodes, TIMEOUT).await?;
            let begin_us = unix_us();
            change(loaded).await?;
            loaded.impact(begin_us, unix_us()).await
        })
        .await?;

        let summary = format!("{impact}; {}", summarize(&settled));
        ensure!(impact.proxied_retries == 0 && settled.maybe == 0, "clients saw errors: {summary}");
        Ok(summary)
    })
    .await
}

/// Moves the operator off the Kubernetes node and evicts the Flin node on it. No other node may be
/// evicted until that node is back.
async fn drain(loaded: &LoadedCluster, machine: &Machine) -> Result<()> {
    let cluster = &loaded.cluster;
    let (here, elsewhere): (Vec<Pod>, Vec<Pod>) =
        cluster.pods().await?.into_iter().partition(|pod| machine.hosts(pod));
    let ([pod], [other, ..]) = (&here[..], &elsewhere[..]) else {
        bail!("it has {} nodes, not one", here.len());
    };

    machine.clear().await?;
    await_eviction(cluster, &pod.name_any()).await?;

    let missing = |seen: &Observation| seen.is("Degraded", "True") && seen.probe.silent == 0;
    loaded
        .observer
        .until("a node is missing and every partition answers", TIMEOUT, missing)
        .await?;
    ensure!(!evict(cluster, &other.name_any()).await?, "a second node was evicted");
    Ok(())
}

/// Evicts a pod like `kubectl drain`. Retries until the eviction is allowed, and then waits for the
/// pod to terminate.
async fn await_eviction(cluster: &FlinCluster, pod: &str) -> Result<()> {
    let uid = cluster.pod(pod).await?.uid().unwrap_or_default();
    await_condition(&format!("{pod} may be evicted"), TIMEOUT, async || {
        Ok(Poll::when(evict(cluster, pod).await?, "the PodDisruptionBudget does not allow it"))
    })
    .await?;
    await_condition(&format!("{pod} is gone"), TIMEOUT, async || {
        Ok(Poll::when(!pod_uids(cluster).await?.contains(&uid), "it is stopping"))
    })
    .await
}

/// Attempts to evict a pod and returns whether the eviction was allowed.
async fn evict(cluster: &FlinCluster, pod: &str) -> Result<bool> {
    let pods = cluster.namespace.api::<Pod>();
    match timeout(EVICTION_TIMEOUT, pods.evict(pod, &EvictParams::default())).await {
        Ok(Ok(_)) => Ok(true),
        Ok(Err(kube::Error::Api(status))) if status.code == 429 => Ok(false),
        Ok(Err(error)) => bail!("evict {pod}: {error}"),
        Err(_) => Ok(false),
    }
}
