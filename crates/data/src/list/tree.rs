//! A list stored as a counted B+ tree. The tree is accessed only with point reads, so tombstones
//! cost nothing.
//!
//! The record's metadata consists of the length, the last assigned node id, the height and the
//! root. A short list is just a root. Every change replaces a range of values: it rewrites the
//! nodes at both ends of the range, and drops the leaves in between without reading them. A value
//! that is larger than a node gets its own leaf, which is not touched by changes next to it.
//!
//! The invariant is that **each row is the child of exactly one node, which stores the row's size
//! and its number of values.** No node is empty.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::WriteResult;
use crate::codec::{Decoder, put_bytes, put_varint, split_bytes};
use crate::collection::Elements;
use crate::list::node::{CHILD_BYTES, Child, bytes_max, children, corruption_error, skip, split};
use crate::list::operation::End;
use crate::list::sequence::{Sequence, SequenceMut, VisitValue};
use flin_storage::engine::Result;
use flin_storage::merge::Direction;

/// A list's tree for the duration of one operation.
pub(crate) struct ListTree<E> {
    rows: E,
    length: u64,
    last_id: u64,
    height: u8,
    root: Bytes,
    /// The rows of nodes that were removed from the tree. New nodes reuse them, and any rows left
    /// over are deleted at the end.
    spare: Vec<Child>,
}

impl<E: Elements> ListTree<E> {
    pub fn open(metadata: Bytes, rows: E) -> Result<Self> {
        let is_new = metadata.is_empty();
        let mut input = Decoder::new(metadata);
        let mut number =
            || if is_new { Ok(0) } else { input.varint().map_err(|_| corruption_error()) };
        let length = number()?;
        let last_id = number()?;
        let height = number()? as u8;
        Ok(ListTree { rows, length, last_id, height, root: input.rest(), spare: Vec::new() })
    }

    fn load(&self, child: Child) -> Result<Bytes> {
        let node = self.rows.get(&child.element())?;
        node.filter(|node| node.len() == child.bytes).ok_or_else(corruption_error)
    }

    /// Visits the `wanted` values in a node that covers the indexes `own`.
    fn visit_node(
        &self,
        (node, height): (&[u8], u8),
        mut own: Range<u64>,
        wanted: &Range<u64>,
        direction: Direction,
        visit: VisitValue<'_>,
    ) -> Result<ControlFlow<()>> {
        if height == 0 {
            let indexes = own.start.max(wanted.start)..own.end.min(wanted.end);
            let mut rest = skip(node, indexes.start - own.start)?;
            let mut values = Vec::with_capacity(indexes.size_hint().0.min(rest.len()));
            for index in indexes {
                values.push((index, split_bytes(&mut rest).ok_or_else(corruption_error)?));
            }
            let mut values = direction.order(values.into_iter());
            return Ok(values.try_for_each(|(index, value)| visit(index, value)));
        }

        for child in direction.order(children(node)) {
            let others =
                (own.end - own.start).checked_sub(child.count).ok_or_else(corruption_error)?;
            let indexes;
            (indexes, own) = match direction {
                Direction::Ascending => (own.start..own.end - others, own.end - others..own.end),
                Direction::Descending => {
                    (own.start + others..own.end, own.start..own.start + others)
                }
            };

            if indexes.start < wanted.end && wanted.start < indexes.end {
                let below = (&self.load(child)?[..], height - 1);
                if self.visit_node(below, indexes, wanted, direction, visit)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }

        if own.is_empty() { Ok(ControlFlow::Continue(())) } else { Err(corruption_error()) }
    }
}

impl ListTree<Collection<'_>> {
    /// Updates the record.
    pub fn finish(mut self) {
        if !self.rows.is_changed {
            return;
        }
        self.spare.iter().for_each(|row| self.rows.remove_existing(row.element(), row.bytes));

        let mut metadata = Vec::with_capacity(16 + self.root.len());
        if self.length > 0 {
            for number in [self.length, self.last_id, self.height.into()] {
                put_varint(&mut metadata, number);
            }
            metadata.extend_from_slice(&self.root);
        }

        self.rows.set_blocks(metadata);
        self.rows.finish();
    }

    fn replace(&mut self, old: Range<u64>, new: &[Bytes]) -> Result<()> {
        if old.is_empty() && new.is_empty() {
            return Ok(());
        }

        self.rows.is_changed = true;
        self.length = self.length - (old.end - old.start) + new.len() as u64;
        let mut slots = Vec::with_capacity(new.iter().map(|value| value.len() + 4).sum());
        new.iter().for_each(|value| put_bytes(&mut slots, value));
        let mut root = self.replace_in(&self.root.clone(), self.height, old, &slots)?;

        // Grow the tree while the root is too large.
        while root.len() > bytes_max(self.height) {
            root = self.store(&root, self.height)?;
            self.height += 1;
        }

        // Shrink the tree while the root has at most one child.
        while self.height > 0 && root.len() <= CHILD_BYTES {
            let only = children(&root).next();
            root = match only {
                Some(only) if only.bytes > bytes_max(self.height - 1) => break,
                Some(only) => self.take(only)?.into(),
                None => Vec::new(),
            };
            self.height -= 1;
        }

        self.root = root.into();
        Ok(())
    }

