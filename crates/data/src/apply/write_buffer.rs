//! The writes of a run before they are in the engine. Reads see them merged with what the engine holds.

mod databases;
mod reader;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use indexmap::map::Entry;

use crate::apply::buffered_key::{BufferedKey, KeyEntry, KeyEntryWithoutValue};
use crate::apply::ledger::Ledger;
use crate::apply::record_edits::RecordEdits;
use crate::database::Database;
use crate::event::EventLog;
use crate::key_map::KeyMap;
use crate::keys::{
    EngineKey, Kind, PartitionState, Record, Space, expiry_range, field_expiry_range, hash_of,
    space_range, unreadable_record,
};
use crate::transaction::change::KeyChange;
use crate::transaction::table::TransactionTable;
use flin_storage::engine::{Edit, Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

/// About the memory that a buffered key takes besides its key and value.
const KEY_OVERHEAD_BYTES: usize = 160;
/// Room for the keys that a run usually has. Growing costs more than the memory.
const KEYS_MIN: usize = 7;
/// Room for a usual engine key.
const SCRATCH_BYTES: usize = 128;

/// The keys that a run has read or written, each with what the engine holds and what the run makes of it.
pub(crate) struct WriteBuffer<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    keys: KeyMap<BufferedKey>,
    /// The number of records of database 0, including this run's changes.
    default_keys: u64,
    /// The same for the other databases, which most partitions do not have.
    database_keys: BTreeMap<Database, u64>,
    /// Whether the engine may hold records or elements.
    has_stored_rows: bool,
    /// Whether everything that the engine holds is removed.
    flushed: bool,
    memory_bytes: usize,
    /// Reused for engine keys.
    scratch: Vec<u8>,
    /// The log entry that is being applied.
    log_index: LogIndex,
    /// The positions in `keys` of the keys that this entry has used.
    used: Vec<usize>,
    /// See [`Kind::is_always_versioned`]. Like `index_offset` it is a copy from the partition's record, made for each command.
    versions_all_kinds: bool,
    /// See [`crate::restore::RestoreState::index_offset`].
    pub index_offset: u64,
    /// Restored elements whose records come later. Reads of this run do not see them.
    orphans: Vec<Edit>,
    /// Whether no further entry may be applied in this run.
    pub ends_run: bool,
    pub ledger: Ledger,
    pub event_log: EventLog,
}

/// The content of a write buffer, which a transaction keeps between its operations.
#[derive(Default)]
pub(crate) struct BufferedKeys {
    keys: KeyMap<BufferedKey>,
    memory_bytes: usize,
}

impl BufferedKeys {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    pub fn names(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys()
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn into_changes(self) -> Vec<KeyChange> {
        let change = |(key, BufferedKey { current: record, changed, element_changes, .. })| {
            let (clears, elements) = (element_changes.is_cleared(), element_changes.into_changed());
            (changed || !elements.is_empty()).then_some(KeyChange { key, record, clears, elements })
        };
        self.keys.into_iter().filter_map(change).collect()
    }
}

impl<'a> WriteBuffer<'a> {
    pub fn new(reader: &'a dyn Reader, partition: PartitionId, state: &PartitionState) -> Self {
        WriteBuffer {
            reader,
            partition,
            keys: KeyMap::default(),
            default_keys: state.keys_in(Database::DEFAULT),
            database_keys: state.database_keys.clone(),
            has_stored_rows: state.keys > 0,
            flushed: false,
            memory_bytes: 0,
            scratch: Vec::new(),
            log_index: LogIndex(0),
            used: Vec::new(),
            versions_all_kinds: false,
            index_offset: 0,
            orphans: Vec::new(),
            ends_run: false,
            ledger: Ledger::new(state.size),
            event_log: EventLog::default(),
        }
    }

