//! The volume claims of the pods. A StatefulSet finds them by name, whatever their labels are.

use flin_crds::{Quantity, names};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use kube::core::ObjectMeta;

use super::pods::Pod;
use super::{Observer, Result, list, read, read_if_allowed};

/// A volume claim that a pod of this cluster uses, or would use.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VolumeClaim {
    /// Its name.
    pub name: String,
    /// The ordinal of that pod.
    pub ordinal: u32,
    /// Whether it is being deleted.
    pub terminating: bool,
    /// The id of the cluster whose data it has, from its annotation.
    pub cluster_id: Option<String>,
    /// The number of partitions of that cluster.
    pub partitions: Option<u32>,
    /// Its StorageClass.
    pub class: Option<String>,
    /// The bytes that it requests.
    pub requested_bytes: u64,
    /// The bytes that its volume has; `None` while it has no volume.
    pub capacity_bytes: Option<u64>,
    /// Whether it waits for a new, empty volume, and so has no data.
    pub is_blank: bool,
    /// What Kubernetes says about the growth of its volume.
    pub resize_message: Option<String>,
    /// Its metadata, with owners and the preconditions of writes.
    pub metadata: ObjectMeta,
}

impl VolumeClaim {
    /// Whether it has a volume with fewer bytes.
    pub fn is_smaller_than(&self, bytes: u64) -> bool {
        self.capacity_bytes.is_some_and(|capacity| capacity < bytes)
    }
}

impl Observer<'_> {
    /// Reads the claims, by ordinal. Only a new cluster looks at all claims of the namespace.
    pub(super) async fn claims(&self, pods: &[Pod]) -> Result<Vec<VolumeClaim>> {
        let at = self.source();
        let cluster = self.cluster;
        let label = cluster.bootstrap.as_ref().map(|_| self.label());
        let mut all = list::<PersistentVolumeClaim>(at, "PersistentVolumeClaims", label).await?;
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

    /// The StorageClass of claims that are too small, if it is known not to allow their expansion.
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
    let names_data = spec.volume_name.is_some()
        || spec.selector.is_some()
        || spec.data_source.is_some()
        || spec.data_source_ref.is_some();
    let is_blank = status.phase.as_deref() == Some("Pending") && !names_data;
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
