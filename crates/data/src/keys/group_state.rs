//! The record of a raft group: its applied index, its configuration, and the partitions that it
//! owns.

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

/// The first byte of a separate record. Lower ones begin a [`PartitionState`].
const VERSION: u8 = 64;

/// The persisted state of a group besides its partitions. It is written in the same batch as the
/// effects of the applied entries, so that a crash keeps both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// The index of the last applied entry; zero while the replica waits for its first snapshot.
    pub applied: LogIndex,
    /// Its term.
    pub applied_term: Term,
    /// The members as of that entry.
    pub configuration: Configuration,
    /// Its partitions as of that entry.
    pub ownership: Ownership,
    /// Whether it is stored apart from its partitions. Until its first entry of feature level 3, a
    /// [first group](PartitionId::first_group) is stored in the record of its partition, where
    /// older versions look for it. The meta group keeps that form.
    pub is_separate: bool,
    /// Set while the replica has discarded the data of its partitions to make room for a snapshot:
    /// the index and term of a committed entry that its log lacks. Only their records are left
    /// then. It needs a separate record, and feature level 4.
    pub needed_snapshot: Option<(LogIndex, Term)>,
}

impl GroupState {
    /// A new group with its first members.
    pub fn initial(configuration: Configuration) -> Self {
        let applied = INITIAL_INDEX;
        let applied_term = INITIAL_TERM;
        GroupState { applied, applied_term, configuration, ..GroupState::default() }
    }

    /// Adds the records of a new group and of its empty `partitions` to `out`.
    pub fn create(
        group: GroupId,
        configuration: Configuration,
        partitions: BTreeSet<PartitionId>,
        out: &mut WriteBatch,
    ) -> Self {
        let is_separate = group != GroupId::META && group.first_partition().is_none();
        let record = match is_separate {
            // The term tells a backup that these are not the partitions of an earlier group.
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

    /// Reads the record of `group`; `None` if there is none.
    ///
    /// # Errors
    /// Those of the reader, and a record that this build cannot read.
    pub fn load(reader: &dyn Reader, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::find(group, |key| reader.get(key))
    }

    /// Reads the record that would survive a power failure now. Log entries up to its applied index
    /// are not needed any more.
    ///
    /// # Errors
    /// As [`GroupState::load`].
    pub fn load_persisted(engine: &dyn Engine, group: GroupId) -> Result<Option<GroupState>> {
        GroupState::find(group, |key| engine.get_persisted(key))
    }

    /// Reads all separate records.
    ///
    /// # Errors
    /// As [`GroupState::load`].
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
            |(group, record)| Ok((group, GroupState::decode(record).map_err(unreadable(group))?));
        records.into_iter().map(decode).collect()
    }

    /// The partition's record is read first: the group may get its own meanwhile, but never loses
    /// it.
    fn find(group: GroupId, get: impl Fn(&[u8]) -> Result<Option<Bytes>>) -> Result<Option<Self>> {
        if let Some(partition) = group.first_partition()
            && let Some(record) = get(&PartitionState::key(partition))?
            && let Some(mut state) =
                GroupState::within(PartitionState::decode(record).map_err(unreadable(group))?)
        {
            state.ownership.partitions.insert(partition);
            return Ok(Some(state));
        }
        get(&group_key(group))?.map(GroupState::decode).transpose().map_err(unreadable(group))
    }

    fn within(record: PartitionState) -> Option<GroupState> {
        let PartitionState { applied, applied_term, owner, .. } = record;
        let Owner::FirstGroup(configuration) = owner else { return None };
        Some(GroupState { applied, applied_term, configuration, ..GroupState::default() })
    }

    /// Adds the record to `out`, unless it is within that of a partition.
    pub fn save(&self, group: GroupId, out: &mut WriteBatch) {
        if self.is_separate || group == GroupId::META {
            out.edits.push(Edit::Put { key: group_key(group), value: self.encode() });
        }
    }

    /// The persisted form.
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

    /// The inverse of [`GroupState::encode`]. A record that is not separate does not name its
    /// partition.
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce, and for a later version.
    pub fn decode(bytes: Bytes) -> std::result::Result<GroupState, Malformed> {
        let mut input = Decoder::new(bytes.clone());
        if let Err(error) = input.version(VERSION) {
            return GroupState::within(PartitionState::decode(bytes)?).ok_or(error);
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

fn unreadable(group: GroupId) -> impl Fn(Malformed) -> EngineError {
    move |error| EngineError::new(format!("read the record of group {group}"), error)
}
