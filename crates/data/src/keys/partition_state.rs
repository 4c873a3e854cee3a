//! The record of a partition, which stores its log index, its time, its key count and its
//! transactions.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire};
use crate::database::Database;
use crate::keys::{EngineKey, HASH_BITS, hash_of};
use crate::refusal::Refusal;
use crate::restore::RestoreState;
use crate::standby::Role;
use crate::transaction::table::TransactionTable;
use flin_storage::engine::{Edit, Engine, EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{GroupId, HandoverId, LogIndex, PartitionId, Term, Timestamp};
use flin_storage::log::{INITIAL_INDEX, INITIAL_TERM};
use flin_storage::membership::Configuration;

/// The newest version of the record.
///
/// - Version 1 has no [`PartitionState::due_from`].
/// - Version 2 belongs to feature level 1, and is written whenever it can represent the whole
///   state.
/// - Up to version 3, the record also serves as the Raft group's record.
/// - Version 5 belongs to feature level 4.
/// - Version 6 adds the role, for partitions that are not primary.
const VERSION: u8 = 6;

/// The persisted state of a partition, apart from its data. It is written in the same batch as the
/// effects of the applied entries, so that a crash keeps either both or neither. The default value
/// is [`PartitionState::blank`], which is not the state of a new partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The partition's index. It counts the log entries that have a section for this partition, so
    /// it continues when another Raft group takes the partition over. While this record also serves
    /// as the record of the partition's first group, it is the index of that group's last applied
    /// entry.
    pub applied: LogIndex,
    /// The term of that entry. Once the group has its own record, this changes only when a recovery
    /// rolls back entries.
    pub applied_term: Term,
    /// The Raft group that may change the partition.
    pub owner: Owner,
    /// The partition's time, which is the latest timestamp of any command.
    pub last_time: Timestamp,
    /// The number of records in the data space, including expired records that have not been
    /// removed yet.
    pub keys: u64,
    /// The number of records in each database other than database 0. Empty databases are omitted.
    pub database_keys: BTreeMap<Database, u64>,
    /// See [`PartitionState::data_bytes`].
    pub size: DataSize,
    /// A lower bound on all expiry times, which lets a search for expired keys skip the tombstones
    /// of keys that were already removed.
    pub due_from: Timestamp,
    /// The position, in the order used by [`DataSize`], up to which queues and streams have been
    /// added to the timer index (docs/internals/queues.md).
    pub timers_indexed_until: u64,
    /// The transactions that the partition takes part in.
    pub transactions: TransactionTable,
    /// The state of the partition's last restore.
    pub restore: RestoreState,
    /// The role that determines whether the partition serves clients.
    pub role: Role,
}

/// The way in which a partition belongs to a Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The partition belongs to its [first group](PartitionId::first_group), which has these
    /// members and no record of its own yet.
    FirstGroup(Configuration),
    /// The partition belongs to the group whose record lists it.
    Listed {
        /// The last handover that froze the partition, or zero if there has been none.
        epoch: HandoverId,
    },
    /// No group may change the partition until the handover `epoch` is decided.
    Frozen {
        /// The id of the handover.
        epoch: HandoverId,
        /// The group that is meant to take over the partition.
        target: GroupId,
    },
}

impl Default for Owner {
    fn default() -> Self {
        Owner::FirstGroup(Configuration::default())
    }
}

/// A version that orders the states of a partition, even if they were reached in different Raft
/// groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionVersion {
    epoch: HandoverId,
    is_thawed: bool,
    index: LogIndex,
}

impl PartitionState {
    /// Returns the state of a new partition.
    pub fn initial() -> Self {
        PartitionState { applied: INITIAL_INDEX, applied_term: INITIAL_TERM, ..Self::blank() }
    }

    /// Returns the state of a partition before any entry has been applied.
    pub fn blank() -> Self {
        PartitionState::default()
    }

    /// Reads the record of `partition`, or returns `None` if there is none.
    ///
    /// # Errors
    /// Returns the reader's errors, or an error if this build cannot decode the record.
    pub fn load(reader: &dyn Reader, partition: PartitionId) -> Result<Option<PartitionState>> {
        PartitionState::decode_optional(partition, reader.get(&PartitionState::key(partition))?)
    }

    /// Reads the record that would survive a power failure at this moment. Log entries up to its
    /// applied index are not needed for recovery.
    ///
    /// # Errors
    /// Returns the same errors as [`PartitionState::load`].
    pub fn load_persisted(engine: &dyn Engine, partition: PartitionId) -> Result<Option<Self>> {
        PartitionState::decode_optional(
            partition,
            engine.get_persisted(&PartitionState::key(partition))?,
        )
    }

    fn decode_optional(
        partition: PartitionId,
        record: Option<Bytes>,
    ) -> Result<Option<PartitionState>> {
        record.map(PartitionState::decode).transpose().map_err(|error| {
            EngineError::new(format!("read the record of partition {partition}"), error)
        })
    }

    /// Separates this record from the Raft group's record, so that it describes only the partition.
    pub fn separate(&mut self) {
        if !self.is_separate() {
            self.owner = Owner::Listed { epoch: HandoverId(0) };
        }
    }

    /// Returns whether the partition's Raft group has a record of its own.
    pub fn is_separate(&self) -> bool {
        !matches!(self.owner, Owner::FirstGroup(_))
    }

    /// Returns the error that client requests are rejected with, or `None` if the partition serves
    /// clients.
    pub fn refusal(&self) -> Option<Refusal> {
        if self.restore.is_running { Some(Refusal::Restoring) } else { self.role.refusal() }
    }

    /// Returns whether the partition accepts writes. This covers both client writes and the writes
    /// that a leader uses to remove or index keys.
    pub fn is_writable(&self) -> bool {
        self.refusal().is_none()
    }