    /// Exchanges the content with `other`.
    pub fn swap_keys(&mut self, other: &mut BufferedKeys) {
        std::mem::swap(&mut self.keys, &mut other.keys);
        std::mem::swap(&mut self.memory_bytes, &mut other.memory_bytes);
    }

    /// In the rest of this command every change of a collection changes its record.
    pub fn version_all_kinds(&mut self) {
        self.versions_all_kinds = true;
    }

    /// The version of a collection that is changed now, if it has one.
    pub fn version_of(&self, kind: Kind) -> Option<LogIndex> {
        (self.versions_all_kinds || kind.is_always_versioned()).then_some(self.offset_index())
    }

    /// What ids and versions are made of: the log index, plus the offset of a restore.
    pub fn offset_index(&self) -> LogIndex {
        LogIndex(self.log_index.0.wrapping_add(self.index_offset))
    }

    /// Stores an element of a collection that has no record yet.
    pub fn put_orphan(&mut self, element: &EngineKey<'_>, value: Bytes) {
        self.orphans.push(Edit::Put { key: element.to_bytes(self.partition), value });
    }

    /// Removes every key, and also the elements without a record.
    pub fn flush_with_orphans(&mut self) {
        self.has_stored_rows = true;
        self.flush();
    }

    /// Begins the command at `log_index`, in a partition with this `state`. The first command of a run is like any other.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, state: &PartitionState) {
        self.log_index = index;
        self.used.clear();
        self.versions_all_kinds = state.transactions.is_used();
        self.index_offset = state.restore.index_offset;
        let (index, keys) = (self.offset_index(), self.key_count());
        self.ledger.begin_command(level, index, state.last_time, keys);
    }

    /// The keys whose records the current log entry has changed, with those records.
    pub fn changed_by_entry(&self) -> impl Iterator<Item = (&Bytes, Option<&Record>)> {
        let used = self.used.iter().filter_map(|position| self.keys.get_index(*position));
        used.filter(|(_, buffered)| buffered.changed_by_entry)
            .map(|(key, buffered)| (key, buffered.current.as_ref()))
    }

    /// Whether `key` is known to be absent. Unlike [`WriteBuffer::entry`] it changes nothing.
    pub fn is_absent(&self, key: &[u8]) -> bool {
        self.keys.get(key).is_some_and(|buffered| buffered.current.is_none())
    }

    pub fn key_count(&self) -> u64 {
        self.default_keys + self.database_keys.values().sum::<u64>()
    }

    pub fn log_index(&self) -> LogIndex {
        self.log_index
    }

    /// Brings the numbers of records and bytes in `state` up to date.
    pub fn save_key_counts(&self, state: &mut PartitionState) {
        state.size = self.ledger.size;
        state.keys = self.key_count();
        if state.database_keys != self.database_keys {
            state.database_keys =
                self.key_counts().filter(|(database, _)| *database != Database::DEFAULT).collect();
        }
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// The engine, without the changes of the run.
    pub fn reader(&self) -> &'a dyn Reader {
        self.reader
    }

