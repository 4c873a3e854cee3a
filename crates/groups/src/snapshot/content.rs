//! Determines which partitions a snapshot contains.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::keys::{
    GroupState, Owner, PartitionState, PartitionVersion, group_key, group_range, partition_of_row,
    partition_range,
};
use flin_storage::engine::{KeyRange, Reader, Result, contains};
use flin_storage::ids::{GroupId, PartitionId};

/// The partitions in a staged snapshot, each with its version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotContent {
    pub(crate) partitions: BTreeMap<PartitionId, PartitionVersion>,
}

/// Returns, in order, the key ranges that make up a snapshot of `group` in this `state`. A frozen
/// partition that the target has taken over on this node is omitted, because the source will never
/// need it again.
pub(super) fn ranges(
    reader: &dyn Reader,
    group: GroupId,
    state: &GroupState,
) -> Result<Vec<KeyRange>> {
    let mut partitions = state.ownership.partitions.clone();
    if let Some(frozen) = &state.ownership.frozen {
        let waiting = Owner::Frozen { epoch: frozen.id, target: frozen.target };
        for partition in &frozen.partitions {
            let record = PartitionState::load(reader, *partition)?;
            partitions.extend(record.filter(|record| record.owner == waiting).map(|_| partition));
        }
    }
    Ok(partitions.into_iter().map(partition_range).chain([group_range(group)]).collect())
}

/// Determines the content of a snapshot as its rows arrive.
pub(super) struct ContentReader {
    group: GroupId,
    own_range: KeyRange,
    state: Option<Bytes>,
    /// Each partition seen so far, with the key of its record and the record itself.
    records: Vec<(PartitionId, Bytes, Option<Bytes>)>,
}

impl ContentReader {
    pub(super) fn new(group: GroupId) -> Self {
        ContentReader { group, own_range: group_range(group), state: None, records: Vec::new() }
    }

    /// Adds the next row. Returns false if the key cannot occur in a snapshot of this group.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        let Some(partition) = partition_of_row(key) else {
            if key == group_key(self.group) {
                self.state = Some(Bytes::copy_from_slice(value));
            }
            return contains(&self.own_range, key);
        };

        if self.records.last().is_none_or(|(last, ..)| *last != partition) {
            self.records.push((partition, PartitionState::key(partition), None));
        }
        if let Some((.., record)) = self.records.last_mut().filter(|(_, own, _)| own == key) {
            *record = Some(Bytes::copy_from_slice(value));
        }
        true
    }

    /// Returns the content. Returns `None` if a record cannot be decoded, if any rows belong to a
    /// partition that the group's record does not list, or if a partition that the group serves has
    /// no record.
    pub(super) fn finish(self) -> Option<SnapshotContent> {
        let state = self.state.map(GroupState::decode).transpose().ok()?;

        // Only the partitions that have rows are reserved, so the group must not claim any others.
        for served in state.iter().flat_map(|state| &state.ownership.partitions) {
            let (.., record) = self.records.iter().find(|(partition, ..)| partition == served)?;
            record.as_ref()?;
        }

        let version = |(partition, _, record): (PartitionId, Bytes, Option<Bytes>)| {
            let is_first = self.group.first_partition() == Some(partition);
            let is_listed =
                state.as_ref().map_or(is_first, |state| state.ownership.lists(partition));
            let record = record.map(PartitionState::decode).transpose().ok()?;
            is_listed
                .then(|| (partition, record.map(|decoded| decoded.version()).unwrap_or_default()))
        };
        let partitions = self.records.into_iter().map(version).collect::<Option<_>>()?;
        Some(SnapshotContent { partitions })
    }
}

#[cfg(test)]
mod tests {
    use flin_data::handover::Ownership;

    use super::*;

    #[test]
    fn snapshot_that_claims_a_partition_without_its_record_is_rejected() {
        let group = GroupId(2_000);
        let partition = PartitionId(3);
        let ownership = Ownership { partitions: [partition].into(), ..Ownership::default() };
        let state = GroupState { ownership, is_separate: true, ..GroupState::default() };

        for has_record in [true, false] {
            let mut reader = ContentReader::new(group);
            if has_record {
                reader.add(&PartitionState::key(partition), &PartitionState::initial().encode());
            }
            reader.add(&group_key(group), &state.encode());
            assert_eq!(reader.finish().is_some(), has_record);
        }
    }
}
