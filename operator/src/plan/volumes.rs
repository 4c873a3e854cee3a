//! Plans the size and lifetime of the volume claims.
//!
//! A StatefulSet's claim template cannot be changed, so existing claims are patched and the claims
//! for new nodes are created before the StatefulSet grows. The StatefulSet is never allowed to
//! delete claims, because it would also delete them when a user deletes or scales it manually.

use flin_crds::{RetainPolicy, names};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::core::ObjectMeta;

use super::input::PlanInput;
use crate::annotations;
use crate::observe::{Observed, VolumeClaim};
use crate::pod_config::VolumeTemplate;
use crate::rejection::Rejection;
use crate::units::{join_names, quantity};
use crate::validate::ValidatedCluster;

/// The plan for the volume claims in this pass.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Volumes {
    /// The size that all volumes have reached.
    pub size: String,
    /// The ordinals of the claims to create with the size from the spec.
    pub create: Vec<u32>,
    /// The claims whose request must be changed to the size from the spec.
    pub resize: Vec<ObjectMeta>,
    /// The claims whose metadata must change, with the metadata that they should have.
    pub update_metadata: Vec<ObjectMeta>,
    /// The claims to delete because their nodes were removed.
    pub delete: Vec<ObjectMeta>,
    /// A description of the volumes that are still expanding.
    pub progress: Option<String>,
    /// Why the volumes cannot be expanded.
    pub rejection: Option<Rejection>,
}

/// Plans the claims for the cluster with this id, whose StatefulSet will have `replicas` pods.
pub(super) fn plan(input: PlanInput<'_>, cluster_id: &str, replicas: u32) -> Volumes {
    let PlanInput { cluster, observed, .. } = input;
    let mut volumes = plan_size(cluster, observed, replicas);
    let is_own = |claim: &&VolumeClaim| claim.cluster_id.as_deref() == Some(cluster_id);
    for claim in observed.claims.iter().filter(is_own).filter(|claim| !claim.terminating) {
        let is_deleted = cluster.spec.storage.on_scale_down == RetainPolicy::Delete
            && claim.ordinal >= replicas
            && is_removed_by_scale_down(cluster, observed, claim.ordinal);
        if is_deleted {
            volumes.delete.push(claim.metadata.clone());
        } else {
            volumes.update_metadata.extend(with_desired_metadata(cluster, &claim.metadata));
        }
    }
    volumes
}

fn plan_size(cluster: &ValidatedCluster, observed: &Observed, replicas: u32) -> Volumes {
    let desired = cluster.volume.bytes();
    let set = observed.statefulset.as_ref();
    let template = set.and_then(VolumeTemplate::of).map_or(desired, |template| template.bytes());
    let used =
        observed.claims.iter().filter(|claim| claim.ordinal < replicas && !claim.terminating);

    // A volume may be larger than its claim requests.
    let reached = |claim: &VolumeClaim| Some(claim.capacity_bytes?.min(claim.requested_bytes));
    let size = quantity(used.clone().filter_map(reached).min().unwrap_or(template));

    let small: Vec<_> = used.filter(|claim| claim.is_smaller_than(desired)).collect();
    if let Some(class) = observed.fixed_size_class.as_ref().filter(|_| !small.is_empty()) {
        let rejection = Some(Rejection::StorageResize {
            current: size.clone(),
            requested: cluster.volume.size.clone(),
            cause: format!("StorageClass {class} does not have allowVolumeExpansion"),
        });
        return Volumes { size, rejection, ..Volumes::default() };
    }

    let added = observed.statefulset_replicas().unwrap_or(replicas)..replicas;
    let exists = |ordinal| observed.claims.iter().any(|claim| claim.ordinal == ordinal);
    let resize = small.iter().filter(|claim| claim.requested_bytes != desired);
    Volumes {
        size,
        create: added.filter(|ordinal| template != desired && !exists(*ordinal)).collect(),
        resize: resize.map(|claim| claim.metadata.clone()).collect(),
        progress: (!small.is_empty()).then(|| progress(&small, &cluster.volume.size)),
        ..Volumes::default()
    }
}

fn progress(small: &[&VolumeClaim], size: &str) -> String {
    let claims: Vec<_> = small.iter().map(|claim| claim.name.as_str()).collect();
    let detail = small
        .iter()
        .find_map(|claim| Some(format!("; {}: {}", claim.name, claim.resize_message.as_ref()?)));
    format!("waiting for {} to grow to {size}{}", join_names(&claims), detail.unwrap_or_default())
}

/// Returns whether the recorded scale-down has removed the node with this ordinal from the cluster.
fn is_removed_by_scale_down(cluster: &ValidatedCluster, observed: &Observed, ordinal: u32) -> bool {
    let Some(from) = cluster.recorded.scale.from else { return false };
    let before = cluster.recorded.replicas.max(from.unsigned_abs());
    let name = names::pod(&cluster.name, ordinal);
    (cluster.replicas..before).contains(&ordinal)
        && observed.report.as_ref().is_some_and(|report| {
            report.meta_led && report.members.iter().all(|member| member.name != name)
        })
}

/// Returns a claim's new metadata if its owners, labels or annotations must change. The garbage
/// collector deletes a claim along with its owner, and version 0.1.0 made the StatefulSet the
/// owner.
fn with_desired_metadata(cluster: &ValidatedCluster, claim: &ObjectMeta) -> Option<ObjectMeta> {
    let current = claim.owner_references.clone().unwrap_or_default();
    let mut desired = current.clone();
    desired.retain(|owner| owner.kind != cluster.owner.kind && owner.kind != "StatefulSet");
    if cluster.spec.storage.retain == RetainPolicy::Delete && !cluster.spec.deletion_protection {
        desired.push(OwnerReference { controller: None, ..cluster.owner.clone() });
    }

    let mut labels = claim.labels.clone().unwrap_or_default();
    let selector = names::selector(&cluster.name);
    let wanted = cluster.spec.labels.iter().filter(|(key, _)| !selector.contains_key(*key));
    let missing: Vec<_> = wanted.filter(|(key, value)| labels.get(*key) != Some(value)).collect();
    labels.extend(missing.iter().map(|(key, value)| ((*key).clone(), (*value).clone())));

    // Argo CD can mistake a claim for part of an application, because of the claim's
    // `app.kubernetes.io/instance` label. Options that someone else has set are left alone.
    let stored = claim.annotations.clone().unwrap_or_default();
    let mut annotations = annotations::merge(&stored, &cluster.spec.storage.annotations);
    for (key, value) in names::ARGO_CD_KEEP {
        annotations.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    (desired != current || !missing.is_empty() || annotations != stored).then(|| ObjectMeta {
        annotations: Some(annotations),
        owner_references: Some(desired),
        labels: Some(labels),
        ..claim.clone()
    })
}
