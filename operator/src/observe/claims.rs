//! Reads the pods' volume claims. A StatefulSet finds claims by name, regardless of their labels.

use flin_crds::{Quantity, names};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use kube::core::ObjectMeta;

use super::pods::Pod;
use super::{Observer, Result, list, read, read_if_allowed};

/// A volume claim that one of this cluster's pods uses, or would use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VolumeClaim {
    /// The claim's name.
    pub name: String,
    /// The ordinal of the pod that the claim belongs to.
    pub ordinal: u32,
    /// Whether the claim is being deleted.
    pub terminating: bool,
    /// The id of the cluster whose data the volume holds, according to the claim's annotation.
    pub cluster_id: Option<String>,
    /// The number of partitions in the cluster whose data the volume holds.
    pub partitions: Option<u32>,
    /// The claim's StorageClass.
    pub class: Option<String>,
    /// The requested size in bytes.
    pub requested_bytes: u64,
    /// The size of the claim's volume in bytes, or `None` while it has no volume.
    pub capacity_bytes: Option<u64>,
    /// Whether the claim is waiting for a new, empty volume and therefore has no data.
    pub is_blank: bool,
    /// The message from Kubernetes about the volume's expansion, if any.
    pub resize_message: Option<String>,
    /// The claim's metadata, including its owners and the preconditions for writes.
    pub metadata: ObjectMeta,
}

impl VolumeClaim {
    /// Returns whether the claim has a volume that is smaller than `bytes`.
    pub fn is_smaller_than(&self, bytes: u64) -> bool {
        self.capacity_bytes.is_some_and(|capacity| capacity < bytes)
    }
}

impl Observer<'_> {
    /// Reads the claims, sorted by ordinal. Only a new cluster lists all claims in the namespace.
    pub(super) async fn claims(&self, pods: &[Pod]) -> Result<Vec<VolumeClaim>> {
        let at = self.source();
        let cluster = self.cluster;
        let label = cluster.bootstrap.as_ref().map(|_| self.label());
        let mut all = list::<PersistentVolumeClaim>(at, "PersistentVolumeClaims", label).await?;

        // A pod's claim may lack the cluster label, so read any missing claims by name.
        for pod in pods {
            let name = names::volume_claim(&cluster.name, pod.ordinal);
            if !all.iter().any(|claim| claim.metadata.name.as_ref() == Some(&name)) {
                all.extend(read(at, name).await?);
            }
        }

        let mut claims: Vec<_> =
            all.into_iter().filter_map(|claim| parse(&cluster.name, claim)).collect();
        claims.sort_by_key(|claim| claim.ordinal);
        Ok(claims)
    }

    /// Returns the StorageClass of the claims that are too small, if that class is known not to
    /// allow expansion.
    pub(super) async fn fixed_size_class(&self, claims: &[VolumeClaim]) -> Result<Option<String>> {
        let small =
            claims.iter().filter(|claim| claim.is_smaller_than(self.cluster.volume.bytes()));
        let mut classes: Vec<_> = small.filter_map(|claim| claim.class.as_deref()).collect();
        classes.dedup();
        for name in classes {
            let class = read_if_allowed::<StorageClass>(self.client, name).await?;
            if class.is_some_and(|class| class.allow_volume_expansion != Some(true)) {
                return Ok(Some(name.to_owned()));
            }
        }
        Ok(None)
    }
}

fn parse(cluster: &str, claim: PersistentVolumeClaim) -> Option<VolumeClaim> {
    let name = claim.name_any();
    let annotation = |key: &str| claim.metadata.annotations.as_ref()?.get(key);
    let spec = claim.spec.unwrap_or_default();
    let status = claim.status.unwrap_or_default();

    let refers_to_data = spec.volume_name.is_some()
        || spec.selector.is_some()
        || spec.data_source.is_some()
        || spec.data_source_ref.is_some();
    let is_blank = status.phase.as_deref() == Some("Pending") && !refers_to_data;

    let [requested_bytes, capacity_bytes] =
        [spec.resources.and_then(|resources| resources.requests), status.capacity]
            .map(|amounts| Quantity::from(amounts?.get("storage")?.0.as_str()).units());
    let conditions = status.conditions.into_iter().flatten();

    Some(VolumeClaim {
        ordinal: names::volume_claim_ordinal(cluster, &name)?,
        name,
        terminating: claim.metadata.deletion_timestamp.is_some(),
        cluster_id: annotation(names::ANNOTATION_CLUSTER_ID).cloned(),
        partitions: annotation(names::ANNOTATION_PARTITIONS).and_then(|text| text.parse().ok()),
        class: spec.storage_class_name.filter(|class| !class.is_empty()),
        requested_bytes: requested_bytes.unwrap_or_default(),
        capacity_bytes,
        is_blank,
        resize_message: conditions
            .filter(|condition| condition.type_.contains("Resiz"))
            .find_map(|condition| condition.message),
        metadata: claim.metadata,
    })
}
