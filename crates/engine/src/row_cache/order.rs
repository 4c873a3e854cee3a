//! Maintains the sort order of the dirty rows and of the index rows derived from them.
//!
//! Keys are only sorted when a reader scans their key space, so a write merely records its
//! position. Keys that are never scanned are sorted once, when they are flushed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::mem;
use std::ops::{Bound, ControlFlow, Range};
use std::sync::Mutex;

use bytes::Bytes;
use flin_data::keys::{EngineKey, Space, indexes};
use flin_storage::engine::IndexEntry;
use flin_storage::ids::Timestamp;
use flin_storage::merge::Direction;

use super::row::POISONED;

/// The minimum number of rows that are presorted by their heads before being inserted into the
/// tree. Presorting halves the time for which writers are blocked.
const PRESORTED_ROWS_MIN: usize = 64;

/// The first three bytes of an engine key, which identify its partition and key space.
type Prefix = u32;

/// A function that returns the engine key of the dirty row at a given position.
pub(super) type KeyAt<'a> = &'a dyn Fn(u32) -> &'a [u8];

/// The positions of the dirty rows, ordered by key. An index row maps to the position of its
/// record.
#[derive(Debug, Default)]
pub(super) struct Order(BTreeMap<Prefix, Box<Mutex<KeySpace>>>);

#[derive(Debug, Default)]
struct KeySpace {
    sorted: BTreeMap<Bytes, u32>,
    /// The rows that have been added since the last scan.
    unsorted: Vec<u32>,
    /// The least key among the unsorted rows. A new collection sorts after all older ones, so a
    /// scan of an older collection does not have to sort the new one.
    least_unsorted: Vec<u8>,
    /// The records that have been added to a hash index since the last scan.
    hashed: Vec<u32>,
    /// The current and former expiry times of the records in an expiry index. Most scans stop at
    /// the current time, so later expiry times stay in this heap.
    expiries: BinaryHeap<Reverse<(Timestamp, u32)>>,
}

impl Order {
    /// Adds the row for `key`.
    pub(super) fn add(&mut self, key: &[u8], position: u32) {
        let space = self.space(prefix_of(key));
        if space.unsorted.is_empty() || *key < space.least_unsorted[..] {
            key.clone_into(&mut space.least_unsorted);
        }
        space.unsorted.push(position);
    }

    /// Adds the hash index row for the record at `key`.
    pub(super) fn add_hash(&mut self, key: &[u8], position: u32) {
        self.index(key, indexes::hash_space(key)).hashed.push(position);
    }

    /// Adds the expiry index row for the record at `key`, whose index entry is `entry`. Returns
    /// whether the record has such a row.
    pub(super) fn add_expiry(&mut self, key: &[u8], entry: &IndexEntry, position: u32) -> bool {
        let Some(expires) = indexes::expiry_of(entry) else { return false };
        self.index(key, Space::Expiry).expiries.push(Reverse((expires, position)));
        true
    }

    /// Returns the position of `key`.
    pub(super) fn find(&self, key: &[u8], key_at: KeyAt<'_>) -> Option<u32> {
        let mut space = self.0.get(&prefix_of(key))?.lock().expect(POISONED);
        space.sorted_until(key, key_at).get(key).copied()
    }

    /// Returns the positions of the records in all partitions that overlap `range`, in no
    /// particular order.
    pub(super) fn records(&self, range: &Range<Bytes>) -> Vec<u32> {
        let spaces = self.0.range(prefix_of(&range.start)..=prefix_of(&range.end));
        let mut positions = Vec::new();
        for (_, space) in spaces.filter(|(prefix, _)| *prefix & 0xff == Space::Data as u32) {
            let space = space.lock().expect(POISONED);
            positions.extend(space.sorted.values().chain(&space.unsorted));
        }
        positions
    }

