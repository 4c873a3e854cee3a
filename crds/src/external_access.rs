//! `spec.externalAccess`: an address for each node outside of Kubernetes.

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
    /// The type of the Services. `ClusterIP` is for a gateway that routes by TLS server name.
    #[serde(rename = "type")]
    pub type_: ServiceType,

    /// The host that nodes advertise, in which `{node}` stands for the name of the pod. The default
    /// is the address of the load balancer, or with `NodePort` that of the pod's machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200), regex(pattern = r"^([-a-z0-9.]|\{node\})+$"))]
    pub host: Option<String>,

    /// The port of the Services, which nodes advertise. The default is 6384.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<i32>,

    /// Annotations of the Services. In their values `{node}` stands for the name of the pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,

    /// The networks from which the load balancers accept clients; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_source_ranges: Option<Vec<String>>,

    /// The controller of the load balancer; that of the cloud by default. Kubernetes does not let
    /// it change while the type is `LoadBalancer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,

    /// With `Local`, nodes and NetworkPolicies see the addresses of clients from outside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
}

impl ExternalAccess {
    /// What stands for the name of the pod in the host and in annotations.
    pub const NODE_PLACEHOLDER: &str = "{node}";
}
