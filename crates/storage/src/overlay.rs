//! Reads of changes in memory, on top of older rows.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::engine::{Reader, Result, Visit};
use crate::merge::{Direction, merge};

/// Changes of rows. One without a value is a tombstone.
pub trait Changes {
    /// The value of `key`, which is none in a deleted range; the outer `None` if it is unchanged.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>>;

    /// The changes with `from <= key < to`, sorted in `direction`. `from` is less than `to`.
    fn range<'a>(
        &'a self,
        from: &'a [u8],
        to: &'a [u8],
        direction: Direction,
    ) -> impl Iterator<Item = (impl AsRef<[u8]>, Option<impl AsRef<[u8]>>)>;

    /// The ranges in which all older rows are deleted. They do not hide changes.
    fn deleted_ranges(&self) -> Vec<Range<Bytes>>;
}

/// What `below` holds, as `changes` leave it.
pub struct Overlay<'a, C> {
    /// They hide the older rows with the same keys.
    pub changes: C,
    /// The older rows.
    pub below: &'a dyn Reader,
}

impl<C: Changes> Overlay<'_, C> {
    fn visit(&self, direction: Direction, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        if from >= to {
            return Ok(());
        }
        let mut deleted = self.changes.deleted_ranges();
        let scan_below =
            |visit: Visit<'_>| scan_around(direction, self.below, (from, to), &mut deleted, visit);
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

/// Scans `reader` without the `deleted` ranges. Each may have millions of keys, so the scan does
/// not enter them.
fn scan_around<'a>(
    direction: Direction,
    reader: &dyn Reader,
    (mut from, to): (&'a [u8], &'a [u8]),
    deleted: &'a mut [Range<Bytes>],
    visit: Visit<'_>,
) -> Result<()> {
    if deleted.is_empty() {
        return direction.scan(reader, from, to, visit);
    }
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
