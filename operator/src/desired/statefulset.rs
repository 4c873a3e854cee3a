//! Builds the nodes' StatefulSet.
//!
//! The pod management policy is Parallel, because a majority must be able to start together after
//! all pods are lost. The update strategy is OnDelete, because the operator restarts the nodes
//! itself, one at a time.

use flin_crds::{Bootstrap, names};
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::ObjectMeta;
use serde_json::json;

use super::{Result, SerializeError, metadata, pod};
use crate::object_parts::{label_selector, string_map};
use crate::plan::{DesiredState, Mode};
use crate::pod_config::{
    ANNOTATION_DEFAULT_IMAGE, ANNOTATION_ORIGIN, ANNOTATION_RESOURCES, VolumeTemplate,
};
use crate::units::saturating_i32;
use crate::validate::ValidatedCluster;

pub(super) fn statefulset(cluster: &ValidatedCluster, state: &DesiredState) -> Result<StatefulSet> {
    let mut metadata = metadata(cluster, names::statefulset(&cluster.name));
    metadata.annotations = Some(string_map([
        (ANNOTATION_DEFAULT_IMAGE, &state.default_image),
        (ANNOTATION_RESOURCES, &json!(state.pod_config.resources).to_string()),
        (ANNOTATION_ORIGIN, &json!(state.origin).to_string()),
    ]));

    let replicas = match state.mode {
        Mode::Hibernated => 0,
        Mode::Active | Mode::Paused => saturating_i32(state.scale.replicas),
    };

    let mut template = pod::template(cluster, state);
    if let Some(patch) = &state.pod_config.pod_template {
        let what = "the pod template";
        template = patch.apply(&template).map_err(|source| SerializeError { what, source })?;
    }

    Ok(StatefulSet {
        metadata,
        spec: StatefulSetSpec {
            replicas: Some(replicas),
            service_name: Some(names::headless_service(&cluster.name)),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            persistent_volume_claim_retention_policy: Some(retention()),
            selector: label_selector(names::selector(&cluster.name)),
            template,
            volume_claim_templates: Some(vec![claim_template(&state.bootstrap, &state.volume)]),
            ..StatefulSetSpec::default()
        },
        status: None,
    })
}

/// Returns a policy that makes the StatefulSet keep all claims. The operator decides which claims
/// to delete.
fn retention() -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: Some("Retain".to_owned()),
        when_scaled: Some("Retain".to_owned()),
    }
}

/// Builds a pod's volume claim as the StatefulSet would create it, but with the size from the spec.
pub fn volume_claim(
    cluster: &ValidatedCluster,
    bootstrap: &Bootstrap,
    ordinal: u32,
) -> PersistentVolumeClaim {
    let mut claim = claim_template(bootstrap, &cluster.volume);
    claim.metadata.name = Some(names::volume_claim(&cluster.name, ordinal));
    claim.metadata.namespace = Some(cluster.namespace.clone());
    claim.metadata.labels = Some(names::selector(&cluster.name));
    claim
}

/// Builds the volume claim template. Its annotations identify the cluster, so that another
/// FlinCluster can adopt the volumes. The template must never change, because Kubernetes does not
/// allow that.
fn claim_template(bootstrap: &Bootstrap, volume: &VolumeTemplate) -> PersistentVolumeClaim {
    let annotations = string_map([
        (names::ANNOTATION_CLUSTER_ID, &bootstrap.cluster_id),
        (names::ANNOTATION_PARTITIONS, &bootstrap.partitions.to_string()),
        (names::ANNOTATION_REPLICATION_FACTOR, &bootstrap.replication_factor.to_string()),
    ]);
    let size = Quantity(volume.size.clone());

    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(pod::VOLUME_DATA.to_owned()),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), size)].into()),
                limits: None,
            }),
            storage_class_name: volume.class.clone(),
            volume_mode: Some("Filesystem".to_owned()),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
