//! The state of the cluster: members, placement, running moves and hand-overs, settings and users.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::keys::CLUSTER_KEY;
use flin_data::partitioner::KeyFamilies;
use flin_storage::engine::{EngineError, Reader};
use flin_storage::ids::{
    ClusterId, FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term,
};
use serde::{Deserialize, Serialize};

use crate::groups::{DataGroups, FIRST_LATER_GROUP, Placement, is_default};
use crate::partition_ranges;
use crate::workload::{ScaleUp, Workload};

/// The state of the cluster at one revision: everything except the data of clients.
///
/// Every replica stores it whole, so an older version drops the fields that it does not know. A new
/// field is left out of the JSON until a change of its [feature level](flin_storage::feature_level)
/// sets it.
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
    /// The groups that hold data, with their replicas and partitions.
    pub placement: DataGroups,
    /// The replicas of the meta group.
    pub meta: Vec<Placement>,
    /// The first replica id that is not from the genesis. A replica with a smaller id can begin
    /// with the configuration of the genesis, a later one begins empty and waits for a snapshot.
    pub first_later_replica: ReplicaId,
    /// The groups that were recreated below feature level 3 after the loss of all their replicas,
    /// with the first replica of each.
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
    /// The id of the next group to be created.
    #[serde(default = "first_group_id", skip_serializing_if = "is_first_group_id")]
    pub next_group_id: GroupId,
    /// The open hand-overs. A group takes part in at most one, and has no job meanwhile.
    #[serde(default, skip_serializing_if = "is_default")]
    pub handovers: BTreeMap<HandoverId, Handover>,
    /// The id of the next hand-over, from 1 on.
    #[serde(default = "first_handover_id", skip_serializing_if = "is_first_handover_id")]
    pub next_handover_id: HandoverId,
    /// The fixed number of groups that hold data; `None`: the number follows the nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub raft_groups: Option<u16>,
    /// The hand-overs that have ended since the cluster began.
    #[serde(default, skip_serializing_if = "is_default")]
    pub regrouped: Regrouped,
    /// The id under which an independent copy stores its backups, in place of `cluster_id`. With
    /// the id of its original, it would continue the original's archive and prune its backups.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup_id: Option<ClusterId>,
    /// The patterns of keys that share a partition. They never change while the cluster has keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key_families: KeyFamilies,
    /// Whether an empty standby has changed `key_families`, and some member may not know that yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_unconfirmed_families: bool,
    /// What the planner knows about the workload.
    #[serde(default, skip_serializing_if = "is_default")]
    pub workload: Workload,
    /// The cluster before its last scale-up; `None` after a scale-down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale_up: Option<ScaleUp>,
}

fn first_group_id() -> GroupId {
    FIRST_LATER_GROUP
}

fn is_first_group_id(id: &GroupId) -> bool {
    *id == first_group_id()
}

pub(super) fn first_handover_id() -> HandoverId {
    HandoverId(1)
}

fn is_first_handover_id(id: &HandoverId) -> bool {
    *id == first_handover_id()
}

/// How many group ids a forced recovery skips.
const SKIPPED_GROUP_IDS: u16 = 100;

/// How many hand-over ids a forced recovery skips.
const SKIPPED_HANDOVER_IDS: u64 = 1_000_000;

/// A hand-over of partitions between two groups on the same nodes, until their logs have decided
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The group that owns the partitions.
    pub source: GroupId,
    /// The group that is to get them.
    pub target: GroupId,
    /// The partitions, at least one.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
}

/// How many hand-overs have ended, by their results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Regrouped {
    /// Those that gave a new group its first partitions.
    pub splits: u64,
    /// Those that gave partitions to a group that had some.
    pub merges: u64,
    /// Those that left the partitions with their source.
    pub called_off: u64,
}

/// The most bytes of the names and rules of all users: every change sends the whole state to every
/// node.
pub const USERS_BYTES_MAX: usize = 512 << 10;

/// A user. The state machine does not interpret its rules, so replicas agree even if their versions
/// know different commands.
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
    /// It never comes back: another node with an empty disk took its name, or its loss was
    /// accepted.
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

/// New values for some of the [`RebalanceSettings`]; `None` leaves a setting as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RebalanceUpdate {
    /// See [`RebalanceSettings::paused`].
    pub paused: Option<bool>,
    /// See [`RebalanceSettings::max_moves`].
    pub max_moves: Option<u32>,
    /// See [`RebalanceSettings::bytes_per_second`].
    pub bytes_per_second: Option<u64>,
    /// See [`RebalanceSettings::replace_after_seconds`].
    pub replace_after_seconds: Option<u64>,
}

