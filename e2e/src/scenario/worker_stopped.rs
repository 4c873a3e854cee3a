//! Stops a Kubernetes node that hosts one of four Flin nodes. After a while, the lost node's
//! replicas are restored on the other nodes, and a fifth node receives its share. The lost node is
//! then deleted and comes back as a new node on another worker, after which the fifth node can be
//! removed. Restarting the stopped worker must change nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::DeleteParams;
use serde_json::json;

use crate::harness::{
    FlinCluster, Kubernetes, Machine, Observation, Poll, await_condition, small_spec_with,
    with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 2_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 4;
/// How long the cluster waits for a missing node before replacing it.
const REPLACE_AFTER_SECONDS: u32 = 20;
/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(240);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-worker-stopped", async |namespace| {
        let spec = small_spec_with(json!({
            "replicas": NODES,
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "rebalance": {"replaceAfterSeconds": REPLACE_AFTER_SECONDS},
        }));
        let cluster = FlinCluster::create_available(namespace, "halved", spec).await?;
        let (victim, other) = choose(&cluster).await?;
        victim.clear().await.context("move everything else away")?;

        let options = LoadOptions {
            machine: Some(other.name.clone()),
            ..LoadOptions::modest(KEYS, PARTITIONS)
        };
        let outcome = with_load(&cluster, &options, async |loaded| {
            stop_and_restart_worker(loaded, &victim).await
        });
        let outcome = outcome.await;

        if outcome.is_err() {
            // The next scenario needs all workers.
            victim.start().await.ok();
        }
        let (result, settled) = outcome?;
        Ok(format!("{result}; {}", summarize(&settled)))
    })
    .await
}

/// Tests the other remedy in docs/operate/troubleshooting.md, which keeps the volume. Volumes in
/// kind cannot move, so the new pod waits for its Kubernetes node to return.
pub(super) async fn run_out_of_service(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-out-of-service", async |namespace| {
        let spec = small_spec_with(json!({"replicas": 3, "partitions": PARTITIONS}));
        let cluster = FlinCluster::create_available(namespace, "tainted", spec).await?;
        let (victim, other) = choose(&cluster).await?;
        victim.clear().await.context("move everything else away")?;

        let options =
            LoadOptions { machine: Some(other.name), ..LoadOptions::modest(KEYS, PARTITIONS) };
        let bring_back = async || {
            victim.set_out_of_service(false).await?;
            victim.start().await
        };
        let outcome = with_load(&cluster, &options, async |loaded| {
            let before = loaded.settled(3, TIMEOUT).await?;
            let name = free_pod(&cluster, &victim).await?;
            bring_back().await?;
            let after = loaded.settled(3, TIMEOUT).await?;
            ensure!(node_id(&after, &name) == node_id(&before, &name), "{name} was replaced");
            Ok(name)
        });
        let outcome = outcome.await;

        if outcome.is_err() {
            bring_back().await.ok();
        }
        let (name, settled) = outcome?;
        Ok(format!("{name} got a new pod and kept its data; {}", summarize(&settled)))
    })
    .await
}

/// Stops and taints a Kubernetes node, and waits until its pod has been replaced. Returns the pod's
/// name.
async fn free_pod(cluster: &FlinCluster, victim: &Machine) -> Result<String> {
    let pods = cluster.pods().await?;
    let pod = pods.iter().find(|pod| victim.hosts(pod)).context("the machine hosts no node")?;
    let name = pod.name_any();

    victim.stop().await?;
    // Wait for the cluster's status to report the failure, which is how an administrator would
    // learn about it.
    cluster
        .await_status("a node is missing", TIMEOUT, |object| object["status"]["readyReplicas"] == 2)
        .await?;
    victim.set_out_of_service(true).await?;
    await_condition(&format!("{name} has a new pod"), TIMEOUT, async || {
        let is_new = cluster.pod(&name).await?.uid() != pod.uid();
        Ok(Poll::when(is_new, "Kubernetes waits for the machine"))
    })
    .await?;
    Ok(name)
}

/// Returns a worker that hosts exactly one of the cluster's nodes, and any other worker. Stopping
/// the first takes down only one node, so every partition keeps a majority.
async fn choose(cluster: &FlinCluster) -> Result<(Machine, Machine)> {
    let pods = cluster.pods().await?;
    let nodes = |machine: &Machine| pods.iter().filter(|pod| machine.hosts(pod)).count();
    let workers = Machine::workers(&cluster.namespace.kubernetes).await?;
    let (mut single, mut others): (Vec<_>, Vec<_>) =
        workers.into_iter().partition(|machine| nodes(machine) == 1);
    let victim = single.pop().context("no machine has exactly one node")?;
    others.extend(single);
    Ok((victim, others.pop().context("there is only one worker")?))
}

