//! The rows that were written during some time, and that reach the engine as one batch.
//!
//! The index finds them by hash. They are put into order only when a reader scans their key space, so keys that no reader
//! scans are sorted once, when they are drained.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::{iter, mem};

use bytes::Bytes;
use flin_data::keys::EngineKey;
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::merge::Direction;

use super::index::{Index, KeyHash};
use super::row::{POISONED, ROW_OVERHEAD_BYTES, Row, Sequence, Version};

/// With so many range tombstones the rows are drained: every read that misses the index looks at all of them.
const RANGE_TOMBSTONES_MAX: usize = 64;

/// The group and the key space of an engine key.
const PREFIX_BYTES: usize = 3;

/// The keys that a scan takes at a time. Writers wait meanwhile, and most scans need few.
const PAGE_KEYS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct DirtyRows(RwLock<Content>);

#[derive(Debug, Default)]
pub(super) struct Content {
    /// All versions here are later.
    after: Sequence,
    /// One for each key, in the order of their first edits.
    histories: Vec<History>,
    /// A range tombstone hides only what is below. The dirty rows in its range are deleted one by one.
    range_tombstones: Vec<(Sequence, Range<Bytes>)>,
    /// The positions of the histories, by the prefix of their keys.
    spaces: BTreeMap<u32, Mutex<KeySpace>>,
    bytes: usize,
}

/// The versions of one key.
#[derive(Debug)]
struct History {
    hash: KeyHash,
    newest: Version,
    /// Those that were overwritten while a snapshot was open, the oldest first.
    older: Vec<Version>,
}

#[derive(Debug, Default)]
struct KeySpace {
    sorted: BTreeMap<Bytes, u32>,
    /// The keys that were added since the last scan.
    unsorted: Vec<u32>,
}

impl DirtyRows {
    /// No rows yet, and room for as many as these. They will be written `after` that edit.
    pub(super) fn successor(&self, after: Sequence) -> DirtyRows {
        let histories = Vec::with_capacity(self.read().histories.len());
        DirtyRows(RwLock::new(Content { after, histories, ..Content::default() }))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Content> {
        self.0.read().expect(POISONED)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Content> {
        self.0.write().expect(POISONED)
    }

    /// The rows with `from <= key < to` that were written. `from` is less than `to`. No lock is held between two items.
    pub(super) fn changes<'a>(
        &'a self,
        (from, to): (&'a [u8], &'a [u8]),
        direction: Direction,
        as_of: Sequence,
    ) -> impl Iterator<Item = Row> + 'a {
        let (mut last, mut is_complete) = (None::<Bytes>, false);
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
            let page = content.page(rest, direction);
            is_complete = page.len() < PAGE_KEYS;
            if let Some(history) = page.last().filter(|_| !is_complete) {
                last = Some(Bytes::copy_from_slice(history.key()));
            }
            Some(Vec::from_iter(page.iter().filter_map(|history| history.row(as_of).cloned())))
        };
        iter::from_fn(next_page).flatten()
    }
}

