//! Carries out the plans for volume claims.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::json;

use crate::apply::{Applier, Error};
use crate::desired::volume_claim;
use crate::plan::{Abandoned, DesiredState, Rejection};
use crate::validate::ValidatedCluster;

/// Sets the owners and labels of claims. Neither a pause nor a refused object delays that: the next step of a
/// user who sets `storage.retain` may be the deletion.
pub(super) async fn update_metadata(
    applier: Applier<'_>,
    state: &DesiredState,
) -> Result<(), Error> {
    for claim in &state.volumes.update_metadata {
        let patch = json!({"metadata": {
            "resourceVersion": claim.resource_version, "ownerReferences": claim.owner_references,
            "labels": claim.labels.clone().unwrap_or_default(),
        }});
        applier.patch_observed::<PersistentVolumeClaim>(claim, patch).await?;
    }
    Ok(())
}

/// Creates the claims of new nodes, before the StatefulSet does so with the size of its template.
pub(super) async fn create(
    applier: Applier<'_>,
    cluster: &ValidatedCluster,
    state: &DesiredState,
) -> Result<(), Error> {
    for ordinal in &state.volumes.create {
        applier.create_missing(&volume_claim(cluster, &state.bootstrap, *ordinal)).await?;
    }
    Ok(())
}

/// Resizes and deletes claims. If the API server refuses a size, that is noted in the plan.
pub(super) async fn update(
    applier: Applier<'_>,
    cluster: &ValidatedCluster,
    state: &mut DesiredState,
) -> Result<(), Error> {
    let volumes = &mut state.volumes;
    for claim in &volumes.delete {
        applier.delete_observed::<PersistentVolumeClaim>(claim).await?;
    }
    for claim in &volumes.resize {
        let requested = cluster.volume.size.clone();
        let patch = json!({"spec": {"resources": {"requests": {"storage": requested}}}});
        if let Err(error) = applier.patch_observed::<PersistentVolumeClaim>(claim, patch).await {
            let Some(cause) = error.refusal() else { return Err(error) };
            let current = volumes.size.clone();
            state.rejections.push(Rejection::StorageResize { current, requested, cause });
            volumes.progress = None;
            break;
        }
    }
    Ok(())
}

/// Deletes what is left of an abandoned bootstrap. Kubernetes keeps each claim until its pod is
/// gone.
pub(super) async fn discard(applier: Applier<'_>, abandoned: &Abandoned) -> Result<(), Error> {
    if let Some(set) = &abandoned.statefulset {
        applier.delete_observed::<StatefulSet>(set).await?;
    }
    for claim in &abandoned.claims {
        applier.delete_observed::<PersistentVolumeClaim>(claim).await?;
    }
    Ok(())
}
