//! Checks that with `storage.retain: Delete`, the data survives everything except the deletion of
//! the FlinCluster.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim};
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::{TIMEOUT, apply, await_ready, ensure_rejected, pod_uids, single_node};
use crate::harness::{
    FlinCluster, Kubernetes, Poll, await_condition, condition, flinclusters, with_namespace,
};

pub(crate) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-lifecycle", async |namespace| {
        let storage = json!({"size": "1Gi", "retain": "Delete", "onScaleDown": "Delete"});
        let cluster =
            FlinCluster::create(namespace, "kept", single_node(json!({"storage": storage})))
                .await?;
        await_ready(&cluster).await?;
        cluster.flin(&["kv", "set", "greeting", "hello"]).await?;

        hibernate(&cluster).await.context("hibernate")?;
        delete_statefulset(&cluster).await.context("delete the StatefulSet")?;
        lose_status(&cluster).await.context("delete the status")?;
        check_deletion_protection(&cluster).await.context("enable deletion protection")?;
        let value = cluster.flin(&["kv", "get", "greeting"]).await?;
        ensure!(value.contains("hello"), "the key has the value {value:?}");

        cluster.delete().await?;
        await_condition("the volume is deleted with the FlinCluster", TIMEOUT, async || {
            let claims =
                namespace.api::<PersistentVolumeClaim>().list(&ListParams::default()).await?;
            Ok(Poll::when(claims.items.is_empty(), "it exists"))
        })
        .await?;
        Ok("the data survived hibernation and the loss of the StatefulSet and the status"
            .to_owned())
    })
    .await
}

async fn hibernate(cluster: &FlinCluster) -> Result<()> {
    cluster.change(json!({"hibernated": true})).await?;
    cluster.await_reason("Progressing", "False", "Hibernated").await?;
    ensure!(cluster.pods().await?.is_empty(), "a pod is left");
    apply(cluster, json!({"hibernated": false})).await.map(drop)
}

/// Deletes the StatefulSet while the cluster is paused. Pausing gives the garbage collector time to
/// delete everything that the StatefulSet owns.
async fn delete_statefulset(cluster: &FlinCluster) -> Result<()> {
    cluster.change(json!({"paused": true})).await?;
    cluster.await_reason("Ready", "False", "Paused").await?;
    let sets = cluster.namespace.api::<StatefulSet>();
    sets.delete(&cluster.name, &DeleteParams::foreground()).await?;
    await_condition("the StatefulSet is gone", TIMEOUT, async || {
        Ok(Poll::when(sets.get_opt(&cluster.name).await?.is_none(), "it exists"))
    })
    .await?;
    cluster.await_reason("Available", "False", "NoNodeReady").await?;
    apply(cluster, json!({"paused": false})).await.map(drop)
}

/// First removes only the status, and then recreates the FlinCluster like a backup tool would.
async fn lose_status(cluster: &FlinCluster) -> Result<()> {
    let api = flinclusters(&cluster.namespace);
    let before = pod_uids(cluster).await?;
    let patch = Patch::Merge(json!({"status": null}));
    api.patch_status(&cluster.name, &PatchParams::default(), &patch).await?;
    await_ready(cluster).await?;

    let mut saved = cluster.get().await?;
    saved.metadata.uid = None;
    saved.metadata.resource_version = None;
    api.delete(&cluster.name, &DeleteParams::orphan()).await?;
    await_condition("it is created again", TIMEOUT, async || {
        Ok(Poll::Ready(api.create(&PostParams::default(), &saved).await?))
    })
    .await?;
    await_ready(cluster).await?;
    ensure!(pod_uids(cluster).await? == before, "the pod was restarted");
    Ok(())
}

async fn check_deletion_protection(cluster: &FlinCluster) -> Result<()> {
    let namespace = &cluster.namespace;
    let dry_run = DeleteParams::default().dry_run();
    let namespaces = Api::<Namespace>::all(namespace.kubernetes.client.clone());
    let protected = apply(cluster, json!({"deletionProtection": true})).await;
    let of_cluster = flinclusters(namespace).delete(&cluster.name, &dry_run).await;
    let of_namespace = namespaces.delete(&namespace.name, &dry_run).await;
    apply(cluster, json!({"deletionProtection": false})).await?;

    let object = protected?;
    let reported = condition(&object, "DeletionProtected");
    ensure!(reported["status"] == "True", "the DeletionProtected condition is {reported}");
    ensure_rejected(of_cluster, "the FlinCluster has spec.deletionProtection")?;
    ensure_rejected(of_namespace, "in the namespace has spec.deletionProtection")
}
