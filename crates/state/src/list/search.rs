//! Finds a value in a list, beginning at either end.

use std::iter;
use std::ops::{ControlFlow, Range};

use crate::collection::Elements;
use crate::engine::Result;
use crate::list::layout::visit_values;
use crate::list::operation::End;

/// Job queues look for a value at or near an end. So the first chunk is one value, and each further one is so many times as long.
const CHUNK_GROWTH: u64 = 8;
const CHUNK_VALUES_MAX: u64 = 1 << 15;

/// Visits the indexes that hold `value` among the `within` values at the end `from`, the nearest to that end first.
pub(super) fn visit_matches(
    list: &dyn Elements,
    value: &[u8],
    (from, within): (End, u64),
    mut visit: impl FnMut(u64) -> ControlFlow<()>,
) -> Result<()> {
    for chunk in chunks(list.extent().count, from, within) {
        let mut found = Vec::new();
        visit_values(list, chunk, |index, other| {
            found.extend((other == value).then_some(index));
            ControlFlow::Continue(())
        })?;
        if from == End::Back {
            found.reverse();
        }
        if found.into_iter().try_for_each(&mut visit).is_break() {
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

/// The indexes of at most `count` values at an end of a list of this `length`, the outermost chunk first.
fn chunks(length: u64, from: End, count: u64) -> impl Iterator<Item = Range<u64>> {
    let (count, mut start, mut values) = (count.min(length), 0, 1);
    iter::from_fn(move || {
        let chunk = start..count.min(start + values);
        (start, values) = (chunk.end, CHUNK_VALUES_MAX.min(values * CHUNK_GROWTH));
        (!chunk.is_empty()).then(|| match from {
            End::Front => chunk,
            End::Back => length - chunk.end..length - chunk.start,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_from_either_end_and_stop_at_the_count() {
        let all = |from, count| Vec::from_iter(chunks(100, from, count));
        assert_eq!(all(End::Front, u64::MAX), [0..1, 1..9, 9..73, 73..100]);
        assert_eq!(all(End::Back, 20), [99..100, 91..99, 80..91]);
        assert_eq!(all(End::Back, 0), []);
    }
}
