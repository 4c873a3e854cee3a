//! The writes of a run before they are in the engine.
//!
//! All partitions of a run share one [`WriteBuffer`], so a partition with a single write costs
//! little more than that write. Operations work on a [`PartitionBuffer`], which shows them only the
//! keys of their partition.

mod scans;

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use bytes::Bytes;
use indexmap::map::raw_entry_v1::{RawEntryApiV1, RawEntryMut};
use indexmap::{Equivalent, IndexMap};

use crate::apply::buffered_key::{BufferedKey, KeyEntry, KeyEntryWithoutValue};
use crate::apply::element_changes::ElementChanges;
use crate::apply::ledger::Ledger;
use crate::apply::record_edits::RecordEdits;
use crate::database::Database;
use crate::event::EventLog;
use crate::key_map::SecretSeed;
use crate::keys::{EngineKey, Kind, PartitionState, Record, Space, hash_of, space_range};
use crate::transaction::change::KeyChange;
use flin_storage::engine::{Edit, Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

/// About the memory that a buffered key takes besides its key and value.
const KEY_OVERHEAD_BYTES: usize = 160;
/// Room for the keys that a run usually has. Growing costs more than the memory.
const KEYS_MIN: usize = 7;
/// Room for a usual engine key.
const SCRATCH_BYTES: usize = 128;

/// The keys that a run has read or written, each with what the engine holds and what the run makes
/// of it.
#[derive(Default)]
pub(crate) struct WriteBuffer {
    /// No key is ever removed, so positions in it stay valid.
    keys: IndexMap<Name<Bytes>, BufferedKey, SecretSeed>,
    memory_bytes: usize,
    /// Reused for engine keys.
    scratch: Vec<u8>,
    /// Whether the run has restored rows, which later entries find only in the engine.
    pub has_restored: bool,
}

/// What a key is found by in the buffer.
#[derive(Hash, PartialEq, Eq)]
struct Name<K> {
    partition: PartitionId,
    generation: u32,
    key: K,
}

impl Equivalent<Name<Bytes>> for Name<&[u8]> {
    fn equivalent(&self, other: &Name<Bytes>) -> bool {
        *self == Name { partition: other.partition, generation: other.generation, key: &other.key }
    }
}

/// What a run knows of one partition's keys.
#[derive(Default)]
pub(crate) struct PartitionKeys {
    partition: PartitionId,
    /// A flush or an undo begins the next generation, in which the buffer has none of its keys.
    generation: u32,
    /// The positions of its keys in the buffer.
    positions: Vec<usize>,
    /// Those of them that the current command has used.
    used: Vec<usize>,
    /// The number of records of database 0, including this run's changes.
    default_keys: u64,
    /// The same for the other databases, which most partitions do not have.
    database_keys: BTreeMap<Database, u64>,
    /// Whether the engine may hold records or elements.
    has_stored_rows: bool,
    /// Whether everything that the engine holds is removed.
    flushed: bool,
    /// The partition's index in the current command.
    log_index: LogIndex,
    /// See [`Kind::is_always_versioned`]. Like `index_offset` it is a copy from the partition's
    /// record, made for each command.
    versions_all_kinds: bool,
    /// See [`crate::restore::RestoreState::index_offset`].
    index_offset: u64,
    /// Restored elements whose records come later, and the rows of a standby. Reads of this run do
    /// not see them.
    orphans: Vec<Edit>,
}

/// One partition in a write buffer.
pub(crate) struct PartitionBuffer<'a> {
    /// The engine, without the changes of the run.
    pub reader: &'a dyn Reader,
    pub(super) shared: &'a mut WriteBuffer,
    pub(super) own: &'a mut PartitionKeys,
    pub ledger: &'a mut Ledger,
    pub event_log: &'a mut EventLog,
}

impl WriteBuffer {
    /// Whether it has `key`. That is for a workspace, which never flushes a partition.
    pub fn contains(&self, partition: PartitionId, key: &[u8]) -> bool {
        self.keys.contains_key(&Name { partition, generation: 0, key })
    }

    pub fn names(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys().map(|name| &name.key)
    }

