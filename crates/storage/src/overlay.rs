//! A reader that layers in-memory changes on top of older rows.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::engine::{Reader, Result, Visit};
use crate::merge::{Cursor, Direction, merge};

/// A set of row changes. A change without a value is a tombstone.
pub trait Changes {
    /// Returns the changed value of `key`, or `None` if the key is unchanged. Returns `Some(None)`
    /// if the key was deleted, either individually or as part of a range.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>>;

    /// Returns the changes with `from <= key < to`, sorted in `direction`. `from` must be less than
    /// `to`.
    fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8], direction: Direction) -> impl Cursor;

    /// Returns the ranges in which all older rows are deleted, as far as they
    /// [overlap](overlaps) `from..to`. These ranges do not hide the changes themselves.
    fn deleted_ranges(&self, from: &[u8], to: &[u8]) -> Vec<Range<Bytes>>;
}

/// Returns whether `range` has any key in common with `from..to`.
pub fn overlaps(range: &Range<Bytes>, from: &[u8], to: &[u8]) -> bool {
    range.start[..] < *to && *from < range.end[..]
}

/// A view of the rows in `below` with `changes` applied.
pub struct Overlay<'a, C> {
    /// The changes, which shadow older rows with the same keys.
    pub changes: C,
    /// The older rows.
    pub below: &'a dyn Reader,
}

impl<C: Changes> Overlay<'_, C> {
    fn visit(&self, direction: Direction, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        if from >= to {
            return Ok(());
        }
        let mut deleted = self.changes.deleted_ranges(from, to);
        let scan_below = |visit: Visit<'_>| {
            scan_skipping_ranges(direction, self.below, (from, to), &mut deleted, visit)
        };
        merge(direction, self.changes.range(from, to, direction), scan_below, visit)
    }
}

impl<C: Changes> Reader for Overlay<'_, C> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.changes.get(key).map_or_else(|| self.below.get(key), Ok)
    }

    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.changes.get(key).or_else(|| self.below.peek(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Ascending, from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Descending, from, to, visit)
    }
}

/// Scans `reader`, skipping the `deleted` ranges. A deleted range may contain millions of keys, so
/// the scan jumps over it instead of filtering its keys.
fn scan_skipping_ranges<'a>(
    direction: Direction,
    reader: &dyn Reader,
    (mut from, to): (&'a [u8], &'a [u8]),
    deleted: &'a mut [Range<Bytes>],
    visit: Visit<'_>,
) -> Result<()> {
    if deleted.is_empty() {
        return direction.scan(reader, from, to, visit);
    }

    // Collect the gaps between the deleted ranges.
    deleted.sort_unstable_by(|one, other| one.start.cmp(&other.start));
    let mut parts = Vec::new();
    for range in &*deleted {
        parts.push((from, to.min(&range.start[..])));
        from = from.max(&range.end[..]);
    }
    parts.push((from, to));

    let mut flow = ControlFlow::Continue(());
    for (from, to) in direction.order(parts.into_iter().filter(|(from, to)| from < to)) {
        direction.scan(reader, from, to, &mut |key, value| {
            flow = visit(key, value);
            flow
        })?;
        if flow.is_break() {
            break;
        }
    }
    Ok(())
}
