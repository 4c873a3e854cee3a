//! The status of a FlinCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{Demotion, StandbyStatus, TransferStatus};
use crate::tls::{TlsMode, TlsStatus};

/// The observed state of a cluster. It only changes when the cluster does.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinClusterStatus {
    /// The spec generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The state of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,

    /// The number of ready and desired nodes, such as `3/3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,

    /// The number of nodes.
    #[serde(default)]
    pub replicas: i32,

    /// The number of ready nodes.
    #[serde(default)]
    pub ready_replicas: i32,

    /// The label selector of the pods, for autoscalers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// The nodes' version, or the lowest version if they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// The Ready, Available, Progressing, Degraded and Rebalancing conditions. NodesBlocked and
    /// Stalled are only present while true.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,

    /// The cluster's bootstrap record, written before any object is created. If the record is lost,
    /// it is recovered from the bootstrap ConfigMap or the volume claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// The nodes, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,

    /// The partitions, as the nodes last reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<PartitionsStatus>,

    /// The Raft groups, as the nodes last reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_groups: Option<RaftGroupsStatus>,

    /// The cluster's key families, at feature level 5 and above.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub key_families: Option<Vec<String>>,

    /// The progress of a change to the number of nodes or replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<ScaleStatus>,

    /// The progress of a rollout, which restarts nodes after the image, resources, settings or
    /// scheduling change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,

    /// The cluster's feature level, and any upgrade not yet finalized.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,

    /// The TLS state. Absent if the mode has always been `"Off"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,

    /// The volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,

    /// The node under maintenance, recorded before it is taken out of service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_in_maintenance: Option<String>,

    /// When hibernation ended. Only set while the nodes are starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waking_since: Option<Time>,

    /// The state of `spec.bootstrap.restoreFrom`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<TransferStatus>,

    /// The state of `spec.standby`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyStatus>,

    /// The progress of `spec.demoted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub demotion: Option<Demotion>,

    /// The last spec that the operator and Kubernetes accepted, as JSON. The cluster uses it while
    /// the current spec is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_valid_spec: Option<String>,
}

impl FlinClusterStatus {
    /// Returns the nodes' TLS mode.
    pub fn tls_mode(&self) -> TlsMode {
        self.tls.as_ref().map_or(TlsMode::Off, |tls| tls.mode)
    }
}

/// The volumes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageStatus {
    /// The size that all volumes have reached. `spec.storage.size` can be reverted to it.
    #[schemars(length(max = 32))]
    pub size: String,
}

/// The state of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// No objects have been created. The Available condition explains why.
    Pending,
    /// Volumes from an earlier cluster exist, and the spec does not adopt them.
    FoundExistingData,
    /// The initial nodes are starting and forming the cluster.
    Forming,
    /// A backup is being restored, and no clients are served. See `status.restore` for progress.
    Restoring,
    /// The cluster follows another cluster and serves no clients. See `status.standby` for
    /// progress.
    Standby,
    /// The cluster is demoted and serves no clients.
    Demoted,
    /// Every partition has a leader and all its replicas.
    Running,
    /// Nodes or replicas are being added or removed online. See `status.scale` for progress.
    Scaling,
    /// Nodes are being restarted one at a time while clients are served. See `status.rollout` for
    /// progress.
    RollingOut,
    /// Every partition has a leader, but a node, replica or Secret is missing.
    Degraded,
    /// Some partitions have no leader, or no node responds.
    Unavailable,
    /// No volume has this cluster's data.
    DataLost,
    /// The pods are stopped by `spec.hibernated`, or are starting after hibernation.
    Hibernated,
}

/// A cluster's bootstrap record.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// The cluster id, a random UUID.
    pub cluster_id: String,

    /// The state of the bootstrap.
    pub phase: BootstrapPhase,

    /// The number of partitions.
    pub partitions: i32,

    /// The initial number of replicas per partition.
    pub replication_factor: i32,

    /// The initial nodes, by name.
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<BootstrapMember>,

    /// The id of an earlier bootstrap attempt that had more nodes and never served clients. That
    /// attempt's StatefulSet and volume claims are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned_cluster_id: Option<String>,
}

/// The state of a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BootstrapPhase {
    /// Nodes with an empty disk take part in forming the cluster.
    Forming,
    /// The cluster has formed. A node with an empty disk joins it as a new member.
    Formed,
}

