//! Scans that merge changes in memory with what an engine holds.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::engine::{Reader, Result, Visit};

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// From the least key to the greatest.
    Ascending,
    /// From the greatest key to the least.
    Descending,
}

impl Direction {
    /// Visits the pairs of `reader` with `from <= key < to` in this direction.
    ///
    /// # Errors
    /// Those of the reader.
    pub fn scan(self, reader: &dyn Reader, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        match self {
            Direction::Ascending => reader.scan(from, to, visit),
            Direction::Descending => reader.scan_back(from, to, visit),
        }
    }

    /// The items of `ascending` in this direction.
    pub fn order<I: DoubleEndedIterator>(self, mut ascending: I) -> impl Iterator<Item = I::Item> {
        std::iter::from_fn(move || match self {
            Direction::Ascending => ascending.next(),
            Direction::Descending => ascending.next_back(),
        })
    }

    fn precedes(self, one: &[u8], other: &[u8]) -> bool {
        match self {
            Direction::Ascending => one < other,
            Direction::Descending => one > other,
        }
    }
}

/// Visits the pairs that `scan_stored` visits, as `changes` leave them. A change without a value is a tombstone.
/// Both are sorted in `direction`.
///
/// # Errors
/// Those of `scan_stored`.
pub fn merge<B: AsRef<[u8]>>(
    direction: Direction,
    changes: impl Iterator<Item = (B, Option<B>)>,
    scan_stored: impl FnOnce(Visit<'_>) -> Result<()>,
    visit: Visit<'_>,
) -> Result<()> {
    let mut changes = changes.peekable();
    let mut flow = ControlFlow::Continue(());
    scan_stored(&mut |key, stored| {
        while let Some(change) = changes.next_if(|(own, _)| direction.precedes(own.as_ref(), key)) {
            flow = visit_change(change, visit);
            flow?;
        }
        flow = match changes.next_if(|(own, _)| own.as_ref() == key) {
            Some(change) => visit_change(change, visit),
            None => visit(key, stored),
        };
        flow
    })?;
    if flow.is_continue() {
        let _ = changes.try_for_each(|change| visit_change(change, visit));
    }
    Ok(())
}

fn visit_change<B: AsRef<[u8]>>((key, value): (B, Option<B>), visit: Visit<'_>) -> ControlFlow<()> {
    value.map_or(ControlFlow::Continue(()), |value| visit(key.as_ref(), value.as_ref()))
}

/// Scans `reader` without the `deleted` ranges. Each may have millions of keys, so the scan does not enter them.
///
/// # Errors
/// Those of the reader.
pub fn scan_around<'a>(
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
