//! A generation of dirty rows: the rows written during one period, which reach the engine as a
//! single batch.
//!
//! The index finds these rows by hash, and they are only put in [order](super::order) when a reader
//! scans them. The rows of the `SCAN` and expiry indexes are not stored here. Readers and the flush
//! derive them from the records.

use std::mem;
use std::ops::{Bound, ControlFlow, Range};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use flin_data::keys::{indexes, is_user_record, may_hold_user_records};
use flin_storage::engine::IndexEntry;
use flin_storage::merge::Direction;
use flin_storage::mutant::{Bug, is_active};
use flin_storage::overlay::overlaps;

use super::index::{Index, KeyHash};
use super::order::Order;
use super::row::{POISONED, ROW_OVERHEAD_BYTES, Row, Sequence, Version};

/// The number of range tombstones that triggers a flush. The limit exists because every read that
/// misses the index has to check all of them.
const RANGE_TOMBSTONES_MAX: usize = 64;

/// The approximate memory overhead of a sorted key, in addition to its bytes.
const SORTED_KEY_OVERHEAD_BYTES: usize = 64;

/// The approximate cost of flushing a row, measured in tombstones skipped by a scan.
const TOMBSTONES_PER_FLUSHED_ROW: usize = 32;
/// The minimum number of skipped tombstones that justifies a flush. Below this number, scans have
/// lost too little time to matter.
const SKIPPED_TOMBSTONES_MIN: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct DirtyRows(RwLock<Content>);

#[derive(Debug, Default)]
pub(super) struct Content {
    /// A lower bound: every version in these rows was written after this sequence number.
    after: Sequence,
    /// One history per key, ordered by the key's first edit.
    histories: Vec<History>,
    /// The range tombstones. Each one hides the rows in lower layers and the earlier rows in this
    /// generation. Records are the exception: those in a tombstone's range are deleted one by one.
    range_tombstones: Vec<(Sequence, Range<Bytes>)>,
    order: Order,
    /// The total [weight](Row::weight_bytes) of the rows.
    bytes: usize,
    /// The number of deleted rows that scans have skipped.
    passed_tombstones: AtomicUsize,
    pub(super) lacks_hash_index: bool,
}

/// The versions of one key.
#[derive(Debug)]
pub(super) struct History {
    hash: KeyHash,
    newest: Version,
    /// The versions that were overwritten while a snapshot was open, oldest first.
    older: Vec<Version>,
    /// If the key is a record, the entry that the record has in the indexes of the layers below
    /// these rows.
    pub(super) indexed: Option<IndexEntry>,
    /// Whether the record's hash index row has been added to the order.
    is_hashed: bool,
}

/// The state that all edits in one batch share.
pub(super) struct Writer<'a> {
    pub(super) index: &'a Index,
    /// The sequence number of the most recent edit.
    pub(super) last: Sequence,
    /// Whether overwritten versions have to be kept.
    pub(super) has_snapshots: bool,
}

impl Writer<'_> {
    /// Assigns a sequence number to the next edit.
    pub(super) fn next(&mut self) -> Sequence {
        self.last.0 += 1;
        self.last
    }
}

