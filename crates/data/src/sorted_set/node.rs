//! A tree node, which is searched and modified directly in its persisted form. That form consists
//! of the node's height followed by its slots.
//!
//! A leaf's slot is an [`Entry`]. A branch's slot contains the first entry of a [`Child`], followed
//! by the child's id and count.

use std::ops::Range;
use std::vec::Drain;

use bytes::{BufMut, Bytes};

use crate::sorted_set::layout::{Entry, MemberKey, SCORE_BYTES, corruption_error};
use flin_storage::engine::Result;

/// The size above which a node is split. Every write rewrites one node on each level.
const BYTES_MAX: usize = 2048;
/// The size below which a node is merged with a sibling. It is several times the largest slot size,
/// so a single removal never empties a node.
const BYTES_MIN: usize = BYTES_MAX / 4;
/// The encoded width of a child's id and of its count.
const NUMBER_BYTES: usize = 6;
/// The spare capacity for one more slot, so that inserting into a decoded node does not reallocate.
const SPARE_BYTES: usize = 160;

#[derive(Clone, Default)]
pub(super) struct Node {
    /// The node's height in the tree, which is 0 for a leaf.
    pub height: u8,
    slots: Vec<u8>,
    /// The offset at which each slot starts.
    offsets: Vec<usize>,
    /// The number of entries in the leaves of this subtree.
    count: u64,
}

/// A branch's reference to one of its children.
pub(super) struct Child {
    pub id: u64,
    /// The number of entries in the child's subtree.
    pub count: u64,
}

impl Node {
    pub fn empty(height: u8) -> Node {
        Node { height, ..Node::default() }
    }

    pub fn decode(bytes: &[u8]) -> Result<Node> {
        // Copy the bytes first, which brings them into the CPU cache. Otherwise the search for
        // slots would stall on a memory access at each slot.
        let (&height, stored) = bytes.split_first().ok_or_else(corruption_error)?;
        let mut slots = Vec::with_capacity(stored.len() + SPARE_BYTES);
        slots.extend_from_slice(stored);

        let fixed_bytes = SCORE_BYTES + if height == 0 { 0 } else { 2 * NUMBER_BYTES };
        let mut offsets = Vec::with_capacity(slots.len() / 16 + 1);
        let mut offset = 0;
        while let Some(first) = slots.get(offset + SCORE_BYTES) {
            offsets.push(offset);
            offset += fixed_bytes + MemberKey::size_bytes(*first);
        }
        if offset != slots.len() || offsets.is_empty() {
            return Err(corruption_error());
        }
        Ok(Node::of_slots(height, slots, offsets))
    }

    fn of_slots(height: u8, slots: Vec<u8>, offsets: Vec<usize>) -> Node {
        let node = Node { height, slots, offsets, count: 0 };
        Node { count: node.count_in(0..node.slot_count()), ..node }
    }

    /// Encodes the node for storage, prefixed with `head`.
    pub fn encode(&self, head: &[u8]) -> Bytes {
        [head, &[self.height], &self.slots].concat().into()
    }

    pub fn is_leaf(&self) -> bool {
        self.height == 0
    }

    pub fn is_overfull(&self) -> bool {
        self.slots.len() > BYTES_MAX
    }

    pub fn is_underfull(&self) -> bool {
        self.slots.len() < BYTES_MIN
    }

    pub fn slot_count(&self) -> usize {
        self.offsets.len()
    }

