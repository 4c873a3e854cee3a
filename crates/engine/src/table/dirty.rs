//! The rows that were written during some time, and that reach the engine as one batch.
//!
//! The index finds them by hash, and their [order](super::order) is made when a reader scans them.
//! Rows of the indexes for `SCAN` and expiry are not stored here: readers and the drain compute
//! them from the records.

use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::{iter, mem};

use bytes::Bytes;
use flin_data::keys::{indexes, is_user_record, may_hold_user_records};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::IndexEntry;
use flin_storage::merge::Direction;

use super::index::{Index, KeyHash};
use super::order::Order;
use super::row::{POISONED, ROW_OVERHEAD_BYTES, Row, Sequence, Version};

/// With so many range tombstones the rows are drained: every read that misses the index looks at
/// all of them.
const RANGE_TOMBSTONES_MAX: usize = 64;

/// The keys that a scan takes at a time. Writers wait meanwhile, and most scans need few.
const PAGE_KEYS: usize = 16;

/// About the memory of a sorted key besides its bytes.
const SORTED_KEY_OVERHEAD_BYTES: usize = 64;

/// Draining a row costs about as much as passing so many tombstones in a scan.
const TOMBSTONES_PER_DRAINED_ROW: usize = 32;
/// Scans that have passed fewer tombstones have lost too little time to matter.
const PASSED_TOMBSTONES_MIN: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct DirtyRows(RwLock<Content>);

#[derive(Debug, Default)]
pub(super) struct Content {
    /// All versions here are later.
    after: Sequence,
    /// One for each key, in the order of their first edits.
    histories: Vec<History>,
    /// A range tombstone hides what is below, and the earlier rows here. Records in its range are
    /// deleted one by one instead.
    range_tombstones: Vec<(Sequence, Range<Bytes>)>,
    order: Order,
    /// Their [weight](Row::weight_bytes).
    bytes: usize,
    /// How many deleted rows scans have passed.
    passed_tombstones: AtomicUsize,
    pub(super) lacks_hash_index: bool,
}

/// The versions of one key.
#[derive(Debug)]
pub(super) struct History {
    hash: KeyHash,
    newest: Version,
    /// Those that were overwritten while a snapshot was open, the oldest first.
    older: Vec<Version>,
    /// For a record: what the indexes have for it below these rows.
    pub(super) indexed: Option<IndexEntry>,
    /// Whether the order has its row of the hash index.
    is_hashed: bool,
}

/// What the edits of one batch share.
pub(super) struct Writer<'a> {
    pub(super) index: &'a Index,
    /// The last edit so far.
    pub(super) last: Sequence,
    /// Whether overwritten versions have to be kept.
    pub(super) has_snapshots: bool,
}

impl Writer<'_> {
    /// Numbers the next edit.
    pub(super) fn next(&mut self) -> Sequence {
        self.last.0 += 1;
        self.last
    }
}

impl DirtyRows {
    /// No rows yet, and room for as many as these. They will be written `after` that edit.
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

    /// The rows with `from <= key < to` that were written. `from` is less than `to`. No lock is
    /// held between two items.
    pub(super) fn changes<'a>(
        &'a self,
        (from, to): (&'a [u8], &'a [u8]),
        direction: Direction,
        as_of: Sequence,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + 'a {
        let mut last = None::<Bytes>;
        let mut is_complete = false;
        let next_page = move || {
            if is_complete {
                return None;
            }
            let rest = match (&last, direction) {
                (None, _) => (Bound::Included(from), to),
                (Some(last), Direction::Ascending) => (Bound::Excluded(&last[..]), to),
                (Some(last), Direction::Descending) => (Bound::Included(from), &last[..]),
            };
            let content = self.read();
            let page = content.order.page(rest, direction, PAGE_KEYS, &|at| content.key_at(at));
            is_complete = page.len() < PAGE_KEYS;
            last = page.last().map(|(key, _)| key.clone());

            let change =
                |(key, at): (Bytes, u32)| content.value(&key, at, as_of).map(|it| (key, it));
            let changes: Vec<_> = page.into_iter().filter_map(change).collect();
            if !is_complete && changes.iter().all(|(_, value)| value.is_none()) {
                content.passed_tombstones.fetch_add(PAGE_KEYS, Ordering::Relaxed);
            }
            Some(changes)
        };
        iter::from_fn(next_page).flatten()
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

    /// Whether scans have spent more time on deleted rows than a drain takes, or a range tombstone
    /// keeps records out of the cache.
    pub(super) fn slows_down_reads(&self) -> bool {
        let drain = self.histories.len() * TOMBSTONES_PER_DRAINED_ROW;
        self.passed_tombstones.load(Ordering::Relaxed) >= drain.max(PASSED_TOMBSTONES_MIN)
            || self.hides_records()
    }

    /// Whether a range tombstone may hide records of user keys.
    pub(super) fn hides_records(&self) -> bool {
        self.range_tombstones.iter().any(|(_, it)| may_hold_user_records(&it.start, &it.end))
    }