impl RebalanceUpdate {
    /// The settings after this update.
    pub(crate) fn applied_to(&self, now: RebalanceSettings) -> RebalanceSettings {
        RebalanceSettings {
            paused: self.paused.unwrap_or(now.paused),
            max_moves: self.max_moves.unwrap_or(now.max_moves),
            bytes_per_second: self.bytes_per_second.unwrap_or(now.bytes_per_second),
            replace_after_seconds: self.replace_after_seconds.unwrap_or(now.replace_after_seconds),
        }
    }
}

/// What was moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Moved {
    /// Replicas of partitions added by moves that are done; one of the meta group counts as one.
    pub replicas: u64,
    /// Their live data, estimated at the end of each move.
    pub bytes: u64,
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
        let unreadable = |error| EngineError::new("read the cluster's state", error);
        ClusterState::from_json(&bytes).map(Some).map_err(unreadable)
    }

    /// The replicas of a group, to change them; `None` for a group that does not exist.
    pub fn replicas_mut(&mut self, group: GroupId) -> Option<&mut Vec<Placement>> {
        match group {
            GroupId::META => Some(&mut self.meta),
            _ => self.placement.get_mut(group).map(|group| &mut group.replicas),
        }
    }

    /// Skips the ids of groups and hand-overs that entries lost in a forced recovery may have
    /// given. Skipped groups count as dissolved. Below feature level 3 there are no such ids, and
    /// nothing changes.
    pub fn skip_group_ids(&mut self) {
        if self.feature_level >= FeatureLevel::THIRD {
            self.next_group_id.0 = self.next_group_id.0.saturating_add(SKIPPED_GROUP_IDS);
            self.next_handover_id.0 += SKIPPED_HANDOVER_IDS;
        }
    }

    /// The engine key of the state.
    pub fn key() -> Bytes {
        Bytes::from_static(CLUSTER_KEY)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use crate::apply::tests::{begun, run};
    use crate::genesis::tests::genesis;

    /// A cluster of two partitions on one node, in the form of version 0.2.0.
    const RELEASED: &str = concat!(
        r#"{"clusterId":"00000000-0000-0000-0000-000000c0ffee","partitions":2,"replicationFactor":1,"#,
        r#""formed":true,"revision":1,"members":{"1":{"name":"n1","peerAddress":"n1:6383","#,
        r#""clientAddress":"n1:6384","zone":"","nonce":"","state":"serving"}},"nextNodeId":2,"#,
        r#""nextReplicaId":4,"placement":[[{"replica":2,"node":1}],[{"replica":3,"node":1}]],"#,
        r#""meta":[{"replica":1,"node":1}],"firstLaterReplica":4,"begunAnew":{},"known":{},"jobs":{},"#,
        r#""nextJobId":1,"rebalance":{"paused":false,"maxMoves":4,"bytesPerSecond":0,"#,
        r#""replaceAfterSeconds":600},"moved":{"replicas":0,"bytes":0},"featureLevel":2}"#,
    );

    fn at_level_3(partitions: u16, members: usize) -> ClusterState {
        let mut state = genesis(partitions, 3, &vec![""; members]).begin().unwrap();
        let prepared = state.members.keys().copied().collect();
        run(&mut state, Change::SetFeatureLevel { level: FeatureLevel::THIRD, prepared }).unwrap();
        state
    }

    #[test]
    fn below_level_3_the_json_is_that_of_the_last_release() {
        let mut state = ClusterState { feature_level: FeatureLevel::SECOND, ..begun(2, 1, 1) };
        state.skip_group_ids();
        assert_eq!(String::from_utf8(state.to_json()).unwrap(), RELEASED);
        assert_eq!(ClusterState::from_json(RELEASED.as_bytes()).unwrap(), state);
    }

    #[test]
    fn the_json_of_one_group_is_small_however_many_partitions_it_has() {
        assert!(at_level_3(1024, 3).to_json().len() < 1_200);
    }

    #[test]
    fn a_state_in_which_a_partition_has_two_groups_is_not_read() {
        let json = String::from_utf8(at_level_3(64, 4).to_json()).unwrap();
        assert!(ClusterState::from_json(json.replace("0-15", "0-16").as_bytes()).is_err());
    }

    #[test]
    fn a_recovery_skips_ids_of_groups_and_hand_overs() {
        let mut state = at_level_3(64, 3);
        state.skip_group_ids();
        assert_eq!((state.next_group_id.0, state.next_handover_id.0), (1126, 1_000_001));
    }
}
