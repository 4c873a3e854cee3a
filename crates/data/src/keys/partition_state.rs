//! The record of a partition: its index and time, the number of its keys, and its transactions.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire};
use crate::database::Database;
use crate::keys::{EngineKey, HASH_BITS, hash_of};
use crate::restore::RestoreState;
use crate::standby::Role;
use crate::transaction::table::TransactionTable;
use flin_storage::engine::{Edit, Engine, EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, HandoverId, LogIndex, PartitionId, Term, Timestamp};
use flin_storage::log::{INITIAL_INDEX, INITIAL_TERM};
use flin_storage::membership::Configuration;

/// The newest version of the record. Version 1 has no [`PartitionState::due_from`]. Version 2 is
/// that of feature level 1, and is written as long as it can hold everything. Up to version 3 it is
/// also the record of a group. Version 5 is that of feature level 4, and version 6 adds a role
/// other than the first.
const VERSION: u8 = 6;

/// The persisted state of a partition besides its data. It is written in the same batch as the
/// effects of the applied entries, so that a crash keeps both or neither. The default is
/// [`PartitionState::blank`], which is not the state of a new partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The partition's index. It counts the log entries that have a section for it, so it goes on
    /// when another group takes the partition over. While the record is also that of its first
    /// group, it is the index of that group's last applied entry.
    pub applied: LogIndex,
    /// The term of that entry. Later it changes only when a recovery takes entries back.
    pub applied_term: Term,
    /// Which group may change the partition.
    pub owner: Owner,
    /// The partition's time: the latest timestamp of a command.
    pub last_time: Timestamp,
    /// The number of records in the data space, including expired ones that are not removed yet.
    pub keys: u64,
    /// How many of them are in each database but the first; empty databases are left out.
    pub database_keys: BTreeMap<Database, u64>,
    /// See [`PartitionState::data_bytes`].
    pub size: DataSize,
    /// No key expires before this time, so that a search for expired keys can skip the tombstones
    /// of removed ones.
    pub due_from: Timestamp,
    /// The queues and streams before this position, in the order of [`DataSize`], are in the index
    /// of timers (ADR 63).
    pub timers_indexed_until: u64,
    /// The transactions that the partition takes part in.
    pub transactions: TransactionTable,
    /// Its last restore.
    pub restore: RestoreState,
    /// Whether it serves clients.
    pub role: Role,
}

/// How a partition belongs to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Its [first group](PartitionId::first_group) has no record of its own yet, and these members.
    FirstGroup(Configuration),
    /// The group whose record lists it. `epoch` is the last hand-over that has frozen it.
    Listed {
        /// Zero if there was none.
        epoch: HandoverId,
    },
    /// No group may change it until the hand-over `epoch` is decided.
    Frozen {
        /// The hand-over.
        epoch: HandoverId,
        /// The group that is to get it.
        target: GroupId,
    },
}

impl Default for Owner {
    fn default() -> Self {
        Owner::FirstGroup(Configuration::default())
    }
}

/// Orders the states of a partition, in whichever groups they were reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionVersion {
    epoch: HandoverId,
    is_thawed: bool,
    index: LogIndex,
}

impl PartitionState {
    /// A new partition.
    pub fn initial() -> Self {
        PartitionState { applied: INITIAL_INDEX, applied_term: INITIAL_TERM, ..Self::blank() }
    }

    /// A partition before any entry.
    pub fn blank() -> Self {
        PartitionState::default()
    }

    /// Reads the record of `partition`; `None` if there is none.
    ///
    /// # Errors
    /// Those of the reader, and a record that this build cannot read.
    pub fn load(reader: &dyn Reader, partition: PartitionId) -> Result<Option<PartitionState>> {
        PartitionState::found(partition, reader.get(&PartitionState::key(partition))?)
    }

    /// Reads the record that would survive a power failure now. Log entries up to its applied index
    /// are not needed any more.
    ///
    /// # Errors
    /// As [`PartitionState::load`].
    pub fn load_persisted(engine: &dyn Engine, partition: PartitionId) -> Result<Option<Self>> {
        PartitionState::found(partition, engine.get_persisted(&PartitionState::key(partition))?)
    }

    fn found(partition: PartitionId, record: Option<Bytes>) -> Result<Option<PartitionState>> {
        record.map(PartitionState::decode).transpose().map_err(|error| {
            EngineError::new(format!("read the record of partition {partition}"), error)
        })
    }

    /// From now on the record is only that of the partition.
    pub fn separate(&mut self) {
        if !self.is_separate() {
            self.owner = Owner::Listed { epoch: HandoverId(0) };
        }
    }