    /// Returns a version that indicates how far the partition has progressed.
    pub fn version(&self) -> PartitionVersion {
        let (epoch, is_thawed) = match self.owner {
            Owner::FirstGroup(_) => (HandoverId(0), false),
            Owner::Listed { epoch } => (epoch, true),
            Owner::Frozen { epoch, .. } => (epoch, false),
        };
        PartitionVersion { epoch, is_thawed, index: self.applied }
    }

    /// Returns the total size of all keys, values and elements, or `None` until the keys that
    /// predate feature level 3 have been [counted](crate::operation::DatabaseWrite::CountBytes).
    pub fn data_bytes(&self) -> Option<u64> {
        if self.keys == 0 { Some(0) } else { self.size.total() }
    }

    /// Returns the number of records in `database`.
    pub fn keys_in(&self, database: Database) -> u64 {
        match database {
            Database::DEFAULT => {
                self.database_keys.values().fold(self.keys, |rest, keys| rest.saturating_sub(*keys))
            }
            database => self.database_keys.get(&database).copied().unwrap_or(0),
        }
    }

    /// Adjusts the number of records in `database` by `count`.
    pub(crate) fn add_keys(&mut self, database: Database, count: i64) {
        self.keys = self.keys.saturating_add_signed(count);
        if database != Database::DEFAULT {
            match self.keys_in(database).saturating_add_signed(count) {
                0 => self.database_keys.remove(&database),
                keys => self.database_keys.insert(database, keys),
            };
        }
    }

    /// Returns the engine key of the record.
    pub fn key(partition: PartitionId) -> Bytes {
        EngineKey::Meta.to_bytes(partition)
    }

    /// Adds the record to `out`.
    pub fn save(&self, partition: PartitionId, out: &mut WriteBatch) {
        out.edits.push(Edit::Put { key: PartitionState::key(partition), value: self.encode() });
    }

    /// Encodes the state for storage.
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
            // Adding 1 wraps the usual value of `counted_until` to zero, so that it takes only one
            // byte.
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

    /// Decodes the output of [`PartitionState::encode`].
    ///
    /// # Errors
    /// Returns [`Malformed`] for any input that the encoder does not produce, including input from
    /// a later version.
    pub fn decode(bytes: Bytes) -> std::result::Result<PartitionState, Malformed> {
        let mut input = Decoder::new(bytes);
        let version =
            input.take_as("version", |byte: u8| (1..=VERSION).contains(&byte).then_some(byte))?;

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
            let position =
                |encoded: u64| (encoded != 1 || version > 5).then(|| encoded.wrapping_sub(1));
            state.timers_indexed_until = input.take_as("position", position)?;
        }
        if version >= 6 {
            state.role = input
                .take_as("role", |decoded: Role| (decoded != Role::Primary).then_some(decoded))?;
        }
        input.end().map(|()| state)
    }
}

/// The total size of a partition's keys, values and elements.
///
/// Entries below feature level 3 do not track sizes, so the keys that they left behind are counted
/// incrementally, in order of database and hash.
///
/// The invariant is that **`bytes` is the size of exactly the keys before `counted_until`**,
/// excluding [temporary keys](Database::is_temporary_key).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataSize {
    pub(crate) bytes: u64,
    pub(crate) counted_until: u64,
}

impl DataSize {
    /// The size of an empty partition.
    pub(crate) const EMPTY: DataSize = DataSize { bytes: 0, counted_until: u64::MAX };

    /// Returns a key's position in the counting order.
    pub(crate) fn position(database: Database, hash: u64) -> u64 {
        u64::from(database.number()) << HASH_BITS | hash
    }

    /// Returns the position just after all keys in `database`.
    pub(crate) fn end_of(database: Database) -> u64 {
        DataSize::position(database, 0) + (1 << HASH_BITS)
    }

    /// Returns the total size if all keys have been counted.
    pub(crate) fn total(self) -> Option<u64> {
        (self.counted_until == u64::MAX).then_some(self.bytes)
    }

    /// Records that the size of the value at `key` changed from `old` to `new`. `None` represents
    /// an absent key.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<u64>, new: Option<u64>) {
        let is_counted = self.total().is_some()
            || DataSize::position(Database::of(key), hash_of(key)) < self.counted_until;
        if is_counted && !Database::is_temporary_key(key) {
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
        fn separate_partition_states_round_trip(
            state in states(),
            epoch: u64,
            target in 1..u16::MAX,
        ) {
            let epoch = HandoverId(epoch);
            let target = GroupId(target);
            for owner in [Owner::Listed { epoch }, Owner::Frozen { epoch, target }] {
                let state = PartitionState { owner, ..state.clone() };
                prop_assert_eq!(PartitionState::decode(state.encode()), Ok(state));
            }
        }

        #[test]
        fn partition_states_in_the_previous_format_are_readable(state in states()) {
            let state =
                PartitionState { due_from: Timestamp(0), database_keys: BTreeMap::new(), ..state };
            let mut bytes = state.encode().to_vec();
            bytes[0] = 1;
            bytes.pop();
            prop_assert_eq!(PartitionState::decode(bytes.into()), Ok(state));
        }

        #[test]
        fn truncated_partition_state_is_rejected(
            state in states(),
            cut in any::<prop::sample::Index>(),
        ) {
            let bytes = state.encode();
            prop_assert!(PartitionState::decode(bytes.slice(..cut.index(bytes.len()))).is_err());
        }

        #[test]
        fn any_bytes_decode_or_are_rejected(bytes: Vec<u8>) {
            let _ = PartitionState::decode(bytes.into());
        }
    }
}
