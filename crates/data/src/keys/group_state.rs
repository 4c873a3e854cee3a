//! The record of a Raft group, which stores its applied index, its configuration and the partitions
//! that it owns.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire};
use crate::handover::Ownership;
use crate::keys::{Owner, PartitionState, group_key, group_range};
use flin_storage::engine::{Edit, Engine, EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, HandoverId, LogIndex, PartitionId, Term};
use flin_storage::log::{INITIAL_INDEX, INITIAL_TERM};
use flin_storage::membership::Configuration;

/// The first byte of a separately stored group record. A record with a lower first byte is a
/// [`PartitionState`].
const VERSION: u8 = 64;

/// The persisted state of a Raft group, apart from its partitions. It is written in the same batch
/// as the effects of the applied entries, so that a crash keeps either both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// The index of the last applied entry, or zero while the replica is waiting for its first
    /// snapshot.
    pub applied: LogIndex,
    /// The term of that entry.
    pub applied_term: Term,
    /// The group's members as of that entry.
    pub configuration: Configuration,
    /// The group's partitions as of that entry.
    pub ownership: Ownership,
    /// Whether this state is stored separately from the group's partitions. Until its first entry
    /// at feature level 3, a [first group](PartitionId::first_group) is stored in its partition's
    /// record, where older versions look for it. The meta group always keeps that encoding.
    pub is_separate: bool,
    /// The index and term of a committed entry that the replica's log lacks. It is set after the
    /// replica has discarded its partitions' data to free space for a snapshot, keeping only their
    /// state records. Setting it requires a separate group record and feature level 4.
    pub needed_snapshot: Option<(LogIndex, Term)>,
}

impl GroupState {
    /// Returns the state of a new group with the given initial members.
    pub fn initial(configuration: Configuration) -> Self {
        let applied = INITIAL_INDEX;
        let applied_term = INITIAL_TERM;
        GroupState { applied, applied_term, configuration, ..GroupState::default() }
    }

    /// Adds the records for a new group and its empty `partitions` to `out`.
    pub fn create(
        group: GroupId,
        configuration: Configuration,
        partitions: BTreeSet<PartitionId>,
        out: &mut WriteBatch,
    ) -> Self {
        let is_separate = group != GroupId::META && group.first_partition().is_none();
        let record = match is_separate {
            // The term tells a backup that these partitions are distinct from the partitions of an
            // earlier group.
            true => PartitionState {
                owner: Owner::Listed { epoch: HandoverId(0) },
                applied_term: Term(u64::from(group.0) << 32),
                ..PartitionState::initial()
            },
            false => PartitionState {
                owner: Owner::FirstGroup(configuration.clone()),
                ..PartitionState::initial()
            },
        };
        partitions.iter().for_each(|partition| record.save(*partition, out));

        let ownership = Ownership { partitions, ..Ownership::default() };
        let state = GroupState { ownership, is_separate, ..GroupState::initial(configuration) };
        state.save(group, out);
        state
    }

    /// Reads the record of `group`, or returns `None` if there is none.
    ///
    /// # Errors
    /// Returns the reader's errors, or an error if this build cannot decode the record.
    pub fn load(reader: &dyn Reader, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::find(group, |key| reader.get(key))
    }

    /// Reads the record that would survive a power failure at this moment. Log entries up to its
    /// applied index are not needed for recovery.
    ///
    /// # Errors
    /// Returns the same errors as [`GroupState::load`].
    pub fn load_persisted(engine: &dyn Engine, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::find(group, |key| engine.get_persisted(key))
    }

    /// Reads all separately stored group records.
    ///
    /// # Errors
    /// Returns the same errors as [`GroupState::load`].
    pub fn load_separate(reader: &dyn Reader) -> Result<Vec<(GroupId, GroupState)>> {
        let mut records = Vec::new();
        let from = group_key(GroupId(1));
        let (_, to) = group_range(GroupId(u16::MAX));
        reader.scan(&from, &to, &mut |key, record| {
            let group = key.last_chunk().map(|id| GroupId(u16::from_be_bytes(*id)));
            records.extend(group.map(|group| (group, Bytes::copy_from_slice(record))));
            ControlFlow::Continue(())
        })?;
        let decode =
            |(group, record)| Ok((group, GroupState::decode(record).map_err(decode_error(group))?));
        records.into_iter().map(decode).collect()
    }

    /// Looks up a group's state. The partition's record is read first, because the group may
    /// concurrently get a record of its own but never loses one.
    fn find(group: GroupId, get: impl Fn(&[u8]) -> Result<Option<Bytes>>) -> Result<Option<Self>> {
        if let Some(partition) = group.first_partition()
            && let Some(record) = get(&PartitionState::key(partition))?
            && let Some(mut state) = GroupState::from_partition_record(
                PartitionState::decode(record).map_err(decode_error(group))?,
            )
        {
            state.ownership.partitions.insert(partition);
            return Ok(Some(state));
        }
        get(&group_key(group))?.map(GroupState::decode).transpose().map_err(decode_error(group))
    }

    fn from_partition_record(record: PartitionState) -> Option<GroupState> {
        let PartitionState { applied, applied_term, owner, .. } = record;
        let Owner::FirstGroup(configuration) = owner else { return None };
        Some(GroupState { applied, applied_term, configuration, ..GroupState::default() })
    }

    /// Adds the record to `out`, unless it is embedded in a partition's record.
    pub fn save(&self, group: GroupId, out: &mut WriteBatch) {
        if self.is_separate || group == GroupId::META {
            out.edits.push(Edit::Put { key: group_key(group), value: self.encode() });
        }
    }

    /// Encodes the state for storage.
    pub fn encode(&self) -> Bytes {
        let applied = self.applied;
        let applied_term = self.applied_term;
        if !self.is_separate {
            let owner = Owner::FirstGroup(self.configuration.clone());
            return PartitionState { applied, applied_term, owner, ..PartitionState::blank() }
                .encode();
        }

        let mut out = Vec::with_capacity(64);
        (VERSION, applied, applied_term).append_to(&mut out);
        self.configuration.append_to(&mut out);
        self.ownership.append_to(&mut out);
        self.needed_snapshot.iter().for_each(|needed| needed.append_to(&mut out));
        out.into()
    }

    /// Decodes the output of [`GroupState::encode`]. If the state is embedded in a partition's
    /// record, the encoding does not say which partition that is.
    ///
    /// # Errors
    /// Returns [`Malformed`] for any input that the encoder does not produce, including input from
    /// a later version.
    pub fn decode(bytes: Bytes) -> std::result::Result<GroupState, Malformed> {
        let mut input = Decoder::new(bytes.clone());
        if let Err(error) = input.version(VERSION) {
            return GroupState::from_partition_record(PartitionState::decode(bytes)?).ok_or(error);
        }

        let state = GroupState {
            applied: input.take()?,
            applied_term: input.take()?,
            configuration: input.take()?,
            ownership: input.take()?,
            is_separate: true,
            needed_snapshot: input.take_unless_at_end()?,
        };
        input.end().map(|()| state)
    }
}

fn decode_error(group: GroupId) -> impl Fn(Malformed) -> EngineError {
    move |error| EngineError::new(format!("read the record of group {group}"), error)
}
