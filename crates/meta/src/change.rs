//! Defines the cluster changes that are written to the meta group's log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::groups::is_default;
use crate::{
    Genesis, Placement, Position, RebalanceSettings, RebalanceUpdate, StoredUser, Tie, Workload,
    partition_ranges,
};
use flin_data::Malformed;
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{
    ClusterId, FeatureLevel, GroupId, HandoverId, NodeId, PartitionId, ReplicaId,
};

/// The format version of an encoded [`Change`].
const CHANGE_VERSION: u8 = 1;

/// A change to the cluster, stored as one entry in the meta group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Change {
    /// Creates the cluster. Repeating the change with the same genesis is not an error.
    Form {
        /// The cluster's initial members and settings.
        genesis: Genesis,
        /// The feature level at which the cluster is founded. Entries from before level 6 have
        /// none, and found the cluster at level 1.
        ///
        /// The level is not a field of the genesis, because an older version would ignore it there
        /// and compute a different state. An unknown field of a change stops that version instead.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        feature_level: Option<FeatureLevel>,
        /// See [`ClusterState::founding_nonce`](crate::ClusterState::founding_nonce). It must be 0
        /// below level 6.
        #[serde(default, skip_serializing_if = "is_default")]
        founding_nonce: u64,
    },
    /// Confirms that the bootstrap has been recorded as complete. This change is idempotent.
    ConfirmFormed {
        /// The id of the cluster to confirm.
        cluster_id: ClusterId,
    },
    /// Updates a member's addresses and zone.
    DescribeMember {
        /// The member to update.
        node: NodeId,
        /// The address that other nodes use to reach the member.
        peer_address: String,
        /// The address that cluster-aware clients use to reach the member.
        client_address: String,
        /// The member's failure zone, or an empty string if the zone is unknown.
        zone: String,
    },
    /// Adds a node with an empty disk as a member. The assigned id can be looked up by the nonce,
    /// and the change is idempotent. An existing member with the same name but a different nonce
    /// becomes [`MemberState::Replaced`](super::MemberState::Replaced).
    Join {
        /// A random UUID that the node wrote to its disk before requesting to join.
        nonce: String,
        /// The node's name.
        name: String,
        /// The address that other nodes use to reach the node.
        peer_address: String,
        /// The address that cluster-aware clients use to reach the node.
        client_address: String,
        /// The node's failure zone, or an empty string if the zone is unknown.
        zone: String,
        /// The highest feature level that the node supports. `None` means level 1, and is what
        /// clusters at level 1 use.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        feature_level: Option<FeatureLevel>,
    },
    /// Sets which members are draining. The listed members start or keep draining, and any other
    /// draining member returns to service. Only serving and draining members are affected.
    SetDraining {
        /// The members to drain.
        nodes: BTreeSet<NodeId>,
    },
    /// Marks a member as lost, or as no longer lost.
    SetLost {
        /// The member to mark.
        node: NodeId,
        /// Whether the member is lost.
        lost: bool,
    },
    /// Declares that members are permanently gone, along with any data that only they stored. They
    /// become [`MemberState::Replaced`](super::MemberState::Replaced). This change is idempotent.
    AcceptLoss {
        /// The members that are gone.
        gone: BTreeSet<NodeId>,
        /// The groups that have no replica on any other node, each with the node on which it is
        /// recreated empty. At feature level 3 and later, a recreated group gets a new id.
        empty: BTreeMap<GroupId, NodeId>,
    },
    /// Removes a member that has no replicas. This change is idempotent.
    RemoveMember {
        /// The member to remove.
        node: NodeId,
    },
    /// Starts replica moves. The whole change is rejected if the state has changed since the moves
    /// were planned.
    StartMoves {
        /// The revision that the plan is based on.
        based_on: u64,
        /// The moves to start, at most one per group.
        moves: Vec<Move>,
    },
    /// Requests that a move be rolled back. It is not an error if the job has already ended.
    UndoMove {
        /// The group that is being moved.
        group: GroupId,
        /// The id of the move's job.
        job: u64,
    },
    /// Records the outcome of a move, as shown by the group's configuration. It is not an error if
    /// the job has already ended.
    FinishMove {
        /// The group that was moved.
        group: GroupId,
        /// The id of the move's job.
        job: u64,
        /// Whether the move was rolled back.
        undone: bool,
        /// The estimated size of the group's live data.
        bytes: u64,
        /// The position in the group's log at which its leader reported the outcome.
        #[serde(default)]
        as_of: Position,
    },
    /// Records the voters of a group that has no job, as reported by its leader. The group's
    /// configuration is authoritative, and only differs from the placement if a leader continued a
    /// job without knowing that the job had ended. A report that is older than the recorded
    /// placement is ignored without an error.
    AdoptVoters {
        /// The group that the report is about.
        group: GroupId,
        /// The group's voters.
        voters: Vec<Placement>,
        /// The position in the group's log at which its leader reported the voters.
        #[serde(default)]
        as_of: Position,
    },
    /// Sets the preferred leaders of groups. The whole change is rejected if the state has changed
    /// since it was planned.
    PreferLeaders {
        /// The revision that the plan is based on.
        based_on: u64,
        /// The replica that should lead each group.
        leaders: BTreeMap<GroupId, ReplicaId>,
    },
    /// Changes the number of replicas per group, which causes replicas to be moved.
    SetReplicationFactor {
        /// The new factor, which must be 1, 3 or 5 and at most the number of serving members.
        replication_factor: u8,
    },
    /// Replaces the settings for replica moves.
    SetRebalance {
        /// The new settings.
        settings: RebalanceSettings,
    },
    /// Raises the feature level. The change is idempotent, and is rejected if any member is not
    /// prepared.
    ///
    /// If a cluster reaches level 3 before it has formed, new groups replace the groups from the
    /// genesis.
    SetFeatureLevel {
        /// The new level.
        level: FeatureLevel,
        /// The members that support the level and have recorded it in their data directories.
        prepared: BTreeSet<NodeId>,
    },
    /// Creates, replaces or deletes a user. The change is idempotent, and is rejected if the user
    /// was modified in the meantime.
    SetUser {
        /// The user's name.
        name: String,
        /// The user's definition at the time that the change was proposed, or `None` if the user
        /// did not exist.
        expected: Option<StoredUser>,
        /// The new definition of the user, or `None` to delete it.
        user: Option<StoredUser>,
    },
    /// Starts handovers. The whole change is rejected if the state has changed since the handovers
    /// were planned.
    StartHandovers {
        /// The revision that the plan is based on.
        based_on: u64,
        /// The handovers to start, at most one per group.
        handovers: Vec<PlannedHandover>,
    },
    /// Records the outcome of a handover, and dissolves any group that is left without partitions.
    /// It is not an error if the handover has already ended.
    FinishHandover {
        /// The handover's id.
        id: HandoverId,
        /// Whether the target took the partitions.
        taken: bool,
    },
    /// Sets a fixed number of data groups, which causes splits, merges and moves.
    SetRaftGroups {
        /// The number of groups, from 1 to the number of partitions. With `None`, the number is
        /// derived from the nodes.
        count: Option<u16>,
    },
    /// Starts or stops draining the given members. Other members are unaffected, so concurrent
    /// changes to them are preserved.
    UpdateDraining {
        /// The members to drain.
        drain: BTreeSet<NodeId>,
        /// The members to return to service.
        undo: BTreeSet<NodeId>,
    },
    /// Updates some of the settings for replica moves. Other settings are unaffected, so concurrent
    /// changes to them are preserved.
    UpdateRebalance {
        /// The settings to change.
        update: RebalanceUpdate,
    },
    /// Sets the backup id, which keeps a copied cluster's backups separate from the original's.
    SetBackupId {
        /// See [`ClusterState::backup_id`](crate::ClusterState::backup_id).
        id: ClusterId,
    },
    /// Sets the key families of a cluster that is still forming, or of an empty standby. In a
    /// standby, the families remain unconfirmed until [`Change::ConfirmKeyFamilies`].
    SetKeyFamilies {
        /// The new key families.
        families: KeyFamilies,
        /// Whether the proposer has verified that the cluster is an empty standby.
        is_standby: bool,
    },
    /// Records that every member has stored these key families.
    ConfirmKeyFamilies {
        /// The key families to confirm. The change has no effect if the cluster has different ones.
        families: KeyFamilies,
    },
    /// Replaces the recorded workload. The change is rejected if the state has changed since the
    /// workload was derived.
    SetWorkload {
        /// The revision that the workload was derived from.
        based_on: u64,
        /// The new workload.
        workload: Workload,
    },
    /// Restores a tie between partitions that was recorded in a backup.
    AddTie {
        /// The tie to add. Its partitions are removed from any existing ties.
        tie: Tie,
    },
}

