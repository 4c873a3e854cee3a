//! The parts of a FlinCluster's spec.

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
    /// The size of each node's volume, for example `10Gi`; at least `1Gi`. Volumes grow while
    /// clients are served if their StorageClass allows it. They never shrink.
    #[schemars(
        length(max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub size: String,

    /// The StorageClass of the volumes. The default is that of the Kubernetes cluster. It cannot be
    /// changed once the cluster is formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// What happens to the volumes when the FlinCluster is deleted: `Retain` keeps them with their
    /// data, for `spec.adopt`; `Delete` deletes them.
    #[serde(default)]
    pub retain: RetainPolicy,

    /// What happens to the volume of a node that a scale-down removes, after its data has moved to
    /// other nodes: `Retain` keeps it, `Delete` deletes it.
    #[serde(default)]
    pub on_scale_down: RetainPolicy,
}

/// What happens to data when its owner is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RetainPolicy {
    /// It is kept.
    #[default]
    Retain,
    /// It is deleted.
    Delete,
}

/// Resource requests and limits of each node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    // Serialized even if empty: an absent field gets the default, and an empty one means no
    // requests.
    /// The resources that are reserved for the pod. Without `memory`, Kubernetes reserves the
    /// limit, by which the node sizes its caches.
    #[serde(default = "default_requests")]
    pub requests: BTreeMap<String, Quantity>,

    /// The resources that the pod cannot exceed.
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
    /// The type: reachable inside the Kubernetes cluster, on a port of every machine, or through a
    /// load balancer.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,

    /// Ports on every machine. Kubernetes chooses those without a value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_ports: Option<NodePorts>,

    /// Annotations of the Service, for load balancer controllers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,

    /// The networks from which the load balancer accepts clients; all by default.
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

    /// Whether the Service has addresses of both IP families, where Kubernetes has both.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dual_stack: bool,

    /// Whether there is also a ClusterIP Service `<name>-leader`, which leads to the node that
    /// leads most partitions. Its clients save the forwarding of their requests.
    #[serde(default)]
    pub leader: bool,
}

/// The type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster only.
    #[default]
    ClusterIP,
    /// Also reachable on a port of every machine.
    NodePort,
    /// Also reachable through a load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// The value of `spec.type` in a Service.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// How a Service routes clients from outside of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// Through any machine, which hides the address of the client.
    Cluster,
    /// Only through machines with a node.
    Local,
}

impl TrafficPolicy {
    /// The value of `spec.externalTrafficPolicy` in a Service.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Local => "Local",
        }
    }
}

/// Ports on every machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodePorts {
    /// For the Redis protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub resp: Option<i32>,

    /// For gRPC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub grpc: Option<i32>,
}

/// The Secret with the passwords.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// The name of a Secret in the same namespace with the keys `client-password` and
    /// `peer-secret`. The operator reads it and never writes it. It cannot be changed.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("auth.secretName is fixed when the cluster is created"))]
    pub secret_name: String,
}

/// How replicas are moved between nodes.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Whether no new move starts. Moves in progress are finished, and a change of `replicas`
    /// waits.
    #[serde(default)]
    pub paused: bool,

    /// The number of replicas that are moved at the same time in the whole cluster.
    #[serde(default = "number::<DEFAULT_MAX_MOVES>")]
    #[schemars(range(min = 1, max = 64))]
    pub max_moves: i32,

    /// The highest rate at which a node sends replicas, in bytes per second, for example `50Mi`; at
    /// least `64Ki`. By default moves go as fast as they can without slowing down clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|k|M|G|T)?$"))]
    #[x_kube(validation = Rule::new("quantity(self).compareTo(quantity('64Ki')) >= 0").message("rebalance.bytesPerSecond must be at least 64Ki; leave it out for no limit"))]
    pub bytes_per_second: Option<String>,

    /// After how many seconds without a heartbeat the replicas of a node are created anew on other
    /// nodes, if there is space; 0 for never.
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

/// When an upgrade of the nodes is finalized. Until then the previous version can be used again.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// After how many seconds an upgrade is finalized, counted from when all nodes run the new
    /// version and are healthy; 0 for never. After that, nodes of the previous version do not start
    /// any more.
    #[serde(default = "number::<DEFAULT_FINALIZE_AFTER_SECONDS>")]
    #[schemars(range(min = 0, max = 31536000))]
    pub finalize_after_seconds: i32,

    /// Finalize the upgrade to this version, for example `0.2.0`, as soon as all nodes run it and
    /// are healthy. It has no effect on upgrades to other versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[-.0-9A-Za-z]+)?$')").message("upgrade.finalizeVersion must be a version such as 0.2.0"))]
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
    /// Labels that a machine must have.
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

    /// The names of Secrets to pull the image with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<String>,
}

impl Scheduling {
    /// Whether there are no constraints.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A strategic merge patch of the pod template. The operator checks it: the schema of a pod would
/// make the CustomResourceDefinition too large for `kubectl apply`.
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

/// The maintenance of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Maintenance {
    /// The name of its pod. The node leads no partition, gets no new clients, can be evicted, and
    /// is not replaced while it is down.
    #[schemars(length(min = 1, max = 63))]
    pub node: String,
}
