//! Holds the entries that a leader has executed but that are not committed yet, along with their
//! rows.
//!
//! The rows are layered over the engine, and only the executor can see them. When an entry is
//! committed, its rows move into the engine unchanged.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::{Bound, Range};

use bytes::Bytes;
use flin_data::apply::ExecutedSection;
use flin_data::keys::{PartitionState, holds_only_elements, indexes, is_user_record};
use flin_storage::engine::{Edit, Reader, RowEdit, WriteBatch};
use flin_storage::ids::{LogIndex, PartitionId, Term};
use flin_storage::merge::{Cursor, Direction, IteratorCursor};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::overlay::{Changes, Overlay, overlaps};

/// A group stops executing when its uncommitted writes, rows and replies reach this size.
const BYTES_MAX: usize = 8 << 20;
/// The approximate memory used by an entry, excluding its writes, rows and replies.
const ENTRY_OVERHEAD_BYTES: usize = 1 << 10;

#[derive(Default)]
pub(super) struct Uncommitted {
    entries: VecDeque<UncommittedEntry>,
    /// The number of entries whose rows are in `records` and `rows`. An entry is indexed only when
    /// a later entry is executed on top of it.
    indexed: usize,
    /// The newest record of each key. A hash map is sufficient, because records are rarely scanned
    /// and nothing depends on their order in this map.
    records: HashMap<Bytes, Version, ahash::RandomState>,
    /// The newest value of every other row.
    rows: BTreeMap<Bytes, Version>,
    /// The engine ranges that the entries have deleted.
    deleted: Vec<(LogIndex, Range<Bytes>)>,
    bytes: usize,
}

/// The index of an entry, and the value that it wrote (`None` for a deletion).
type Version = (LogIndex, Option<Bytes>);

/// An uncommitted entry, and the changes that become visible when it is committed.
pub(super) struct UncommittedEntry {
    pub(super) index: LogIndex,
    pub(super) term: Term,
    pub(super) sections: Vec<ExecutedSection>,
    pub(super) batch: WriteBatch,
    pub(super) data_bytes: usize,
    /// The memory used by the requests that are waiting for this entry to commit.
    pub(super) held_bytes: usize,
    /// Whether the entry's sections record which keys expired, as change feeds require.
    pub(super) has_events: bool,
}

impl UncommittedEntry {
    fn size_bytes(&self) -> usize {
        let rows: usize = self.batch.edits.iter().map(Edit::size_bytes).sum();
        ENTRY_OVERHEAD_BYTES
            + size_of_val(&self.sections[..])
            + self.data_bytes
            + self.held_bytes
            + rows
    }
}

