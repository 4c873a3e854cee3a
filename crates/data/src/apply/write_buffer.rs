//! Buffers a run's writes until they are written to the engine.
//!
//! All partitions in a run share one [`WriteBuffer`], so a partition with a single write costs
//! little more than the write itself. Operations work on a [`PartitionBuffer`], which exposes only
//! the keys of their own partition.

mod optimistic;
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

/// The approximate memory overhead of a buffered key, on top of the key and value bytes.
const KEY_OVERHEAD_BYTES: usize = 160;
/// The initial capacity in keys, which is enough for a typical run. Growing the map would cost more
/// than the extra memory.
const INITIAL_KEY_CAPACITY: usize = 7;
/// The capacity of the scratch buffer, which is enough for a typical engine key.
const SCRATCH_BYTES: usize = 128;

/// The keys that a run has read or written, each with its stored state in the engine and the run's
/// changes to it.
#[derive(Default)]
pub(crate) struct WriteBuffer {
    /// The buffered keys. Keys are never removed, so their positions stay valid.
    keys: IndexMap<Name<Bytes>, BufferedKey, SecretSeed>,
    memory_bytes: usize,
    /// A reusable buffer for building engine keys.
    scratch: Vec<u8>,
    /// Whether the run has written rows from a restore. Later entries can only find those rows in
    /// the engine.
    pub has_restored: bool,
}

/// The lookup key for an entry in the buffer.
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

/// A run's state for the keys of one partition.
#[derive(Default)]
pub(crate) struct PartitionKeys {
    partition: PartitionId,
    /// The current generation. A flush or a rollback starts a new generation, in which none of the
    /// partition's keys is buffered yet.
    generation: u32,
    /// The positions of the partition's keys in the buffer.
    positions: Vec<usize>,
    /// The positions of the keys that the current command has used.
    used: Vec<usize>,
    /// The number of records in database 0, including this run's changes.
    default_keys: u64,
    /// The number of records in each of the other databases, which most partitions do not use.
    database_keys: BTreeMap<Database, u64>,
    /// Whether the engine may hold records or elements.
    has_stored_rows: bool,
    /// Whether the run has removed everything that the engine stores for the partition.
    flushed: bool,
    /// The partition's log index for the current command.
    log_index: LogIndex,
    /// See [`Kind::is_always_versioned`]. Like `index_offset`, this is copied from the partition's
    /// state at the start of each command.
    versions_all_kinds: bool,
    /// See [`crate::restore::RestoreState::index_offset`].
    index_offset: u64,
    /// A standby's rows, and restored elements whose records have not arrived yet. Reads in this
    /// run do not see them.
    orphans: Vec<Edit>,
}

/// A view of one partition in a write buffer.
pub(crate) struct PartitionBuffer<'a> {
    /// The engine, without the run's changes.
    pub reader: &'a dyn Reader,
    pub(super) shared: &'a mut WriteBuffer,
    pub(super) own: &'a mut PartitionKeys,
    pub ledger: &'a mut Ledger,
    pub event_log: &'a mut EventLog,
}

impl WriteBuffer {
    pub fn names(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys().map(|name| &name.key)
    }

    pub fn reserve(&mut self, keys: usize) {
        self.keys.reserve(keys.max(INITIAL_KEY_CAPACITY));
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

    /// Adds the edits for all keys. These edits must come after the edits from
    /// [`PartitionKeys::finish`].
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
    /// Creates the unchanged key state for a partition that is in `state`.
    pub fn new(partition: PartitionId, state: &PartitionState) -> Self {
        PartitionKeys {
            partition,
            default_keys: state.keys_in(Database::DEFAULT),
            database_keys: state.database_keys.clone(),
            has_stored_rows: state.keys > 0,
            ..PartitionKeys::default()
        }
    }

    /// Adds the edits for a flush and for restored elements.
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
    /// Begins the command at `index` in a partition that is in `state`. The first command of a run
    /// is treated like any other.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, state: &PartitionState) {
        self.own.log_index = index;
        self.own.used.clear();
        self.own.versions_all_kinds = state.transactions.is_used();
        self.own.index_offset = state.restore.index_offset;

        self.ledger.now = state.last_time;
        self.ledger.begin_command(level, self.index_with_offset(), self.key_count());
    }

