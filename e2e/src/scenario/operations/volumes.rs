//! Tests volume expansion. It is rejected at first, and succeeds without a restart once the storage
//! class allows it.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::{TIMEOUT, apply, await_members, await_ready, ensure_rejected, pod_uids};
use crate::harness::{
    FlinCluster, Kubernetes, Poll, SmallDisks, await_condition, small_spec_with, with_namespace,
};

const CLASS: &str = "e2e-volumes";
const GROWN_MIB: u32 = 2_048;

pub(crate) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, CLASS, async |namespace| {
        let classes = Api::all(kubernetes.client.clone());
        apply_class(&classes, CLASS, false).await?;
        let disks = SmallDisks::make(kubernetes, CLASS, 1_024).await?;

        let result = async {
            let spec =
                small_spec_with(json!({"storage": {"size": "1Gi", "storageClassName": CLASS}}));
            let cluster = FlinCluster::create_available(namespace, "growing", spec).await?;
            check_expansion_rejected(&cluster).await.context("without allowVolumeExpansion")?;
            apply_class(&classes, CLASS, true).await?;
            grow(&cluster, &disks).await.context("with allowVolumeExpansion")
        };
        let result = result.await;

        disks.remove().await?;
        classes.delete(CLASS, &DeleteParams::default()).await?;
        result.map(|()| "rejected, withdrawn, then grown to 2Gi without a restart".to_owned())
    })
    .await
}

pub(super) async fn apply_class(
    classes: &Api<StorageClass>,
    name: &str,
    allows_expansion: bool,
) -> Result<()> {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": allows_expansion,
    });
    classes.patch(name, &PatchParams::apply("flin-e2e"), &Patch::Apply(class)).await?;
    Ok(())
}

fn size(size: &str) -> Value {
    json!({"storage": {"size": size}})
}

async fn check_expansion_rejected(cluster: &FlinCluster) -> Result<()> {
    cluster.change(size("2Gi")).await?;
    let message = cluster.await_reason("Ready", "False", "StorageResizeNotSupported").await?;
    ensure!(message.contains(CLASS), "the message does not name the class: {message}");
    apply(cluster, size("1Gi")).await.map(drop)
}

async fn grow(cluster: &FlinCluster, disks: &SmallDisks) -> Result<()> {
    let before = pod_uids(cluster).await?;
    cluster.change(size("2Gi")).await?;
    cluster.await_reason("Ready", "False", "VolumesGrowing").await?;
    expand(cluster, disks).await?;
    await_ready(cluster).await?;
    let has_grown = |member: &Value| member["diskTotalBytes"] == u64::from(GROWN_MIB) << 20;
    await_members(cluster, "the nodes see the space", has_grown).await?;
    ensure!(pod_uids(cluster).await? == before, "pods were restarted");
    ensure_rejected(cluster.change(size("1Gi")).await, "never shrinks")
}

/// Grows the volumes to 2Gi once their claims request it. The kind cluster has no storage driver
/// that could do this.
pub(super) async fn expand(cluster: &FlinCluster, disks: &SmallDisks) -> Result<()> {
    let claims = cluster.namespace.api::<PersistentVolumeClaim>();
    let requested =
        |claim: &PersistentVolumeClaim| json!(claim.spec)["resources"]["requests"].clone();
    await_condition("every claim requests 2Gi", TIMEOUT, async || {
        let all = claims.list(&ListParams::default()).await?.items;
        let small = all.iter().filter(|claim| requested(claim)["storage"] != "2Gi").count();
        Ok(Poll::when(small == 0, format!("{small} claims do not")))
    })
    .await?;

    disks.resize(GROWN_MIB).await?;
    for claim in claims.list(&ListParams::default()).await? {
        let grown = json!({"status": {"capacity": requested(&claim)}});
        claims
            .patch_status(&claim.name_any(), &PatchParams::default(), &Patch::Merge(grown))
            .await?;
    }
    Ok(())
}
