//! The nodes of a list's tree. This format is persisted and must stay stable.
//!
//! A node is a sequence of slots, so two nodes of the same height can be merged by concatenating
//! them.
//!
//! | height | slot |
//! |---|---|
//! | 0, a leaf | a value, prefixed with its length |
//! | above, a branch | a [`Child`]: id (6 bytes), count (6 bytes) and size (4 bytes), big endian |

use bytes::{Buf, BufMut, Bytes};

use crate::codec::split_bytes;
use flin_storage::engine::{EngineError, Result};

pub(super) const CHILD_BYTES: usize = 16;

/// A branch's reference to one of its children.
#[derive(Clone, Copy)]
pub(super) struct Child {
    pub id: u64,
    /// The number of values in the child's leaves.
    pub count: u64,
    /// The size of the child's row, which allows removing the row without reading it.
    pub bytes: usize,
}

impl Child {
    pub fn element(self) -> Bytes {
        Bytes::copy_from_slice(&self.id.to_be_bytes())
    }

    pub fn put(self, out: &mut Vec<u8>) {
        out.put_uint(self.id, 6);
        out.put_uint(self.count, 6);
        out.put_u32(self.bytes as u32);
    }
}

/// Returns the maximum size of a node at `height`. A larger node is split unless it holds a single
/// value. A write rewrites one node at each height.
pub(super) fn bytes_max(height: u8) -> usize {
    if height == 0 { 2_048 } else { 64 * CHILD_BYTES }
}

pub(super) fn children(branch: &[u8]) -> impl DoubleEndedIterator<Item = Child> {
    branch.as_chunks::<CHILD_BYTES>().0.iter().map(|slot| {
        let mut slot = &slot[..];
        Child { id: slot.get_uint(6), count: slot.get_uint(6), bytes: slot.get_u32() as usize }
    })
}

/// Returns the rest of a leaf after its first `count` values.
pub(super) fn skip(mut leaf: &[u8], count: u64) -> Result<&[u8]> {
    for _ in 0..count {
        split_bytes(&mut leaf).ok_or_else(corruption_error)?;
    }
    Ok(leaf)
}

/// Splits slots into nodes of roughly equal size, and returns each node with its number of values.
pub(super) fn split(slots: &[u8], height: u8) -> Result<Vec<(&[u8], u64)>> {
    let limit = bytes_max(height);
    let target = slots.len().div_ceil(slots.len().div_ceil(limit).max(1));
    let mut nodes = Vec::new();
    let mut start = 0;
    let mut end = 0;
    let mut count = 0;

    while end < slots.len() {
        let (next, values) = match height {
            0 => (slots.len() - skip(&slots[end..], 1)?.len(), 1),
            _ => (
                end + CHILD_BYTES,
                children(&slots[end..]).next().ok_or_else(corruption_error)?.count,
            ),
        };
        if end > start && (end - start >= target || next - start > limit) {
            nodes.push((&slots[start..end], count));
            start = end;
            count = 0;
        }
        end = next;
        count += values;
    }

    nodes.extend((end > start).then_some((&slots[start..], count)));
    Ok(nodes)
}

/// Returns the error for corrupted rows.
pub(super) fn corruption_error() -> EngineError {
    EngineError::new("read a list", "the list's nodes are inconsistent")
}
