//! Builds a cluster's Kubernetes objects from its desired state. The Services share one module, and
//! every other object has its own.

mod bootstrap_config;
mod config;
mod disruption_budget;
mod pod;
pub(crate) mod pod_monitor;
mod secret;
mod service_account;
mod services;
mod statefulset;

pub use secret::secret;
pub(crate) use services::metrics_service;
pub use statefulset::volume_claim;

use std::collections::BTreeMap;

use flin_crds::names;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::ObjectMeta;

use crate::plan::DesiredState;
use crate::validate::ValidatedCluster;

/// The names and numbers of a node's ports.
const PORTS: [(&str, i32); 5] = [
    ("resp", names::PORT_RESP),
    ("grpc", names::PORT_GRPC),
    ("http", names::PORT_HTTP),
    ("peer", names::PORT_PEER),
    ("cluster", names::PORT_CLUSTER),
];

/// A cluster's objects, in the order in which they are applied. The Secret is not included, because
/// its contents are written only once.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredObjects {
    /// The pods' ServiceAccount.
    pub service_account: ServiceAccount,
    /// The ConfigMap with the nodes' bootstrap file.
    pub bootstrap_config: ConfigMap,
    /// The ConfigMap with the nodes' settings.
    pub config: ConfigMap,
    /// The Service that gives pods their DNS names.
    pub headless_service: Service,
    /// The Service for clients.
    pub client_service: Service,
    /// The leader Service, if the cluster has one.
    pub leader_service: Option<Service>,
    /// The per-node Services, keyed by ordinal.
    pub external_services: BTreeMap<u32, Service>,
    /// The PodDisruptionBudget.
    pub disruption_budget: PodDisruptionBudget,
    /// The nodes' StatefulSet, or `None` while the passwords are missing or the image is not
    /// permitted.
    pub statefulset: Option<StatefulSet>,
}

/// Builds all of a cluster's objects.
///
/// # Errors
/// Fails if the bootstrap file cannot be serialized, which does not happen with a valid spec.
pub fn desired_objects(cluster: &ValidatedCluster, state: &DesiredState) -> Result<DesiredObjects> {
    let tls = state.tls_mode;
    let leader = state.leader_selection.as_ref();
    let statefulset = state.writes_statefulset().then(|| statefulset::statefulset(cluster, state));
    Ok(DesiredObjects {
        service_account: service_account::service_account(cluster),
        bootstrap_config: bootstrap_config::bootstrap_config(cluster, state)?,
        config: config::config(cluster, state),
        headless_service: services::headless_service(cluster, tls),
        client_service: services::client_service(cluster, state.exposes_http, tls),
        leader_service: leader.map(|selection| services::leader_service(cluster, selection, tls)),
        external_services: services::external_services(cluster, state.scale.replicas, tls),
        disruption_budget: disruption_budget::disruption_budget(cluster, state),
        statefulset: statefulset.transpose()?,
    })
}

/// The result of building an object.
pub type Result<T, E = SerializeError> = std::result::Result<T, E>;

/// An error while serializing a value.
#[derive(Debug, thiserror::Error)]
#[error("serialize {what}")]
pub struct SerializeError {
    /// A description of the value.
    pub what: &'static str,
    /// The underlying error.
    pub source: serde_json::Error,
}

/// Returns the metadata that every object of a cluster gets.
pub(crate) fn metadata(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    let own = metadata_without_spec_labels(cluster, name);
    let labels = cluster.spec.labels.clone().into_iter().chain(own.labels.into_iter().flatten());
    ObjectMeta { labels: Some(labels.collect()), ..own }
}

/// Returns the metadata for a cluster's object without the labels from `spec.labels`.
pub(crate) fn metadata_without_spec_labels(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.namespace.clone()),
        labels: Some(names::labels(&cluster.name)),
        owner_references: Some(vec![cluster.owner.clone()]),
        ..ObjectMeta::default()
    }
}
