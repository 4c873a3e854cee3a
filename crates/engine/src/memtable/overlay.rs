//! Reads of a memtable as of one moment, on top of older data.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::merge::{Direction, merge};

use super::table::{Sequence, Table};

/// What `below` holds, changed by the edits of `table` before `as_of`.
pub(super) struct Overlay<'a> {
    pub(super) table: &'a Table,
    pub(super) as_of: Sequence,
    pub(super) below: &'a dyn Reader,
}

impl Overlay<'_> {
    fn visit(&self, from: &[u8], to: &[u8], direction: Direction, visit: Visit<'_>) -> Result<()> {
        if from >= to {
            return Ok(());
        }
        let mut deleted = self.table.range_tombstones(self.as_of);
        // A deleted range may have millions of keys below, so the scan leaves it out.
        let scan_below = |visit: Visit<'_>| {
            let mut flow = ControlFlow::Continue(());
            for (from, to) in direction.order(subtract(from, to, &mut deleted).into_iter()) {
                direction.scan(self.below, from, to, &mut |key, value| {
                    flow = visit(key, value);
                    flow
                })?;
                if flow.is_break() {
                    break;
                }
            }
            Ok(())
        };
        merge(direction, self.table.changes((from, to), direction, self.as_of), scan_below, visit)
    }
}

impl Reader for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.table.get(key, self.as_of).map_or_else(|| self.below.get(key), Ok)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(from, to, Direction::Ascending, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(from, to, Direction::Descending, visit)
    }
}

/// The parts of `from..to` that are in none of the `deleted` ranges, in ascending order.
fn subtract<'a>(
    mut from: &'a [u8],
    to: &'a [u8],
    deleted: &'a mut [Range<Bytes>],
) -> Vec<(&'a [u8], &'a [u8])> {
    deleted.sort_unstable_by(|one, other| one.start.cmp(&other.start));
    let mut parts = Vec::new();
    for range in &*deleted {
        parts.push((from, to.min(&range.start[..])));
        from = from.max(&range.end[..]);
    }
    parts.push((from, to));
    parts.retain(|(from, to)| from < to);
    parts
}
