//! Tracks the Raft groups that store data, including their replicas and the partitions that each
//! group owns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::partition_ranges;
use flin_data::slot::PARTITIONS_MAX;
use flin_storage::ids::{GroupId, HandoverId, NodeId, PartitionId, ReplicaId};

/// The id of a cluster's first data group. Lower ids belong to clusters that were founded with one
/// group per partition.
pub const FIRST_POST_GENESIS_GROUP: GroupId = GroupId(PARTITIONS_MAX + 1);

/// An id that is never assigned to a group.
pub(super) const NO_GROUP: GroupId = GroupId(u16::MAX);

/// All groups except the meta group. Each partition belongs to exactly one of them.
///
/// The groups are serialized as a JSON map. The exception is an old cluster that still has the one
/// group per partition that it was founded with, whose JSON is a list of each partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataGroups {
    by_id: BTreeMap<GroupId, DataGroup>,
    /// The group that owns each partition. This is a reverse index of `by_id`.
    owners: Vec<GroupId>,
}

/// A Raft group that stores data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DataGroup {
    /// The group's replicas, with the preferred leader first.
    pub(super) replicas: Vec<Placement>,
    /// The partitions that the group owns. Only the target of a running split has none.
    #[serde(with = "partition_ranges")]
    partitions: BTreeSet<PartitionId>,
    /// The most recent finished handover in which the group received partitions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) taken: HandoverId,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) origin: Origin,
}

/// How a group was created, which determines the initial state of its first replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Origin {
    /// The group comes from the genesis, and owns the partition whose id is the group's id minus
    /// one.
    #[default]
    Genesis,
    /// The group comes from the genesis, but has since taken part in a handover.
    Regrouped,
    /// The group was created by a later change, with these replicas and partitions.
    Created {
        replicas: BTreeSet<ReplicaId>,
        #[serde(with = "partition_ranges")]
        partitions: BTreeSet<PartitionId>,
    },
}

/// A replica and the node that hosts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The replica's id. Replica ids are never reused.
    pub replica: ReplicaId,
    /// The node that hosts the replica.
    pub node: NodeId,
}

impl DataGroup {
    pub(super) fn partitions(&self) -> &BTreeSet<PartitionId> {
        &self.partitions
    }
}

impl DataGroups {
    /// Returns a table without groups, whose partitions have yet to be given to their first owners.
    pub(super) fn unowned(partitions: u16) -> DataGroups {
        DataGroups { by_id: BTreeMap::new(), owners: vec![NO_GROUP; usize::from(partitions)] }
    }

    /// Creates one group per partition, with the given replicas. Group `p + 1` owns partition `p`.
    pub(super) fn from_genesis(placement: Vec<Vec<Placement>>) -> DataGroups {
        let group = |(replicas, id): (_, u16)| {
            let partitions = [PartitionId(id - 1)].into();
            let taken = HandoverId(0);
            let origin = Origin::Genesis;
            (GroupId(id), DataGroup { replicas, partitions, taken, origin })
        };
        let by_id: BTreeMap<_, _> =
            placement.into_iter().zip(1..=PARTITIONS_MAX).map(group).collect();
        DataGroups { owners: by_id.keys().copied().collect(), by_id }
    }

    /// Builds the groups from a map. Returns `None` unless the partitions are numbered
    /// consecutively from 0 and each has exactly one owner.
    fn from_map(by_id: BTreeMap<GroupId, DataGroup>) -> Option<DataGroups> {
        let count = by_id.values().map(|group| group.partitions.len()).sum();
        let mut owners = vec![None; count];
        for (id, group) in &by_id {
            for partition in &group.partitions {
                *owners.get_mut(usize::from(partition.0))? = Some(*id);
            }
        }
        Some(DataGroups { by_id, owners: owners.into_iter().collect::<Option<_>>()? })
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = GroupId> + Clone + '_ {
        self.by_id.keys().copied()
    }

    pub(super) fn get(&self, id: GroupId) -> Option<&DataGroup> {
        self.by_id.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: GroupId) -> Option<&mut DataGroup> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn owner(&self, partition: PartitionId) -> Option<GroupId> {
        self.owners.get(usize::from(partition.0)).copied()
    }

    /// Adds a new group and transfers `partitions` to it from their current owners.
    pub(super) fn create(
        &mut self,
        id: GroupId,
        replicas: Vec<Placement>,
        partitions: &BTreeSet<PartitionId>,
    ) {
        let first = replicas.iter().map(|placed| placed.replica).collect();
        let origin = Origin::Created { replicas: first, partitions: partitions.clone() };
        let group =
            DataGroup { replicas, partitions: BTreeSet::new(), taken: HandoverId(0), origin };
        self.by_id.insert(id, group);
        self.transfer(partitions, id);
    }

    /// Makes the existing group `target` the owner of `partitions`.
    pub(super) fn transfer(&mut self, partitions: &BTreeSet<PartitionId>, target: GroupId) {
        for partition in partitions {
            let Some(owner) = self.owners.get_mut(usize::from(partition.0)) else { continue };
            if let Some(source) = self.by_id.get_mut(owner) {
                source.partitions.remove(partition);
            }
            *owner = target;
            if let Some(target) = self.by_id.get_mut(&target) {
                target.partitions.insert(*partition);
            }
        }
    }

    /// Removes a group if it owns no partitions, and returns whether it was removed.
    pub(super) fn remove_if_empty(&mut self, id: GroupId) -> bool {
        let empty = self.get(id).is_some_and(|group| group.partitions.is_empty());
        empty && self.by_id.remove(&id).is_some()
    }
}

impl Serialize for DataGroups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.by_id.values().all(|group| group.origin == Origin::Genesis) {
            serializer.collect_seq(self.by_id.values().map(|group| &group.replicas))
        } else {
            self.by_id.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for DataGroups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListOrMap)
    }
}

/// A visitor that deserializes both JSON formats of [`DataGroups`].
struct ListOrMap;

impl<'de> Visitor<'de> for ListOrMap {
    type Value = DataGroups;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the replicas of each partition, or a map of groups")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<DataGroups, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(DataGroups::from_genesis)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<DataGroups, A::Error> {
        let by_id = BTreeMap::deserialize(MapAccessDeserializer::new(map))?;
        DataGroups::from_map(by_id)
            .ok_or_else(|| de::Error::custom("a partition does not have exactly one group"))
    }
}

/// Returns whether a field has its default value and can be omitted from the JSON.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