    /// Makes every change to a collection also change its record, for the rest of this command.
    pub fn version_all_kinds(&mut self) {
        self.own.versions_all_kinds = true;
    }

    /// Returns the version that a collection of this kind gets if it is changed now, or `None` if
    /// it is not versioned.
    pub fn version_of(&self, kind: Kind) -> Option<LogIndex> {
        (self.own.versions_all_kinds || kind.is_always_versioned())
            .then_some(self.index_with_offset())
    }

    pub fn partition(&self) -> PartitionId {
        self.own.partition
    }

    pub fn log_index(&self) -> LogIndex {
        self.own.log_index
    }

    /// Returns the index from which ids and versions are derived: the log index plus the offset of
    /// a restore.
    pub fn index_with_offset(&self) -> LogIndex {
        LogIndex(self.own.log_index.0.wrapping_add(self.own.index_offset))
    }

    /// Begins a restore with the given offset, and removes any elements that an earlier restore
    /// left behind.
    pub fn begin_restore(&mut self, index_offset: u64) {
        self.flush_with_orphans();
        self.own.index_offset = index_offset;
    }

    /// Records that this entry has written rows from a restore, which ends the run after the entry.
    pub fn note_restored(&mut self) {
        self.shared.has_restored = true;
    }

    /// Stores an element of a collection that has no record yet.
    pub fn put_orphan(&mut self, element: &EngineKey<'_>, value: Bytes) {
        self.add_edit(Edit::Put { key: element.to_bytes(self.own.partition), value });
    }

    /// Changes rows that do not belong to any key. A later flush in the same run discards the edit.
    pub fn add_edit(&mut self, edit: Edit) {
        self.own.orphans.push(edit);
    }

    /// Removes every key, as well as any elements that have no record.
    pub fn flush_with_orphans(&mut self) {
        self.own.has_stored_rows = true;
        self.flush();
    }

    /// Removes every key.
    pub fn flush(&mut self) {
        if self.key_count() > 0 {
            let databases: Vec<_> = self.key_counts().map(|(database, _)| database).collect();
            self.ledger.note_flush(&databases);
            // A run that began at this point would assume that the engine has rows, so behave the
            // same way.
            self.own.has_stored_rows = true;
        }

        self.forget_keys();
        self.own.orphans.clear();
        self.own.flushed = true;
        self.own.default_keys = 0;
        self.own.database_keys.clear();
    }

    /// Discards all changes to the partition. `state` is the partition's state before those
    /// changes.
    pub fn reset(&mut self, state: &PartitionState) {
        self.forget_keys();
        let partition = self.own.partition;
        let generation = self.own.generation;
        *self.own = PartitionKeys { generation, ..PartitionKeys::new(partition, state) };
        *self.ledger = Ledger::new(state.size);
    }

    /// Forgets the partition's keys. They stay in the buffer as absent, unchanged entries that no
    /// lookup can find.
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

    /// Updates the record counts and the data size in `state`.
    pub fn save_key_counts(&self, state: &mut PartitionState) {
        state.size = self.ledger.size;
        state.keys = self.key_count();
        if state.database_keys != self.own.database_keys {
            state.database_keys =
                self.key_counts().filter(|(database, _)| *database != Database::DEFAULT).collect();
        }
    }

    /// Returns the keys whose records the current command has changed, along with those records.
    pub fn changed_by_entry(&self) -> impl Iterator<Item = (&Bytes, Option<&Record>)> {
        let changed =
            self.keys_at(&self.own.used).filter(|(_, used_key)| used_key.changed_by_entry);
        changed.map(|(key, buffered)| (key, buffered.current.as_ref()))
    }

    fn keys_at(&self, positions: &[usize]) -> impl Iterator<Item = (&Bytes, &BufferedKey)> {
        let found = positions.iter().filter_map(|position| self.shared.keys.get_index(*position));
        found.map(|(name, buffered)| (&name.key, buffered))
    }

