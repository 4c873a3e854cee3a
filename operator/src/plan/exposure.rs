//! Decides what may be reachable from outside Kubernetes. The default TLS mode accepts plaintext
//! from clients, so the user must choose a mode before a Service is exposed.
//!
//! The operator checks this rather than the schema, because only the operator can tell a new
//! Service from one that exists, for example after a restore of Kubernetes objects.

use flin_crds::{FlinCluster, FlinClusterSpec, ServiceType, names};
use k8s_openapi::api::core::v1::Service;

use crate::observe::Observed;
use crate::rejection::Rejection;
use crate::validate::ValidatedCluster;

/// Rejects a spec without a TLS mode if it exposes a Service further than before.
pub fn check(
    object: &FlinCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<Rejection> {
    let wanted = cluster.spec.service.type_;
    let wanted_per_node = per_node_type(&cluster.spec);
    if cluster.spec.tls.is_some() || wanted.max(wanted_per_node) == ServiceType::ClusterIP {
        return None;
    }

    let mut existing = observed.client_service.as_ref().map(type_of).unwrap_or_default();
    let mut existing_per_node =
        observed.external_services.values().map(type_of).max().unwrap_or_default();

    // A Service that someone has deleted is recreated.
    let recorded = object.status.as_ref().and_then(|status| status.last_valid_spec.as_ref());
    if let Some(recorded) = recorded
        && let Ok(earlier) = serde_json::from_str::<FlinClusterSpec>(recorded)
    {
        existing = existing.max(earlier.service.type_);
        existing_per_node = existing_per_node.max(per_node_type(&earlier));
    }

    let (field, type_) = if wanted > existing {
        ("service.type", wanted)
    } else if wanted_per_node > existing_per_node {
        ("externalAccess.type", wanted_per_node)
    } else {
        return None;
    };
    Some(Rejection::InvalidSpec(format!(
        "{field} {} is reachable from outside Kubernetes, so it needs tls.mode: set it to \
         Required, or to Internal if clients may connect without encryption",
        type_.as_str()
    )))
}

/// Returns whether the client Service includes the HTTP port. That port serves metrics without a
/// password unless `http_auth` is set, so it is never added to a Service that is reachable from
/// outside Kubernetes. The metrics Service has the port instead.
pub(super) fn exposes_http(
    cluster: &ValidatedCluster,
    observed: &Observed,
    http_auth: bool,
) -> bool {
    if http_auth {
        return false;
    }

    let wanted = cluster.spec.service.type_;
    if wanted == ServiceType::ClusterIP {
        return true;
    }

    let Some(service) = &observed.client_service else { return false };
    let mut ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    type_of(service) >= wanted && ports.any(|port| port.port == names::PORT_HTTP)
}

fn per_node_type(spec: &FlinClusterSpec) -> ServiceType {
    spec.external_access.as_ref().map(|access| access.type_).unwrap_or_default()
}

fn type_of(service: &Service) -> ServiceType {
    match service.spec.as_ref().and_then(|spec| spec.type_.as_deref()) {
        Some("LoadBalancer") => ServiceType::LoadBalancer,
        Some("NodePort") => ServiceType::NodePort,
        _ => ServiceType::ClusterIP,
    }
}