    pub fn reserve(&mut self, keys: usize) {
        self.keys.reserve(keys.max(KEYS_MIN));
        self.scratch.reserve(SCRATCH_BYTES);
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn into_changes(self) -> Vec<KeyChange> {
        let mut changes = Vec::new();
        for (Name { key, .. }, BufferedKey { current, changed, element_changes, .. }) in self.keys {
            let clears = element_changes.is_cleared();
            let elements = element_changes.into_changed();
            if changed || !elements.is_empty() {
                changes.push(KeyChange { key, record: current, clears, elements });
            }
        }
        changes
    }

    /// Adds the edits of all keys. They have to follow those of [`PartitionKeys::finish`].
    pub fn finish(self, reader: &dyn Reader, out: &mut WriteBatch) -> Result<()> {
        let changed = || self.keys.iter().filter(|(_, buffered)| buffered.changed);
        let bytes = changed().map(|(name, buffered)| buffered.edit_bytes_max(&name.key)).sum();
        out.edits.reserve(self.keys.len() + 1);
        let mut edits = RecordEdits::new(bytes, out);
        for (name, buffered) in changed() {
            buffered.write(name.partition, &name.key, &mut edits);
        }

        for (name, buffered) in self.keys {
            buffered.element_changes.write(&name.key, reader, name.partition, out)?;
        }
        Ok(())
    }
}

impl PartitionKeys {
    /// No changes of the partition that has this `state`.
    pub fn new(partition: PartitionId, state: &PartitionState) -> Self {
        PartitionKeys {
            partition,
            default_keys: state.keys_in(Database::DEFAULT),
            database_keys: state.database_keys.clone(),
            has_stored_rows: state.keys > 0,
            ..PartitionKeys::default()
        }
    }

    /// Adds the edits of a flush, and of restored elements.
    pub fn finish(&mut self, out: &mut WriteBatch) {
        if self.flushed && self.has_stored_rows {
            use Space::{Data, DatabaseHash, Element, Expiry, Hash, Timer};
            for space in [Data, Element, Hash, DatabaseHash, Expiry, Timer] {
                out.edits.push(Edit::delete_range(space_range(self.partition, space)));
            }
        }
        out.edits.append(&mut self.orphans);
    }

    fn name<K>(&self, key: K) -> Name<K> {
        Name { partition: self.partition, generation: self.generation, key }
    }
}

impl PartitionBuffer<'_> {
    /// Begins the command at `index`, in a partition with this `state`. The first command of a run
    /// is like any other.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, state: &PartitionState) {
        self.own.log_index = index;
        self.own.used.clear();
        self.own.versions_all_kinds = state.transactions.is_used();
        self.own.index_offset = state.restore.index_offset;

