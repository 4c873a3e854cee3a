//! The changes of the cluster, as they are written to the meta group's log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Genesis, Placement, Position, RebalanceSettings, RebalanceUpdate, StoredUser, Tie, Workload,
    partition_ranges,
};
use flin_data::Malformed;
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{
    ClusterId, FeatureLevel, GroupId, HandoverId, NodeId, PartitionId, ReplicaId,
};

/// The version of the envelope of a [`Change`].
const CHANGE_VERSION: u8 = 1;

/// A change of the cluster, one entry of the meta group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Change {
    /// Begins the cluster. Repeating the same one is no error.
    Form {
        /// What it begins with.
        genesis: Genesis,
    },
    /// Declares the bootstrap recorded as done. Repeating it is no error.
    ConfirmFormed {
        /// The cluster that is meant.
        cluster_id: ClusterId,
    },
    /// Says where a member is from now on.
    DescribeMember {
        /// The member.
        node: NodeId,
        /// Where other nodes reach it.
        peer_address: String,
        /// Where clients that route themselves reach it.
        client_address: String,
        /// Its failure zone; empty if unknown.
        zone: String,
    },
    /// Makes a node with an empty disk a member. Its id is found by the nonce; repeating it is no
    /// error. A member of the same name with another nonce becomes
    /// [`MemberState::Replaced`](super::MemberState::Replaced).
    Join {
        /// A random UUID that the node wrote to its disk before it asked.
        nonce: String,
        /// Its name.
        name: String,
        /// Where other nodes reach it.
        peer_address: String,
        /// Where clients that route themselves reach it.
        client_address: String,
        /// Its failure zone; empty if unknown.
        zone: String,
        /// The newest feature level that it knows. `None`, as in clusters of level 1: the first
        /// one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        feature_level: Option<FeatureLevel>,
    },
    /// Says which members are to be emptied: exactly these of those that serve or drain.
    SetDraining {
        /// The members.
        nodes: BTreeSet<NodeId>,
    },
    /// Declares a member lost, or found again.
    SetLost {
        /// The member.
        node: NodeId,
        /// Whether it is lost.
        lost: bool,
    },
    /// Declares members gone for good, with what only they held: they become
    /// [`MemberState::Replaced`](super::MemberState::Replaced). Repeating it is no error.
    AcceptLoss {
        /// The members.
        gone: BTreeSet<NodeId>,
        /// The groups without a replica on another node, and where each begins anew, empty. From
        /// feature level 3 on it begins under a new id.
        empty: BTreeMap<GroupId, NodeId>,
    },
    /// Takes a member out that holds nothing. Repeating it is no error.
    RemoveMember {
        /// The member.
        node: NodeId,
    },
    /// Begins moves. Rejected as a whole unless the state is still the one they were planned for.
    StartMoves {
        /// The revision that they were planned for.
        based_on: u64,
        /// At most one per group.
        moves: Vec<Move>,
    },
    /// Wants a move taken back. A job that is no more is no error.
    UndoMove {
        /// The group.
        group: GroupId,
        /// The job.
        job: u64,
    },
    /// Records how a move ended, as its group's configuration says. A job that is no more is no
    /// error.
    FinishMove {
        /// The group.
        group: GroupId,
        /// The job.
        job: u64,
        /// Whether it was taken back.
        undone: bool,
        /// The live data of the group, estimated.
        bytes: u64,
        /// When its leader said so.
        #[serde(default)]
        as_of: Position,
    },
    /// Records who votes in a group without a job, as its leader says: its configuration is the
    /// truth, and differs from the placement only after a leader that had not heard of a job's end
    /// went on with it. What was said before the placement is known already is no error and changes
    /// nothing.
    AdoptVoters {
        /// The group.
        group: GroupId,
        /// Its voters.
        voters: Vec<Placement>,
        /// When its leader said so.
        #[serde(default)]
        as_of: Position,
    },
    /// Says who should lead groups. Rejected as a whole unless the state is still the one it was
    /// planned for.
    PreferLeaders {
        /// The revision that it was planned for.
        based_on: u64,
        /// For each group one of its replicas.
        leaders: BTreeMap<GroupId, ReplicaId>,
    },
    /// Changes how many replicas each group has; moves follow.
    SetReplicationFactor {
        /// 1, 3 or 5, at most the number of members that serve.
        replication_factor: u8,
    },
    /// Changes how replicas are moved.
    SetRebalance {
        /// The settings.
        settings: RebalanceSettings,
    },
    /// Raises the feature level. Rejected if there is a member that is not prepared. Repeating it
    /// is no error.
    ///
    /// A cluster that reaches level 3 before it is formed gets new groups in place of those of the
    /// genesis.
    SetFeatureLevel {
        /// The new level.
        level: FeatureLevel,
        /// The members that know the level and have marked their data directories with it.
        prepared: BTreeSet<NodeId>,
    },
    /// Creates, replaces or deletes a user. Rejected if another change came first. Repeating it is
    /// no error.
    SetUser {
        /// Its name.
        name: String,
        /// What it was when the change was made; `None`: it did not exist.
        expected: Option<StoredUser>,
        /// What it becomes; `None` deletes it.
        user: Option<StoredUser>,
    },
    /// Begins hand-overs. Rejected as a whole unless the state is still the one they were planned
    /// for.
    StartHandovers {
        /// The revision that they were planned for.
        based_on: u64,
        /// At most one per group.
        handovers: Vec<PlannedHandover>,
    },
    /// Records how a hand-over ended, and dissolves a group that is left without partitions. A
    /// hand-over that has ended already is no error.
    FinishHandover {
        /// The hand-over.
        id: HandoverId,
        /// Whether the target took the partitions.
        taken: bool,
    },
    /// Fixes the number of groups that hold data; splits, merges and moves follow.
    SetRaftGroups {
        /// From 1 to the number of partitions; `None`: the number follows the nodes.
        count: Option<u16>,
    },
    /// Begins or ends the draining of some members. All others stay as they are, whoever has
    /// changed them meanwhile.
    UpdateDraining {
        /// The members to empty.
        drain: BTreeSet<NodeId>,
        /// The members that serve again.
        undo: BTreeSet<NodeId>,
    },
    /// Changes some of the settings for moves. All others stay as they are, whoever has changed
    /// them meanwhile.
    UpdateRebalance {
        /// The settings to change.
        update: RebalanceUpdate,
    },
    /// Separates the backups of a copy from the backups of its original.
    SetBackupId {
        /// See [`ClusterState::backup_id`](crate::ClusterState::backup_id).
        id: ClusterId,
    },
    /// Sets the key families of a cluster that is forming, or of an empty standby. In a standby
    /// they stay unconfirmed until [`Change::ConfirmKeyFamilies`].
    SetKeyFamilies {
        /// The families.
        families: KeyFamilies,
        /// Whether the proposer has found the cluster to be an empty standby.
        is_standby: bool,
    },
    /// Records that every member has stored these key families.
    ConfirmKeyFamilies {
        /// The families. Nothing changes if the cluster has others.
        families: KeyFamilies,
    },
    /// Replaces what is known about the workload. Rejected unless the state is still the one that
    /// it was derived from.
    SetWorkload {
        /// The revision that it was derived from.
        based_on: u64,
        /// The new facts.
        workload: Workload,
    },
    /// Ties partitions that a backup has recorded as tied.
    AddTie {
        /// The tie. Its partitions leave their earlier ties.
        tie: Tie,
    },
}

