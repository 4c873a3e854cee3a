//! The nested types in a FlinCluster's spec.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::defaults::number;
use crate::quantity::Quantity;

/// The volume of each node.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("quantity(self.size).compareTo(quantity('1Gi')) >= 0")
        .message("storage.size must be at least 1Gi")
)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// The size of each node's volume, such as `10Gi`. At least `1Gi`. Volumes are expanded online
    /// if their StorageClass allows it, and never shrink.
    #[schemars(
        length(max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub size: String,

    /// The StorageClass of the volumes. Defaults to the Kubernetes cluster's default. Cannot be
    /// changed once the cluster has formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// What happens to the volumes when the FlinCluster is deleted. `Retain` keeps them and their
    /// data for `spec.adopt`, and `Delete` deletes them.
    #[serde(default)]
    pub retain: RetainPolicy,

    /// What happens to a node's volume after a scale-down has moved its data to other nodes and
    /// removed it. `Retain` keeps the volume, and `Delete` deletes it.
    #[serde(default)]
    pub on_scale_down: RetainPolicy,

    /// Annotations for the volume claims. They are added once a claim exists, and can be changed or
    /// removed at any time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// What happens to data when its owner is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RetainPolicy {
    /// The data is kept.
    #[default]
    Retain,
    /// The data is deleted.
    Delete,
}

/// Resource requests and limits of each node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    // Serialized even if empty, because an absent field gets the default while an empty one means
    // no requests.
    /// The resources reserved for the pod. If `memory` is unset, Kubernetes reserves the limit,
    /// which the node uses to size its caches.
    #[serde(default = "default_requests")]
    pub requests: BTreeMap<String, Quantity>,

    /// The resource limits of the pod.
    #[serde(default = "default_limits")]
    pub limits: BTreeMap<String, Quantity>,
}

impl Default for Resources {
    fn default() -> Self {
        Self { requests: default_requests(), limits: default_limits() }
    }
}

fn default_requests() -> BTreeMap<String, Quantity> {
    [("cpu".to_owned(), Quantity::from("100m"))].into()
}

fn default_limits() -> BTreeMap<String, Quantity> {
    [("memory".to_owned(), Quantity::from("1Gi"))].into()
}

/// The Service for clients.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.nodePorts) || self.type != 'ClusterIP'")
        .message("service.nodePorts needs service.type NodePort or LoadBalancer"),
    validation = Rule::new("!has(self.externalTrafficPolicy) || self.type != 'ClusterIP'")
        .message("service.externalTrafficPolicy needs service.type NodePort or LoadBalancer"),
    validation = Rule::new("self.type == 'LoadBalancer' || (!has(self.loadBalancerSourceRanges) && \
        !has(self.loadBalancerClass))")
        .message("service.loadBalancerSourceRanges and service.loadBalancerClass need service.type \
                  LoadBalancer")
)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    /// How the Service is exposed: inside the Kubernetes cluster, on a port of every host, or
    /// through a load balancer. The last two need `tls.mode`.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,

    /// The ports on every host. Kubernetes picks any that are unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_ports: Option<NodePorts>,

    /// Annotations for the Service, used by load balancer controllers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,

    /// The networks from which the load balancer accepts clients. Defaults to all.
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

    /// Whether the Service gets both IPv4 and IPv6 addresses, if Kubernetes supports both.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dual_stack: bool,

    /// Whether to also create a ClusterIP Service `<name>-leader` that routes to the node leading
    /// the most partitions. Its clients avoid request forwarding.
    #[serde(default)]
    pub leader: bool,
}

/// The type of a Service.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster only.
    #[default]
    ClusterIP,
    /// Also reachable on a port of every host.
    NodePort,
    /// Also reachable through a load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// Returns the value for a Service's `spec.type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// How a Service routes clients from outside Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// Through any host, which hides the client's address.
    Cluster,
    /// Only through hosts that run a node.
    Local,
}

impl TrafficPolicy {
    /// Returns the value for a Service's `spec.externalTrafficPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Local => "Local",
        }
    }
}

/// The ports on every host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodePorts {
    /// The Redis protocol port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub resp: Option<i32>,

    /// The gRPC port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub grpc: Option<i32>,
}

