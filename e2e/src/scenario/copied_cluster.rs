//! A restore drill that copies a cluster under load into other namespaces, once with empty volumes
//! and once with cloned volumes. The original must be unaffected, and the clone must become
//! independent.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{LogParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Poll, TestNamespace, await_condition, clone_volumes, copy_objects,
    flinclusters, remove_cloned_volumes, small_spec, with_namespace,
};
use crate::under_load::{LoadOptions, summarize, with_load};

const NAME: &str = "drilled";
const KEYS: u32 = 2_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;

/// How long each step may take. The kubelet needs up to a minute to update a bootstrap file.
const TIMEOUT: Duration = Duration::from_secs(240);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-original", async |namespace| {
        remove_cloned_volumes(namespace).await?;
        let original = FlinCluster::create_available(namespace, NAME, small_spec()).await?;

        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let drill = with_load(&original, &options, async |loaded| {
            loaded.settled(NODES, TIMEOUT).await?;
            let before = fingerprint(&original).await?;

            with_namespace(kubernetes, "e2e-empty-copy", async |copy| {
                restore(namespace, copy).await.map(drop)
            })
            .await?;
            with_namespace(kubernetes, "e2e-cloned-copy", async |copy| {
                original.flin(&["kv", "set", "owner", "original"]).await?;
                clone_volumes(&original, copy).await?;
                make_independent(&restore(namespace, copy).await?).await
            })
            .await?;

            let owner = original.flin(&["kv", "get", "owner"]).await?;
            ensure!(owner.trim() == "original", "a write to the copy has reached the original");
            let after = fingerprint(&original).await?;
            ensure!(after == before, "the original was {before}, and is {after}");
            Ok(())
        });
        let drilled = drill.await;

        remove_cloned_volumes(namespace).await?;
        Ok(format!("the original is unchanged; {}", summarize(&drilled?.1)))
    })
    .await
}

/// Copies the objects, and waits until both the operator and the nodes report that the cluster is a
/// copy.
async fn restore(from: &TestNamespace, to: &TestNamespace) -> Result<FlinCluster> {
    copy_objects(from, to).await?;
    let copy = FlinCluster::named(to, NAME);
    let message = copy.await_reason("Stalled", "True", "CopiedCluster").await?;
    ensure!(message.contains(&from.name), "the message does not name the original: {message}");

    for ordinal in 0..NODES {
        let pod = format!("{NAME}-{ordinal}");
        await_condition(&format!("{pod} knows that it is a copy"), TIMEOUT, async || {
            let log = to.api::<Pod>().logs(&pod, &LogParams::default()).await.unwrap_or_default();
            Ok(Poll::when(log.contains("this node is a copy"), log))
        })
        .await?;
    }
    Ok(copy)
}

/// Follows the instructions in the status of `copy`, and checks that the copy has the original's
/// data.
async fn make_independent(copy: &FlinCluster) -> Result<()> {
    let annotations = json!({"flin.io/independent": copy.namespace.name});
    let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
    flinclusters(&copy.namespace).patch(NAME, &PatchParams::default(), &patch).await?;
    copy.await_status("it runs", TIMEOUT, |object| object["status"]["phase"] == "Running").await?;

    let owner = copy.flin(&["kv", "get", "owner"]).await?;
    ensure!(owner.trim() == "original", "the copy is missing the last write before the clone");
    copy.flin(&["kv", "set", "owner", "copy"]).await?;

    await_condition("its members have their own addresses", TIMEOUT, async || {
        let members = copy.flin_json(&["cluster", "members"]).await?.to_string();
        Ok(Poll::when(!members.contains("e2e-original"), members))
    })
    .await
}

/// Returns a cluster's members with their addresses, and its pods with their restart counts.
async fn fingerprint(cluster: &FlinCluster) -> Result<Value> {
    let members = cluster.flin_json(&["cluster", "members"]).await?;
    let members = members.as_array().into_iter().flatten();
    let members: Vec<_> = members
        .map(|member| [&member["nodeId"], &member["state"], &member["peerAddress"]])
        .collect();

    let describe =
        |pod: &Pod| json!([pod.uid(), json!(pod.status)["containerStatuses"][0]["restartCount"]]);
    let pods: Vec<_> = cluster.pods().await?.iter().map(describe).collect();
    Ok(json!({"members": members, "pods": pods}))
}
