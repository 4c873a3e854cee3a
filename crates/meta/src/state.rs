//! Defines the cluster state: members, placement, running moves and handovers, settings and users.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::keys::CLUSTER_KEY;
use flin_data::partitioner::KeyFamilies;
use flin_data::slot::PARTITIONS_MAX;
use flin_storage::engine::{EngineError, Reader};
use flin_storage::ids::{
    ClusterId, FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term,
};
use serde::{Deserialize, Serialize};

use crate::groups::{DataGroups, FIRST_POST_GENESIS_GROUP, Placement, is_default};
use crate::partition_ranges;
use crate::workload::{ScaleUp, Workload};

/// The state of the cluster at one revision, which covers everything except client data.
///
/// Every replica rewrites the state as a whole, so an older version would drop any fields that it
/// does not know. A new field is therefore omitted from the JSON until a change at its [feature
/// level](flin_storage::feature_level) sets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterState {
    /// The id of the cluster.
    pub cluster_id: ClusterId,
    /// A random number that tells this cluster from another one that was founded with the same id.
    /// It is 0 if the cluster was founded before feature level 6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub founding_nonce: u64,
    /// The number of partitions, which never changes.
    pub partitions: u16,
    /// The number of replicas per group.
    pub replication_factor: u8,
    /// Whether the bootstrap is complete and the cluster serves clients.
    pub formed: bool,
    /// The revision of the state, which each change increments by one.
    pub revision: u64,
    /// The nodes of the cluster.
    pub members: BTreeMap<NodeId, Member>,
    /// The id of the next node to join.
    pub next_node_id: NodeId,
    /// The id of the next replica to be placed.
    pub next_replica_id: ReplicaId,
    /// The groups that store data, with their replicas and partitions.
    pub placement: DataGroups,
    /// The replicas of the meta group.
    pub meta: Vec<Placement>,
    /// The first replica id after those that the genesis reserves for the meta group and for one
    /// group per partition. A replica with a lower id can start with the genesis configuration.
    pub first_later_replica: ReplicaId,
    /// The groups that were recreated below feature level 3 after losing all their replicas, each
    /// with its new first replica.
    #[serde(default)]
    pub begun_anew: BTreeMap<GroupId, ReplicaId>,
    /// The log position at which each group's leader last reported the group's placement.
    #[serde(default)]
    pub known: BTreeMap<GroupId, Position>,
    /// The running moves, at most one per group. `placement` and `meta` do not reflect them yet.
    pub jobs: BTreeMap<GroupId, MoveJob>,
    /// The id of the next job.
    pub next_job_id: u64,
    /// The settings for replica moves.
    pub rebalance: RebalanceSettings,
    /// The totals of all moves since the cluster was created.
    pub moved: MoveTotals,
    /// The cluster's current feature level.
    pub feature_level: FeatureLevel,
    /// The users, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, StoredUser>,
    /// The id of the next group to be created.
    #[serde(default = "first_group_id", skip_serializing_if = "is_first_group_id")]
    pub next_group_id: GroupId,
    /// The open handovers. A group takes part in at most one handover, and cannot have a move job
    /// at the same time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub handovers: BTreeMap<HandoverId, Handover>,
    /// The id of the next handover. Ids start at 1.
    #[serde(default = "first_handover_id", skip_serializing_if = "is_first_handover_id")]
    pub next_handover_id: HandoverId,
    /// The fixed number of data groups, or `None` if the number is derived from the nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub raft_groups: Option<u16>,
    /// The counts of handovers that have ended since the cluster was created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub regrouped: Regrouped,
    /// The id that an independent copy uses for its backups instead of `cluster_id`. If the copy
    /// used the original's id, it would append to the original's archive and prune the original's
    /// backups.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup_id: Option<ClusterId>,
    /// The key families, which are patterns that make matching keys share a partition. They never
    /// change while the cluster has keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key_families: KeyFamilies,
    /// Whether `key_families` was changed on an empty standby and some members may not have seen
    /// the change yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_unconfirmed_families: bool,
    /// The workload information that the planner uses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub workload: Workload,
    /// A summary of the cluster before its last scale-up, or `None` after a scale-down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale_up: Option<ScaleUp>,
}

fn first_group_id() -> GroupId {
    FIRST_POST_GENESIS_GROUP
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

/// The number of group ids that a forced recovery skips.
const SKIPPED_GROUP_IDS: u16 = 100;

/// The number of handover ids that a forced recovery skips.
const SKIPPED_HANDOVER_IDS: u64 = 1_000_000;

/// A handover of partitions between two groups on the same nodes. It stays open until the groups'
/// logs have decided its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The group that currently owns the partitions.
    pub source: GroupId,
    /// The group that will receive the partitions.
    pub target: GroupId,
    /// The partitions to hand over. There is at least one.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
}

