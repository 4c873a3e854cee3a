//! A key in the write buffer: what the engine holds, and what the run makes of it.

use crate::apply::element_changes::ElementChanges;
use crate::apply::record_edits::RecordEdits;
use crate::keys::{EngineKey, Kind, Record, RecordHeader, hash_of};
use flin_storage::ids::{LogIndex, Timestamp};

pub(super) struct BufferedKey {
    /// The header of the engine's record; `None` if it has none.
    pub stored: Option<RecordHeader>,
    /// When the first field of the engine's record expires.
    pub stored_field_expiry: Option<Timestamp>,
    /// The record as the run sees it.
    pub current: Option<Record>,
    /// Whether `current` lacks its value, which was not read from the engine.
    pub without_value: bool,
    /// Whether `current` differs from the engine's record.
    pub changed: bool,
    /// The last log entry that has used the key.
    pub used_by: LogIndex,
    /// Whether that entry has changed the record.
    pub changed_by_entry: bool,
    /// What the run has changed about the elements of a collection.
    pub element_changes: ElementChanges,
}

/// A user key in the buffer, to read and to change.
pub(crate) struct KeyEntry<'o> {
    pub(super) key: &'o mut BufferedKey,
    pub(super) key_count: &'o mut u64,
    pub(super) memory_bytes: &'o mut usize,
}

/// A user key for writes that do not depend on the old value, which then need not be read.
pub(crate) struct KeyEntryWithoutValue<'o>(pub(super) KeyEntry<'o>);

impl BufferedKey {
    /// Notes that the log entry at `index` uses the key; returns whether it does so for the first time.
    pub fn begin_use(&mut self, index: LogIndex) -> bool {
        let is_first = self.used_by != index;
        if is_first {
            (self.used_by, self.changed_by_entry) = (index, false);
        }
        is_first
    }

    fn note_change(&mut self) {
        (self.changed, self.changed_by_entry, self.without_value) = (true, true, false);
    }

    pub fn value_bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |record| record.value.len())
    }

    /// Adds the edits of the record and its indexes.
    pub fn write(&self, key: &[u8], edits: &mut RecordEdits<'_>) {
        let hash = || EngineKey::Hash(hash_of(key), key);
        let expiry = |expires| EngineKey::Expiry(expires, key);
        match (self.stored, &self.current) {
            (None, None) => return,
            (Some(_), None) => {
                edits.delete(&EngineKey::Data(key));
                edits.delete(&hash());
            }
            (stored, Some(record)) => {
                edits.put(&EngineKey::Data(key), Some(record));
                if stored != Some(record.header()) {
                    edits.put(&hash(), Some(&record.without_value()));
                }
            }
        }
        let field_expiry = self.current.as_ref().and_then(Record::first_field_expiry);
        if field_expiry != self.stored_field_expiry {
            let row = |expires| EngineKey::FieldExpiry(expires, key);
            self.stored_field_expiry.iter().for_each(|expires| edits.delete(&row(*expires)));
            field_expiry.iter().for_each(|expires| edits.put(&row(*expires), None));
        }
        let indexed = |header: RecordHeader| Some((header.expires?, header.kind));
        let stored = self.stored.and_then(indexed);
        let current = self.current.as_ref().map(Record::header).and_then(indexed);
        if stored != current {
            stored.iter().for_each(|(expires, _)| edits.delete(&expiry(*expires)));
            if let Some((expires, kind)) = current {
                let header = self.current.as_ref().map(Record::without_value);
                edits.put(&expiry(expires), header.filter(|_| kind.is_collection()).as_ref());
            }
        }
    }

    /// At most what [`BufferedKey::write`] writes, unless fields expire: a data key with its record, a hash key with its header, two expiry keys.
    pub fn edit_bytes_max(&self, key: &[u8]) -> usize {
        let current = self.current.as_ref();
        let header = current.map(Record::header);
        let expires =
            |header: Option<RecordHeader>| usize::from(header.is_some_and(|h| h.expires.is_some()));
        let hash = usize::from(self.stored != header);
        let header_bytes = header.map_or(0, RecordHeader::size_bytes);
        let expiry_bytes = EngineKey::Expiry(Timestamp(0), key).size_bytes();
        EngineKey::Data(key).size_bytes()
            + current.map_or(0, Record::size_bytes)
            + hash * (EngineKey::Hash(0, key).size_bytes() + header_bytes)
            + expires(self.stored) * expiry_bytes
            + expires(header) * (expiry_bytes + header_bytes)
    }
}

impl KeyEntry<'_> {
    pub fn record(&self) -> Option<&Record> {
        self.key.current.as_ref()
    }

    /// What the run has changed about the elements at this key.
    pub(super) fn element_changes(&self) -> &ElementChanges {
        &self.key.element_changes
    }

    /// As [`KeyEntry::element_changes`], to change more.
    pub(super) fn element_changes_mut(&mut self) -> &mut ElementChanges {
        &mut self.key.element_changes
    }

    /// Counts memory that the entry takes besides its record.
    pub fn add_memory_bytes(&mut self, bytes: usize) {
        *self.memory_bytes += bytes;
    }

    /// Replaces the record and returns the old one. The elements of a collection are kept only if the data type stays the same.
    pub fn set(&mut self, record: Record) -> Option<Record> {
        *self.memory_bytes += record.value.len();
        let kind = record.kind;
        let old = self.key.current.replace(record);
        self.key.note_change();
        match &old {
            Some(old) => {
                *self.memory_bytes = self.memory_bytes.saturating_sub(old.value.len());
                if old.kind != kind {
                    self.key.element_changes.clear();
                }
            }
            None => *self.key_count += 1,
        }
        old
    }

    /// Removes the record with its elements, and returns it.
    pub fn remove(&mut self) -> Option<Record> {
        let old = self.key.current.take()?;
        self.key.note_change();
        *self.memory_bytes = self.memory_bytes.saturating_sub(old.value.len());
        *self.key_count = self.key_count.saturating_sub(1);
        if old.kind.is_collection() {
            self.key.element_changes.clear();
        }
        Some(old)
    }

    /// As [`KeyEntry::set`], but removes the key if `record` has already expired at `now`.
    pub fn set_unless_due(&mut self, record: Record, now: Timestamp) -> Option<Record> {
        if record.is_due(now) { self.remove() } else { self.set(record) }
    }
}

impl KeyEntryWithoutValue<'_> {
    /// The data type of the record; `None` if there is no record.
    pub fn kind(&self) -> Option<Kind> {
        self.0.record().map(|record| record.kind)
    }

    /// When the record expires; the outer `None`: there is no record.
    pub fn expires(&self) -> Option<Option<Timestamp>> {
        self.0.record().map(Record::key_expiry)
    }

    /// As [`KeyEntry::set`].
    pub fn set(&mut self, record: Record) {
        self.0.set(record);
    }

    /// As [`KeyEntry::set_unless_due`].
    pub fn set_unless_due(&mut self, record: Record, now: Timestamp) {
        self.0.set_unless_due(record, now);
    }

    /// Removes the record; returns whether there was one.
    pub fn remove(&mut self) -> bool {
        self.0.remove().is_some()
    }
}
