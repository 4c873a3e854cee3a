//! `spec.externalAccess`, which gives each node an address that is reachable from outside
//! Kubernetes.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{ServiceType, TrafficPolicy};

/// A Service for each node, whose address the node advertises to Redis Cluster clients.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("self.type == 'NodePort' || (has(self.host) ? \
        self.host.contains('{node}') : self.type == 'LoadBalancer')")
        .message("externalAccess.host must contain {node}, so that each node has an address of its \
                  own"),
    validation = Rule::new("self.type != 'NodePort' || !has(self.port)")
        .message("externalAccess.port cannot be set with the type NodePort: Kubernetes chooses a \
                  port for each node"),
    validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerSourceRanges)")
        .message("externalAccess.loadBalancerSourceRanges needs the type LoadBalancer"),
    validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerClass)")
        .message("externalAccess.loadBalancerClass needs the type LoadBalancer"),
    validation = Rule::new("self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)")
        .message("externalAccess.externalTrafficPolicy needs the type NodePort or LoadBalancer")
)]
#[serde(rename_all = "camelCase")]
pub struct ExternalAccess {
    /// The type of the Services. `ClusterIP` is for a gateway that routes by TLS server name. The
    /// other types need `tls.mode`.
    #[serde(rename = "type")]
    pub type_: ServiceType,

    /// The host that nodes advertise, with `{node}` replaced by the pod name. Defaults to the load
    /// balancer's address, or with `NodePort` to the address of the pod's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200), regex(pattern = r"^([-a-z0-9.]|\{node\})+$"))]
    pub host: Option<String>,

    /// The Service port that nodes advertise. Defaults to 6384.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<i32>,

    /// Annotations for the Services. `{node}` in a value is replaced by the pod name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,

    /// The networks from which the load balancers accept clients. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_source_ranges: Option<Vec<String>>,

    /// The load balancer controller, by default the cloud provider's. Kubernetes forbids changing
    /// it while the type is `LoadBalancer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,

    /// With `Local`, nodes and NetworkPolicies see the real addresses of external clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
}

impl ExternalAccess {
    /// The placeholder for the pod name in the host and in annotations.
    pub const NODE_PLACEHOLDER: &str = "{node}";
}
