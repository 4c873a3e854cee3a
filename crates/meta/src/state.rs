//! The state of the cluster: members, placement, running moves, settings and users.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::keys::EngineKey;
use flin_storage::engine::{EngineError, Reader};
use flin_storage::ids::{ClusterId, FeatureLevel, GroupId, LogIndex, NodeId, ReplicaId, Term};
use serde::{Deserialize, Serialize};

/// The state of the cluster at one revision: everything except the data of clients.
///
/// Every replica stores it whole, so an older version drops the fields that it does not know. A new field is left out of the
/// JSON until a change of its [feature level](flin_storage::feature_level) sets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterState {
    /// The id of the cluster.
    pub cluster_id: ClusterId,
    /// The number of partitions, which never changes.
    pub partitions: u16,
    /// How many replicas each group has.
    pub replication_factor: u8,
    /// Whether the bootstrap is done and clients are served.
    pub formed: bool,
    /// Grows by one with each change.
    pub revision: u64,
    /// The nodes of the cluster.
    pub members: BTreeMap<NodeId, Member>,
    /// The id of the next node to join.
    pub next_node_id: NodeId,
    /// The id of the next replica to be placed.
    pub next_replica_id: ReplicaId,
    /// For each partition its replicas, the preferred leader first.
    pub placement: Vec<Vec<Placement>>,
    /// The replicas of the meta group.
    pub meta: Vec<Placement>,
    /// The first replica id that is not from the genesis. A replica with a smaller id can begin with the
    /// configuration of the genesis, a later one begins empty and waits for a snapshot.
    pub first_later_replica: ReplicaId,
    /// The groups that were recreated after the loss of all their replicas, with the first replica of each.
    #[serde(default)]
    pub begun_anew: BTreeMap<GroupId, ReplicaId>,
    /// The position of each group's log at which its leader has last reported its placement.
    #[serde(default)]
    pub known: BTreeMap<GroupId, Position>,
    /// The running moves, at most one per group. `placement` and `meta` do not include them.
    pub jobs: BTreeMap<GroupId, Job>,
    /// The id of the next job.
    pub next_job_id: u64,
    /// How replicas are moved.
    pub rebalance: RebalanceSettings,
    /// What was moved since the cluster began.
    pub moved: Moved,
    /// The feature level in force.
    pub feature_level: FeatureLevel,
    /// The users, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, StoredUser>,
}

/// The most bytes of the names and rules of all users: every change sends the whole state to every node.
pub const USERS_BYTES_MAX: usize = 512 << 10;

/// A user. The state machine does not interpret its rules, so replicas agree even if their versions know different commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredUser {
    /// Its ACL rules, with hashes in place of passwords.
    pub rules: Vec<String>,
    /// Who manages it, such as a FlinUser; empty if nobody does.
    pub managed_by: String,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its name, for example that of its pod.
    pub name: String,
    /// Where other nodes reach it, `host:port`.
    pub peer_address: String,
    /// Where clients that route themselves reach it, `host:port`.
    pub client_address: String,
    /// Its failure zone; empty if unknown.
    pub zone: String,
    /// What it joined with; empty for a first member.
    pub nonce: String,
    /// Its state.
    pub state: MemberState,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberState {
    /// It holds replicas and serves.
    #[default]
    Serving,
    /// Its replicas are being moved to other members on request.
    Draining,
    /// It has been unreachable for too long. Its replicas are being replaced, until it comes back.
    Lost,
    /// It never comes back: another node with an empty disk took its name, or its loss was accepted.
    Replaced,
}

/// A move of one replica of one group, until the group's configuration says that it is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    /// Its id, which is never reused.
    pub id: u64,
    /// The replica to be added; none when the group has too many.
    pub add: Option<Placement>,
    /// The replica to be removed; none when the group has too few.
    pub remove: Option<Placement>,
    /// Whether it is to be undone, if it is not done yet.
    pub undo: bool,
}

/// The greatest allowed value of [`RebalanceSettings::max_moves`].
pub const MOVES_MAX: u32 = 64;

/// How replicas are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceSettings {
    /// Whether no new moves begin.
    pub paused: bool,
    /// Moves at a time in the whole cluster, 1 to 64.
    pub max_moves: u32,
    /// The most bytes per second that one node sends for moves; 0: no limit.
    pub bytes_per_second: u64,
    /// After how many seconds an unreachable node is replaced; 0: never.
    pub replace_after_seconds: u64,
}

impl Default for RebalanceSettings {
    fn default() -> Self {
        RebalanceSettings {
            paused: false,
            max_moves: 4,
            bytes_per_second: 0,
            replace_after_seconds: 600,
        }
    }
}

/// What was moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Moved {
    /// Replicas added by moves that are done.
    pub replicas: u64,
    /// Their live data, estimated at the end of each move.
    pub bytes: u64,
}

/// A replica and the node that holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The replica; ids are never reused.
    pub replica: ReplicaId,
    /// Where it lives.
    pub node: NodeId,
}

/// The position in a group's log at which its leader has reported something.
///
/// Reports can arrive out of order. Of two, the one with the later position is right.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The leader's term.
    pub term: Term,
    /// The last entry that the leader had applied.
    pub index: LogIndex,
}

impl ClusterState {
    /// What `reader` holds of the cluster; `None` before it has begun.
    ///
    /// # Errors
    /// Those of the reader, and a state that this build cannot read.
    pub fn load(reader: &dyn Reader) -> flin_storage::engine::Result<Option<ClusterState>> {
        let Some(bytes) = reader.get(&ClusterState::key())? else { return Ok(None) };
        let state = ClusterState::from_json(&bytes)
            .map_err(|error| EngineError::new("read the cluster's state", error))?;
        Ok(Some(state))
    }

    /// The engine key of the state.
    pub fn key() -> Bytes {
        EngineKey::Cluster.to_bytes(GroupId::META)
    }

    /// The persisted form, which also goes from node to node.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings, numbers and lists are always JSON")
    }

    /// The inverse of [`ClusterState::to_json`].
    ///
    /// # Errors
    /// Those of the JSON.
    pub fn from_json(json: &[u8]) -> Result<ClusterState, serde_json::Error> {
        serde_json::from_slice(json)
    }
}