async fn stop_and_restart_worker(loaded: &LoadedCluster, victim: &Machine) -> Result<String> {
    let before = loaded.settled(NODES, TIMEOUT).await?;
    let pods = loaded.cluster.pods().await?;
    let pod = pods.iter().find(|pod| victim.hosts(pod)).context("the machine hosts no node")?;
    let name = pod.metadata.name.clone().unwrap_or_default();
    let old = node_id(&before, &name).with_context(|| format!("{name} is not a member"))?;

    let stopped_us = unix_us();
    victim.stop().await?;
    let is_restored = |observation: &Observation| {
        observation.cluster().is_some_and(|cluster| {
            let lost = cluster.members.iter().find(|member| member.name == name);
            let is_lost = lost.is_some_and(|lost| lost.state == "Lost" && lost.holds == 0);
            is_lost && cluster.under_replicated == 0 && cluster.moving == 0
        })
    };
    let what = format!("the replicas of {name} are restored elsewhere");
    let observation = loaded.observer.until(&what, TIMEOUT, is_restored).await?;
    let seconds = (unix_us() - stopped_us) / 1_000_000;
    ensure!(
        observation.is("Available", "True"),
        "the cluster is not available: {}",
        observation.summary()
    );

    scale_up(loaded).await.context("add a node while another is down")?;
    scale_down_waits(loaded, &name).await.context("remove a node while another is down")?;

    delete_node(loaded, &name).await.context("delete the node")?;
    let replaced = |observation: &Observation| {
        node_id(observation, &name).is_some_and(|new| new != old) && observation.is_settled(NODES)
    };
    let what = format!("a new node named {name} holds its share");
    let after = loaded.observer.until(&what, TIMEOUT, replaced).await?;
    let new = node_id(&after, &name).unwrap_or_default();
    ensure!(new > old, "node {old} was replaced by {new}, but ids must never be reused");
    let pod = loaded.cluster.pod(&name).await?;
    ensure!(!victim.hosts(&pod), "{name} is reported as running on a machine that is off");

    victim.start().await?;
    loaded.settled(NODES, TIMEOUT).await.context("after the machine came back")?;
    Ok(format!(
        "{seconds} s after {} was turned off, the replicas of {name} were restored elsewhere; node \
         {old} was replaced by {new}",
        victim.name
    ))
}

/// Checks that a scale-up does not wait for a lost node, and that the new node ends up with
/// replicas.
async fn scale_up(loaded: &LoadedCluster) -> Result<()> {
    loaded.cluster.scale(NODES + 1).await?;
    let added = format!("{}-{NODES}", loaded.cluster.name);
    let has_share = |observation: &Observation| {
        let has_replicas = observation.cluster().is_some_and(|cluster| {
            cluster.balanced
                && cluster.members.iter().any(|member| member.name == added && member.replicas > 0)
        });
        has_replicas && observation.is_current() && observation.scale_phase() == "Idle"
    };
    loaded.observer.until(&format!("{added} holds its share"), TIMEOUT, has_share).await.map(drop)
}

/// Checks that a scale-down waits while `missing` is unavailable, and that the status names that
/// node.
async fn scale_down_waits(loaded: &LoadedCluster, missing: &str) -> Result<()> {
    loaded.cluster.scale(NODES).await?;
    let parts = [format!("spec.replicas is {NODES}"), format!("waiting for {missing}")];
    let waits = |observation: &Observation| {
        let message = observation.message("Progressing");
        let is_reported = parts.iter().all(|part| message.contains(part));
        observation.is_current() && observation.is("Progressing", "True") && is_reported
    };
    let what = format!("it waits for {missing} and says so");
    let observation = loaded.observer.until(&what, TIMEOUT, waits).await?;
    ensure!(
        observation.scale_phase() == "Idle",
        "the change was started: {}",
        observation.summary()
    );
    Ok(())
}

/// Deletes a node whose Kubernetes node will never return, as described in
/// docs/operate/troubleshooting.md. The pod is force-deleted because no kubelet can confirm that it
/// has stopped. Kubernetes removes the claim once no pod uses it.
async fn delete_node(loaded: &LoadedCluster, name: &str) -> Result<()> {
    let namespace = &loaded.cluster.namespace;
    let claims = namespace.api::<PersistentVolumeClaim>();
    let claim = format!("data-{name}");
    claims.delete(&claim, &DeleteParams::default()).await.context("delete the claim")?;
    let pod = loaded.cluster.pod(name).await?;
    namespace.force_delete(std::slice::from_ref(&pod)).await
}

/// Returns the id of the member with this name, provided that there is exactly one.
fn node_id(observation: &Observation, name: &str) -> Option<u64> {
    let members = &observation.cluster()?.members;
    let mut named = members.iter().filter(|member| member.name == name);
    let first = named.next()?.node_id;
    named.next().is_none().then_some(first)
}
