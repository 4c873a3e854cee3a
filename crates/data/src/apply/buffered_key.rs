//! A key in the write buffer, with both its stored state in the engine and the run's changes to it.

use bytes::Bytes;

use crate::apply::element_changes::ElementChanges;
use crate::apply::ledger::Ledger;
use crate::apply::record_edits::RecordEdits;
use crate::keys::{EngineKey, Kind, Record, RecordHeader, indexes};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

pub(super) struct BufferedKey {
    /// The header of the record in the engine, or `None` if the engine has no record.
    pub stored: Option<RecordHeader>,
    /// The [first timer](Record::first_timer) of the engine's record.
    pub stored_timer: Option<Timestamp>,
    /// The length stored in the engine's hash index. See [`indexes`].
    pub stored_length: Option<u32>,
    /// The record as the run sees it. Its namespace is in `element_changes`.
    pub current: Option<Record>,
    /// Whether `current` lacks its value because the value was not read from the engine.
    pub without_value: bool,
    /// Whether `current` differs from the engine's record.
    pub changed: bool,
    /// The last log entry that used the key.
    pub used_by: LogIndex,
    /// Whether that entry changed the record.
    pub changed_by_entry: bool,
    /// The run's changes to the elements, if the key is a collection.
    pub element_changes: ElementChanges,
}

/// A handle for reading and modifying a user key in the buffer.
pub(crate) struct KeyEntry<'o> {
    pub(super) key: &'o mut BufferedKey,
    pub(super) name: &'o [u8],
    pub(super) ledger: &'o mut Ledger,
    pub(super) key_count: &'o mut u64,
    pub(super) memory_bytes: &'o mut usize,
}

/// A handle to a user key for writes that do not depend on the old value, so the value does not
/// have to be read.
pub(crate) struct KeyEntryWithoutValue<'o>(pub(super) KeyEntry<'o>);

impl BufferedKey {
    /// Creates a buffered key from the record in the engine.
    pub fn new(record: Option<Record>) -> Self {
        let element_changes = ElementChanges::new(record.as_ref());
        BufferedKey {
            stored: record.as_ref().map(Record::header),
            stored_timer: record.as_ref().and_then(Record::first_timer),
            stored_length: record.as_ref().and_then(Record::indexed_length),
            current: record.map(Record::without_namespace),
            without_value: false,
            changed: false,
            used_by: LogIndex(0),
            changed_by_entry: false,
            element_changes,
        }
    }

    /// Creates a buffered key for a value without elements that is known only from its index entry.
    pub fn from_index_entry(entry: &Record) -> Self {
        BufferedKey {
            stored_length: entry.value.first_chunk().copied().map(u32::from_be_bytes),
            without_value: true,
            ..BufferedKey::new(Some(entry.without_value()))
        }
    }

    /// Returns the key's [`Record::data_bytes`], or `None` if the key is absent or if neither its
    /// value nor its length was read.
    pub fn data_bytes(&self) -> Option<u64> {
        match self.without_value {
            true => self.stored_length.map(u64::from),
            false => self.current.as_ref().map(Record::data_bytes),
        }
    }

    /// Records that the log entry at `index` uses the key. Returns whether this is the entry's
    /// first use of the key.
    pub fn begin_use(&mut self, index: LogIndex) -> bool {
        let is_first = self.used_by != index;
        if is_first {
            self.used_by = index;
            self.changed_by_entry = false;
        }
        is_first
    }

    fn note_change(&mut self) {
        self.changed = true;
        self.changed_by_entry = true;
        self.without_value = false;
    }

    pub fn value_bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |record| record.value.len())
    }

    /// Adds the edits for the record and for its row in the timer index.
    pub fn write(&self, partition: PartitionId, key: &[u8], edits: &mut RecordEdits<'_>) {
        if self.stored.is_none() && self.current.is_none() {
            return;
        }

        let placed = self.current.as_ref().zip(self.element_changes.namespace.as_ref());
        let placed = placed
            .filter(|(record, _)| record.extent().count > 0)
            .map(|(record, name)| Record { namespace: Some(name.clone()), ..record.clone() });
        let replaced =
            self.stored.map(|header| indexes::entry_from_header(header, self.stored_length));
        let record = placed.as_ref().or(self.current.as_ref());
        edits.record(partition, key, record, replaced.unwrap_or_default());

        let timer = self.current.as_ref().and_then(Record::first_timer);
        if timer != self.stored_timer {
            let mut index = |at, exists| edits.index(partition, &EngineKey::Timer(at, key), exists);
            self.stored_timer.into_iter().for_each(|expires| index(expires, false));
            timer.into_iter().for_each(|expires| index(expires, true));
        }
    }

    /// Returns an upper bound on the bytes that [`BufferedKey::write`] writes, assuming that the
    /// key has no timers.
    pub fn edit_bytes_max(&self, key: &[u8]) -> usize {
        EngineKey::Data(key).size_bytes()
            + self.current.as_ref().map_or(0, Record::size_bytes)
            + self
                .element_changes
                .namespace
                .as_ref()
                .map_or(0, |name| size_of::<u32>() + name.len())
    }
}

