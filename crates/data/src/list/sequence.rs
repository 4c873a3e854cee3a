//! What the commands need of a list, in whichever layout. All indexes exist, and count from the
//! first value at 0.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::context::WriteResult;
use crate::collection::continue_if;
use crate::list::operation::End;
use flin_storage::engine::Result;

/// Called with an index and its value until it breaks.
pub(crate) type VisitValue<'a> = &'a mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>;

/// A list to read.
pub(crate) trait Sequence {
    fn length(&self) -> u64;

    /// Visits the values at `indexes`, the nearest to the end `from` first.
    fn visit_from(&self, indexes: Range<u64>, from: End, visit: VisitValue<'_>) -> Result<()>;

    /// Visits those of `indexes` that hold `value`, in the same order.
    fn find(
        &self,
        value: &[u8],
        indexes: Range<u64>,
        from: End,
        visit: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<()> {
        self.visit_from(indexes, from, &mut |index, other| {
            if other == value { visit(index) } else { ControlFlow::Continue(()) }
        })
    }

    /// The indexes of at most `count` values at an end.
    fn at_end(&self, end: End, count: u64) -> Range<u64> {
        match end {
            End::Front => 0..count.min(self.length()),
            End::Back => self.length().saturating_sub(count)..self.length(),
        }
    }

    /// The existing indexes from `start` to `stop`, both included and negative ones counted from
    /// the end.
    fn index_range(&self, start: i64, stop: i64) -> Range<u64> {
        let count = i64::try_from(self.length()).unwrap_or(i64::MAX);
        let from_front = |index: i64| {
            if index < 0 { index.saturating_add(count).max(-1) } else { index.min(count) }
        };
        let start = from_front(start).max(0);
        let end = from_front(stop).saturating_add(1).min(count);
        start.unsigned_abs()..end.max(start).unsigned_abs()
    }

    /// The values at `indexes`; `None` if they have more than `bytes_max` bytes.
    fn values(&self, indexes: Range<u64>, bytes_max: usize) -> Result<Option<Vec<Bytes>>> {
        let values = self.values_from(indexes, End::Front, bytes_max)?;
        Ok((values.iter().map(Bytes::len).sum::<usize>() <= bytes_max).then_some(values))
    }

    /// The values at `indexes` from one end on, and no further one once they have more than
    /// `bytes_max` bytes.
    fn values_from(&self, indexes: Range<u64>, from: End, bytes_max: usize) -> Result<Vec<Bytes>> {
        let mut values = Vec::new();
        let mut bytes = 0;
        self.visit_from(indexes, from, &mut |_, value| {
            bytes += value.len();
            values.push(Bytes::copy_from_slice(value));
            continue_if(bytes <= bytes_max)
        })?;
        Ok(values)
    }
}

/// A list to change.
pub(crate) trait SequenceMut: Sequence {
    /// Replaces the values at `old` by `new`.
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()>;

    /// Adds values one after the other, so that the last one is outermost.
    fn push(&mut self, values: Vec<Bytes>, end: End) -> Result<()>;

    /// Removes at most `count` values, and no further one once they have more than `bytes_max`
    /// bytes.
    fn pop(&mut self, count: u32, end: End, bytes_max: usize) -> Result<Vec<Bytes>> {
        let popped = self.values_from(self.at_end(end, count.into()), end, bytes_max)?;
        self.discard_values(&popped, end).map(|()| popped)
    }

    /// Removes `count` values without returning them.
    fn discard(&mut self, count: u64, end: End) -> Result<()>;

    /// The same for `values` that were read from that end.
    fn discard_values(&mut self, values: &[Bytes], end: End) -> Result<()> {
        self.discard(values.len() as u64, end)
    }

    fn set(&mut self, index: u64, value: Bytes) -> Result<()>;

    /// Removes the values at `indexes`, which ascend and are not none.
    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()>;

    fn clear(&mut self);
}