    /// Adds `row`, whose key has this `hash`, here and to the index. Returns its position.
    pub(super) fn put(&mut self, writer: &mut Writer<'_>, hash: KeyHash, row: Row) -> u32 {
        let version = Version { row, since: writer.next() };
        self.bytes += version.row.weight_bytes();
        writer.index.write(hash, version.clone(), |replaced| {
            let own = replaced.filter(|slot| slot.version.since > self.after);
            let Some(position) = own.and_then(|slot| slot.position) else {
                return self.push(hash, version);
            };
            let history = &mut self.histories[position as usize];
            let overwritten = mem::replace(&mut history.newest, version);
            if writer.has_snapshots || is_active(Bug::DrainOldValue) {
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
        // Elements are scanned far more often than records.
        self.bytes += if is_user_record(key) { 0 } else { SORTED_KEY_OVERHEAD_BYTES + key.len() };
        let older = Vec::new();
        self.histories.push(History { hash, newest, older, indexed: None, is_hashed: false });
        position
    }

    /// Notes that the row which was just put at `position` is a record, and has `replaced` one with
    /// that entry in the indexes.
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
            // From the next change on, the replaced row is one that was added here.
            added += usize::from(self.order.add_expiry(key, &replaced, position));
        }
        added += usize::from(self.order.add_expiry(key, &entry, position));
        self.bytes += added * (SORTED_KEY_OVERHEAD_BYTES + key.len());
    }

    /// Notes that a range tombstone has deleted the row at `position`, and with a record its rows
    /// in the indexes.
    pub(super) fn unindex(&mut self, position: u32) {
        self.histories[position as usize].indexed = None;
    }

    pub(super) fn put_range_tombstone(&mut self, range: Range<Bytes>, since: Sequence) {
        self.bytes += ROW_OVERHEAD_BYTES + range.start.len() + range.end.len();
        self.range_tombstones.push((since, range));
    }

    /// The ranges that were deleted.
    pub(super) fn range_tombstones(&self, as_of: Sequence) -> impl Iterator<Item = &Range<Bytes>> {
        let earlier = self.range_tombstones.iter().take_while(move |(since, _)| *since <= as_of);
        earlier.map(|(_, range)| range)
    }

    /// Whether a range tombstone hides what is below at `key`.
    pub(super) fn hides(&self, key: &[u8], as_of: Sequence) -> bool {
        self.range_tombstones(as_of).any(|range| range.start[..] <= *key && *key < range.end[..])
    }

    /// Whether a range tombstone has deleted this `version`, which may be of older rows.
    pub(super) fn hides_version(&self, version: &Version, as_of: Sequence) -> bool {
        let key = version.row.key();
        let later = self.range_tombstones.iter().rev().take_while(|it| it.0 > version.since);
        let mut later = later.filter(|(since, _)| *since <= as_of);
        !is_user_record(key) && later.any(|(_, it)| it.start[..] <= *key && *key < it.end[..])
    }

    /// The value of `key`, which may be none; the outer `None` if there was no edit of it. This
    /// sorts its key space.
    pub(super) fn search(&self, key: &[u8], as_of: Sequence) -> Option<Option<Bytes>> {
        let position = self.order.find(key, &|at| self.key_at(at));
        let found = position.and_then(|position| self.value(key, position, as_of));
        found.or_else(|| self.hides(key, as_of).then_some(None))
    }

    /// The row that the index has at `position` of these rows, if it is of `key` and was written by
    /// then.
    pub(super) fn row_at(&self, position: u32, key: &[u8], as_of: Sequence) -> Option<&Row> {
        self.row(self.histories.get(position as usize)?, as_of).filter(|row| row.key() == key)
    }

    /// The row of a `history`; `None` if it was first written later, or a range tombstone hides it.
    pub(super) fn row<'a>(&self, history: &'a History, as_of: Sequence) -> Option<&'a Row> {
        history.version(as_of).filter(|it| !self.hides_version(it, as_of)).map(|it| &it.row)
    }

    /// Reads what a write of the key at `position` will change, to load it into the processor's
    /// cache. The position may be that of other rows.
    pub(super) fn touch(&self, position: u32) -> u8 {
        let history = self.histories.get(position as usize);
        history.map_or(0, |it| it.newest.since.0 as u8 ^ u8::from(it.is_hashed))
    }

    pub(super) fn histories(&self) -> &[History] {
        &self.histories
    }

    /// What names the newest version of each key in the index.
    pub(super) fn newest(&self) -> impl Iterator<Item = (KeyHash, Sequence)> {
        self.histories.iter().map(|history| (history.hash, history.newest.since))
    }

    /// The records of user keys that exist after these rows.
    pub(super) fn records(&self) -> impl Iterator<Item = (KeyHash, &[u8])> {
        let records = self.histories.iter().filter(|it| is_user_record(it.last().key()));
        records.filter_map(|it| Some((it.hash, it.last().value()?)))
    }

    /// The keys of the records in `range`, deleted ones too.
    pub(super) fn record_keys(&self, range: &Range<Bytes>) -> impl Iterator<Item = &[u8]> {
        let keys = self.order.records(range).into_iter().map(|position| self.key_at(position));
        keys.filter(|key| range.start[..] <= **key && **key < range.end[..])
    }

    fn key_at(&self, position: u32) -> &[u8] {
        self.histories[position as usize].newest.row.key()
    }

    /// The value of `key`, which is that of the row at `position` or one of its index rows; the
    /// outer `None` if it has no [row](Content::row) then.
    fn value(&self, key: &[u8], position: u32, as_of: Sequence) -> Option<Option<Bytes>> {
        let row = self.row(&self.histories[position as usize], as_of)?;
        let is_own = key.get(2) == row.key().get(2);
        Some(if is_own { row.clone().into_value() } else { indexes::value_at(key, row.value()) })
    }
}

impl History {
    /// The row that the engine is to get.
    pub(super) fn last(&self) -> &Row {
        let older = self.older.last().filter(|_| is_active(Bug::DrainOldValue));
        &older.unwrap_or(&self.newest).row
    }

    /// `None` if the key was first written later.
    fn version(&self, as_of: Sequence) -> Option<&Version> {
        if self.newest.since <= as_of {
            return Some(&self.newest);
        }
        self.older[..self.older.partition_point(|version| version.since <= as_of)].last()
    }
}
