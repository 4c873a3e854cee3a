//! Uses a dry run to ask the API server whether it would create a node's pod. A StatefulSet does
//! not report that in its status, and a rollout needs to know before it deletes the old pod.

use flin_crds::names;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod as KubePod, Volume};
use kube::api::PostParams;
use kube::{Client, Resource, ResourceExt};

use super::quota::fits_after_replacement;
use super::{Error, Pod, Result};
use crate::object_parts::claim_volume;
use crate::requests::{self, Namespaced, namespaced_api};

/// Returns why the API server would reject the pod with this ordinal in `set` once the pod
/// `replaced` is gone, or `None` if it would accept the pod.
pub(crate) async fn try_pod(
    client: &Client,
    set: &StatefulSet,
    ordinal: u32,
    replaced: Option<&Pod>,
) -> Result<Option<String>> {
    let new = pod(set, ordinal);
    let refusal = try_create(client, &new).await?;

    // A quota may be scoped to one PriorityClass, so the old pod only frees quota if it has the
    // same class. A pod that names no class gets the default class.
    let class = new.spec.and_then(|spec| spec.priority_class_name);
    let replaced = replaced.filter(|old| class.is_none() || old.priority_class == class);
    Ok(refusal.filter(|message| {
        !replaced.is_some_and(|old| fits_after_replacement(message, &old.quota_usage))
    }))
}

/// Returns why the API server would reject the volume claim for the pod with this ordinal, or
/// `None` if it would accept the claim.
pub(super) async fn try_claim(
    client: &Client,
    set: &StatefulSet,
    ordinal: u32,
) -> Result<Option<String>> {
    let mut claim: PersistentVolumeClaim =
        set.spec.volume_claim_templates.iter().flatten().next().cloned().unwrap_or_default();
    claim.metadata.name = Some(names::volume_claim(&set.name_any(), ordinal));
    claim.metadata.namespace = set.namespace();
    claim.metadata.labels.clone_from(&set.spec.selector.match_labels);
    try_create(client, &claim).await
}

async fn try_create<K: Namespaced>(client: &Client, object: &K) -> Result<Option<String>> {
    let api = namespaced_api::<K>(client, object.meta());
    match api.create(&PostParams { dry_run: true, ..requests::post_params() }, object).await {
        Ok(_) => Ok(None),
        // The name is checked last, so the object has passed admission.
        Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(None),
        Err(source) => match requests::refusal(&source) {
            Some(message) => Ok(Some(message)),
            None => Err(Error::new::<K>(object.name_any(), source)),
        },
    }
}

/// Builds the pod as the StatefulSet would create it.
fn pod(set: &StatefulSet, ordinal: u32) -> KubePod {
    let cluster = set.name_any();
    let template = set.spec.template.clone();
    let name = names::pod(&cluster, ordinal);
    let mut metadata = template.metadata.unwrap_or_default();
    metadata.name = Some(name.clone());
    metadata.namespace = set.namespace();
    metadata.labels.get_or_insert_default().insert(names::LABEL_POD_NAME.to_owned(), name.clone());
    metadata.owner_references = set.owner_ref(&()).map(|owner| vec![owner]);

    let mut spec = template.spec.unwrap_or_default();
    spec.hostname = Some(name);
    spec.subdomain = set.spec.service_name.clone();
    let volume = claim_volume(&names::volume_claim(&cluster, ordinal));
    let claims = set.spec.volume_claim_templates.iter().flatten();
    let claims = claims.map(|claim| Volume { name: claim.name_any(), ..volume.clone() });
    spec.volumes.get_or_insert_default().extend(claims);
    KubePod { metadata, spec: Some(spec), status: None }
}
