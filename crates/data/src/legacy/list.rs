//! Lists in formats 1 and 2, which store one row per value at consecutive positions. Pushing or
//! popping a value at either end touches no other row. A change in the middle moves the values on
//! the shorter side.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::WriteResult;
use crate::collection::{ReversibleElements, continue_if};
use crate::limits::COMMAND_BYTES_MAX;
use crate::list::operation::End;
use crate::list::sequence::{Sequence, SequenceMut, VisitValue};
use crate::list::tree::ListTree;
use crate::refusal::Refusal;
use flin_storage::engine::{EngineError, Result};

/// The position of the first value in a new list, which leaves equal space on both sides.
const FIRST_POSITION: u64 = 1 << 63;

/// A write converts a list of up to this size to format 3. The second, larger limit applies if the
/// write has already moved much of the list anyway.
const CONVERTED_BYTES_MAX: u64 = 64 << 10;
const CONVERTED_AFTER_MOVE_BYTES_MAX: u64 = 32 << 20;

pub(crate) struct PositionalList<E> {
    rows: E,
    /// The number of values that the write has moved.
    moved: u64,
}

/// Runs `change` on the list in `rows`, and then converts the list to a tree if that is cheap
/// enough.
pub(crate) fn update<T>(
    rows: Collection<'_>,
    change: impl FnOnce(&mut dyn SequenceMut) -> Result<T>,
) -> Result<T> {
    let mut old = PositionalList::new(rows);
    let result = change(&mut old)?;

    if old.rows.is_changed && old.rows.allows_format_3() && old.is_worth_converting() {
        let values = old.values(0..old.length(), usize::MAX)?.expect("there is no limit");
        old.clear();
        let mut tree = ListTree::open(Bytes::new(), old.rows)?;
        tree.push(values, End::Back)?;
        tree.finish();
    } else {
        old.rows.finish();
    }
    Ok(result)
}

impl<E: ReversibleElements> PositionalList<E> {
    pub fn new(rows: E) -> Self {
        PositionalList { rows, moved: 0 }
    }

    /// Returns whether converting the list is cheap, or not much more expensive than the write
    /// itself was.
    fn is_worth_converting(&self) -> bool {
        let has_moved_much = self.moved > self.length() / 16;
        self.rows.extent().bytes
            <= if has_moved_much { CONVERTED_AFTER_MOVE_BYTES_MAX } else { CONVERTED_BYTES_MAX }
    }

    fn element(&self, index: u64) -> Bytes {
        Bytes::copy_from_slice(
            &self.rows.extent().first_position().wrapping_add(index).to_be_bytes(),
        )
    }
}

impl PositionalList<Collection<'_>> {
    /// Removes `count` values from one end. `lengths` gives their lengths, starting at that end.
    fn remove_at_end(&mut self, count: u64, end: End, lengths: impl Iterator<Item = usize>) {
        if self.is_cleared_by(count) {
            return self.clear();
        }
        let last = self.length().saturating_sub(1);
        for (distance, bytes) in (0..).zip(lengths) {
            let index = if end == End::Front { distance } else { last - distance };
            self.rows.remove_existing(self.element(index), bytes);
        }
        if end == End::Front {
            self.rows
                .extent
                .set_first_position(self.rows.extent.first_position().wrapping_add(count));
        }
    }

    /// Returns whether removing `count` values clears the list. Removing a single value never does,
    /// because a rotation pops the only value and then continues from its position.
    fn is_cleared_by(&self, count: u64) -> bool {
        count > 1 && count >= self.length()
    }
}

impl<E: ReversibleElements> Sequence for PositionalList<E> {
    fn length(&self) -> u64 {
        self.rows.extent().count
    }

    /// Never reads beyond `indexes`, because the engine may hold tombstones there for every value
    /// that was ever popped.
    fn visit_from(&self, mut indexes: Range<u64>, from: End, visit: VisitValue<'_>) -> Result<()> {
        let missing = || EngineError::new("read a list", "some values are missing");
        if indexes.is_empty() {
            return Ok(());
        }
        let start = self.element(indexes.start);
        let end = self.element(indexes.end);
        if indexes.start + 1 == indexes.end {
            let _ = visit(indexes.start, &self.rows.get(&start)?.ok_or_else(missing)?);
            return Ok(());
        }

        let mut is_done = false;
        let next = &mut |_: &[u8], value: &[u8]| {
            let index = if from == End::Front { indexes.next() } else { indexes.next_back() };
            is_done = index.is_none_or(|position| visit(position, value).is_break())
                || indexes.is_empty();
            continue_if(!is_done)
        };
        match from {
            End::Front => self.rows.visit_range(&start, Some(&end), next)?,
            End::Back => self.rows.visit_back(&start, &end, next)?,
        }
        if is_done { Ok(()) } else { Err(missing()) }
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
        let moved = self.values(moved, COMMAND_BYTES_MAX)?.ok_or(Refusal::BatchTooLarge)?;
        self.discard((old.end - old.start) + moved.len() as u64, end)?;

        self.moved = (moved.len() + new.len()) as u64;
        let values = match end {
            End::Back => new.into_iter().chain(moved).collect(),
            End::Front => moved.into_iter().chain(new).rev().collect(),
        };
        Ok(self.push(values, end)?)
    }

    fn push(&mut self, values: Vec<Bytes>, end: End) -> Result<()> {
        for value in values {
            let extent = &mut self.rows.extent;
            if extent.count == 0 {
                extent.set_first_position(FIRST_POSITION);
            }
            if end == End::Front {
                extent.set_first_position(extent.first_position().wrapping_sub(1));
            }
            self.rows.insert_new(self.element(self.at_end(end, 0).start), value);
        }
        Ok(())
    }

    fn discard(&mut self, count: u64, end: End) -> Result<()> {
        let mut lengths = Vec::new();
        if !self.is_cleared_by(count) {
            self.visit_from(self.at_end(end, count), end, &mut |_, value| {
                lengths.push(value.len());
                ControlFlow::Continue(())
            })?;
        }
        self.remove_at_end(count, end, lengths.into_iter());
        Ok(())
    }

    fn discard_values(&mut self, values: &[Bytes], end: End) -> Result<()> {
        self.remove_at_end(values.len() as u64, end, values.iter().map(Bytes::len));
        Ok(())
    }

    fn set(&mut self, index: u64, value: Bytes) -> Result<()> {
        self.rows.put(self.element(index), value).map(drop)
    }

    fn remove(&mut self, indexes: &[u64]) -> WriteResult<()> {
        let span = indexes[0]..indexes[indexes.len() - 1] + 1;
        let between =
            self.values(span.clone(), COMMAND_BYTES_MAX)?.ok_or(Refusal::BatchTooLarge)?;
        let between = between.into_iter().zip(span.clone());
        let kept = between.filter(|(_, index)| indexes.binary_search(index).is_err());
        self.splice(span, kept.map(|(value, _)| value).collect())
    }

    fn clear(&mut self) {
        self.rows.clear();
    }
}