impl DirtyRows {
    /// Creates the empty next generation, with capacity for as many rows as this one holds. Its
    /// rows will be written `after` the given edit.
    pub(super) fn successor(&self, after: Sequence, mut histories: Vec<History>) -> DirtyRows {
        histories.reserve_exact(self.read().histories.len());
        let lacks_hash_index = self.read().lacks_hash_index;
        DirtyRows(RwLock::new(Content { after, histories, lacks_hash_index, ..Content::default() }))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Content> {
        self.0.read().expect(POISONED)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Content> {
        self.0.write().expect(POISONED)
    }
}

impl Content {
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max || self.range_tombstones.len() >= RANGE_TOMBSTONES_MAX
    }

    /// Returns whether scans have spent more time skipping deleted rows than a flush would take, or
    /// a range tombstone is keeping records out of the cache.
    pub(super) fn slows_down_reads(&self) -> bool {
        let flush_cost = self.histories.len() * TOMBSTONES_PER_FLUSHED_ROW;
        self.passed_tombstones.load(Ordering::Relaxed) >= flush_cost.max(SKIPPED_TOMBSTONES_MIN)
            || self.hides_records()
    }

    /// Returns whether a range tombstone may hide records of user keys.
    pub(super) fn hides_records(&self) -> bool {
        self.range_tombstones
            .iter()
            .any(|(_, range)| may_hold_user_records(&range.start, &range.end))
    }

    /// Adds `row` to these rows and to the index, and returns its position. `hash` is the hash of
    /// the row's key.
    pub(super) fn put(&mut self, writer: &mut Writer<'_>, hash: KeyHash, row: Row) -> u32 {
        let version = Version { row, since: writer.next() };
        self.bytes += version.row.weight_bytes();
        writer.index.write(hash, version.clone(), |replaced| {
            // If the key already has a history in this generation, update that history in place.
            let own = replaced.filter(|slot| slot.version.since > self.after);
            let Some(position) = own.and_then(|slot| slot.position) else {
                return self.push(hash, version);
            };

            let history = &mut self.histories[position as usize];
            let overwritten = mem::replace(&mut history.newest, version);
            if writer.has_snapshots || is_active(Bug::FlushOldValue) {
                history.older.push(overwritten);
            } else {
                self.bytes -= overwritten.row.weight_bytes();
            }
            position
        })
    }

    fn push(&mut self, hash: KeyHash, newest: Version) -> u32 {
        let position = u32::try_from(self.histories.len()).expect("no batch has billions of edits");
        let key = newest.row.key();
        self.order.add(key, position);
        // Elements are scanned far more often than records, so charge for sorting their keys up
        // front.
        self.bytes += if is_user_record(key) { 0 } else { SORTED_KEY_OVERHEAD_BYTES + key.len() };
        let older = Vec::new();
        self.histories.push(History { hash, newest, older, indexed: None, is_hashed: false });
        position
    }

    /// Marks the row that was just put at `position` as a record. `replaced` is the index entry of
    /// the record that it replaced.
    pub(super) fn index_record(&mut self, position: u32, replaced: IndexEntry) {
        let History { newest, indexed, is_hashed, .. } = &mut self.histories[position as usize];
        indexed.get_or_insert(replaced);
        let key = newest.row.key();
        let entry = indexes::entry_of(newest.row.value());
        if entry == replaced {
            return;
        }

        let mut added = 0;
        if !mem::replace(is_hashed, true) {
            if !self.lacks_hash_index {
                self.order.add_hash(key, position);
                added += 1;
            }
            // Only the record's first change has to add the expiry row of the record that it
            // replaced. For later changes, an earlier call has already added that row.
            added += usize::from(self.order.add_expiry(key, &replaced, position));
        }
        added += usize::from(self.order.add_expiry(key, &entry, position));
        self.bytes += added * (SORTED_KEY_OVERHEAD_BYTES + key.len());
    }

    /// Records that a range tombstone has deleted the row at `position`. For a record, the
    /// tombstone has also deleted its index rows.
    pub(super) fn unindex(&mut self, position: u32) {
        self.histories[position as usize].indexed = None;
    }

    pub(super) fn put_range_tombstone(&mut self, range: Range<Bytes>, since: Sequence) {
        self.bytes += ROW_OVERHEAD_BYTES + range.start.len() + range.end.len();
        self.range_tombstones.push((since, range));
    }

    /// Returns the ranges that had been deleted at `as_of`.
    pub(super) fn range_tombstones(&self, as_of: Sequence) -> impl Iterator<Item = &Range<Bytes>> {
        let earlier = self.range_tombstones.iter().take_while(move |(since, _)| *since <= as_of);
        earlier.map(|(_, range)| range)
    }

    /// Returns the sequence number of the last range tombstone, or 0 if there is none.
    pub(super) fn last_range_tombstone(&self) -> Sequence {
        self.range_tombstones.last().map_or(Sequence(0), |(since, _)| *since)
    }

    /// Returns whether a range tombstone hides `key` in the layers below these rows.
    pub(super) fn hides(&self, key: &[u8], as_of: Sequence) -> bool {
        self.range_tombstones(as_of).any(|range| range.start[..] <= *key && *key < range.end[..])
    }

    /// Returns whether a range tombstone has deleted `version`, which may belong to an older
    /// generation of rows.
    pub(super) fn hides_version(&self, version: &Version, as_of: Sequence) -> bool {
        let key = version.row.key();
        let later =
            self.range_tombstones.iter().rev().take_while(|(since, _)| *since > version.since);
        let mut later = later.filter(|(since, _)| *since <= as_of);
        !is_user_record(key)
            && later.any(|(_, range)| range.start[..] <= *key && *key < range.end[..])
    }

    /// Visits the edited keys between `from` and `to`. Each key comes with the [row](Content::row)
    /// that it had at `as_of`, or with the record that it is derived from.
    pub(super) fn visit(
        &self,
        (from, to): (Bound<&[u8]>, &[u8]),
        direction: Direction,
        as_of: Sequence,
        mut visit: impl FnMut(&[u8], Option<&Row>) -> ControlFlow<()>,
    ) {
        let start = match from {
            Bound::Included(from) | Bound::Excluded(from) => from,
            Bound::Unbounded => &[],
        };
        // Most range tombstones belong to other collections, and checking all of them for every row
        // would take longer than the scan itself.
        let may_be_hidden = self.range_tombstones(as_of).any(|range| overlaps(range, start, to));

        self.order.visit((from, to), direction, &|at| self.key_at(at), |key, position| {
            let version = self.histories[position as usize].version(as_of);
            let is_visible =
                |version: &&Version| !may_be_hidden || !self.hides_version(version, as_of);
            visit(key, version.filter(is_visible).map(|version| &version.row))
        });
    }

    /// Records that a scan has skipped `count` deleted rows.
    pub(super) fn note_passed_tombstones(&self, count: usize) {
        self.passed_tombstones.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the value of `key`, or `None` if the key has not been edited. Returns `Some(None)`
    /// if the key was deleted. This sorts the key's key space.
    pub(super) fn search(&self, key: &[u8], as_of: Sequence) -> Option<Option<Bytes>> {
        let position = self.order.find(key, &|at| self.key_at(at));
        let found = position.and_then(|position| self.value(key, position, as_of));
        found.or_else(|| self.hides(key, as_of).then_some(None))
    }

    /// Returns the row at `position`, as reported by the index, provided that the row belongs to
    /// `key` and had been written by `as_of`.
    pub(super) fn row_at(&self, position: u32, key: &[u8], as_of: Sequence) -> Option<&Row> {
        self.row(self.histories.get(position as usize)?, as_of).filter(|row| row.key() == key)
    }

    /// Returns the row that `history` had at `as_of`. Returns `None` if the key was first written
    /// later or a range tombstone hides the row.
    pub(super) fn row<'a>(&self, history: &'a History, as_of: Sequence) -> Option<&'a Row> {
        history
            .version(as_of)
            .filter(|version| !self.hides_version(version, as_of))
            .map(|version| &version.row)
    }