        self.ledger.now = state.last_time;
        self.ledger.begin_command(level, self.offset_index(), self.key_count());
    }

    /// In the rest of this command every change of a collection changes its record.
    pub fn version_all_kinds(&mut self) {
        self.own.versions_all_kinds = true;
    }

    /// The version of a collection that is changed now, if it has one.
    pub fn version_of(&self, kind: Kind) -> Option<LogIndex> {
        (self.own.versions_all_kinds || kind.is_always_versioned()).then_some(self.offset_index())
    }

    pub fn partition(&self) -> PartitionId {
        self.own.partition
    }

    pub fn log_index(&self) -> LogIndex {
        self.own.log_index
    }

    /// What ids and versions are made of: the log index, plus the offset of a restore.
    pub fn offset_index(&self) -> LogIndex {
        LogIndex(self.own.log_index.0.wrapping_add(self.own.index_offset))
    }

    /// Begins a restore with this offset. It removes the elements that an earlier one has left.
    pub fn begin_restore(&mut self, index_offset: u64) {
        self.flush_with_orphans();
        self.own.index_offset = index_offset;
    }

    /// Ends the run after this entry, which has restored rows.
    pub fn note_restored(&mut self) {
        self.shared.has_restored = true;
    }

    /// Stores an element of a collection that has no record yet.
    pub fn put_orphan(&mut self, element: &EngineKey<'_>, value: Bytes) {
        self.add_edit(Edit::Put { key: element.to_bytes(self.own.partition), value });
    }

    /// Changes rows that belong to no key. A later flush in the same run drops the edit.
    pub fn add_edit(&mut self, edit: Edit) {
        self.own.orphans.push(edit);
    }

    /// Removes every key, and also the elements without a record.
    pub fn flush_with_orphans(&mut self) {
        self.own.has_stored_rows = true;
        self.flush();
    }

    /// Removes every key.
    pub fn flush(&mut self) {
        if self.key_count() > 0 {
            self.ledger.note_flush();
            // A run that began here would know of rows.
            self.own.has_stored_rows = true;
        }

        self.forget_keys();
        self.own.orphans.clear();
        self.own.flushed = true;
        self.own.default_keys = 0;
        self.own.database_keys.clear();
    }

    /// Drops all changes of the partition, which had this `state` before them.
    pub fn reset(&mut self, state: &PartitionState) {
        self.forget_keys();
        let partition = self.own.partition;
        let generation = self.own.generation;
        *self.own = PartitionKeys { generation, ..PartitionKeys::new(partition, state) };
        *self.ledger = Ledger::new(state.size);
    }

    /// Leaves the partition's keys in the buffer as absent and unchanged ones that no lookup finds.
    fn forget_keys(&mut self) {
        for position in self.own.positions.drain(..) {
            self.shared.keys[position] = BufferedKey::new(None);
        }
        self.own.used.clear();
        self.own.generation += 1;
    }

    pub fn key_count(&self) -> u64 {
        self.own.default_keys + self.own.database_keys.values().sum::<u64>()
    }

    /// Brings the numbers of records and bytes in `state` up to date.
    pub fn save_key_counts(&self, state: &mut PartitionState) {
        state.size = self.ledger.size;
        state.keys = self.key_count();
        if state.database_keys != self.own.database_keys {
            state.database_keys =
                self.key_counts().filter(|(database, _)| *database != Database::DEFAULT).collect();
        }
    }

    /// The keys whose records the current command has changed, with those records.
    pub fn changed_by_entry(&self) -> impl Iterator<Item = (&Bytes, Option<&Record>)> {
        let changed = self.keys_at(&self.own.used).filter(|(_, it)| it.changed_by_entry);
        changed.map(|(key, buffered)| (key, buffered.current.as_ref()))
    }

    fn keys_at(&self, positions: &[usize]) -> impl Iterator<Item = (&Bytes, &BufferedKey)> {
        let found = positions.iter().filter_map(|position| self.shared.keys.get_index(*position));
        found.map(|(name, buffered)| (&name.key, buffered))
    }

    fn get(&self, key: &[u8]) -> Option<&BufferedKey> {
        self.shared.keys.get(&self.own.name(key))
    }

    /// Whether `key` is known to be absent. Unlike [`PartitionBuffer::entry`] it changes nothing.
    pub fn is_absent(&self, key: &[u8]) -> bool {
        self.get(key).is_some_and(|buffered| buffered.current.is_none())
    }

    /// The record of `key`, if the run has made it with all its elements.
    pub fn new_record(&self, key: &[u8]) -> Option<&Record> {
        self.get(key).filter(|buffered| buffered.element_changes.is_cleared())?.current.as_ref()
    }

    /// Whether `key` has a record, even an expired one. Only such a key is added to the buffer.
    pub fn has_record(&mut self, key: &Bytes) -> Result<bool> {
        let buffered = self.get(key).map(|buffered| buffered.current.is_some());
        if let Some(exists) = buffered.or(self.own.flushed.then_some(false)) {
            return Ok(exists);
        }

        let loaded = load_header(self.reader, self.own.partition, key, &mut self.shared.scratch)?;
        if loaded.current.is_none() {
            return Ok(false);
        }
        self.position(key, |_| Ok(loaded)).map(|_| true)
    }

    /// The data type of `key`, even if it has expired. This adds nothing to the buffer.
    pub fn kind(&mut self, key: &[u8]) -> Result<Option<Kind>> {
        let kind = |buffered: &BufferedKey| buffered.current.as_ref().map(|record| record.kind);
        if let Some(kind) = self.get(key).map(kind).or(self.own.flushed.then_some(None)) {
            return Ok(kind);
        }
        Ok(kind(&load_header(self.reader, self.own.partition, key, &mut self.shared.scratch)?))
    }

    /// The record of `key` for a read, even if it has expired.
    pub fn record(&self, key: &[u8]) -> Result<Option<Record>> {
        match self.get(key) {
            Some(buffered) if !buffered.without_value => Ok(buffered.current.clone()),
            None if self.own.flushed => Ok(None),
            _ => load(self.reader, self.own.partition, key, &mut Vec::with_capacity(SCRATCH_BYTES)),
        }
    }

    /// What the run has changed about the elements at `key`, if it has used that key.
    pub fn element_changes(&self, key: &[u8]) -> Option<&ElementChanges> {
        self.get(key).map(|buffered| &buffered.element_changes)
    }

    /// The entry of `key`, read from the engine if necessary. A record that has expired at `now` is
    /// removed first.
    pub fn entry(&mut self, key: &Bytes, now: Timestamp) -> Result<KeyEntry<'_>> {
        self.find(key, now, true)
    }

    /// As [`PartitionBuffer::entry`], but does not read the value.
    pub fn entry_without_value(
        &mut self,
        key: &Bytes,
        now: Timestamp,
    ) -> Result<KeyEntryWithoutValue<'_>> {
        self.find(key, now, false).map(KeyEntryWithoutValue)
    }

    fn find(&mut self, key: &Bytes, now: Timestamp, with_value: bool) -> Result<KeyEntry<'_>> {
        let reader = self.reader;
        let partition = self.own.partition;
        let flushed = self.own.flushed;
        let position = self.position(key, |scratch| match (flushed, with_value) {
            (true, _) => Ok(BufferedKey::new(None)),
            (false, true) => load(reader, partition, key, scratch).map(BufferedKey::new),
            (false, false) => load_header(reader, partition, key, scratch),
        })?;

        let WriteBuffer { keys, memory_bytes, scratch, .. } = &mut *self.shared;
        let (name, buffered) = keys.get_index_mut(position).expect("it was found or added");
        let needs_size = self.ledger.is_kept() && buffered.stored_length.is_none();
        if buffered.without_value && (with_value || needs_size) {
            buffered.current = load(reader, partition, key, scratch)?;
            buffered.without_value = false;
            *memory_bytes += buffered.value_bytes();
        }
        if buffered.begin_use(self.own.log_index) {
            self.own.used.push(position);
        }

        let key_count = match Database::of(key) {
            Database::DEFAULT => &mut self.own.default_keys,
            database => self.own.database_keys.entry(database).or_default(),
        };
        let name = &name.key;
        let ledger = &mut *self.ledger;
        let mut entry = KeyEntry { key: buffered, name, ledger, key_count, memory_bytes };
        if entry.record().is_some_and(|record| record.is_due(now)) {
            entry.remove();
            self.event_log.record(key, "expired");
        }
        Ok(entry)
    }

    /// The position of `key` in the buffer, to which `load` adds it if necessary.
    fn position(
        &mut self,
        key: &Bytes,
        load: impl FnOnce(&mut Vec<u8>) -> Result<BufferedKey>,
    ) -> Result<usize> {
        if self.shared.keys.capacity() == 0 {
            self.shared.reserve(KEYS_MIN);
        }

        let WriteBuffer { keys, memory_bytes, scratch, .. } = &mut *self.shared;
        let name = self.own.name(&key[..]);
        let hash = keys.hasher().hash_one(&name);
        let entry = keys.raw_entry_mut_v1().from_key_hashed_nocheck(hash, &name);
        let position = entry.index();
        if let RawEntryMut::Vacant(entry) = entry {
            let buffered = load(scratch)?;
            *memory_bytes += KEY_OVERHEAD_BYTES + key.len() + buffered.value_bytes();
            entry.insert_hashed_nocheck(hash, self.own.name(key.clone()), buffered);
            self.own.positions.push(position);
        }
        Ok(position)
    }
}

