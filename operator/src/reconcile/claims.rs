//! Carries out the plans for the volume claims.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};

use super::Pass;
use crate::apply::{Applier, Result};
use crate::desired::volume_claim;
use crate::plan::{Abandoned, DesiredState};
use crate::rejection::Rejection;

impl Pass<'_> {
    /// Sets the owners, labels and annotations of the claims. Neither a pause nor a rejected object
    /// delays this, because a user who sets `storage.retain` may delete the cluster next.
    pub(super) async fn update_claim_metadata(&self, state: &DesiredState) -> Result<()> {
        for claim in &state.volumes.update_metadata {
            // A merge patch removes only the keys that it sets to null.
            let mut annotations = json!(claim.annotations);
            let stored = self.observed.claims.iter().filter(|old| old.metadata.name == claim.name);
            for (key, _) in stored.flat_map(|old| old.metadata.annotations.iter().flatten()) {
                if annotations.get(key).is_none() {
                    annotations[key] = Value::Null;
                }
            }

            let patch = json!({"metadata": {
                "annotations": annotations,
                "resourceVersion": claim.resource_version,
                "ownerReferences": claim.owner_references,
                "labels": claim.labels.clone().unwrap_or_default(),
            }});
            self.applier().patch_observed::<PersistentVolumeClaim>(claim, patch).await?;
        }
        Ok(())
    }

    /// Creates the claims for new nodes, before the StatefulSet can create them with the size from
    /// its template.
    pub(super) async fn create_claims(&self, state: &DesiredState) -> Result<()> {
        for ordinal in &state.volumes.create {
            let claim = volume_claim(self.cluster, &state.bootstrap, *ordinal);
            self.applier().create_missing(&claim).await?;
        }
        Ok(())
    }

    /// Resizes and deletes claims. If the API server rejects a new size, the rejection is recorded
    /// in the plan.
    pub(super) async fn update_claims(&self, state: &mut DesiredState) -> Result<()> {
        let applier = self.applier();
        let volumes = &mut state.volumes;
        for claim in &volumes.delete {
            applier.delete_observed::<PersistentVolumeClaim>(claim).await?;
        }

        for claim in &volumes.resize {
            let requested = self.cluster.volume.size.clone();
            let patch = json!({"spec": {"resources": {"requests": {"storage": requested}}}});
            if let Err(error) = applier.patch_observed::<PersistentVolumeClaim>(claim, patch).await
            {
                let Some(cause) = error.refusal() else { return Err(error) };
                let current = volumes.size.clone();
                state.rejections.push(Rejection::StorageResize { current, requested, cause });
                volumes.progress = None;
                break;
            }
        }
        Ok(())
    }
}

/// Deletes the leftovers of an abandoned bootstrap. Kubernetes keeps each claim until its pod is
/// gone.
pub(super) async fn discard(applier: Applier<'_>, abandoned: &Abandoned) -> Result<()> {
    if let Some(set) = &abandoned.statefulset {
        applier.delete_observed::<StatefulSet>(set).await?;
    }
    for claim in &abandoned.claims {
        applier.delete_observed::<PersistentVolumeClaim>(claim).await?;
    }
    Ok(())
}
