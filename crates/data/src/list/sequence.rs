//! What the commands need of a list, in whichever layout. All indexes exist, and count from the first value at 0.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::list::operation::End;
use crate::refusal::Refusal;
use flin_storage::engine::Result;

/// The result, or why nothing was done; the outer error is that of the engine.
pub(crate) type WriteResult<T> = Result<std::result::Result<T, Refusal>>;

/// Called with an index and its value until it breaks.
pub(crate) type VisitValue<'a> = &'a mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>;

/// A list to read.
pub(crate) trait Sequence {
    fn length(&self) -> u64;

    /// Visits the values at `indexes` in ascending order.
    fn visit(&self, indexes: Range<u64>, visit: VisitValue<'_>) -> Result<()>;

    /// Visits those of `indexes` that hold `value`, the nearest to the end `from` first.
    fn find(
        &self,
        value: &[u8],
        indexes: Range<u64>,
        from: End,
        visit: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<()>;

    /// The indexes of at most `count` values at an end.
    fn at_end(&self, end: End, count: u64) -> Range<u64> {
        match end {
            End::Front => 0..count.min(self.length()),
            End::Back => self.length().saturating_sub(count)..self.length(),
        }
    }

    /// The existing indexes from `start` to `stop`, both included and negative ones counted from the end.
    fn index_range(&self, start: i64, stop: i64) -> Range<u64> {
        let count = i64::try_from(self.length()).unwrap_or(i64::MAX);
        let from_front = |index: i64| {
            if index < 0 { index.saturating_add(count).max(-1) } else { index.min(count) }
        };
        let (start, end) =
            (from_front(start).max(0), from_front(stop).saturating_add(1).min(count));
        start.unsigned_abs()..end.max(start).unsigned_abs()
    }

    /// The values at `indexes`; `None` if they have more than `bytes_max` bytes.
    fn values(&self, indexes: Range<u64>, bytes_max: usize) -> Result<Option<Vec<Bytes>>> {
        let (mut values, mut bytes) = (Vec::new(), 0);
        self.visit(indexes, &mut |_, value| {
            bytes += value.len();
            values.push(Bytes::copy_from_slice(value));
            if bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok((bytes <= bytes_max).then_some(values))
    }
}

/// A list to change.
pub(crate) trait SequenceMut: Sequence {
    /// Replaces the values at `old` by `new`.
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()>;

    /// Adds values one after the other, so that the last one is outermost.
    fn push(&mut self, values: Vec<Bytes>, end: End) -> Result<()>;

    /// Removes at most `count` values, and no further one once they have more than `bytes_max` bytes.
    fn pop(&mut self, count: u32, end: End, bytes_max: usize) -> Result<Vec<Bytes>>;

    /// Removes `count` values without returning them.
    fn discard(&mut self, count: u64, end: End) -> Result<()>;

    fn set(&mut self, index: u64, value: Bytes) -> Result<()>;

    /// Removes the values at `indexes`, which ascend and are not none.
    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()>;

    fn clear(&mut self);
}
