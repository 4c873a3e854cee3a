//! A tree node, which is searched and modified directly in its persisted form. That form consists
//! of the node's height followed by its slots.
//!
//! A leaf's slot is an [`Entry`]. A branch's slot contains the first entry of a [`Child`], followed
//! by the child's id and count.

use std::ops::Range;

use bytes::BufMut;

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
/// The offset of the first slot, which follows the height.
const FIRST_OFFSET: usize = 1;

#[derive(Clone)]
pub(super) struct Node {
    /// The node's persisted form.
    bytes: Vec<u8>,
    /// The offset at which each slot starts.
    offsets: Vec<u16>,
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
        Node { bytes: vec![height], offsets: Vec::new(), count: 0 }
    }

    pub fn decode(stored: &[u8]) -> Result<Node> {
        if stored.is_empty() || stored.len() > 2 * BYTES_MAX {
            return Err(corruption_error());
        }

        // Copy the bytes first, which brings them into the CPU cache. Otherwise the search for
        // slots would stall on a memory access at each slot.
        let mut bytes = Vec::with_capacity(stored.len() + SPARE_BYTES);
        bytes.extend_from_slice(stored);

        let fixed_bytes = SCORE_BYTES + if bytes[0] == 0 { 0 } else { 2 * NUMBER_BYTES };
        let mut offsets = Vec::with_capacity(bytes.len() / 16 + 1);
        let mut offset = FIRST_OFFSET;
        while let Some(&first) = bytes.get(offset + SCORE_BYTES) {
            // Members often have the same length. While they do, the next offset does not depend on
            // the byte that is being loaded, so the CPU can load many of them in parallel.
            let length = fixed_bytes + MemberKey::size_bytes(first);
            while bytes.get(offset + SCORE_BYTES) == Some(&first) {
                offsets.push(offset as u16);
                offset += length;
            }
        }
        if offset != bytes.len() || offsets.is_empty() {
            return Err(corruption_error());
        }
        Ok(Node::of_slots(bytes, offsets))
    }

    fn of_slots(bytes: Vec<u8>, offsets: Vec<u16>) -> Node {
        let node = Node { bytes, offsets, count: 0 };
        Node { count: node.count_in(0..node.slot_count()), ..node }
    }

    /// Returns the node's persisted form.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Returns the node's height in the tree, which is 0 for a leaf.
    pub fn height(&self) -> u8 {
        self.bytes[0]
    }

    pub fn is_leaf(&self) -> bool {
        self.height() == 0
    }

    pub fn is_overfull(&self) -> bool {
        self.slot_bytes() > BYTES_MAX
    }

    pub fn is_underfull(&self) -> bool {
        self.slot_bytes() < BYTES_MIN
    }

    fn slot_bytes(&self) -> usize {
        self.bytes.len() - FIRST_OFFSET
    }

    pub fn slot_count(&self) -> usize {
        self.offsets.len()
    }

    pub fn entry(&self, slot: usize) -> Entry<'_> {
        Entry::parse(&self.bytes[self.offsets[slot].into()..]).expect("a slot begins with an entry")
    }

    pub fn child(&self, slot: usize) -> Child {
        let end = self.offset(slot + 1);
        Child { id: self.number_ending_at(end - NUMBER_BYTES), count: self.number_ending_at(end) }
    }

    /// Returns the number that ends at offset `end`. Reading a full eight bytes is safe because an
    /// entry always precedes the number.
    fn number_ending_at(&self, end: usize) -> u64 {
        let bytes = self.bytes[..end].last_chunk().expect("an entry has more than two bytes");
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

    /// Replaces `slots` with a reference to `child`.
    pub fn put_child(&mut self, slots: Range<usize>, id: u64, child: &Node) {
        let mut numbers = [0; 2 * NUMBER_BYTES];
        let mut rest = &mut numbers[..];
        rest.put_uint(id, NUMBER_BYTES);
        rest.put_uint(child.count(), NUMBER_BYTES);
        self.put(slots, child.entry(0), &numbers);
    }

    /// Replaces `slots`, which may be empty, with one slot containing `entry`. In a branch,
    /// `numbers` holds the child's encoded id and count.
    pub fn put(&mut self, slots: Range<usize>, entry: Entry<'_>, numbers: &[u8]) {
        let slot = slots.start;
        let start = self.offset(slot);
        self.resize(slots.clone(), entry.size_bytes() + numbers.len());
        if slots.len() != 1 {
            self.offsets.splice(slots, [start as u16]);
        }

        let mut gap = &mut self.bytes[start..];
        entry.write(&mut gap);
        gap.put_slice(numbers);
        self.count += self.count_in(slot..slot + 1);
    }

    pub fn remove(&mut self, slot: usize) {
        self.resize(slot..slot + 1, 0);
        self.offsets.remove(slot);
    }

    /// Discards the content of `slots`, and moves the later slots so that `length` bytes remain in
    /// their place.
    fn resize(&mut self, slots: Range<usize>, length: usize) {
        self.count -= self.count_in(slots.clone());
        let old_end = self.offset(slots.end);
        let new_end = self.offset(slots.start) + length;
        if new_end == old_end {
            return;
        }

        let old_length = self.bytes.len();
        let new_length = old_length + new_end - old_end;
        self.bytes.resize(old_length.max(new_length), 0);
        self.bytes.copy_within(old_end..old_length, new_end);
        self.bytes.truncate(new_length);

        let shift = (new_end as u16).wrapping_sub(old_end as u16);
        for offset in &mut self.offsets[slots.end..] {
            *offset = offset.wrapping_add(shift);
        }
    }

    /// Moves the second half of the bytes to a new node.
    pub fn split(&mut self) -> Node {
        let middle = FIRST_OFFSET + self.slot_bytes() / 2;
        let slot = self.offsets.partition_point(|offset| usize::from(*offset) < middle);
        let start = self.offset(slot);
        let shift = (start - FIRST_OFFSET) as u16;
        let offsets = self.offsets.drain(slot..).map(|offset| offset - shift).collect();

        let second = Node::of_slots([&[self.height()], &self.bytes[start..]].concat(), offsets);
        self.bytes.truncate(start);
        self.count -= second.count;
        second
    }

    /// Appends the slots of the `next` sibling.
    pub fn append(&mut self, next: &Node) {
        let shift = self.slot_bytes() as u16;
        self.offsets.extend(next.offsets.iter().map(|offset| offset + shift));
        self.bytes.extend_from_slice(&next.bytes[FIRST_OFFSET..]);
        self.count += next.count;
    }

    fn offset(&self, slot: usize) -> usize {
        self.offsets.get(slot).map_or(self.bytes.len(), |offset| (*offset).into())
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
            leaf.put(0..0, Entry { score: Score(-1), key: MemberKey(&key) }, &[]);
            branch.put_child(slot..slot, ids[slot], &leaf);
            ends.push(branch.bytes.len());
        }

        let bytes = branch.into_bytes();
        let decoded = Node::decode(&bytes).unwrap();
        let children = [0, 1, 2].map(|slot| (decoded.child(slot).id, decoded.child(slot).count));
        assert_eq!(children, ids.map(|id| (id, 1)));
        for length in 0..=bytes.len() {
            assert_eq!(Node::decode(&bytes[..length]).is_ok(), ends.contains(&length), "{length}");
        }
    }
}
