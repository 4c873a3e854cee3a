//! Finds a value in a list, beginning at either end.

use std::iter;
use std::ops::{ControlFlow, Range};

use crate::collection::Elements;
use crate::list::layout::visit_values;
use crate::list::operation::End;
use flin_storage::engine::Result;

/// A search from the back reads chunks. Job queues look for the last value or one near it, so the first chunk is one value, and
/// each further one is so many times as long.
const CHUNK_GROWTH: u64 = 8;
const CHUNK_VALUES_MAX: u64 = 1 << 15;

/// Visits the indexes that hold `value` among the `within` values at the end `from`, the nearest to that end first.
pub(super) fn visit_matches(
    list: &dyn Elements,
    value: &[u8],
    (from, within): (End, u64),
    mut visit: impl FnMut(u64) -> ControlFlow<()>,
) -> Result<()> {
    let length = list.extent().count;
    if from == End::Front {
        return visit_values(list, 0..within.min(length), |index, other| {
            if other == value { visit(index) } else { ControlFlow::Continue(()) }
        });
    }
    for chunk in chunks(length.saturating_sub(within)..length) {
        let mut found = Vec::new();
        visit_values(list, chunk, |index, other| {
            found.extend((other == value).then_some(index));
            ControlFlow::Continue(())
        })?;
        if found.into_iter().rev().try_for_each(&mut visit).is_break() {
            break;
        }
    }
    Ok(())
}

/// The indexes of the `limit` values equal to `value` that are nearest to the end `from`, in ascending order. `limit` is not 0.
pub(super) fn indexes_of(
    list: &dyn Elements,
    value: &[u8],
    from: End,
    limit: usize,
) -> Result<Vec<u64>> {
    let mut found = Vec::new();
    visit_matches(list, value, (from, u64::MAX), |index| {
        found.push(index);
        if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    found.sort_unstable();
    Ok(found)
}

/// Divides `indexes`, the last chunk first.
fn chunks(mut indexes: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let mut values = 1;
    iter::from_fn(move || {
        let chunk = indexes.start.max(indexes.end.saturating_sub(values))..indexes.end;
        (indexes.end, values) = (chunk.start, CHUNK_VALUES_MAX.min(values * CHUNK_GROWTH));
        (!chunk.is_empty()).then_some(chunk)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_towards_the_front() {
        assert_eq!(Vec::from_iter(chunks(0..100)), [99..100, 91..99, 27..91, 0..27]);
        assert_eq!(Vec::from_iter(chunks(80..100)), [99..100, 91..99, 80..91]);
        assert_eq!(chunks(100..100).next(), None);
    }
}
