//! The list interface that commands use, independent of the layout. Indexes are zero-based and must
//! be in range.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::context::WriteResult;
use crate::collection::continue_if;
use crate::list::operation::End;
use flin_storage::engine::Result;

/// A callback that receives each index and its value until it returns `Break`.
pub(crate) type VisitValue<'a> = &'a mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>;

/// A readable list.
pub(crate) trait Sequence {
    fn length(&self) -> u64;

    /// Visits the values at `indexes`, starting with the value nearest to the end `from`.
    fn visit_from(&self, indexes: Range<u64>, from: End, visit: VisitValue<'_>) -> Result<()>;

    /// Visits the indexes in `indexes` whose value equals `value`, in the same order as
    /// `visit_from`.
    fn find(
        &self,
        value: &[u8],
        indexes: Range<u64>,
        from: End,
        visit: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<()> {
        self.visit_from(indexes, from, &mut |index, candidate| {
            if candidate == value { visit(index) } else { ControlFlow::Continue(()) }
        })
    }

    /// Returns the indexes of at most `count` values at one end.
    fn at_end(&self, end: End, count: u64) -> Range<u64> {
        match end {
            End::Front => 0..count.min(self.length()),
            End::Back => self.length().saturating_sub(count)..self.length(),
        }
    }

    /// Returns the existing indexes from `start` to `stop`, inclusive. Negative indexes count from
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

    /// Returns the values at `indexes`, or `None` if they total more than `bytes_max` bytes.
    fn values(&self, indexes: Range<u64>, bytes_max: usize) -> Result<Option<Vec<Bytes>>> {
        let values = self.values_from(indexes, End::Front, bytes_max)?;
        Ok((values.iter().map(Bytes::len).sum::<usize>() <= bytes_max).then_some(values))
    }

    /// Returns the values at `indexes`, starting from one end. Stops as soon as the values total
    /// more than `bytes_max` bytes.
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

/// A mutable list.
pub(crate) trait SequenceMut: Sequence {
    /// Replaces the values in the range `old` with `new`.
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()>;

    /// Pushes the values one at a time, so that the last value ends up outermost.
    fn push(&mut self, values: Vec<Bytes>, end: End) -> Result<()>;

    /// Removes and returns at most `count` values. Stops as soon as the values total more than
    /// `bytes_max` bytes.
    fn pop(&mut self, count: u32, end: End, bytes_max: usize) -> Result<Vec<Bytes>> {
        let popped = self.values_from(self.at_end(end, count.into()), end, bytes_max)?;
        self.discard_values(&popped, end).map(|()| popped)
    }

    /// Removes `count` values without returning them.
    fn discard(&mut self, count: u64, end: End) -> Result<()>;

    /// Works like `discard` for `values` that have already been read from that end.
    fn discard_values(&mut self, values: &[Bytes], end: End) -> Result<()> {
        self.discard(values.len() as u64, end)
    }

    fn set(&mut self, index: u64, value: Bytes) -> Result<()>;

    /// Removes the values at `indexes`, which must be non-empty and in ascending order.
    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()>;

    fn clear(&mut self);
}