    fn get(&self, key: &[u8]) -> Option<&BufferedKey> {
        self.shared.keys.get(&self.own.name(key))
    }

    /// Returns whether `key` is known to be absent. Unlike [`PartitionBuffer::entry`], this changes
    /// nothing.
    pub fn is_absent(&self, key: &[u8]) -> bool {
        self.get(key).is_some_and(|buffered| buffered.current.is_none())
    }

    /// Returns the record of `key` if this run created it together with all its elements.
    pub fn new_record(&self, key: &[u8]) -> Option<&Record> {
        self.get(key).filter(|buffered| buffered.element_changes.is_cleared())?.current.as_ref()
    }

    /// Returns whether the buffer contains a change to the record of `key`.
    pub fn has_changed(&self, key: &[u8]) -> bool {
        self.get(key).is_some_and(|buffered| buffered.changed)
    }

    /// Returns whether the buffer contains a record for `key` that has timers.
    pub fn has_timers(&self, key: &[u8]) -> bool {
        self.get(key).and_then(|buffered| buffered.current.as_ref()?.first_timer()).is_some()
    }

    /// Returns whether `key` has a record, even an expired one. The key is added to the buffer only
    /// if it does.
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

    /// Returns the data type of `key`, even if the key has expired. This adds nothing to the
    /// buffer.
    pub fn kind(&mut self, key: &[u8]) -> Result<Option<Kind>> {
        let kind = |buffered: &BufferedKey| buffered.current.as_ref().map(|record| record.kind);
        if let Some(kind) = self.get(key).map(kind).or(self.own.flushed.then_some(None)) {
            return Ok(kind);
        }
        Ok(kind(&load_header(self.reader, self.own.partition, key, &mut self.shared.scratch)?))
    }

    /// Returns the record of `key` for a read, even if the key has expired.
    pub fn record(&self, key: &[u8]) -> Result<Option<Record>> {
        match self.get(key) {
            Some(buffered) if !buffered.without_value => Ok(buffered.current.clone()),
            None if self.own.flushed => Ok(None),
            _ => load(self.reader, self.own.partition, key, &mut Vec::with_capacity(SCRATCH_BYTES)),
        }
    }

    /// Returns the run's changes to the elements of `key`, if the run has used that key.
    pub fn element_changes(&self, key: &[u8]) -> Option<&ElementChanges> {
        self.get(key).map(|buffered| &buffered.element_changes)
    }

    /// Returns the entry for `key`, reading it from the engine if necessary. If its record has
    /// expired at `now`, the record is removed first.
    pub fn entry(&mut self, key: &Bytes, now: Timestamp) -> Result<KeyEntry<'_>> {
        self.find(key, now, true)
    }

    /// Works like [`PartitionBuffer::entry`], but does not read the value.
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

        // Load the value after all if the caller needs it, or if the ledger needs a size that the
        // index does not have.
        let needs_size = self.ledger.tracks_size() && buffered.stored_length.is_none();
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

    /// Returns the position of `key` in the buffer, calling `load` to add the key if it is not
    /// buffered yet.
    fn position(
        &mut self,
        key: &Bytes,
        load: impl FnOnce(&mut Vec<u8>) -> Result<BufferedKey>,
    ) -> Result<usize> {
        if self.shared.keys.capacity() == 0 {
            self.shared.reserve(INITIAL_KEY_CAPACITY);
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

/// Loads the full record of `key` if the engine has it in memory. Otherwise, loads a record without
/// its value from the hash index.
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
    // Earlier builds left the index values empty.
    if !header.as_ref().is_some_and(Bytes::is_empty) {
        match parse(partition, header)? {
            None => return Ok(BufferedKey::new(None)),
            // Load the full record of a key with elements, because it is short and says where the
            // elements are stored.
            Some(entry) if entry.header().has_elements() => {}
            Some(entry) => return Ok(BufferedKey::from_index_entry(&entry)),
        }
    }

    load(reader, partition, key, scratch).map(BufferedKey::new)
}

fn parse(partition: PartitionId, found: Option<Bytes>) -> Result<Option<Record>> {
    found.map(|row| Record::read(&row, partition)).transpose()
}