fn load(
    reader: &dyn Reader,
    partition: PartitionId,
    key: &[u8],
    scratch: &mut Vec<u8>,
) -> Result<Option<Record>> {
    scratch.clear();
    EngineKey::Data(key).write(partition, scratch);
    parse(partition, reader.get(scratch)?)
}

/// The record of `key` if the engine has it in memory, or else a record without its value from the
/// hash index.
fn load_header(
    reader: &dyn Reader,
    partition: PartitionId,
    key: &[u8],
    scratch: &mut Vec<u8>,
) -> Result<BufferedKey> {
    scratch.clear();
    EngineKey::Data(key).write(partition, scratch);
    if let Some(found) = reader.peek(scratch) {
        return parse(partition, found).map(BufferedKey::new);
    }
    scratch.clear();
    EngineKey::Hash(hash_of(key), key).write(partition, scratch);
    let header = reader.get(scratch)?;
    // Earlier builds left the values of the index empty.
    if !header.as_ref().is_some_and(Bytes::is_empty) {
        match parse(partition, header)? {
            None => return Ok(BufferedKey::new(None)),
            // Such a record is short, and says where its elements are.
            Some(entry) if entry.header().has_elements() => {}
            Some(entry) => return Ok(BufferedKey::of_index(&entry)),
        }
    }
    load(reader, partition, key, scratch).map(BufferedKey::new)
}

fn parse(partition: PartitionId, found: Option<Bytes>) -> Result<Option<Record>> {
    found.map(|row| Record::read(&row, partition)).transpose()
}