impl KeyEntry<'_> {
    pub fn record(&self) -> Option<&Record> {
        self.key.current.as_ref()
    }

    /// Prepares an empty collection for elements. Must be called before the first element is added.
    pub(super) fn begin_elements(&mut self) {
        let changes = &mut self.key.element_changes;
        let ledger = &mut *self.ledger;
        if ledger.is_enabled() && ledger.is_optimistic {
            changes.clear();
        } else {
            changes.move_to(self.name, ledger.is_enabled().then(|| ledger.new_namespace()));
        }
    }

    /// Accounts for memory that the entry uses in addition to its record.
    pub fn add_memory_bytes(&mut self, bytes: usize) {
        *self.memory_bytes += bytes;
    }

    /// Returns the version that a change would give the record, or `None` below feature level 3.
    pub fn next_version(&self) -> Option<u64> {
        self.ledger.version
    }

    /// Replaces the record and returns the old one. The elements are kept only if the data type
    /// stays the same and the new record can have elements.
    pub fn set(&mut self, record: Record) -> Option<Record> {
        self.set_with_version(Record { version: self.next_version(), ..record })
    }

    /// Sets the value of a string, keeps its expiry, and returns the old value.
    pub fn set_string(&mut self, value: Bytes) -> Bytes {
        let expires = self.record().and_then(|record| record.expires);
        self.set(Record::string(expires, value)).map(|old| old.value).unwrap_or_default()
    }

    fn set_with_version(&mut self, record: Record) -> Option<Record> {
        if self.ledger.tracks_size() {
            self.ledger.size.replace(self.name, self.key.data_bytes(), Some(record.data_bytes()));
        }

        *self.memory_bytes += record.value.len();
        let new = record.header();
        let old = self.key.current.replace(record.without_namespace());
        self.key.note_change();

        match &old {
            Some(old) => {
                *self.memory_bytes = self.memory_bytes.saturating_sub(old.value.len());
                if old.kind == Kind::Stream && new.kind != Kind::Stream {
                    self.note_deleted_stream();
                }
                if old.kind != new.kind || (old.header().has_elements() && !new.has_elements()) {
                    self.key.element_changes.clear();
                }
            }
            None => *self.key_count += 1,
        }
        old
    }

    /// Removes the record with its elements, and returns it.
    pub fn remove(&mut self) -> Option<Record> {
        if self.ledger.tracks_size() {
            self.ledger.size.replace(self.name, self.key.data_bytes(), None);
        }

        let old = self.key.current.take()?;
        self.ledger.note_removal(self.name, old.expires);
        if old.kind == Kind::Stream {
            self.note_deleted_stream();
        }
        self.key.note_change();
        *self.memory_bytes = self.memory_bytes.saturating_sub(old.value.len());
        *self.key_count = self.key_count.saturating_sub(1);

        if old.header().has_elements() {
            self.key.element_changes.clear();
        }
        Some(old)
    }

    /// Records that the stream at this key has been deleted or replaced.
    pub(super) fn note_deleted_stream(&mut self) {
        self.ledger.deleted_streams.keys.push(Bytes::copy_from_slice(self.name));
    }

    /// Works like [`KeyEntry::set`], but removes the key if `record` has already expired at `now`.
    pub fn set_unless_expired(&mut self, record: Record, now: Timestamp) -> Option<Record> {
        if record.is_due(now) { self.remove() } else { self.set(record) }
    }
}

impl KeyEntryWithoutValue<'_> {
    /// Returns the record's data type, or `None` if there is no record.
    pub fn kind(&self) -> Option<Kind> {
        self.0.record().map(|record| record.kind)
    }

    /// Returns the record's expiry time. The outer `None` means that there is no record.
    pub fn expires(&self) -> Option<Option<Timestamp>> {
        self.0.record().map(Record::key_expiry)
    }

    /// Returns the size of the key's value and elements, or `None` if it is absent or unknown.
    pub fn data_bytes(&self) -> Option<u64> {
        self.0.key.data_bytes()
    }

    /// Works like [`KeyEntry::set`].
    pub fn set(&mut self, record: Record) {
        self.0.set(record);
    }

    /// Works like [`KeyEntry::set`], but `record` keeps its own version.
    pub fn restore(&mut self, record: Record) {
        self.0.set_with_version(record);
    }

    /// Works like [`KeyEntry::set_unless_expired`].
    pub fn set_unless_expired(&mut self, record: Record, now: Timestamp) {
        self.0.set_unless_expired(record, now);
    }

    /// Removes the record. Returns whether there was one.
    pub fn remove(&mut self) -> bool {
        self.0.remove().is_some()
    }
}