    /// Whether its group has a record of its own.
    pub fn is_separate(&self) -> bool {
        !matches!(self.owner, Owner::FirstGroup(_))
    }

    /// Whether it takes the writes of clients, and those with which a leader removes or indexes
    /// keys.
    pub fn is_writable(&self) -> bool {
        !self.restore.is_running && self.role.refusal().is_none()
    }

    /// How far the partition has got.
    pub fn version(&self) -> PartitionVersion {
        let (epoch, is_thawed) = match self.owner {
            Owner::FirstGroup(_) => (HandoverId(0), false),
            Owner::Listed { epoch } => (epoch, true),
            Owner::Frozen { epoch, .. } => (epoch, false),
        };
        PartitionVersion { epoch, is_thawed, index: self.applied }
    }

    /// The bytes of all keys, values and elements; `None` until the keys from before feature level
    /// 3 are [counted](crate::operation::DatabaseWrite::CountBytes).
    pub fn data_bytes(&self) -> Option<u64> {
        if self.keys == 0 { Some(0) } else { self.size.total() }
    }

    /// The number of records of `database`.
    pub fn keys_in(&self, database: Database) -> u64 {
        match database {
            Database::DEFAULT => {
                self.database_keys.values().fold(self.keys, |rest, keys| rest.saturating_sub(*keys))
            }
            database => self.database_keys.get(&database).copied().unwrap_or(0),
        }
    }

    /// Changes the number of records of `database`.
    pub(crate) fn add_keys(&mut self, database: Database, count: i64) {
        self.keys = self.keys.saturating_add_signed(count);
        if database != Database::DEFAULT {
            match self.keys_in(database).saturating_add_signed(count) {
                0 => self.database_keys.remove(&database),
                keys => self.database_keys.insert(database, keys),
            };
        }
    }

    /// The engine key of the record.
    pub fn key(partition: PartitionId) -> Bytes {
        EngineKey::Meta.to_bytes(partition)
    }

    /// Adds the record to `out`.
    pub fn save(&self, partition: PartitionId, out: &mut WriteBatch) {
        out.edits.push(Edit::Put { key: PartitionState::key(partition), value: self.encode() });
    }

    /// The persisted form.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(64);
        let is_first_level = self.transactions == TransactionTable::default()
            && self.database_keys.is_empty()
            && self.restore == RestoreState::default();
        let version = match self.is_separate() {
            true if self.role != Role::Primary => VERSION,
            true if self.timers_indexed_until > 0 => 5,
            true => 4,
            false if is_first_level => 2,
            false => 3,
        };

        out.push(version);
        (self.applied, self.applied_term, self.last_time, self.keys).append_to(&mut out);
        match self.owner {
            Owner::FirstGroup(ref configuration) => configuration.append_to(&mut out),
            Owner::Listed { epoch } => (epoch, GroupId::META).append_to(&mut out),
            Owner::Frozen { epoch, target } => (epoch, target).append_to(&mut out),
        }
        self.due_from.append_to(&mut out);
        if version >= 3 {
            self.transactions.append_to(&mut out);
            self.database_keys.append_to(&mut out);
            self.restore.append_to(&mut out);
        }
        if version >= 4 {
            // The usual value of `counted_until` then takes one byte.
            (self.size.bytes, self.size.counted_until.wrapping_add(1)).append_to(&mut out);
        }
        if version >= 5 {
            self.timers_indexed_until.wrapping_add(1).append_to(&mut out);
        }
        if version >= 6 {
            self.role.append_to(&mut out);
        }
        Bytes::from(out)
    }

    /// The inverse of [`PartitionState::encode`].
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce, and for a later version.
    pub fn decode(bytes: Bytes) -> std::result::Result<PartitionState, Malformed> {
        let mut input = Decoder::new(bytes);
        let version =
            input.take_as("version", |it: u8| (1..=VERSION).contains(&it).then_some(it))?;

        let mut state = PartitionState::blank();
        (state.applied, state.applied_term, state.last_time, state.keys) = input.take()?;
        state.owner = match version {
            4.. => match input.take::<(HandoverId, GroupId)>()? {
                (epoch, GroupId::META) => Owner::Listed { epoch },
                (epoch, target) => Owner::Frozen { epoch, target },
            },
            _ => Owner::FirstGroup(input.take()?),
        };
        if version >= 2 {
            state.due_from = input.take()?;
        }
        if version >= 3 {
            (state.transactions, state.database_keys, state.restore) = input.take()?;
        }
        if version >= 4 {
            state.size.bytes = input.varint()?;
            state.size.counted_until = input.varint()?.wrapping_sub(1);
        }
        if version >= 5 {
            let position = |it: u64| (it != 1 || version > 5).then(|| it.wrapping_sub(1));
            state.timers_indexed_until = input.take_as("position", position)?;
        }
        if version >= 6 {
            state.role = input.take_as("role", |it: Role| (it != Role::Primary).then_some(it))?;
        }
        input.end().map(|()| state)
    }
}

