//! The status of a FlinCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{Demotion, StandbyStatus, TransferStatus};
use crate::tls::TlsStatus;

/// The observed state of a cluster. It does not change while the cluster does not.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinClusterStatus {
    /// The generation of the spec that the status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The state of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,

    /// The number of ready and of desired nodes, for example `3/3`.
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

    /// The version of the nodes; the lowest one while they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// The conditions Ready, Available, Progressing, Degraded and Rebalancing. NodesBlocked and
    /// Stalled exist only while they are true.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,

    /// The bootstrap of the cluster. It is written before any object is created. If it is lost, it
    /// is recovered from the bootstrap ConfigMap or the volume claims.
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

    /// The key families of the cluster, from feature level 5 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub key_families: Option<Vec<String>>,

    /// The progress of a change of the number of nodes or replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<ScaleStatus>,

    /// The progress of a rollout: the restart of nodes after a change of image, resources, settings
    /// or scheduling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,

    /// The feature level of the cluster, and an upgrade that is not final yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,

    /// TLS; absent if it was never switched on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,

    /// The volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,

    /// The node that is in maintenance, recorded before it is taken out of service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_in_maintenance: Option<String>,

    /// When hibernation ended, while the nodes are still starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waking_since: Option<Time>,

    /// The state of `spec.bootstrap.restoreFrom`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<TransferStatus>,

    /// The state of `spec.standby`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyStatus>,

    /// How far `spec.demoted` has taken effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub demotion: Option<Demotion>,

    /// The last spec that the operator and Kubernetes accepted, as JSON. The cluster runs with it
    /// while the current one is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_valid_spec: Option<String>,
}

/// The volumes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageStatus {
    /// The size that all volumes have reached. `spec.storage.size` can be set back to it.
    #[schemars(length(max = 32))]
    pub size: String,
}

/// The state of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// No object was created; the condition Available says why.
    Pending,
    /// Volumes of an earlier cluster exist, and the spec does not adopt them.
    FoundExistingData,
    /// The first nodes start and form the cluster.
    Forming,
    /// A backup is restored, and no clients are served; `status.restore` has the progress.
    Restoring,
    /// The cluster follows another one, and serves no clients; `status.standby` says how far it is.
    Standby,
    /// The cluster serves no clients because of `spec.demoted`.
    Demoted,
    /// Every partition has a leader and all its replicas.
    Running,
    /// Nodes or replicas are added or removed while clients are served; `status.scale` has the
    /// progress.
    Scaling,
    /// Nodes are restarted one at a time while clients are served; `status.rollout` has the
    /// progress.
    RollingOut,
    /// Every partition has a leader, but a node, replica or Secret is missing.
    Degraded,
    /// Some partitions have no leader, or no node responds.
    Unavailable,
    /// No volume has the data of this cluster.
    DataLost,
    /// The pods are stopped by `spec.hibernated`, or start again after it.
    Hibernated,
}

/// The bootstrap of a cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// The id of the cluster, a random UUID.
    pub cluster_id: String,

    /// The state of the bootstrap.
    pub phase: BootstrapPhase,

    /// The number of partitions.
    pub partitions: i32,

    /// The first number of replicas of each partition.
    pub replication_factor: i32,

    /// The first nodes, by name.
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<BootstrapMember>,

    /// The id of an earlier attempt with more nodes, which never served clients. Its StatefulSet
    /// and volume claims are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned_cluster_id: Option<String>,
}

/// The state of a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BootstrapPhase {
    /// Nodes with an empty disk take part in forming the cluster.
    Forming,
    /// The cluster is formed. A node with an empty disk joins it as a new member.
    Formed,
}

/// One of the first nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapMember {
    /// The pod's name.
    pub name: String,

    /// Its id in the cluster.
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

    /// Its id in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<i64>,

    /// Whether its pod is ready, and so serves clients.
    #[serde(default)]
    pub ready: bool,

    /// Whether the other nodes get heartbeats from it.
    #[serde(default)]
    pub alive: bool,

    /// The number of its replicas.
    #[serde(default)]
    pub replicas: i32,

    /// The number of partitions that it leads.
    #[serde(default)]
    pub leaders: i32,

    /// Its address by `spec.externalAccess`, as `host:port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_address: Option<String>,

    /// Why it is not healthy, or leaves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The progress of a change of the number of nodes or replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScaleStatus {
    /// The current phase.
    pub phase: ScalePhase,

    /// The number of nodes before the change; absent if no change is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<i32>,

    /// The number of nodes after the change; absent if no change is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<i32>,

    /// Nodes that start for the first time, by name. They do not count as missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joining: Vec<String>,

    /// The number of replicas left to move; in the phase Draining, the number on the leaving nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_left: Option<i64>,

    /// The estimated size of their live data in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_left: Option<i64>,

    /// What the change waits for, or why it has not started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The phases of a change of the number of nodes. A scale-up has Joining and Rebalancing. A
/// scale-down has Draining, Removing and Shrinking, and Rebalancing if the remaining nodes are not
/// balanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ScalePhase {
    /// No change is in progress.
    #[default]
    Idle,
    /// New nodes start and join.
    Joining,
    /// Replicas and leaderships move until the nodes are balanced.
    Rebalancing,
    /// Replicas move from the leaving nodes to the remaining ones.
    Draining,
    /// The drained nodes are removed from the cluster.
    Removing,
    /// Their pods are deleted.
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

    /// The step of its restart, recorded before the step starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<RolloutStep>,

    /// What the rollout waits for, or why it is blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The phase of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RolloutPhase {
    /// Every pod is up to date.
    #[default]
    Idle,
    /// Nodes are restarted one at a time.
    Rolling,
    /// A restarted node does not become ready. No other one is restarted until it does, or the spec
    /// is changed.
    Blocked,
}

/// The steps of the restart of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RolloutStep {
    /// Its node hands its leaderships over.
    HandingOver,
    /// The pod was deleted, and a new one starts.
    Restarting,
}

/// The feature level of the cluster, and an upgrade that is not final yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeStatus {
    /// The feature level of the cluster: what its nodes may write. It rises when an upgrade is
    /// finalized, and never falls.
    pub feature_level: i32,

    /// The oldest version of Flin that can read the data of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_version: Option<String>,

    /// The versions of the nodes while they differ, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<String>,

    /// The version that all nodes run, if the upgrade to it is not final yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_version: Option<String>,

    /// When all nodes ran this version and were healthy for the first time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgraded_at: Option<Time>,

    /// When the upgrade is finalized; absent if only `spec.upgrade.finalizeVersion` does it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalize_at: Option<Time>,

    /// How to go back to the previous version, or what the upgrade waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The numbers of partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartitionsStatus {
    /// All partitions.
    pub total: i32,

    /// Partitions with fewer live and caught-up replicas than they should have.
    pub under_replicated: i32,

    /// Partitions without a leader.
    pub leaderless: i32,
}

/// The Raft groups that own the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RaftGroupsStatus {
    /// Their number.
    pub count: i32,

    /// Why the nodes hold the data unevenly, or why keys that are used together are in several
    /// groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uneven: Option<String>,

    /// The cause of `uneven`: TooFewRaftGroups, KeysUsedTogether, SplitForSpace or SplitForLoad.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uneven_reason: Option<String>,

    /// What the last scale-up has achieved, or why it could not help and what would.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_scale_up: Option<String>,

    /// What would make the cluster faster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}
