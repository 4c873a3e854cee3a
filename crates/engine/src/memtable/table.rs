//! A memtable: every version of the keys that were written since it began.
//!
//! Keys are found by hash. They are put into order only when somebody scans their key space, so keys that nobody
//! scans are sorted once, when the table is drained.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::iter;
use std::ops::{Bound, Range};
use std::sync::{Mutex, RwLock, RwLockReadGuard};

use bytes::Bytes;
use flin_data::keys::EngineKey;
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::merge::Direction;

/// About what an edit takes besides its key and its value.
const EDIT_BYTES: usize = 160;

/// A table with so many range tombstones is full: every read looks at all of them.
const RANGE_TOMBSTONES_MAX: usize = 64;

/// The group and the key space of an engine key.
const PREFIX_BYTES: usize = 3;

/// The keys that a scan takes from the table at a time. Writers wait meanwhile, and most scans need few.
const PAGE_KEYS: usize = 16;

pub(super) const POISONED: &str = "nothing panics while it holds a memtable";

/// The number of edits of a table before some moment. A reader as of that moment sees those and no later ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sequence(usize);

impl Sequence {
    pub(super) const LATEST: Sequence = Sequence(usize::MAX);
}

#[derive(Debug, Default)]
pub(super) struct Table(RwLock<Content>);

#[derive(Debug, Default)]
struct Content {
    /// One for each edit, by sequence.
    versions: Vec<Version>,
    /// The newest version of each key.
    newest: HashMap<Bytes, Sequence>,
    range_tombstones: Vec<(Sequence, Range<Bytes>)>,
    /// The keys of `newest`, by their prefix.
    spaces: BTreeMap<u32, Mutex<KeySpace>>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Version {
    /// `None` for a tombstone.
    value: Option<Bytes>,
    previous: Option<Sequence>,
}

#[derive(Debug, Default)]
struct KeySpace {
    sorted: BTreeSet<Bytes>,
    /// The keys that were added since the last scan.
    unsorted: Vec<Bytes>,
}

impl Table {
    /// An empty table with room for as much as this one has.
    pub(super) fn successor(&self) -> Table {
        let content = self.read();
        Table(RwLock::new(Content {
            versions: Vec::with_capacity(content.versions.len()),
            newest: HashMap::with_capacity(content.newest.len()),
            ..Content::default()
        }))
    }

    /// Adds a batch, which readers see at once and as a whole.
    pub(super) fn write(&self, batch: WriteBatch) {
        let mut content = self.0.write().expect(POISONED);
        batch.edits.into_iter().for_each(|edit| content.push(edit));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read().versions.is_empty()
    }

    pub(super) fn is_full(&self, bytes_max: usize) -> bool {
        let content = self.read();
        content.bytes >= bytes_max || content.range_tombstones.len() >= RANGE_TOMBSTONES_MAX
    }

    /// The moment after the last batch.
    pub(super) fn sequence(&self) -> Sequence {
        let hidden = if is_active(Bug::PublishPartOfBatch) { 2 } else { 0 };
        Sequence(self.read().versions.len().saturating_sub(hidden))
    }

    /// The value of `key`, which may be none; the outer `None` if the table had no edit of it.
    pub(super) fn get(&self, key: &[u8], as_of: Sequence) -> Option<Option<Bytes>> {
        self.read().get(key, as_of)
    }

    /// The ranges that were deleted.
    pub(super) fn range_tombstones(&self, as_of: Sequence) -> Vec<Range<Bytes>> {
        let content = self.read();
        let earlier = content.range_tombstones.iter().filter(|(at, _)| *at < as_of);
        earlier.map(|(_, range)| range.clone()).collect()
    }

    /// The keys with `from <= key < to` that were written, each with its value. `from` is less than `to`. No lock is held
    /// between two items.
    pub(super) fn changes<'a>(
        &'a self,
        (from, to): (&'a [u8], &'a [u8]),
        direction: Direction,
        as_of: Sequence,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> + 'a {
        let page = move |last: Option<&Bytes>| {
            let rest = match (last, direction) {
                (None, _) => (Bound::Included(from), to),
                (Some(last), Direction::Ascending) => (Bound::Excluded(&last[..]), to),
                (Some(last), Direction::Descending) => (Bound::Included(from), &last[..]),
            };
            self.read().page(rest, direction)
        };
        let next = move |keys: &Vec<Bytes>| (keys.len() == PAGE_KEYS).then(|| page(keys.last()));
        let keys = iter::successors(Some(page(None)), next).flatten();
        keys.filter_map(move |key| self.get(&key, as_of).map(|value| (key, value)))
    }