    /// The entry of `key`, read from the engine if necessary. A record that has expired at `now` is removed first.
    pub fn entry(&mut self, key: &Bytes, now: Timestamp) -> Result<KeyEntry<'_>> {
        self.find(key, now, true)
    }

    /// As [`WriteBuffer::entry`], but does not read the value.
    pub fn entry_without_value(
        &mut self,
        key: &Bytes,
        now: Timestamp,
    ) -> Result<KeyEntryWithoutValue<'_>> {
        self.find(key, now, false).map(KeyEntryWithoutValue)
    }

    fn find(&mut self, key: &Bytes, now: Timestamp, with_value: bool) -> Result<KeyEntry<'_>> {
        if self.keys.capacity() == 0 {
            self.keys.reserve(KEYS_MIN);
            self.used.reserve(KEYS_MIN);
            self.scratch.reserve(SCRATCH_BYTES);
        }
        let entry = self.keys.entry(key.clone());
        let position = entry.index();
        if let Entry::Vacant(entry) = entry {
            let buffered = entry.insert(if self.flushed {
                BufferedKey::new(None)
            } else if with_value {
                BufferedKey::new(load(self.reader, self.partition, key, &mut self.scratch)?)
            } else {
                load_header(self.reader, self.partition, key, &mut self.scratch)?
            });
            self.memory_bytes += KEY_OVERHEAD_BYTES + key.len() + buffered.value_bytes();
        }
        let (name, buffered) = self.keys.get_index_mut(position).expect("it was found or added");
        let needs_size = self.ledger.is_kept() && buffered.stored_length.is_none();
        if buffered.without_value && (with_value || needs_size) {
            buffered.current = load(self.reader, self.partition, key, &mut self.scratch)?;
            buffered.without_value = false;
            self.memory_bytes += buffered.value_bytes();
        }
        if buffered.begin_use(self.log_index) {
            self.used.push(position);
        }
        let mut entry = KeyEntry {
            key: buffered,
            name,
            ledger: &mut self.ledger,
            key_count: match Database::of(key) {
                Database::DEFAULT => &mut self.default_keys,
                database => self.database_keys.entry(database).or_default(),
            },
            memory_bytes: &mut self.memory_bytes,
        };
        if entry.record().is_some_and(|record| record.is_due(now)) {
            entry.remove();
            self.event_log.record(key, "expired");
        }
        Ok(entry)
    }

    /// Removes every key.
    pub fn flush(&mut self) {
        if self.key_count() > 0 {
            self.ledger.note_flush();
            // A run that began here would know of rows.
            self.has_stored_rows = true;
        }
        self.keys.clear();
        self.used.clear();
        self.orphans.clear();
        self.flushed = true;
        self.default_keys = 0;
        self.database_keys.clear();
        self.memory_bytes = 0;
    }

    /// Removes at most `limit` of the records that have expired at `now`, the earliest first. No record expires before `from`.
    /// Locked keys stay. Returns how many were removed, and the new value of `from`.
    pub fn remove_due(
        &mut self,
        from: Timestamp,
        now: Timestamp,
        limit: usize,
        transactions: &TransactionTable,
    ) -> Result<(usize, Timestamp)> {
        let mut due: Vec<(Timestamp, Bytes, Record)> = Vec::new();
        for (key, buffered) in &self.keys {
            let Some(record) = &buffered.current else { continue };
            let expires = record.expires.filter(|expires| *expires <= now);
            due.extend(expires.map(|expires| (expires, key.clone(), record.without_value())));
        }
        if !self.flushed {
            self.due_in_engine(from, now, limit, &mut due)?;
        }
        due.sort_unstable_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        due.truncate(limit);
        let next = match due.last() {
            // Others may expire in the same millisecond.
            last if due.len() == limit => last.map_or(from, |(expires, ..)| *expires),
            // Whatever is written from now on expires later than now.
            _ => Timestamp(now.0.saturating_add(1)),
        };
        let locked = due.extract_if(.., |(_, key, _)| transactions.is_locked(key));
        let next = locked.fold(next, |next, (expires, ..)| next.min(expires));
        for (_, key, header) in &due {
            // The expiry index spares a read, but says nothing of the size of a key or of its elements.
            if !self.ledger.is_kept()
                && !header.header().has_elements()
                && let Entry::Vacant(entry) = self.keys.entry(key.clone())
            {
                self.memory_bytes += KEY_OVERHEAD_BYTES + key.len();
                entry.insert(BufferedKey::of_index(header));
            }
            // Finding an expired key removes it.
            self.entry_without_value(key, now)?;
        }
        Ok((due.len(), next))
    }

    /// Adds the first `limit` keys of the expiry index from `from` on that have expired at `now` and are not in the buffer.
    fn due_in_engine(
        &self,
        from: Timestamp,
        now: Timestamp,
        limit: usize,
        due: &mut Vec<(Timestamp, Bytes, Record)>,
    ) -> Result<()> {
        let (from, to) = expiry_range(self.partition, from, now);
        let end = due.len().saturating_add(limit);
        self.reader.scan(&from, &to, &mut |engine_key, header| {
            if due.len() >= end {
                return ControlFlow::Break(());
            }
            if let Some((_, EngineKey::Expiry(expires, key))) = EngineKey::parse(engine_key)
                && !self.keys.contains_key(key)
            {
                // The index has no header for plain strings.
                let header = Record::parse(&Bytes::copy_from_slice(header));
                let header = header.unwrap_or_else(|| Record::string(Some(expires), Bytes::new()));
                due.push((expires, Bytes::copy_from_slice(key), header));
            }
            ControlFlow::Continue(())
        })
    }

    /// The first `limit` hashes with a field that has expired at `now`, each with its first expiry, which is not before `from`.
    pub fn hashes_with_due_fields(
        &self,
        from: Timestamp,
        now: Timestamp,
        limit: usize,
    ) -> Result<Vec<(Timestamp, Bytes)>> {
        let mut due = Vec::new();
        if !self.flushed && from <= now {
            let (from, to) = field_expiry_range(self.partition, from, now);
            self.reader.scan(&from, &to, &mut |row, _| {
                if let Some((_, EngineKey::FieldExpiry(first, key))) = EngineKey::parse(row)
                    && !self.keys.contains_key(key)
                {
                    due.push((first, Bytes::copy_from_slice(key)));
                }
                if due.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        due.extend(self.keys.iter().filter_map(|(key, buffered)| {
            let first = buffered.current.as_ref()?.first_field_expiry()?;
            (from..=now).contains(&first).then(|| (first, key.clone()))
        }));
        due.sort_unstable();
        due.truncate(limit);
        Ok(due)
    }

    /// Adds the edits that bring the engine up to date. The keys and records of all edits share one allocation.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn finish(self, out: &mut WriteBatch) -> Result<()> {
        if self.flushed && self.has_stored_rows {
            for space in [
                Space::Data,
                Space::Element,
                Space::Hash,
                Space::DatabaseHash,
                Space::Expiry,
                Space::FieldExpiry,
            ] {
                let (from, to) = space_range(self.partition, space);
                out.edits.push(Edit::DeleteRange { from: from.into(), to: to.into() });
            }
        }
        out.edits.extend(self.orphans);
        self.ledger.finish(self.partition, out);
        let changed = || self.keys.iter().filter(|(_, buffered)| buffered.changed);
        let capacity = changed().map(|(key, buffered)| buffered.edit_bytes_max(key)).sum();
        out.edits.reserve(changed().count() + 1);
        let mut edits = RecordEdits::new(self.partition, capacity, out);
        changed().for_each(|(key, buffered)| buffered.write(key, &mut edits));
        for (key, buffered) in self.keys {
            buffered.element_changes.write(&key, self.reader, self.partition, out)?;
        }
        Ok(())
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

/// The record of `key` if the engine has it in memory, or else a record without its value from the hash index.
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
    match reader.get(scratch)? {
        // Earlier builds left the values of the index empty.
        Some(header) if header.is_empty() => {
            load(reader, partition, key, scratch).map(BufferedKey::new)
        }
        header => Ok(match parse(partition, header)? {
            None => BufferedKey::new(None),
            // Such a record is short, and says where its elements are.
            Some(entry) if entry.header().has_elements() => {
                BufferedKey::new(load(reader, partition, key, scratch)?)
            }
            Some(entry) => BufferedKey::of_index(&entry),
        }),
    }
}

fn parse(partition: PartitionId, found: Option<Bytes>) -> Result<Option<Record>> {
    let Some(bytes) = found else { return Ok(None) };
    Record::parse(&bytes).map(Some).ok_or_else(|| unreadable_record(partition))
}