/// A handover that is planned but has not started yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedHandover {
    /// The group that currently owns the partitions.
    pub source: GroupId,
    /// The group that receives the partitions, which must be on the same nodes. With `None`, a new
    /// group is created.
    pub target: Option<GroupId>,
    /// The partitions to hand over. There must be at least one, and a new group cannot take all of
    /// the source's partitions.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
}

impl PlannedHandover {
    /// Returns the source group, and the target group if it already exists.
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        [self.source].into_iter().chain(self.target)
    }
}

/// A replica move that is planned but has not started yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The group to move.
    pub group: GroupId,
    /// The node to add a replica on, if any.
    pub add: Option<NodeId>,
    /// The replica to remove, if any.
    pub remove: Option<ReplicaId>,
}

impl Change {
    /// Returns the feature level that a node must support to read this change.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Change::Form { feature_level: Some(level), .. } => *level,
            Change::SetWorkload { workload, .. } if workload.hold.is_some() => FeatureLevel::SIXTH,
            Change::SetBackupId { .. }
            | Change::SetKeyFamilies { .. }
            | Change::ConfirmKeyFamilies { .. }
            | Change::SetWorkload { .. }
            | Change::AddTie { .. } => FeatureLevel::FIFTH,
            Change::UpdateDraining { .. } | Change::UpdateRebalance { .. } => FeatureLevel::FOURTH,
            Change::StartHandovers { .. }
            | Change::FinishHandover { .. }
            | Change::SetRaftGroups { .. } => FeatureLevel::THIRD,
            Change::Join { feature_level: Some(_), .. }
            | Change::SetFeatureLevel { .. }
            | Change::SetUser { .. } => FeatureLevel(2),
            Change::Form { feature_level: None, .. }
            | Change::ConfirmFormed { .. }
            | Change::DescribeMember { .. }
            | Change::Join { feature_level: None, .. }
            | Change::SetDraining { .. }
            | Change::SetLost { .. }
            | Change::AcceptLoss { .. }
            | Change::RemoveMember { .. }
            | Change::StartMoves { .. }
            | Change::UndoMove { .. }
            | Change::FinishMove { .. }
            | Change::AdoptVoters { .. }
            | Change::PreferLeaders { .. }
            | Change::SetReplicationFactor { .. }
            | Change::SetRebalance { .. } => FeatureLevel::FIRST,
        }
    }

    /// Encodes the change as a version byte followed by JSON.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![CHANGE_VERSION];
        serde_json::to_writer(&mut out, self).expect("strings, numbers and lists serialize");
        Bytes::from(out)
    }

    /// Decodes a change that was encoded by [`Change::encode`].
    ///
    /// # Errors
    /// Returns [`Malformed`] for an unknown version, change, field or feature level. That error
    /// stops the node, because it means that a newer build wrote the change.
    pub fn decode(bytes: &[u8]) -> Result<Change, Malformed> {
        let malformed = |what, offset| Malformed { what, offset };
        let Some((&CHANGE_VERSION, json)) = bytes.split_first() else {
            return Err(malformed("version", 0));
        };

        let change: Change = serde_json::from_slice(json)
            .map_err(|error| malformed("change of the cluster", error.column()))?;
        if change.feature_level() > FeatureLevel::NEWEST {
            return Err(malformed("feature level", 0));
        }
        Ok(change)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_of_changes_and_fields_are_in_camel_case() {
        let change = Change::SetReplicationFactor { replication_factor: 3 };
        let json = br#"{"setReplicationFactor":{"replicationFactor":3}}"#;
        assert_eq!(change.encode()[1..], json[..]);
    }

    #[test]
    fn founding_at_an_unknown_level_is_malformed() {
        let genesis = crate::genesis::tests::genesis(1, 1, &[""]);
        let feature_level = Some(FeatureLevel(FeatureLevel::NEWEST.0 + 1));
        let change = Change::Form { genesis, feature_level, founding_nonce: 1 };
        assert!(Change::decode(&change.encode()).is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_rejected(mut bytes: Vec<u8>, versioned: bool) {
            if let Some(first) = bytes.first_mut().filter(|_| versioned) {
                *first = CHANGE_VERSION;
            }
            let _ = Change::decode(&bytes);
        }
    }
}
