//! Manages the finalizer that delays a resource's deletion until its data has been deleted. The
//! finalizer is only added to FlinUsers and to collections with the `Delete` deletion policy, so
//! that other resources can be deleted without a running operator.

use flin_crds::names::FINALIZER;
use kube::api::Patch;
use kube::core::ObjectMeta;
use kube::{Client, ResourceExt};
use serde_json::json;

use crate::reconcile::{Error, Result, write_error};
use crate::requests::{Namespaced, namespaced_api, patch_params};

/// Returns whether the resource has the finalizer.
pub(crate) fn has_finalizer(meta: &ObjectMeta) -> bool {
    meta.finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER)
}

/// Adds or removes the finalizer, and returns the updated resource.
///
/// # Errors
/// Returns [`Error::Conflict`] if the resource has changed since it was read.
pub(crate) async fn set_finalizer<K: Namespaced>(
    client: &Client,
    resource: &K,
    is_desired: bool,
) -> Result<K> {
    let meta = resource.meta();
    if has_finalizer(meta) == is_desired {
        return Ok(resource.clone());
    }

    let mut finalizers = meta.finalizers.clone().unwrap_or_default();
    finalizers.retain(|finalizer| finalizer != FINALIZER);
    if is_desired {
        finalizers.push(FINALIZER.to_owned());
    }

    let patch = json!({"metadata": {
        "resourceVersion": meta.resource_version, "finalizers": finalizers,
    }});
    let api = namespaced_api::<K>(client, meta);
    let written = api.patch(&resource.name_any(), &patch_params(), &Patch::Merge(patch)).await;
    written.map_err(|error| write_error(error, Error::Finalizers))
}