    pub fn entry(&self, slot: usize) -> Entry<'_> {
        Entry::parse(&self.slots[self.offsets[slot]..]).expect("a slot begins with an entry")
    }

    pub fn child(&self, slot: usize) -> Child {
        let end = self.offset(slot + 1);
        Child { id: self.number_ending_at(end - NUMBER_BYTES), count: self.number_ending_at(end) }
    }

    /// Returns the number that ends at offset `end`. Reading a full eight bytes is safe because an
    /// entry always precedes the number.
    fn number_ending_at(&self, end: usize) -> u64 {
        let bytes = self.slots[..end].last_chunk().expect("an entry has more than two bytes");
        u64::from_be_bytes(*bytes) & ((1 << (8 * NUMBER_BYTES)) - 1)
    }

    /// Returns the number of entries in the leaves of this subtree.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of entries in the slots before `slot`.
    pub fn count_before(&self, slot: usize) -> u64 {
        // Count from the nearer end, because many sets grow at their end.
        match slot <= self.slot_count() / 2 {
            true => self.count_in(0..slot),
            false => self.count - self.count_in(slot..self.slot_count()),
        }
    }

    fn count_in(&self, slots: Range<usize>) -> u64 {
        if self.is_leaf() {
            return slots.len() as u64;
        }
        slots.map(|slot| self.number_ending_at(self.offset(slot + 1))).sum()
    }

    /// Returns the slot of the child that contains `rank`, along with the rank relative to that
    /// child. Falls back to the last child if `rank` is out of range.
    pub fn locate(&self, rank: u64) -> (usize, u64) {
        let count_of = |slot| self.count_in(slot..slot + 1);
        let last = self.slot_count() - 1;

        // `first` is the rank of the first entry in `slot`.
        let (mut slot, mut first) =
            if rank <= self.count / 2 { (0, 0) } else { (last, self.count - count_of(last)) };
        while first > rank {
            slot -= 1;
            first -= count_of(slot);
        }
        while slot < last && first + count_of(slot) <= rank {
            first += count_of(slot);
            slot += 1;
        }
        (slot, rank - first)
    }

    /// Finds the first slot whose entry does not satisfy `is_before`, using binary search.
    pub fn partition_point(&self, is_before: impl Fn(Entry<'_>) -> Result<bool>) -> Result<usize> {
        let mut slots: Range<usize> = 0..self.slot_count();
        while !slots.is_empty() {
            let middle = slots.start.midpoint(slots.end);
            slots = if is_before(self.entry(middle))? {
                middle + 1..slots.end
            } else {
                slots.start..middle
            };
        }
        Ok(slots.start)
    }

    pub fn insert_child(&mut self, slot: usize, id: u64, child: &Node) {
        let mut numbers = [0; 2 * NUMBER_BYTES];
        let mut rest = &mut numbers[..];
        rest.put_uint(id, NUMBER_BYTES);
        rest.put_uint(child.count(), NUMBER_BYTES);
        self.insert(slot, child.entry(0), &numbers);
    }

    /// Inserts a slot containing `entry`. In a branch, `numbers` holds the child's encoded id and
    /// count.
    pub fn insert(&mut self, slot: usize, entry: Entry<'_>, numbers: &[u8]) {
        let start = self.offset(slot);
        let end = self.slots.len();
        let length = entry.size_bytes() + numbers.len();
        self.slots.resize(end + length, 0);
        self.slots.copy_within(start..end, start + length);

        let mut gap = &mut self.slots[start..];
        entry.write(&mut gap);
        gap.put_slice(numbers);
        self.offsets[slot..].iter_mut().for_each(|offset| *offset += length);
        self.offsets.insert(slot, start);
        self.count += self.count_in(slot..slot + 1);
    }

    /// Removes a slot. The slot's bytes remain readable until the result is dropped.
    pub fn remove(&mut self, slot: usize) -> Drain<'_, u8> {
        let range = self.offset(slot)..self.offset(slot + 1);
        self.count -= self.count_in(slot..slot + 1);
        self.offsets.remove(slot);
        self.offsets[slot..].iter_mut().for_each(|offset| *offset -= range.len());
        self.slots.drain(range)
    }

    /// Moves the second half of the bytes to a new node.
    pub fn split(&mut self) -> Node {
        let slot = self.offsets.partition_point(|offset| *offset < self.slots.len() / 2);
        let start = self.offset(slot);
        let offsets = self.offsets.drain(slot..).map(|offset| offset - start).collect();

        let second = Node::of_slots(self.height, self.slots.split_off(start), offsets);
        self.count -= second.count;
        second
    }

    pub fn merge(mut self, next: Node) -> Node {
        self.offsets.extend(next.offsets.iter().map(|offset| offset + self.slots.len()));
        self.slots.extend(next.slots);
        self.count += next.count;
        self
    }

    fn offset(&self, slot: usize) -> usize {
        self.offsets.get(slot).copied().unwrap_or(self.slots.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sorted_set::score::Score;

    #[test]
    fn branch_round_trips_and_is_corrupt_if_truncated_within_a_slot() {
        let mut branch = Node::empty(1);
        let mut ends = Vec::new();
        let ids = [(1 << 48) - 1, 0, 7];
        for (slot, member) in [&b""[..], &[255; 128], &[b'x'; 129]].into_iter().enumerate() {
            let mut leaf = Node::empty(0);
            let key = MemberKey::encode(member);
            leaf.insert(0, Entry { score: Score(-1), key: MemberKey(&key) }, &[]);
            branch.insert_child(slot, ids[slot], &leaf);
            ends.push(branch.encode(&[]).len());
        }

        let bytes = branch.encode(&[]);
        let decoded = Node::decode(&bytes).unwrap();
        let children = [0, 1, 2].map(|slot| (decoded.child(slot).id, decoded.child(slot).count));
        assert_eq!(children, ids.map(|id| (id, 1)));
        for length in 0..=bytes.len() {
            assert_eq!(Node::decode(&bytes[..length]).is_ok(), ends.contains(&length), "{length}");
        }
    }
}