/// The bytes of a partition's keys, values and elements.
///
/// Entries below feature level 3 count nothing, so the keys that they have left are counted in
/// steps, by database and hash.
///
/// The invariant: **`bytes` is the size of exactly the keys before `counted_until`**, other than
/// [staging keys](Database::is_staging_key).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    pub(crate) bytes: u64,
    pub(crate) counted_until: u64,
}

impl DataSize {
    /// That of a partition without keys.
    pub(crate) const EMPTY: DataSize = DataSize { bytes: 0, counted_until: u64::MAX };

    /// The place of a key in the order of counting.
    pub(crate) fn position(database: Database, hash: u64) -> u64 {
        u64::from(database.number()) << HASH_BITS | hash
    }

    /// The place after all keys of `database`.
    pub(crate) fn end_of(database: Database) -> u64 {
        DataSize::position(database, 0) + (1 << HASH_BITS)
    }

    /// The bytes, if all keys are counted.
    pub(crate) fn total(self) -> Option<u64> {
        (self.counted_until == u64::MAX).then_some(self.bytes)
    }

    /// Notes that the value of `key` has `new` bytes instead of `old`; `None` for an absent key.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<u64>, new: Option<u64>) {
        let is_counted = self.total().is_some()
            || DataSize::position(Database::of(key), hash_of(key)) < self.counted_until;
        if is_counted && !Database::is_staging_key(key) {
            let with_key = |bytes: Option<u64>| bytes.map_or(0, |bytes| bytes + key.len() as u64);
            self.bytes = (self.bytes + with_key(new)).saturating_sub(with_key(old));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flin_storage::ids::{NodeId, ReplicaId};
    use proptest::prelude::*;

    use super::*;

    fn replicas() -> impl Strategy<Value = BTreeSet<ReplicaId>> {
        prop::collection::btree_set(any::<u64>().prop_map(ReplicaId), 0..5)
    }

    prop_compose! {
        fn states()(
            numbers: [u64; 5],
            voters in replicas(),
            learners in replicas(),
            voters_outgoing in replicas(),
            learners_next in replicas(),
            auto_leave: bool,
            database_keys in prop::collection::btree_map(
                (1..16_i64).prop_map(|number| Database::new(number).unwrap()), any::<u64>(), 0..3),
            nodes in prop::collection::btree_map(
                any::<u64>().prop_map(ReplicaId), any::<u64>().prop_map(NodeId), 0..5),
        ) -> PartitionState {
            PartitionState {
                applied: LogIndex(numbers[0]),
                applied_term: Term(numbers[1]),
                last_time: Timestamp(numbers[2]),
                keys: numbers[3],
                size: DataSize::default(),
                database_keys,
                due_from: Timestamp(numbers[4]),
                timers_indexed_until: 0,
                restore: RestoreState::default(), role: Role::Primary,
                transactions: TransactionTable::default(),
                owner: Owner::FirstGroup(Configuration {
                    voters, learners, voters_outgoing, learners_next, auto_leave, nodes,
                }),
            }
        }
    }

    proptest! {
        #[test]
        fn partition_states_round_trip(state in states()) {
            prop_assert_eq!(PartitionState::decode(state.encode()), Ok(state));
        }

        #[test]
        fn separate_partition_states_round_trip(state in states(), epoch: u64, target in 1..u16::MAX) {
            let epoch = HandoverId(epoch);
            let target = GroupId(target);
            for owner in [Owner::Listed { epoch }, Owner::Frozen { epoch, target }] {
                let state = PartitionState { owner, ..state.clone() };
                prop_assert_eq!(PartitionState::decode(state.encode()), Ok(state));
            }
        }

        #[test]
        fn partition_states_of_the_build_before_are_read(state in states()) {
            let state = PartitionState { due_from: Timestamp(0), database_keys: BTreeMap::new(), ..state };
            let mut bytes = state.encode().to_vec();
            (bytes[0], _) = (1, bytes.pop());
            prop_assert_eq!(PartitionState::decode(bytes.into()), Ok(state));
        }

        #[test]
        fn a_cut_partition_state_is_refused(state in states(), cut in any::<prop::sample::Index>()) {
            let bytes = state.encode();
            prop_assert!(PartitionState::decode(bytes.slice(..cut.index(bytes.len()))).is_err());
        }

        #[test]
        fn any_bytes_decode_or_are_refused(bytes: Vec<u8>) {
            let _ = PartitionState::decode(bytes.into());
        }
    }
}