/// The number of handovers that have ended, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Regrouped {
    /// The number of handovers that gave a new group its first partitions.
    pub splits: u64,
    /// The number of handovers that gave partitions to a group that already had some.
    pub merges: u64,
    /// The number of handovers that were aborted, leaving the partitions with their source.
    pub called_off: u64,
}

/// The maximum total size of all users' names and rules, in bytes. The limit exists because every
/// change sends the whole state to every node.
pub const USERS_BYTES_MAX: usize = 512 << 10;

/// A user as stored in the cluster state. The state machine does not interpret the user's rules, so
/// replicas agree even if their versions support different commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredUser {
    /// The user's ACL rules, with passwords replaced by hashes.
    pub rules: Vec<String>,
    /// The owner that manages the user, such as a FlinUser resource. Empty if the user is
    /// unmanaged.
    pub managed_by: String,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The member's name, such as its pod name.
    pub name: String,
    /// The `host:port` address that other nodes use to reach the member.
    pub peer_address: String,
    /// The `host:port` address that cluster-aware clients use to reach the member.
    pub client_address: String,
    /// The member's failure zone, or an empty string if the zone is unknown.
    pub zone: String,
    /// The nonce that the member joined with. Empty for an initial member.
    pub nonce: String,
    /// The member's lifecycle state.
    pub state: MemberState,
}

/// The lifecycle state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberState {
    /// The member hosts replicas and serves requests.
    #[default]
    Serving,
    /// The member was asked to drain, and its replicas are being moved to other members.
    Draining,
    /// The member has been unreachable for too long. Its replicas are being replaced until it comes
    /// back.
    Lost,
    /// The member will never come back, because a node with an empty disk took over its name or
    /// because its loss was accepted.
    Replaced,
}

/// A running move of one replica in one group. The job lasts until the group's configuration shows
/// that the move is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveJob {
    /// The job's id, which is never reused.
    pub id: u64,
    /// The replica to add, or `None` if the group has too many replicas.
    pub add: Option<Placement>,
    /// The replica to remove, or `None` if the group has too few replicas.
    pub remove: Option<Placement>,
    /// Whether to roll the move back, unless it has already completed.
    pub undo: bool,
}

/// The maximum allowed value of [`RebalanceSettings::max_moves`].
pub const MOVES_MAX: u32 = 64;

/// The settings for replica moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceSettings {
    /// Whether rebalancing is paused, which prevents new moves from starting.
    pub paused: bool,
    /// The maximum number of concurrent moves in the whole cluster, from 1 to 64.
    pub max_moves: u32,
    /// The maximum rate at which one node sends data for moves, in bytes per second. 0 means
    /// unlimited.
    pub bytes_per_second: u64,
    /// The number of seconds after which an unreachable node is replaced. 0 means never.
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

/// New values for some of the [`RebalanceSettings`]. `None` leaves a setting unchanged.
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
    /// Returns the settings that result from applying this update.
    pub(crate) fn applied_to(&self, current: RebalanceSettings) -> RebalanceSettings {
        RebalanceSettings {
            paused: self.paused.unwrap_or(current.paused),
            max_moves: self.max_moves.unwrap_or(current.max_moves),
            bytes_per_second: self.bytes_per_second.unwrap_or(current.bytes_per_second),
            replace_after_seconds: self
                .replace_after_seconds
                .unwrap_or(current.replace_after_seconds),
        }
    }
}

/// The totals of all completed moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveTotals {
    /// The number of partition replicas that completed moves have added. A replica of the meta
    /// group counts as one.
    pub replicas: u64,
    /// The size of these replicas' live data, as estimated at the end of each move.
    pub bytes: u64,
}

/// The position in a group's log at which its leader made a report.
///
/// Reports can arrive out of order, in which case the report with the later position wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The leader's term.
    pub term: Term,
    /// The index of the last entry that the leader had applied.
    pub index: LogIndex,
}

impl ClusterState {
    /// Loads the cluster state from `reader`. Returns `None` if the cluster has not been created
    /// yet.
    ///
    /// # Errors
    /// Fails if the read fails, or if this build cannot parse the state.
    pub fn load(reader: &dyn Reader) -> flin_storage::engine::Result<Option<ClusterState>> {
        let Some(bytes) = reader.get(&ClusterState::key())? else { return Ok(None) };
        let unreadable = |error| EngineError::new("read the cluster's state", error);
        ClusterState::from_json(&bytes).map(Some).map_err(unreadable)
    }

