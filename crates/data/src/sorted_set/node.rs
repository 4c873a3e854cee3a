//! A node of the tree, which is searched and changed in its persisted form: its height, then its slots.
//!
//! A slot of a leaf is an [`Entry`]. A slot of a branch is the first entry of a [`Child`], its id and its count.

use std::ops::Range;

use bytes::{Buf, BufMut};

use crate::sorted_set::layout::{Entry, SCORE_BYTES, corrupt};
use flin_storage::engine::Result;

/// A larger node is split. Every write rewrites one node of each level.
const BYTES_MAX: usize = 2048;
/// A smaller node is merged with a sibling. Several of the largest slots fit, so that one removal never empties a node.
const BYTES_MIN: usize = BYTES_MAX / 4;
/// The width of a child's id, and of its count.
const NUMBER_BYTES: usize = 6;

#[derive(Clone, Default)]
pub(super) struct Node {
    /// 0 for a leaf.
    pub height: u8,
    slots: Vec<u8>,
    /// Where each slot begins.
    offsets: Vec<usize>,
}

/// What a branch knows of a child.
pub(super) struct Child {
    pub id: u64,
    /// The number of entries in its leaves.
    pub count: u64,
}

impl Node {
    pub fn empty(height: u8) -> Node {
        Node { height, ..Node::default() }
    }

    pub fn decode(bytes: &[u8]) -> Result<Node> {
        let (&height, slots) = bytes.split_first().ok_or_else(corrupt)?;
        let fixed_bytes = SCORE_BYTES + if height == 0 { 0 } else { 2 * NUMBER_BYTES };
        let (mut offsets, mut offset) = (Vec::with_capacity(slots.len() / 16), 0);
        while let Some(entry) = slots.get(offset..).and_then(Entry::parse) {
            offsets.push(offset);
            offset += fixed_bytes + entry.key.0.len();
        }
        if offset != slots.len() || offsets.is_empty() {
            return Err(corrupt());
        }
        Ok(Node { height, slots: slots.to_vec(), offsets })
    }

    pub fn encode(&self) -> Vec<u8> {
        [&[self.height][..], &self.slots].concat()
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
        let mut numbers = &self.slots[self.offset(slot + 1) - 2 * NUMBER_BYTES..];
        Child { id: numbers.get_uint(NUMBER_BYTES), count: numbers.get_uint(NUMBER_BYTES) }
    }

    /// The number of entries in the leaves of this subtree.
    pub fn count(&self) -> u64 {
        self.count_before(self.slot_count())
    }

    pub fn count_before(&self, slot: usize) -> u64 {
        if self.is_leaf() {
            slot as u64
        } else {
            (0..slot).map(|slot| self.child(slot).count).sum()
        }
    }

    /// The slot of the child that has `rank`, or else of the last one, and the rank within that child.
    pub fn locate(&self, mut rank: u64) -> (usize, u64) {
        let mut slot = 0;
        while slot + 1 < self.slot_count()
            && let Some(rest) = rank.checked_sub(self.child(slot).count)
        {
            (slot, rank) = (slot + 1, rest);
        }
        (slot, rank)
    }

    /// The first slot whose entry is not `is_before`, by binary search.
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
        let mut bytes = child.entry(0).encode();
        bytes.put_uint(id, NUMBER_BYTES);
        bytes.put_uint(child.count(), NUMBER_BYTES);
        self.insert(slot, &bytes);
    }

    pub fn insert(&mut self, slot: usize, bytes: &[u8]) {
        let start = self.offset(slot);
        self.slots.splice(start..start, bytes.iter().copied());
        self.offsets[slot..].iter_mut().for_each(|offset| *offset += bytes.len());
        self.offsets.insert(slot, start);
    }

    pub fn remove(&mut self, slot: usize) -> Vec<u8> {
        let range = self.offset(slot)..self.offset(slot + 1);
        self.offsets.remove(slot);
        self.offsets[slot..].iter_mut().for_each(|offset| *offset -= range.len());
        self.slots.drain(range).collect()
    }

    /// Moves the second half of the bytes to a new node.
    pub fn split(&mut self) -> Node {
        let slot = self.offsets.partition_point(|offset| *offset < self.slots.len() / 2);
        let start = self.offset(slot);
        let offsets = self.offsets.drain(slot..).map(|offset| offset - start).collect();
        Node { height: self.height, slots: self.slots.split_off(start), offsets }
    }

    pub fn merge(mut self, next: Node) -> Node {
        self.offsets.extend(next.offsets.iter().map(|offset| offset + self.slots.len()));
        self.slots.extend(next.slots);
        self
    }

    fn offset(&self, slot: usize) -> usize {
        self.offsets.get(slot).copied().unwrap_or(self.slots.len())
    }
}
