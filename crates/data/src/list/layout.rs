//! The elements of a list: its values, at consecutive positions.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::collection::Elements;
use flin_storage::engine::{EngineError, Result};

/// The position of the first value of a new list: there is as much room before it as behind.
pub(super) const FIRST_POSITION: u64 = 1 << 63;

/// The element of the value at an index, counted from the first at 0.
pub(super) fn element(list: &dyn Elements, index: u64) -> [u8; 8] {
    list.extent().first.wrapping_add(index).to_be_bytes()
}

/// The existing indexes from `start` to `stop`, both included and negative ones counted from the end.
pub(super) fn index_range(list: &dyn Elements, start: i64, stop: i64) -> Range<u64> {
    let count = i64::try_from(list.extent().count).unwrap_or(i64::MAX);
    let from_front = |index: i64| {
        if index < 0 { index.saturating_add(count).max(-1) } else { index.min(count) }
    };
    let (start, end) = (from_front(start).max(0), from_front(stop).saturating_add(1).min(count));
    start.unsigned_abs()..end.max(start).unsigned_abs()
}

/// Visits the values at `indexes`, which exist, in ascending order. It never looks beyond them, where an engine may hold the
/// tombstones of all values that were ever popped.
pub(super) fn visit_values(
    list: &dyn Elements,
    mut indexes: Range<u64>,
    mut visit: impl FnMut(u64, &[u8]) -> ControlFlow<()>,
) -> Result<()> {
    let missing = || EngineError::new("read a list", "some of its values are missing");
    if indexes.is_empty() {
        return Ok(());
    }
    let (start, end) = (element(list, indexes.start), element(list, indexes.end));
    if indexes.start + 1 == indexes.end {
        let _ = visit(indexes.start, &list.get(&start)?.ok_or_else(missing)?);
        return Ok(());
    }
    let mut is_done = false;
    list.visit_range(&start, Some(&end), &mut |_, value| {
        is_done = visit(indexes.start, value).is_break() || indexes.start + 1 == indexes.end;
        indexes.start += 1;
        if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if is_done { Ok(()) } else { Err(missing()) }
}

/// The values at `indexes`, which exist; `None` if they have more than `bytes_max` bytes.
pub(super) fn values(
    list: &dyn Elements,
    indexes: Range<u64>,
    bytes_max: usize,
) -> Result<Option<Vec<Bytes>>> {
    let (mut values, mut bytes) = (Vec::new(), 0);
    visit_values(list, indexes, |_, value| {
        bytes += value.len();
        values.push(Bytes::copy_from_slice(value));
        if bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok((bytes <= bytes_max).then_some(values))
}