/// One of a cluster's initial nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapMember {
    /// The pod's name.
    pub name: String,

    /// The node's id.
    pub node_id: i64,

    /// The address for other nodes.
    pub peer_address: String,

    /// The address for Redis Cluster clients.
    pub client_address: String,
}

/// The state of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The pod's name.
    pub name: String,

    /// The node's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<i64>,

    /// Whether the pod is ready and serving clients.
    #[serde(default)]
    pub ready: bool,

    /// Whether other nodes receive its heartbeats.
    #[serde(default)]
    pub alive: bool,

    /// The node's replica count.
    #[serde(default)]
    pub replicas: i32,

    /// The number of partitions the node leads.
    #[serde(default)]
    pub leaders: i32,

    /// The node's `spec.externalAccess` address, as `host:port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_address: Option<String>,

    /// Why the node is unhealthy or leaving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The progress of a change to the number of nodes or replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScaleStatus {
    /// The current phase.
    pub phase: ScalePhase,

    /// The number of nodes before the change. Absent if no change is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<i32>,

    /// The number of nodes after the change. Absent if no change is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<i32>,

    /// The names of nodes starting for the first time. They do not count as missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joining: Vec<String>,

    /// The number of replicas left to move. In the Draining phase, this is the number of replicas
    /// on the departing nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_left: Option<i64>,

    /// The estimated live data left to move, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_left: Option<i64>,

    /// What the change is waiting for, or why it has not started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The phases of a change to the node count. A scale-up goes through Joining and Rebalancing. A
/// scale-down goes through Draining, Removing and Shrinking, then Rebalancing if the remaining
/// nodes are unbalanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ScalePhase {
    /// No change is in progress.
    #[default]
    Idle,
    /// New nodes are starting and joining.
    Joining,
    /// Replicas and leaderships are moving to balance the nodes.
    Rebalancing,
    /// Replicas are moving from departing nodes to the remaining nodes.
    Draining,
    /// The drained nodes are being removed from the cluster.
    Removing,
    /// The removed nodes' pods are being deleted.
    Shrinking,
}

/// The progress of a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// The current phase.
    pub phase: RolloutPhase,

    /// The number of up-to-date pods.
    #[serde(default)]
    pub updated: i32,

    /// The desired number of pods.
    #[serde(default)]
    pub total: i32,

    /// The pod that is being restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,

    /// The current restart step, recorded before it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<RolloutStep>,

    /// What the rollout is waiting for, or why it is blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The phase of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RolloutPhase {
    /// Every pod is up to date.
    #[default]
    Idle,
    /// Nodes are being restarted one at a time.
    Rolling,
    /// A restarted node is not becoming ready. No other node is restarted until it is ready or the
    /// spec changes.
    Blocked,
}

/// The steps of a pod restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RolloutStep {
    /// The node is transferring its leaderships.
    HandingOver,
    /// The pod was deleted, and a new one is starting.
    Restarting,
}

/// The cluster's feature level, and any upgrade not yet finalized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The cluster's feature level, which limits what nodes may write. It increases when an upgrade
    /// is finalized and never decreases.
    pub feature_level: i32,

    /// The oldest Flin version that can read the cluster's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_version: Option<String>,

    /// The nodes' versions if they differ, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<String>,

    /// The version that all nodes run, if its upgrade is not finalized yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_version: Option<String>,

    /// When all nodes were first healthy on this version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgraded_at: Option<Time>,

    /// When the upgrade will be finalized. Absent if that requires `spec.upgrade.finalizeVersion`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalize_at: Option<Time>,

    /// How to roll back to the previous version, or what the upgrade is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The partition counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartitionsStatus {
    /// All partitions.
    pub total: i32,

    /// Partitions with too few live, caught-up replicas.
    pub under_replicated: i32,

    /// Partitions without a leader.
    pub leaderless: i32,
}

/// The Raft groups that own the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RaftGroupsStatus {
    /// The number of groups.
    pub count: i32,

    /// Why data is spread unevenly over the nodes, or why keys that are used together span several
    /// groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uneven: Option<String>,

    /// The cause of `uneven`: TooFewRaftGroups, KeysUsedTogether, SplitForSpace or SplitForLoad.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uneven_reason: Option<String>,

    /// What the last scale-up achieved, or why it did not help and what would.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_scale_up: Option<String>,

    /// A suggestion for making the cluster faster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}