impl Content {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max || self.range_tombstones.len() >= RANGE_TOMBSTONES_MAX
    }

    /// Adds `version` here and to `index`. The version that it overwrites is dropped unless `has_snapshots`.
    pub(super) fn put(&mut self, index: &Index, version: Version, has_snapshots: bool) {
        let hash = index.hash(version.row.key());
        self.bytes += version.row.size_bytes();
        index.write(hash, version.clone(), |replaced| {
            let own = replaced.filter(|slot| slot.version.since > self.after);
            let Some(position) = own.and_then(|slot| slot.position) else {
                return self.push(History { hash, newest: version, older: Vec::new() });
            };
            let history = &mut self.histories[position as usize];
            let overwritten = mem::replace(&mut history.newest, version);
            if has_snapshots || is_active(Bug::DrainOldValue) {
                history.older.push(overwritten);
            } else {
                self.bytes -= overwritten.row.size_bytes();
            }
            position
        });
    }

    fn push(&mut self, history: History) -> u32 {
        let position = u32::try_from(self.histories.len()).expect("no batch has billions of edits");
        let space = self.spaces.entry(prefix_of(history.key())).or_default();
        space.get_mut().expect(POISONED).unsorted.push(position);
        self.histories.push(history);
        position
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

    /// The value of `key`, which may be none; the outer `None` if there was no edit of it. This sorts its key space.
    pub(super) fn search(&self, key: &[u8], as_of: Sequence) -> Option<Option<Bytes>> {
        let space = self.spaces.get(&prefix_of(key));
        let position = space.and_then(|space| self.sorted(space, |keys| keys.get(key).copied()));
        match position.and_then(|position| self.histories[position as usize].row(as_of)) {
            Some(row) => Some(row.clone().into_value()),
            None => self.hides(key, as_of).then_some(None),
        }
    }

    /// One batch with the effect of all edits: the range tombstones, then the newest version of each key in order.
    pub(super) fn to_batch(&self) -> WriteBatch {
        let newest = self.histories.iter().map(|history| {
            let older = history.older.last().filter(|_| is_active(Bug::DrainOldValue));
            &older.unwrap_or(&history.newest).row
        });
        let needed = newest.filter(|row| row.exists() || !self.hides(row.key(), Sequence::LATEST));
        // Most comparisons end within the head, without a look at the memory of the key.
        let mut rows: Vec<_> = needed.map(|row| (head_of(row.key()), row)).collect();
        rows.sort_unstable_by(|one, other| {
            one.0.cmp(&other.0).then_with(|| one.1.key().cmp(other.1.key()))
        });
        if is_active(Bug::DrainWithoutAppliedIndex) {
            rows.retain(|(_, row)| {
                !matches!(EngineKey::parse(row.key()), Some((_, EngineKey::Meta)))
            });
        }
        let ranges = self
            .range_tombstones(Sequence::LATEST)
            .map(|range| Edit::DeleteRange { from: range.start.clone(), to: range.end.clone() });
        let pairs = rows.into_iter().map(|(_, row)| row.clone().into_pair());
        WriteBatch { edits: ranges.chain(pairs.map(|(key, value)| Edit::of(key, value))).collect() }
    }

    /// What names the newest version of each key in the index.
    pub(super) fn newest(&self) -> impl Iterator<Item = (KeyHash, Sequence)> {
        self.histories.iter().map(|history| (history.hash, history.newest.since))
    }

    fn sorted<T>(
        &self,
        space: &Mutex<KeySpace>,
        read: impl FnOnce(&BTreeMap<Bytes, u32>) -> T,
    ) -> T {
        let KeySpace { sorted, unsorted } = &mut *space.lock().expect(POISONED);
        let key = |position: u32| Bytes::copy_from_slice(self.histories[position as usize].key());
        sorted.extend(unsorted.drain(..).map(|position| (key(position), position)));
        read(sorted)
    }

    /// The first [`PAGE_KEYS`] keys between `from` and `to`, which is excluded.
    fn page(&self, (from, to): (Bound<&[u8]>, &[u8]), direction: Direction) -> Vec<&History> {
        let first = match from {
            Bound::Included(from) | Bound::Excluded(from) => prefix_of(from),
            Bound::Unbounded => 0,
        };
        let mut page = Vec::new();
        for (_, space) in direction.order(self.spaces.range(first..=prefix_of(to))) {
            self.sorted(space, |keys| {
                let found = direction.order(keys.range::<[u8], _>((from, Bound::Excluded(to))));
                let found = found.take(PAGE_KEYS - page.len());
                page.extend(found.map(|(_, position)| &self.histories[*position as usize]));
            });
            if page.len() == PAGE_KEYS {
                break;
            }
        }
        page
    }
}

impl History {
    fn key(&self) -> &[u8] {
        self.newest.row.key()
    }

    /// `None` if the key was first written later.
    fn row(&self, as_of: Sequence) -> Option<&Row> {
        if self.newest.since <= as_of {
            return Some(&self.newest.row);
        }
        let earlier = self.older.partition_point(|version| version.since <= as_of);
        self.older[..earlier].last().map(|version| &version.row)
    }
}

/// The first 16 bytes of a key, filled with zeros if it is shorter. Heads have the order of their keys.
fn head_of(key: &[u8]) -> u128 {
    let mut head = [0; 16];
    let length = key.len().min(head.len());
    head[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(head)
}

fn prefix_of(key: &[u8]) -> u32 {
    (head_of(key) >> (128 - 8 * PREFIX_BYTES)) as u32
}