    /// Visits the keys between `from` and `to`, along with their positions. `to` is exclusive.
    pub(super) fn visit(
        &self,
        (from, to): (Bound<&[u8]>, &[u8]),
        direction: Direction,
        key_at: KeyAt<'_>,
        mut visit: impl FnMut(&[u8], u32) -> ControlFlow<()>,
    ) {
        let first = match from {
            Bound::Included(from) | Bound::Excluded(from) => prefix_of(from),
            Bound::Unbounded => Prefix::default(),
        };

        for (prefix, space) in direction.order(self.0.range(first..=prefix_of(to))) {
            // A scan of one key space uses the next key space's prefix as its upper bound. Avoid
            // sorting that next key space.
            if prefix.to_be_bytes()[1..] == *to && to.last() != Some(&0) {
                continue;
            }

            let mut space = space.lock().expect(POISONED);
            let keys = space.sorted_until(to, key_at).range::<[u8], _>((from, Bound::Excluded(to)));
            if direction.order(keys).try_for_each(|(key, at)| visit(key, *at)).is_break() {
                break;
            }
        }
    }

    fn index(&mut self, record_key: &[u8], space: Space) -> &mut KeySpace {
        self.space(prefix_of(record_key) & !0xff | space as u32)
    }

    fn space(&mut self, prefix: Prefix) -> &mut KeySpace {
        self.0.entry(prefix).or_default().get_mut().expect(POISONED)
    }
}

impl KeySpace {
    /// Sorts the keys at least up to `last`, and returns the sorted keys.
    fn sorted_until(&mut self, last: &[u8], key_at: KeyAt<'_>) -> &BTreeMap<Bytes, u32> {
        let is_needed = self.least_unsorted[..] <= *last;
        let mut rows = if is_needed { mem::take(&mut self.unsorted) } else { Vec::new() };
        if rows.len() >= PRESORTED_ROWS_MIN {
            let mut heads: Vec<_> = rows.drain(..).map(|at| (head_of(key_at(at)), at)).collect();
            sort_by_heads(&mut heads, |at| key_at(*at));
            rows.extend(heads.into_iter().map(|(_, at)| at));
        }

        let index_key = |position, expires| {
            let mut key = Vec::new();
            indexes::write_key(key_at(position), expires, &mut key);
            (Bytes::from(key.into_boxed_slice()), position)
        };
        let rows = rows.into_iter().map(|at| (Bytes::copy_from_slice(key_at(at)), at));
        let added = rows.chain(self.hashed.drain(..).map(|position| index_key(position, None)));
        if self.sorted.is_empty() {
            // Building a tree in bulk is several times faster than inserting into one.
            self.sorted = added.collect();
        } else {
            self.sorted.extend(added);
        }

        while let Some(&Reverse((expires, position))) = self.expiries.peek()
            && !expiry_sorts_after(key_at(position), expires, last)
        {
            self.expiries.pop();
            self.sorted.extend([index_key(position, Some(expires))]);
        }
        &self.sorted
    }
}

/// Returns whether all rows with an expiry time of `expires` or later sort after `last`, in the
/// expiry index that contains the record at `record_key`.
fn expiry_sorts_after(record_key: &[u8], expires: Timestamp, last: &[u8]) -> bool {
    let is_earlier = |(_, key)| matches!(key, EngineKey::Expiry(until, _) if until < expires);
    last.get(..2) == record_key.get(..2) && EngineKey::parse(last).is_some_and(is_earlier)
}

/// Returns the key's prefix. A short key is padded with zeros, which preserves the order.
fn prefix_of(key: &[u8]) -> Prefix {
    (0..3).fold(0, |prefix, at| prefix << 8 | u32::from(key.get(at).copied().unwrap_or(0)))
}

/// Sorts items that are paired with the heads of their keys. Most comparisons are decided by those
/// heads or by the next 16 bytes, without accessing the keys' memory.
pub(super) fn sort_by_heads<'k, T>(items: &mut [(u128, T)], key: impl Fn(&T) -> &'k [u8]) {
    items.sort_unstable_by_key(|(head, _)| *head);
    for ties in items.chunk_by_mut(|a, b| a.0 == b.0).filter(|ties| ties.len() > 1) {
        for (head, item) in &mut *ties {
            *head = head_of(key(item).get(size_of::<u128>()..).unwrap_or_default());
        }
        ties.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| key(&a.1).cmp(key(&b.1))));
    }
}

/// Returns the key's head, which is its first 16 bytes, padded with zeros if the key is shorter.
/// Heads sort in the same order as their keys.
pub(super) fn head_of(key: &[u8]) -> u128 {
    let mut head = [0; 16];
    let length = key.len().min(head.len());
    head[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(head)
}
