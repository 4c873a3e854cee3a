//! Lists of formats 1 and 2: one row for each value, at consecutive positions. Adding or taking a value at an end touches no other
//! row; a change in the middle moves the values of the shorter side.

use std::iter;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::collection::Elements;
use crate::limits::COMMAND_BYTES_MAX;
use crate::list::operation::End;
use crate::list::sequence::{Sequence, SequenceMut, VisitValue, WriteResult};
use crate::refusal::Refusal;
use flin_storage::engine::{EngineError, Result};

/// The position of the first value of a new list: there is as much room before it as behind.
const FIRST_POSITION: u64 = 1 << 63;

/// A search from the back reads chunks. Job queues look for the last value or one near it, so the first chunk is one value, and
/// each further one is so many times as long.
const CHUNK_GROWTH: u64 = 8;
const CHUNK_VALUES_MAX: u64 = 1 << 15;

/// A write converts a list of at most this size to format 3, and one up to the second size if it has moved much of it anyway.
const CONVERTED_BYTES_MAX: u64 = 64 << 10;
const CONVERTED_AFTER_MOVE_BYTES_MAX: u64 = 32 << 20;

pub(crate) struct PositionalList<E> {
    pub rows: E,
    /// How many values the write has moved.
    moved: u64,
}

impl<E: Elements> PositionalList<E> {
    pub fn new(rows: E) -> Self {
        PositionalList { rows, moved: 0 }
    }

    /// Whether converting it costs little, or not much more than the write has cost.
    pub fn is_worth_converting(&self) -> bool {
        let has_moved_much = self.moved > self.length() / 16;
        self.rows.extent().bytes
            <= if has_moved_much { CONVERTED_AFTER_MOVE_BYTES_MAX } else { CONVERTED_BYTES_MAX }
    }

    fn element(&self, index: u64) -> Bytes {
        Bytes::copy_from_slice(&self.rows.extent().first.wrapping_add(index).to_be_bytes())
    }
}

impl<E: Elements> Sequence for PositionalList<E> {
    fn length(&self) -> u64 {
        self.rows.extent().count
    }

    /// It never looks beyond `indexes`, where an engine may hold the tombstones of all values that were ever popped.
    fn visit(&self, mut indexes: Range<u64>, visit: VisitValue<'_>) -> Result<()> {
        let missing = || EngineError::new("read a list", "some of its values are missing");
        if indexes.is_empty() {
            return Ok(());
        }
        let (start, end) = (self.element(indexes.start), self.element(indexes.end));
        if indexes.start + 1 == indexes.end {
            let _ = visit(indexes.start, &self.rows.get(&start)?.ok_or_else(missing)?);
            return Ok(());
        }
        let mut is_done = false;
        self.rows.visit_range(&start, Some(&end), &mut |_, value| {
            is_done = visit(indexes.start, value).is_break() || indexes.start + 1 == indexes.end;
            indexes.start += 1;
            if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if is_done { Ok(()) } else { Err(missing()) }
    }

    fn find(
        &self,
        value: &[u8],
        indexes: Range<u64>,
        from: End,
        visit: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<()> {
        if from == End::Front {
            return self.visit(indexes, &mut |index, other| {
                if other == value { visit(index) } else { ControlFlow::Continue(()) }
            });
        }
        for chunk in chunks(indexes) {
            let mut found = Vec::new();
            self.visit(chunk, &mut |index, other| {
                found.extend((other == value).then_some(index));
                ControlFlow::Continue(())
            })?;
            if found.into_iter().rev().try_for_each(&mut *visit).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl SequenceMut for PositionalList<Collection<'_>> {
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()> {
        let count = self.length();
        let (end, moved) = if count - old.end <= old.start {
            (End::Back, old.end..count)
        } else {
            (End::Front, 0..old.start)
        };
        let Some(moved) = self.values(moved, COMMAND_BYTES_MAX)? else {
            return Ok(Err(Refusal::BatchTooLarge));
        };
        self.discard((old.end - old.start) + moved.len() as u64, end)?;
        self.moved = (moved.len() + new.len()) as u64;
        let values = match end {
            End::Back => new.into_iter().chain(moved).collect(),
            End::Front => moved.into_iter().chain(new).rev().collect(),
        };
        self.push(values, end).map(Ok)
    }

    fn push(&mut self, values: Vec<Bytes>, end: End) -> Result<()> {
        for value in values {
            let extent = &mut self.rows.extent;
            if extent.count == 0 {
                extent.first = FIRST_POSITION;
            }
            if end == End::Front {
                extent.first = extent.first.wrapping_sub(1);
            }
            self.rows.insert_new(self.element(self.at_end(end, 0).start), value);
        }
        Ok(())
    }

    fn pop(&mut self, count: u32, end: End, bytes_max: usize) -> Result<Vec<Bytes>> {
        let (indexes, mut popped, mut bytes) = (self.at_end(end, count.into()), Vec::new(), 0);
        let mut take = |value: &[u8]| {
            bytes += value.len();
            popped.push(Bytes::copy_from_slice(value));
            if bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        if end == End::Back && indexes.start + 1 < indexes.end {
            let (from, to) = (self.element(indexes.start), self.element(indexes.end));
            self.rows.visit_back(&from, &to, &mut |_, value| take(value))?;
        } else {
            self.visit(indexes, &mut |_, value| take(value))?;
        }
        self.discard(popped.len() as u64, end).map(|()| popped)
    }

    fn discard(&mut self, count: u64, end: End) -> Result<()> {
        // A rotation pops the only value, and goes on from its position.
        if count > 1 && count >= self.length() {
            self.clear();
            return Ok(());
        }

        let mut lengths = Vec::new();
        self.visit(self.at_end(end, count), &mut |index, value| {
            lengths.push((index, value.len()));
            ControlFlow::Continue(())
        })?;
        for (index, bytes) in lengths {
            self.rows.remove_existing(self.element(index), bytes);
        }
        if end == End::Front {
            self.rows.extent.first = self.rows.extent.first.wrapping_add(count);
        }
        Ok(())
    }

    fn set(&mut self, index: u64, value: Bytes) -> Result<()> {
        self.rows.put(self.element(index), value).map(drop)
    }

    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()> {
        let span = indexes[0]..indexes[indexes.len() - 1] + 1;
        let Some(between) = self.values(span.clone(), COMMAND_BYTES_MAX)? else {
            return Ok(Err(Refusal::BatchTooLarge));
        };
        let kept = between
            .into_iter()
            .zip(span.clone())
            .filter(|(_, index)| indexes.binary_search(index).is_err());
        self.splice(span, kept.map(|(value, _)| value).collect())
    }

    fn clear(&mut self) {
        self.rows.clear();
    }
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
