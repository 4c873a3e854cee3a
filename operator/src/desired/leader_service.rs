//! The Service that leads to the node that leads most partitions.

use flin_crds::names;
use k8s_openapi::api::core::v1::{Service, ServiceSpec};

use super::headless_service::port;
use super::metadata;
use crate::plan::LeaderSelection;
use crate::validate::ValidatedCluster;

pub(super) fn leader_service(cluster: &ValidatedCluster, selection: &LeaderSelection) -> Service {
    let mut selector = names::selector(&cluster.name);
    if let LeaderSelection::Pod(pod) = selection {
        selector.insert(names::LABEL_POD_NAME.to_owned(), pod.clone());
    }
    Service {
        metadata: metadata(cluster, names::leader_service(&cluster.name)),
        spec: Some(ServiceSpec {
            selector: Some(selector),
            ports: Some(vec![port("resp", names::PORT_RESP), port("grpc", names::PORT_GRPC)]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}
