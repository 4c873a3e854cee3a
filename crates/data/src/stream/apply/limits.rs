//! Removes a stream's oldest entries, either on request or to enforce the stream's limits.

use std::ops::ControlFlow;

use super::Stream;
use crate::collection::{ReversibleElements, continue_if};
use crate::keys::successor;
use crate::stream::entries::visit_ids;
use crate::stream::layout::{StreamState, entry, id_of};
use crate::stream::operation::{EntryId, Trim, TrimStrategy};
use crate::timers::record::at_once;
use flin_storage::engine::Result;

/// The smallest id that an entry can have.
const FIRST_ID: EntryId = EntryId { ms: 0, sequence: 1 };

/// The amount to remove. Entries are removed until either `count` or `bytes` is reached. `count`
/// never exceeds the number of entries in the stream.
struct Excess {
    count: u64,
    bytes: u64,
}

impl Stream<'_> {
    /// Removes the oldest entries that exceed the stream's limits after a write. A trim has to read
    /// the oldest entry, so entries may outlive the retention period by 1% before a write checks
    /// for them.
    pub(super) fn enforce_limits(&mut self) -> Result<()> {
        let [_, ms, ..] = self.state.unwrap_or_default().limits;
        self.remove_excess(ms / 100).map(drop)
    }

    /// Removes the oldest entries that exceed the stream's limits, allowing them to outlive the
    /// retention period by `slack_ms`. Returns the number of entries removed.
    pub(super) fn remove_excess(&mut self, slack_ms: u64) -> Result<u64> {
        let Some(StreamState { limits: [length, ms, bytes, _], first, entries, .. }) = self.state
        else {
            return Ok(0);
        };

        let step = match self.is_format_4 {
            true => (length / 10 + 1).min(Trim::APPROXIMATE_STEP),
            false => Trim::APPROXIMATE_STEP,
        };
        let too_many = |entries: u64| match length {
            0 => 0,
            _ => entries.saturating_sub(length) / step * step,
        };
        let excess = Excess { count: too_many(entries), bytes: u64::MAX };
        let mut removed = self.remove_oldest(excess, EntryId::MAX, false)?;

        let oldest = self.now_ms.saturating_sub(ms);
        if ms > 0 && first.ms < oldest.saturating_sub(slack_ms) {
            let keep = TrimStrategy::From(EntryId { ms: oldest, sequence: 0 });
            removed += self.trim_step(Trim { keep, roughly: true, most: 0 })?;
        }

        let (stored, entries) = self.state.map_or((0, 0), |state| (state.bytes, state.entries));
        if bytes > 0 && stored > bytes {
            // Always keep the last entry, regardless of its size.
            let excess = Excess { count: entries.saturating_sub(1), bytes: stored - bytes };
            removed += self.remove_oldest(excess, EntryId::MAX, false)?;
        }

        if let Some(state) = self.state.as_mut().filter(|_| self.is_format_4) {
            // Some excess may be impossible to remove, such as part of a batch. Only schedule
            // another step if this one made progress.
            let is_beyond = too_many(state.entries) > 0 || (bytes > 0 && state.bytes > bytes);
            let next_step = (is_beyond && removed > 0).then(|| at_once(self.now_ms));
            state.timer_ms = next_step.or(state.end_of_retention());
        }
        Ok(removed)
    }

    /// Executes a client's trim and returns the number of entries removed. It works in steps to
    /// bound its memory usage. Below feature level 6, it stops after the first step.
    pub(super) fn trim(&mut self, trim: Trim) -> Result<u64> {
        let limit = if trim.most == 0 { u64::MAX } else { trim.most };
        let mut removed = 0;
        loop {
            let step = self.trim_step(Trim { most: limit - removed, ..trim })?;
            removed += step;

            let is_done = step < self.removals_max || removed >= limit;
            if is_done || !self.is_format_6 || self.elements.exceeds_transaction_limit() {
                return Ok(removed);
            }
        }
    }

    /// Removes some of the oldest entries and returns the number removed.
    fn trim_step(&mut self, Trim { keep, roughly, most }: Trim) -> Result<u64> {
        let entries = self.state.map_or(0, |state| state.entries);
        let limit = if most == 0 { u64::MAX } else { most };
        let (count, end) = match keep {
            TrimStrategy::Length(length) => {
                let excess = entries.saturating_sub(length).min(limit);
                (excess - if roughly { excess % Trim::APPROXIMATE_STEP } else { 0 }, EntryId::MAX)
            }
            TrimStrategy::From(id) => match id.previous() {
                Some(end) => (entries.min(limit), end),
                None => return Ok(0),
            },
        };
        self.remove_oldest(Excess { count, bytes: u64::MAX }, end, !roughly)
    }

    /// Removes the oldest entries up to `end` and returns the number removed. A batch is only
    /// partially removed if `splits` is set.
    fn remove_oldest(&mut self, excess: Excess, end: EntryId, splits: bool) -> Result<u64> {
        if let Some(state) = self.state.filter(|state| self.should_keep_newest(state, &excess, end))
        {
            return self.keep_newest(state, state.entries - excess.count);
        }

        let count = excess.count.min(self.removals_max);
        let Some(state) = self.state.as_mut().filter(|_| count > 0) else { return Ok(0) };

        let mut oldest = Vec::new();
        let mut removed = 0;
        let mut freed = 0;
        let mut first = state.first;
        visit_ids(&self.elements, state.first, &mut |ids, bytes| {
            let old = if ids.first > end { 0 } else { ids.until(end).count() };
            let removable = old.min(count - removed);
            let is_whole = removable == ids.count();
            if is_whole {
                oldest.push((ids.last, bytes));
                freed += bytes as u64;
                first = ids.last.next().unwrap_or(EntryId::MAX);
            } else {
                first = ids.first;
            }
            if is_whole || splits {
                removed += removable;
            }
            if !is_whole && splits {
                // The batch is left unchanged, but reads start after the removed entries.
                first.sequence += removable;
            }
            continue_if(is_whole && removed < count && freed < excess.bytes)
        })?;

        state.first = first;
        state.entries = state.entries.saturating_sub(removed);
        state.bytes = state.bytes.saturating_sub(freed);
        self.elements.remove_first(entry(EntryId::default()), &oldest, entry);
        oldest.into_iter().try_for_each(|(id, _)| self.remove_key(id))?;
        Ok(removed)
    }

    /// Returns whether [`Stream::keep_newest`] can remove `excess` and would read fewer entries to
    /// do so. That method never looks at the entries it removes, so the excess must be a plain
    /// count and each entry must be exactly one element. This rules out batches and entries with a
    /// compaction key.
    fn should_keep_newest(&self, state: &StreamState, excess: &Excess, end: EntryId) -> bool {
        let is_counted = excess.bytes == u64::MAX && end >= state.last;
        let are_single = state.keys == 0 && state.last_batched < state.first.max(FIRST_ID);
        self.is_format_4
            && is_counted
            && are_single
            && state.entries - excess.count < excess.count.min(self.removals_max)
            && self.elements.can_remove_as_range(excess.count)
    }

    /// Removes all but the `kept` newest entries, and returns the number removed. It only reads the
    /// entries that are kept. Emptying a stream of a million entries this way blocks its Raft group
    /// for 2 ms, whereas reading the removed entries takes 100 ms per 100,000.
    fn keep_newest(&mut self, state: StreamState, kept: u64) -> Result<u64> {
        let mut last_removed = state.last;
        let mut entries = 0;
        let mut bytes = 0;
        let end = successor(&entry(state.last));
        self.elements.visit_back(&entry(state.first), &end, &mut |element, value| {
            if entries == kept {
                last_removed = id_of(element);
                return ControlFlow::Break(());
            }
            entries += 1;
            bytes += (element.len() + value.len()) as u64;
            ControlFlow::Continue(())
        })?;

        let removed = state.entries - entries;
        let freed = state.bytes.saturating_sub(bytes);
        let range = entry(EntryId::default())..successor(&entry(last_removed)).into();
        self.elements.remove_range(range, removed, freed as usize);
        let first = last_removed.next().unwrap_or(EntryId::MAX);
        self.state = Some(StreamState { first, entries, bytes, ..state });
        Ok(removed)
    }
}
