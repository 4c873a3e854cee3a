//! Builds a cluster's Services.

use std::collections::BTreeMap;

use flin_crds::{ExternalAccess, NodePorts, TlsMode, names};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

use super::{PORTS, metadata};
use crate::plan::LeaderSelection;
use crate::validate::ValidatedCluster;

/// Builds the headless Service. It gives each pod a DNS name, and its own name resolves to all
/// pods, which is how new nodes join. It includes pods that are not ready, because nodes become
/// ready only after they have found each other.
pub(super) fn headless_service(cluster: &ValidatedCluster, tls: TlsMode) -> Service {
    let ports = PORTS.map(|(name, number)| port(name, number, tls));
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        ..spec_with_selector(cluster, None, ports.into())
    };
    service(cluster, names::headless_service(&cluster.name), spec)
}

/// Builds the Service for clients. It selects every ready node, because every node serves all keys.
pub(super) fn client_service(
    cluster: &ValidatedCluster,
    exposes_http: bool,
    tls: TlsMode,
) -> Service {
    let wanted = &cluster.spec.service;
    let NodePorts { resp, grpc } = wanted.node_ports.clone().unwrap_or_default();
    let mut ports = vec![
        ServicePort { node_port: resp, ..port("resp", names::PORT_RESP, tls) },
        ServicePort { node_port: grpc, ..port("grpc", names::PORT_GRPC, tls) },
    ];
    if exposes_http {
        ports.push(port("http", names::PORT_HTTP, tls));
    }

    let spec = ServiceSpec {
        type_: Some(wanted.type_.as_str().to_owned()),
        load_balancer_source_ranges: wanted.load_balancer_source_ranges.clone(),
        load_balancer_class: wanted.load_balancer_class.clone(),
        external_traffic_policy: wanted
            .external_traffic_policy
            .map(|policy| policy.as_str().to_owned()),
        ip_family_policy: wanted.dual_stack.then(|| "PreferDualStack".to_owned()),
        ..spec_with_selector(cluster, None, ports)
    };

    let mut service = service(cluster, cluster.name.clone(), spec);
    service.metadata.annotations = Some(wanted.annotations.clone()).filter(|all| !all.is_empty());
    service
}

/// Builds the Service that routes to the node that leads the most partitions.
pub(super) fn leader_service(
    cluster: &ValidatedCluster,
    selection: &LeaderSelection,
    tls: TlsMode,
) -> Service {
    let pod = match selection {
        LeaderSelection::Pod(pod) => Some(pod.clone()),
        LeaderSelection::AllPods => None,
    };
    let ports = vec![port("resp", names::PORT_RESP, tls), port("grpc", names::PORT_GRPC, tls)];
    service(cluster, names::leader_service(&cluster.name), spec_with_selector(cluster, pod, ports))
}

/// Builds one Service for each of `replicas` nodes, keyed by ordinal. These Services let external
/// Redis Cluster clients reach individual nodes.
pub(super) fn external_services(
    cluster: &ValidatedCluster,
    replicas: u32,
    tls: TlsMode,
) -> BTreeMap<u32, Service> {
    let Some(access) = &cluster.spec.external_access else { return BTreeMap::new() };
    (0..replicas)
        .map(|ordinal| (ordinal, external_service(cluster, access, ordinal, tls)))
        .collect()
}

fn external_service(
    cluster: &ValidatedCluster,
    access: &ExternalAccess,
    ordinal: u32,
    tls: TlsMode,
) -> Service {
    let pod = names::pod(&cluster.name, ordinal);
    let mut annotations = access.annotations.clone();
    for value in annotations.values_mut() {
        *value = value.replace(ExternalAccess::NODE_PLACEHOLDER, &pod);
    }

    let ports = vec![port("cluster", access.port.unwrap_or(names::PORT_CLUSTER), tls)];
    let spec = ServiceSpec {
        type_: Some(access.type_.as_str().to_owned()),
        // A node may lead partitions before Kubernetes knows that it is ready.
        publish_not_ready_addresses: Some(true),
        load_balancer_source_ranges: access.load_balancer_source_ranges.clone(),
        load_balancer_class: access.load_balancer_class.clone(),
        external_traffic_policy: access
            .external_traffic_policy
            .map(|policy| policy.as_str().to_owned()),
        ..spec_with_selector(cluster, Some(pod), ports)
    };

    let mut service = service(cluster, names::external_service(&cluster.name, ordinal), spec);
    service.metadata.annotations = Some(annotations);
    service
}

/// Builds the Service that Prometheus scrapes. It is headless and exposes the HTTP port of all
/// nodes, including those that are not ready.
pub(crate) fn metrics_service(cluster: &ValidatedCluster, tls: TlsMode) -> Service {
    let mut service = headless_service(cluster, tls);
    service.metadata = metadata(cluster, names::metrics(&cluster.name));
    service.labels_mut().insert(names::LABEL_METRICS.to_owned(), "true".to_owned());
    service.spec.get_or_insert_default().ports = Some(vec![port("http", names::PORT_HTTP, tls)]);
    service
}

fn service(cluster: &ValidatedCluster, name: String, spec: ServiceSpec) -> Service {
    Service { metadata: metadata(cluster, name), spec: Some(spec), status: None }
}

/// Returns a spec that selects one of the cluster's pods, or all of them if `pod` is `None`.
fn spec_with_selector(
    cluster: &ValidatedCluster,
    pod: Option<String>,
    ports: Vec<ServicePort>,
) -> ServiceSpec {
    let mut selector = names::selector(&cluster.name);
    selector.extend(pod.map(|pod| (names::LABEL_POD_NAME.to_owned(), pod)));
    ServiceSpec { selector: Some(selector), ports: Some(ports), ..ServiceSpec::default() }
}

/// Returns a Service port that targets the container port with the same name.
///
/// A service mesh takes a port's protocol from `appProtocol`, or else from its name, and parses
/// `grpc` and `http` as plaintext. Every other port is therefore declared as `tcp`, which a mesh
/// forwards unchanged, and so is `grpc` once the operator connects to it with TLS. `https` would
/// make some load balancers probe the port with HTTP requests.
///
/// Some gateways reject a `tcp` port as the backend of an HTTPRoute, so `http` is declared only
/// when it no longer serves the console in plaintext.
fn port(name: &str, number: i32, tls: TlsMode) -> ServicePort {
    let is_plain_http = match name {
        "grpc" => tls == TlsMode::Off,
        "http" => tls != TlsMode::Required,
        _ => false,
    };
    ServicePort {
        app_protocol: (!is_plain_http).then(|| "tcp".to_owned()),
        name: Some(name.to_owned()),
        port: number,
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    }
}