    /// Returns the slots of a node after its values at `old` have been replaced with the leaf slots
    /// `new`. The result may be empty, or too large for a single node.
    fn replace_in(
        &mut self,
        node: &[u8],
        height: u8,
        old: Range<u64>,
        mut new: &[u8],
    ) -> Result<Vec<u8>> {
        let Some(below) = height.checked_sub(1) else {
            let rest = skip(node, old.start)?;
            let before = &node[..node.len() - rest.len()];
            return Ok([before, new, skip(rest, old.end - old.start)?].concat());
        };

        // The children at `changed` are replaced by new nodes built from the slots in `middle`.
        let mut changed = 0..0;
        let mut middle = Vec::new();
        let mut start = 0;
        for child in children(node) {
            let end = start + child.count;
            // New values go into the first branch that they are adjacent to, and between two leaves
            // if possible.
            let gets_new = below > 0 && !new.is_empty() && old.start <= end;
            if !gets_new && end <= old.start {
                changed.start += CHILD_BYTES;
            } else if !gets_new && old.end <= start {
                break;
            } else if !gets_new && old.start <= start && end <= old.end {
                self.drop_subtree(child, below)?;
            } else {
                let own = old.start.max(start) - start..old.end.min(end) - start;
                let node = self.take(child)?;
                middle.extend(self.replace_in(&node, below, own, std::mem::take(&mut new))?);
            }
            changed.end += CHILD_BYTES;
            start = end;
        }

        middle.extend_from_slice(new);
        self.join(&node[..changed.start], middle, &node[changed.end..], below)
    }

    /// Builds a branch from the children `before`, new nodes at `height` for the slots in `middle`,
    /// and the children `after`. The new nodes absorb their neighbours if they fit.
    fn join(
        &mut self,
        mut before: &[u8],
        mut middle: Vec<u8>,
        mut after: &[u8],
        height: u8,
    ) -> Result<Vec<u8>> {
        let fits = |child: &Child, middle: &[u8]| {
            !middle.is_empty() && child.bytes + middle.len() <= bytes_max(height)
        };
        if let Some(left) = children(before).next_back().filter(|left| fits(left, &middle)) {
            middle = [&self.take(left)?[..], &middle].concat();
            before = &before[..before.len() - CHILD_BYTES];
        }
        if let Some(right) = children(after).next().filter(|right| fits(right, &middle)) {
            middle.extend_from_slice(&self.take(right)?);
            after = &after[CHILD_BYTES..];
        }
        Ok([before, &self.store(&middle, height)?, after].concat())
    }

    /// Removes a node from the tree and returns its slots.
    fn take(&mut self, child: Child) -> Result<Bytes> {
        self.spare.push(child);
        self.load(child)
    }

    fn drop_subtree(&mut self, child: Child, height: u8) -> Result<()> {
        let Some(below) = height.checked_sub(1) else {
            self.spare.push(child);
            return Ok(());
        };
        children(&self.take(child)?).try_for_each(|child| self.drop_subtree(child, below))
    }

    /// Writes `slots` as nodes at `height`, and returns the slots for their parent.
    fn store(&mut self, slots: &[u8], height: u8) -> Result<Vec<u8>> {
        let mut parent = Vec::new();
        for (node, count) in split(slots, height)? {
            let spare = self.spare.pop();
            self.last_id += u64::from(spare.is_none());
            let id = spare.map_or(self.last_id, |row| row.id);
            let child = Child { id, count, bytes: node.len() };

            let node = Bytes::copy_from_slice(node);
            match spare {
                Some(row) => self.rows.replace(child.element(), row.bytes, node),
                None => self.rows.insert_new(child.element(), node),
            }
            child.put(&mut parent);
        }
        Ok(parent)
    }
}

impl<E: Elements> Sequence for ListTree<E> {
    fn length(&self) -> u64 {
        self.length
    }

    fn visit_from(&self, indexes: Range<u64>, from: End, visit: VisitValue<'_>) -> Result<()> {
        if indexes.is_empty() {
            return Ok(());
        }
        let direction =
            if from == End::Front { Direction::Ascending } else { Direction::Descending };
        self.visit_node((&self.root, self.height), 0..self.length, &indexes, direction, visit)
            .map(drop)
    }
}

impl SequenceMut for ListTree<Collection<'_>> {
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()> {
        Ok(self.replace(old, &new)?)
    }

    fn push(&mut self, mut values: Vec<Bytes>, end: End) -> Result<()> {
        if end == End::Front {
            values.reverse();
        }
        self.replace(self.at_end(end, 0), &values)
    }

    fn discard(&mut self, count: u64, end: End) -> Result<()> {
        self.replace(self.at_end(end, count), &[])
    }

    fn set(&mut self, index: u64, value: Bytes) -> Result<()> {
        self.replace(index..index + 1, &[value])
    }

    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()> {
        let mut runs = indexes.chunk_by(|a, b| a + 1 == *b).rev();
        Ok(runs.try_for_each(|run| self.replace(run[0]..run[0] + run.len() as u64, &[]))?)
    }

    fn clear(&mut self) {
        self.rows.clear();
        (self.length, self.height, self.root, self.spare) = Default::default();
    }
}