/// A hand-over to begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedHandover {
    /// The group that owns the partitions.
    pub source: GroupId,
    /// A group on the same nodes; `None` creates one.
    pub target: Option<GroupId>,
    /// The partitions, at least one. A new group does not get all of the source's.
    #[serde(with = "partition_ranges")]
    pub partitions: BTreeSet<PartitionId>,
}

impl PlannedHandover {
    /// The source, and the target if it exists already.
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        [self.source].into_iter().chain(self.target)
    }
}

/// A move to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// The node that gets a replica.
    pub add: Option<NodeId>,
    /// The replica that goes.
    pub remove: Option<ReplicaId>,
}

impl Change {
    /// The feature level that a node needs to read it.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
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
            Change::Form { .. }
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

    /// The binary form: a version byte, then JSON.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![CHANGE_VERSION];
        serde_json::to_writer(&mut out, self).expect("strings, numbers and lists are always JSON");
        Bytes::from(out)
    }

    /// The inverse of [`Change::encode`].
    ///
    /// # Errors
    /// [`Malformed`] for an unknown version, change or field, which stops the node: a newer build
    /// wrote it.
    pub fn decode(bytes: &[u8]) -> Result<Change, Malformed> {
        let malformed = |what, offset| Malformed { what, offset };
        match bytes.split_first() {
            Some((&CHANGE_VERSION, json)) => serde_json::from_slice(json)
                .map_err(|error| malformed("change of the cluster", error.column())),
            _ => Err(malformed("version", 0)),
        }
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

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(mut bytes: Vec<u8>, versioned: bool) {
            if let Some(first) = bytes.first_mut().filter(|_| versioned) {
                *first = CHANGE_VERSION;
            }
            let _ = Change::decode(&bytes);
        }
    }
}
