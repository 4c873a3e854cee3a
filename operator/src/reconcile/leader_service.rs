//! Writes the leader Service. It is kept up to date even when other objects are not, because it
//! must never be left pointing at a pod that is down.

use flin_crds::{FlinCluster, names};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;
use serde_json::json;

use super::Result;
use crate::apply::{self, Applier};
use crate::observe;
use crate::requests::{is_owned_by, namespace_of};

/// Creates, updates or deletes the Service. Returns whether it was created or updated.
pub(super) async fn write(
    applier: Applier<'_>,
    desired: Option<&Service>,
    observed: Option<&Service>,
) -> apply::Result<bool> {
    match (desired, observed) {
        (Some(desired), _) => applier.apply(desired, observed).await,
        (None, Some(observed)) => {
            applier.delete_observed::<Service>(&observed.metadata).await.map(|()| false)
        }
        (None, None) => Ok(false),
    }
}

/// Makes the Service select all pods. Used by passes that end without a plan for the Service.
pub(super) async fn select_all_pods(applier: Applier<'_>, cluster: &FlinCluster) -> Result<()> {
    let name = names::leader_service(&cluster.name_any());
    let service = observe::read::<Service>((applier.client, namespace_of(cluster)), name).await?;
    let Some(service) = service else { return Ok(()) };

    let is_ours = is_owned_by(&service, cluster);
    let selector = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    if is_ours && selector.is_some_and(|selector| selector.contains_key(names::LABEL_POD_NAME)) {
        let patch = json!({"spec": {"selector": {names::LABEL_POD_NAME: null}}});
        applier.patch_observed::<Service>(&service.metadata, patch).await?;
    }
    Ok(())
}