impl Uncommitted {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are neither entries nor rows.
    pub(super) fn is_drained(&self) -> bool {
        self.entries.is_empty()
            && self.records.is_empty()
            && self.rows.is_empty()
            && self.deleted.is_empty()
            && self.bytes == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Returns the index of the last entry.
    pub(super) fn last_index(&self) -> Option<LogIndex> {
        self.entries.back().map(|entry| entry.index)
    }

    /// Returns the record of `partition` as of the last entry that changed it.
    pub(super) fn state(&self, partition: PartitionId) -> Option<&PartitionState> {
        self.entries.iter().rev().find_map(|UncommittedEntry { sections, .. }| {
            let position = sections.binary_search_by_key(&partition, |section| section.partition);
            Some(&sections[position.ok()?].state)
        })
    }

    pub(super) fn push(&mut self, entry: UncommittedEntry) {
        if let Some(last) = self.entries.back() {
            assert_eq!(
                (entry.index, entry.term),
                (last.index.next(), last.term),
                "uncommitted entries must be consecutive and from one term"
            );
        }

        self.bytes += entry.size_bytes();
        self.entries.push_back(entry);
    }

    /// Accounts for the memory used by requests that are waiting for the last entry.
    pub(super) fn hold(&mut self, bytes: usize) {
        if let Some(last) = self.entries.back_mut() {
            last.held_bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// Removes the oldest entry. The caller must write its rows to the engine before the next read.
    pub(super) fn pop(&mut self) -> Option<UncommittedEntry> {
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.size_bytes();
        self.indexed = self.indexed.saturating_sub(1);
        Some(entry)
    }

    /// Drops the rows of the entries up to `committed`.
    pub(super) fn release(&mut self, committed: LogIndex) {
        self.records.retain(|_, (index, _)| *index > committed);
        self.rows.retain(|_, (index, _)| *index > committed);
        self.deleted.retain(|(index, _)| *index > committed);
        assert!(
            !self.entries.is_empty() || self.is_drained(),
            "uncommitted rows must not outlive their entries"
        );
    }

    /// Drops all entries and rows.
    pub(super) fn clear(&mut self) {
        let kept = is_active(Bug::KeepUncommittedRows).then(|| {
            self.build_row_index();
            (std::mem::take(&mut self.records), std::mem::take(&mut self.rows))
        });
        let (records, rows) = kept.unwrap_or_default();
        *self = Uncommitted { records, rows, ..Uncommitted::default() };
    }

    /// Makes the rows of all entries readable.
    pub(super) fn build_row_index(&mut self) {
        for entry in self.entries.range(self.indexed..) {
            let index = entry.index;
            for edit in &entry.batch.edits {
                match edit {
                    Edit::Record { key, value, .. } => {
                        _ = self.records.insert(key.clone(), (index, value.clone()))
                    }
                    Edit::Put { key, value } => {
                        _ = self.rows.insert(key.clone(), (index, Some(value.clone())))
                    }
                    Edit::Delete { key } => _ = self.rows.insert(key.clone(), (index, None)),
                    Edit::DeleteRange { from, to } => {
                        let range = from.clone()..to.clone();
                        if !holds_only_elements(from, to) {
                            self.records.retain(|key, _| !range.contains(key));
                        }
                        self.rows.retain(|key, _| !range.contains(key));
                        self.deleted.push((index, range));
                    }
                }
            }
        }
        self.indexed = self.entries.len();
    }

    /// Returns a view of `engine` with the [indexed](Uncommitted::build_row_index) entries applied
    /// on top.
    pub(super) fn over<'a>(&'a self, engine: &'a dyn Reader) -> Overlay<'a, &'a Self> {
        Overlay { changes: self, below: engine }
    }

    /// Returns the changes to all rows with `from <= key < to`, including index rows. This iterates
    /// over every edit.
    fn changes_in(&self, from: &[u8], to: &[u8]) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
        let mut changes = BTreeMap::<Vec<u8>, _>::new();
        let edits = self.entries.range(..self.indexed).flat_map(|entry| &entry.batch.edits);

        indexes::for_each_row(edits, &mut |edit| {
            let (key, value) = match edit {
                RowEdit::Put { key, value } => (key, Some(value)),
                RowEdit::Delete { key } => (key, None),
                RowEdit::DeleteRange { from, to } => {
                    return changes.retain(|key, _| !(from..to).contains(&&key[..]));
                }
            };
            if (from..to).contains(&key) {
                changes.insert(key.to_vec(), value.map(<[u8]>::to_vec));
            }
        });
        changes
    }
}

impl Changes for &Uncommitted {
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let covers =
            |(_, range): &(_, Range<Bytes>)| range.start[..] <= *key && *key < range.end[..];
        let found = if is_user_record(key) {
            self.records.get(key).map(|(_, value)| value.clone())
        } else if indexes::is_index_row(key) && !self.records.is_empty() {
            let record = indexes::record_key_of(key).and_then(|name| self.records.get(&name));
            record.map(|(_, record)| indexes::value_at(key, record.as_deref()))
        } else {
            self.rows.get(key).map(|(_, value)| value.clone())
        };
        found.or_else(|| self.deleted.iter().any(covers).then_some(None))
    }

    fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8], direction: Direction) -> impl Cursor {
        // Element rows are already sorted. Other rows are rarely scanned, so they are collected on
        // demand.
        let bounds = (Bound::Included(from), Bound::Excluded(to));
        let (elements, others) = match holds_only_elements(from, to) {
            true => (self.rows.range::<[u8], _>(bounds), BTreeMap::new()),
            false => (Default::default(), self.changes_in(from, to)),
        };

        let elements = elements
            .map(|(key, (_, value))| (Cow::from(&key[..]), value.as_deref().map(Cow::from)));
        let others = others.into_iter().map(|(key, value)| (Cow::from(key), value.map(Cow::from)));
        IteratorCursor::new(direction.order(elements.chain(others)))
    }

    fn deleted_ranges(&self, from: &[u8], to: &[u8]) -> Vec<Range<Bytes>> {
        let ranges = self.deleted.iter().map(|(_, range)| range);
        ranges.filter(|range| overlaps(range, from, to)).cloned().collect()
    }
}