    /// Returns a group's replicas for modification, or `None` if the group does not exist.
    pub fn replicas_mut(&mut self, group: GroupId) -> Option<&mut Vec<Placement>> {
        match group {
            GroupId::META => Some(&mut self.meta),
            _ => self.placement.get_mut(group).map(|group| &mut group.replicas),
        }
    }

    /// Skips the group ids and handover ids that may have been assigned by entries that were lost
    /// in a forced recovery. Skipped groups count as dissolved. This does nothing below feature
    /// level 3, where no such ids are assigned.
    pub fn skip_group_ids(&mut self) {
        if self.feature_level >= FeatureLevel::THIRD {
            self.next_group_id.0 = self.next_group_id.0.saturating_add(SKIPPED_GROUP_IDS);
            self.next_handover_id.0 += SKIPPED_HANDOVER_IDS;
        }
    }

    /// Returns the engine key under which the state is stored.
    pub fn key() -> Bytes {
        Bytes::from_static(CLUSTER_KEY)
    }

    /// Encodes the state as JSON, which is used both on disk and between nodes.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings, numbers and lists serialize")
    }

    /// Decodes a state that was encoded by [`ClusterState::to_json`].
    ///
    /// # Errors
    /// Fails if the JSON is not a valid cluster state.
    pub fn from_json(json: &[u8]) -> Result<ClusterState, serde_json::Error> {
        let state: ClusterState = serde_json::from_slice(json)?;

        // Nodes use partition ids as indexes, and a state can come from a peer or a disk.
        let mut handed_over = state.handovers.values().flat_map(|handover| &handover.partitions);
        if !(1..=PARTITIONS_MAX).contains(&state.partitions)
            || handed_over.any(|partition| partition.0 >= state.partitions)
        {
            return Err(serde::de::Error::custom("a partition is out of range"));
        }
        Ok(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use crate::apply::tests::{begun, run};
    use crate::genesis::tests::genesis;

    /// A single-node cluster with two partitions, in the format of version 0.2.0.
    const RELEASED: &str = concat!(
        r#"{"clusterId":"00000000-0000-0000-0000-000000c0ffee","partitions":2,"#,
        r#""replicationFactor":1,"#,
        r#""formed":true,"revision":1,"members":{"1":{"name":"n1","peerAddress":"n1:6383","#,
        r#""clientAddress":"n1:6384","zone":"","nonce":"","state":"serving"}},"nextNodeId":2,"#,
        r#""nextReplicaId":4,"placement":[[{"replica":2,"node":1}],[{"replica":3,"node":1}]],"#,
        r#""meta":[{"replica":1,"node":1}],"firstLaterReplica":4,"begunAnew":{},"known":{},"#,
        r#""jobs":{},"nextJobId":1,"rebalance":{"paused":false,"maxMoves":4,"bytesPerSecond":0,"#,
        r#""replaceAfterSeconds":600},"moved":{"replicas":0,"bytes":0},"featureLevel":2}"#,
    );

    fn at_level_3(partitions: u16, members: usize) -> ClusterState {
        let mut state =
            genesis(partitions, 3, &vec![""; members]).begin_at(FeatureLevel::FIRST).unwrap();
        let prepared = state.members.keys().copied().collect();
        run(&mut state, Change::SetFeatureLevel { level: FeatureLevel::THIRD, prepared }).unwrap();
        state
    }

    #[test]
    fn json_below_level_3_matches_the_last_release() {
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
    fn state_with_a_partition_in_two_groups_is_rejected() {
        let json = String::from_utf8(at_level_3(64, 4).to_json()).unwrap();
        assert!(ClusterState::from_json(json.replace("0-15", "0-16").as_bytes()).is_err());
    }

    #[test]
    fn state_with_a_partition_out_of_range_is_rejected() {
        let too_many = ClusterState { partitions: PARTITIONS_MAX + 1, ..begun(8, 1, 1) };
        assert!(ClusterState::from_json(&too_many.to_json()).is_err());

        let mut state = begun(8, 1, 1);
        let partitions = [PartitionId(8)].into();
        let handover = Handover { source: GroupId(1), target: GroupId(2), partitions };
        state.handovers.insert(HandoverId(1), handover);
        assert!(ClusterState::from_json(&state.to_json()).is_err());
    }

    #[test]
    fn a_recovery_skips_ids_of_groups_and_handovers() {
        let mut state = at_level_3(64, 3);
        state.skip_group_ids();
        assert_eq!((state.next_group_id.0, state.next_handover_id.0), (1126, 1_000_001));
    }
}
