//! Helpers that build the small parts shared by several kinds of Kubernetes objects.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    EnvVar, EnvVarSource, PersistentVolumeClaimVolumeSource, PodAffinityTerm,
    ProjectedVolumeSource, Volume, VolumeMount, VolumeProjection,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

/// The label that holds a Kubernetes node's hostname.
pub(crate) const LABEL_HOSTNAME: &str = "kubernetes.io/hostname";

/// Builds a map of labels or annotations.
pub(crate) fn string_map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

pub(crate) fn label_selector(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), match_expressions: None }
}

/// Returns an affinity term that matches the Kubernetes nodes running a pod with these labels.
pub(crate) fn same_host_affinity_term(labels: BTreeMap<String, String>) -> PodAffinityTerm {
    PodAffinityTerm {
        topology_key: LABEL_HOSTNAME.to_owned(),
        label_selector: Some(label_selector(labels)),
        ..PodAffinityTerm::default()
    }
}

pub(crate) fn variable(name: &str, value: impl Into<String>) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.into()), value_from: None }
}

pub(crate) fn env_var_from(name: &str, source: EnvVarSource) -> EnvVar {
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

pub(crate) fn claim_volume(claim: &str) -> Volume {
    let source =
        PersistentVolumeClaimVolumeSource { claim_name: claim.to_owned(), read_only: None };
    Volume { persistent_volume_claim: Some(source), ..Volume::default() }
}

/// Builds a projected volume whose files have the given `mode`, or the Kubernetes default if it is
/// `None`.
pub(crate) fn projected_volume(
    name: &str,
    sources: Vec<VolumeProjection>,
    mode: Option<i32>,
) -> Volume {
    let projected =
        ProjectedVolumeSource { default_mode: mode, sources: Some(sources), ..Default::default() };
    Volume { name: name.to_owned(), projected: Some(projected), ..Volume::default() }
}

pub(crate) fn mount(volume: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}