/// The Secret that holds the passwords.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// The name of a Secret in the same namespace with the keys `client-password` and
    /// `peer-secret`. The operator only reads it. Cannot be changed.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "auth.secretName is fixed when the cluster is created"
    ))]
    pub secret_name: String,
}

/// Annotations for each of the Secrets that the operator generates for a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretAnnotations {
    /// Annotations for `<name>-auth`, which holds the client password and the peer secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub auth: BTreeMap<String, String>,

    /// Annotations for `<name>-ca`, which holds the CA certificates that clients trust.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ca: BTreeMap<String, String>,

    /// Annotations for `<name>-metrics`, which holds the credentials for Prometheus.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, String>,

    /// Annotations for `<name>-internal`, which holds the operator's password and the private keys.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub internal: BTreeMap<String, String>,
}

impl SecretAnnotations {
    /// Returns whether no Secret has annotations.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How replicas are moved between nodes.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Whether new moves are paused. Moves in progress still finish, and a change to `replicas`
    /// waits.
    #[serde(default)]
    pub paused: bool,

    /// The maximum number of concurrent replica moves in the cluster.
    #[serde(default = "number::<DEFAULT_MAX_MOVES>")]
    #[schemars(range(min = 1, max = 64))]
    pub max_moves: i32,

    /// The maximum rate at which a node sends replicas, in bytes per second, such as `50Mi`. At
    /// least `64Ki`. By default, moves run as fast as possible without slowing down clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|k|M|G|T)?$"))]
    #[x_kube(validation = Rule::new("quantity(self).compareTo(quantity('64Ki')) >= 0").message(
        "rebalance.bytesPerSecond must be at least 64Ki; leave it out for no limit"
    ))]
    pub bytes_per_second: Option<String>,

    /// The seconds without a heartbeat after which a node's replicas are rebuilt on other nodes,
    /// space permitting, or 0 for never.
    #[serde(default = "number::<DEFAULT_REPLACE_AFTER_SECONDS>")]
    #[schemars(range(min = 0, max = 31536000))]
    pub replace_after_seconds: i32,
}

impl Default for Rebalance {
    fn default() -> Self {
        Self {
            paused: false,
            max_moves: DEFAULT_MAX_MOVES,
            bytes_per_second: None,
            replace_after_seconds: DEFAULT_REPLACE_AFTER_SECONDS,
        }
    }
}

const DEFAULT_MAX_MOVES: i32 = 4;

const DEFAULT_REPLACE_AFTER_SECONDS: i32 = 600;

/// When a node upgrade is finalized. Until then, you can roll back to the previous version.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// The delay in seconds before an upgrade is finalized, counted from when all nodes are healthy
    /// on the new version, or 0 for never. After finalization, the previous version no longer
    /// starts.
    #[serde(default = "number::<DEFAULT_FINALIZE_AFTER_SECONDS>")]
    #[schemars(range(min = 0, max = 31536000))]
    pub finalize_after_seconds: i32,

    /// Finalizes the upgrade to this version, such as `0.6.0`, as soon as all nodes run it and are
    /// healthy. Has no effect on upgrades to other versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(
        validation = Rule::new(
            "self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[-.0-9A-Za-z]+)?$')"
        ).message(
            "upgrade.finalizeVersion must be a version such as 0.6.0"
        )
    )]
    pub finalize_version: Option<String>,
}

impl Default for Upgrade {
    fn default() -> Self {
        Self { finalize_after_seconds: DEFAULT_FINALIZE_AFTER_SECONDS, finalize_version: None }
    }
}

const DEFAULT_FINALIZE_AFTER_SECONDS: i32 = 86_400;

/// Constraints on where pods run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Labels that a Kubernetes node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,

    /// Taints that the pods tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,

    /// The PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// The names of the Secrets for pulling the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<String>,
}

impl Scheduling {
    /// Returns whether there are no constraints.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A strategic merge patch for the pod template. The operator validates it, because the pod schema
/// would make the CRD too large for `kubectl apply`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodTemplate(pub serde_json::Value);

impl JsonSchema for PodTemplate {
    fn schema_name() -> Cow<'static, str> {
        "PodTemplate".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
    }
}

/// Maintenance on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Maintenance {
    /// The node's pod name. The node leads no partitions, gets no new clients, can be evicted, and
    /// is not replaced while it is down.
    #[schemars(length(min = 1, max = 63))]
    pub node: String,
}
