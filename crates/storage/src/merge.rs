//! Merges in-memory changes into a scan of an engine's stored rows.

use std::cmp::Ordering;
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

    fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Direction::Ascending => one.cmp(other),
            Direction::Descending => other.cmp(one),
        }
    }
}

/// A position in a sorted sequence of changes. Unlike an iterator, a cursor lends its items, so it
/// does not have to allocate them.
pub trait Cursor {
    /// Returns the key and value of the current change, or `None` after the last change. A change
    /// without a value is a tombstone.
    fn current(&self) -> Option<(&[u8], Option<&[u8]>)>;

    /// Moves to the next change.
    fn advance(&mut self);
}

/// A [`Cursor`] over the items of an iterator.
pub struct IteratorCursor<K, V, I> {
    current: Option<(K, Option<V>)>,
    rest: I,
}

impl<K, V, I: Iterator<Item = (K, Option<V>)>> IteratorCursor<K, V, I> {
    /// Creates a cursor at the first of `changes`.
    pub fn new(mut changes: I) -> Self {
        IteratorCursor { current: changes.next(), rest: changes }
    }
}

impl<K, V, I> Cursor for IteratorCursor<K, V, I>
where
    K: AsRef<[u8]>,
    V: AsRef<[u8]>,
    I: Iterator<Item = (K, Option<V>)>,
{
    fn current(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let (key, value) = self.current.as_ref()?;
        Some((key.as_ref(), value.as_ref().map(V::as_ref)))
    }

    fn advance(&mut self) {
        self.current = self.rest.next();
    }
}

/// Visits the key-value pairs from `scan_stored` with `changes` applied on top. Both inputs must be
/// sorted in `direction`.
///
/// # Errors
/// Returns any error from `scan_stored`.
pub fn merge(
    direction: Direction,
    mut changes: impl Cursor,
    scan_stored: impl FnOnce(Visit<'_>) -> Result<()>,
    visit: Visit<'_>,
) -> Result<()> {
    if changes.current().is_none() {
        return scan_stored(visit);
    }

    let mut flow = ControlFlow::Continue(());
    scan_stored(&mut |key, stored| {
        flow = visit_up_to(Some((key, stored)), direction, &mut changes, visit);
        flow
    })?;

    if flow.is_continue() {
        let _ = visit_up_to(None, direction, &mut changes, visit);
    }
    Ok(())
}

/// Visits the changes that precede the `stored` pair, and then that pair or the change that
/// replaces it. Without a stored pair, visits all remaining changes.
fn visit_up_to(
    stored: Option<(&[u8], &[u8])>,
    direction: Direction,
    changes: &mut impl Cursor,
    visit: Visit<'_>,
) -> ControlFlow<()> {
    while let Some((key, value)) = changes.current() {
        let order = stored.map_or(Ordering::Less, |(other, _)| direction.compare(key, other));
        if order.is_gt() {
            break;
        }

        if let Some(value) = value {
            visit(key, value)?;
        }
        changes.advance();
        if order.is_eq() {
            return ControlFlow::Continue(());
        }
    }
    stored.map_or(ControlFlow::Continue(()), |(key, value)| visit(key, value))
}