    /// Reads the fields that a write to the key at `position` will change, in order to load them
    /// into the CPU cache. The position may belong to a different generation of rows.
    pub(super) fn touch(&self, position: u32) -> u8 {
        let history = self.histories.get(position as usize);
        history.map_or(0, |found| found.newest.since.0 as u8 ^ u8::from(found.is_hashed))
    }

    pub(super) fn histories(&self) -> &[History] {
        &self.histories
    }

    /// Returns the hash and sequence number that identify each key's newest version in the index.
    pub(super) fn newest(&self) -> impl Iterator<Item = (KeyHash, Sequence)> {
        self.histories.iter().map(|history| (history.hash, history.newest.since))
    }

    /// Returns the records of user keys that exist once these rows are applied.
    pub(super) fn records(&self) -> impl Iterator<Item = (KeyHash, &[u8])> {
        let records = self.histories.iter().filter(|history| is_user_record(history.last().key()));
        records.filter_map(|history| Some((history.hash, history.last().value()?)))
    }

    /// Returns the keys of the records in `range`, including deleted records.
    pub(super) fn record_keys(&self, range: &Range<Bytes>) -> impl Iterator<Item = &[u8]> {
        let keys = self.order.records(range).into_iter().map(|position| self.key_at(position));
        keys.filter(|key| range.start[..] <= **key && **key < range.end[..])
    }

    fn key_at(&self, position: u32) -> &[u8] {
        self.histories[position as usize].newest.row.key()
    }

    /// Returns the value of `key`, which is either the key of the row at `position` or the key of
    /// one of that row's index rows. Returns `None` if the position has no [row](Content::row) at
    /// `as_of`.
    fn value(&self, key: &[u8], position: u32, as_of: Sequence) -> Option<Option<Bytes>> {
        let row = self.row(&self.histories[position as usize], as_of)?;
        let is_own = row.is_in_space_of(key);
        Some(if is_own { row.clone().into_value() } else { indexes::value_at(key, row.value()) })
    }
}

impl History {
    /// Returns the row to write to the engine.
    pub(super) fn last(&self) -> &Row {
        let older = self.older.last().filter(|_| is_active(Bug::FlushOldValue));
        &older.unwrap_or(&self.newest).row
    }

    /// Returns the version that was current at `as_of`, or `None` if the key was first written
    /// later.
    fn version(&self, as_of: Sequence) -> Option<&Version> {
        if self.newest.since <= as_of {
            return Some(&self.newest);
        }
        self.older[..self.older.partition_point(|version| version.since <= as_of)].last()
    }
}
