//! Merges in-memory changes into a scan of an engine's stored rows.

use std::ops::ControlFlow;

use crate::engine::{Reader, Result, Visit};

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// From the smallest key to the largest.
    Ascending,
    /// From the largest key to the smallest.
    Descending,
}

impl Direction {
    /// Visits the key-value pairs in `reader` with `from <= key < to`, in this direction.
    ///
    /// # Errors
    /// Returns any error from the reader.
    pub fn scan(self, reader: &dyn Reader, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        match self {
            Direction::Ascending => reader.scan(from, to, visit),
            Direction::Descending => reader.scan_back(from, to, visit),
        }
    }

    /// Iterates over the items of `ascending` in this direction.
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

/// Visits the key-value pairs from `scan_stored` with `changes` applied on top. A change without a
/// value is a tombstone. Both inputs must be sorted in `direction`.
///
/// # Errors
/// Returns any error from `scan_stored`.
pub fn merge<K: AsRef<[u8]>, V: AsRef<[u8]>>(
    direction: Direction,
    changes: impl Iterator<Item = (K, Option<V>)>,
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

    // Visit the changes that sort after the last stored key.
    if flow.is_continue() {
        let _ = changes.try_for_each(|change| visit_change(change, visit));
    }
    Ok(())
}

fn visit_change(
    (key, value): (impl AsRef<[u8]>, Option<impl AsRef<[u8]>>),
    visit: Visit<'_>,
) -> ControlFlow<()> {
    value.map_or(ControlFlow::Continue(()), |value| visit(key.as_ref(), value.as_ref()))
}
