//! The Service that Prometheus scrapes.

use flin_crds::names;
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::headless_service::{headless_service, port};
use super::metadata;
use crate::validate::ValidatedCluster;

/// A headless Service with the HTTP port of all nodes, also of those that are not ready.
pub(crate) fn metrics_service(cluster: &ValidatedCluster) -> Service {
    let mut service = headless_service(cluster);
    service.metadata = metadata(cluster, names::metrics(&cluster.name));
    service.labels_mut().insert(names::LABEL_METRICS.to_owned(), "true".to_owned());
    service.spec.get_or_insert_default().ports = Some(vec![port("http", names::PORT_HTTP)]);
    service
}