    /// One batch with the effect of all edits: the range tombstones, then the last version of each key in order.
    pub(super) fn to_batch(&self) -> WriteBatch {
        let content = self.read();
        let live = content.newest.iter().filter(|(key, at)| {
            content.deleted_with_range(key, Sequence::LATEST).is_none_or(|deleted| deleted < **at)
        });
        // Most comparisons end within the head, without a look at the memory of the key.
        let mut live: Vec<_> = live.map(|(key, at)| (head_of(key), key, *at)).collect();
        live.sort_unstable();
        if is_active(Bug::DrainWithoutAppliedIndex) {
            live.retain(|(_, key, _)| !matches!(EngineKey::parse(key), Some((_, EngineKey::Meta))));
        }
        let ranges = content.range_tombstones.iter().map(|(_, range)| Edit::DeleteRange {
            from: range.start.clone(),
            to: range.end.clone(),
        });
        let keys = live.into_iter().map(|(_, key, at)| {
            let older = content.versions[at.0].previous.filter(|_| is_active(Bug::DrainOldValue));
            match content.versions[older.unwrap_or(at).0].value.clone() {
                Some(value) => Edit::Put { key: key.clone(), value },
                None => Edit::Delete { key: key.clone() },
            }
        });
        WriteBatch { edits: ranges.chain(keys).collect() }
    }

    fn read(&self) -> RwLockReadGuard<'_, Content> {
        self.0.read().expect(POISONED)
    }
}

impl Content {
    fn push(&mut self, edit: Edit) {
        let at = Sequence(self.versions.len());
        self.bytes += EDIT_BYTES + edit.size_bytes();
        let (key, value) = match edit {
            Edit::Put { key, value } => (key, Some(value)),
            Edit::Delete { key } => (key, None),
            Edit::DeleteRange { from, to } => {
                self.range_tombstones.extend((from < to).then_some((at, from..to)));
                return self.versions.push(Version::default());
            }
        };
        let previous = match self.newest.entry(key) {
            Entry::Occupied(mut entry) => Some(entry.insert(at)),
            Entry::Vacant(entry) => {
                let space = self.spaces.entry(prefix_of(entry.key())).or_default();
                space.get_mut().expect(POISONED).unsorted.push(entry.key().clone());
                entry.insert(at);
                None
            }
        };
        self.versions.push(Version { value, previous });
    }

    fn get(&self, key: &[u8], as_of: Sequence) -> Option<Option<Bytes>> {
        let newest = self.newest.get(key).copied();
        let written =
            iter::successors(newest, |at| self.versions[at.0].previous).find(|at| *at < as_of);
        let last = written.max(self.deleted_with_range(key, as_of))?;
        Some(self.versions[last.0].value.clone())
    }

    /// The last range tombstone that covers `key`.
    fn deleted_with_range(&self, key: &[u8], as_of: Sequence) -> Option<Sequence> {
        let covers = |range: &Range<Bytes>| range.start[..] <= *key && *key < range.end[..];
        let last = self.range_tombstones.iter().rfind(|(at, range)| *at < as_of && covers(range));
        last.map(|(at, _)| *at)
    }

    /// The first [`PAGE_KEYS`] keys between `from` and `to`, which is excluded.
    fn page(&self, (from, to): (Bound<&[u8]>, &[u8]), direction: Direction) -> Vec<Bytes> {
        let first = match from {
            Bound::Included(from) | Bound::Excluded(from) => prefix_of(from),
            Bound::Unbounded => 0,
        };
        let mut keys = Vec::new();
        for (_, space) in direction.order(self.spaces.range(first..=prefix_of(to))) {
            let KeySpace { sorted, unsorted } = &mut *space.lock().expect(POISONED);
            sorted.extend(unsorted.drain(..));
            let found = direction.order(sorted.range::<[u8], _>((from, Bound::Excluded(to))));
            keys.extend(found.take(PAGE_KEYS - keys.len()).cloned());
            if keys.len() == PAGE_KEYS {
                break;
            }
        }
        keys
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
