//! The metadata in a queue's record: the message counts, the settings and the first ready messages.
//!
//! Consumed messages leave tombstones behind. To skip them, the record stores the smallest id that
//! can still exist for each priority, and scans start there. The record also stores the ids of the
//! first ready messages. If consumers keep up, the queue has no other ready messages, so leasing
//! from it requires no scan at all.

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;

use crate::codec::{Decoder, Malformed, Wire, put_varint, wire};
use crate::keys::{Extent, Kind, Record};
use crate::queue::operation::PRIORITY_MAX;
use crate::queue::settings::{QueueSetting, QueueSettings};
use flin_storage::engine::{EngineError, Result};

/// The number of ranks. Each priority has one rank, and the highest priority has rank 0.
pub(super) const RANKS: usize = PRIORITY_MAX as usize + 1;

/// The maximum number of ready message ids that the record stores for each rank.
pub(super) const HEAD_MAX: usize = 16;

/// The marker that precedes the format 4 fields. It appears where a rank would otherwise be.
const FORMAT_4: u8 = 0xFF;
/// The marker that precedes the format 5 fields.
const FORMAT_5: u8 = 0xFE;
/// The marker that precedes the format 6 field.
const FORMAT_6: u8 = 0xFD;

/// The ready messages of one rank.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadyMessages {
    /// The number of ready messages.
    pub count: u64,
    /// The ids of the first ready messages, in ascending order. Every other ready message is stored
    /// as an element and, unless the head is empty, has a greater id.
    pub head: Vec<u64>,
    /// A lower bound on the ids that are stored as elements.
    pub first: u64,
}

/// The progress of the periodic search for expired dead letters.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DeadLetterSweep {
    /// The time at which the search starts or continues.
    pub due: u64,
    /// The id of the first dead letter that the current pass has not examined yet.
    pub from: u64,
}

/// The state that a queue stores in its record, after the extent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueueState {
    /// The ready messages by rank.
    pub(super) ready: [ReadyMessages; RANKS],
    pub(super) leased: u64,
    pub(super) delayed: u64,
    pub(super) dead: u64,
    /// Every timer before this time has fired.
    pub(super) timers_done_until: u64,
    /// No timer fires before this time.
    pub next_timer: u64,
    pub(super) settings: QueueSettings,
    /// The highest feature level of the log entries that have written to the queue, and at least
    /// level 3. Entries of every level apply the rules of this level to the queue.
    pub(super) level: FeatureLevel,
    /// The number of messages that belong to FIFO groups or have unique ids, including dead
    /// letters.
    pub(super) pinned: u64,
    /// The number of messages that are blocked in their FIFO group.
    pub(super) blocked: u64,
    pub(super) sweep: DeadLetterSweep,
    /// The number of deduplication ids that have messages in the id index.
    pub(super) indexed_ids: u64,
}

impl Default for QueueState {
    fn default() -> Self {
        QueueState {
            ready: Default::default(),
            leased: 0,
            delayed: 0,
            dead: 0,
            timers_done_until: 0,
            next_timer: u64::MAX,
            settings: QueueSettings::default(),
            level: FeatureLevel::THIRD,
            pinned: 0,
            blocked: 0,
            sweep: DeadLetterSweep::default(),
            indexed_ids: 0,
        }
    }
}

impl ReadyMessages {
    /// Returns the number of ready messages that are not in the head.
    pub fn count_after_head(&self) -> u64 {
        self.count.saturating_sub(self.head.len() as u64)
    }
}

impl QueueState {
    /// Applies the rules of feature level 5 from now on. A queue that has never been configured
    /// also gets that level's defaults.
    pub(super) fn upgrade_to_format_5(&mut self) {
        if !self.has_custom_settings() {
            self.settings = QueueSettings::default_at(FeatureLevel::FIFTH);
        }
        self.level = self.level.max(FeatureLevel::FIFTH);
    }

    /// Returns whether the rules of feature level 4 apply to the queue.
    pub fn is_format_4(&self) -> bool {
        self.level >= FeatureLevel::FOURTH
    }

    /// Returns whether the rules of feature level 5 apply to the queue.
    pub(super) fn is_format_5(&self) -> bool {
        self.level >= FeatureLevel::FIFTH
    }

    /// Returns whether the rules of feature level 6 apply to the queue.
    pub(super) fn is_format_6(&self) -> bool {
        self.level >= FeatureLevel::SIXTH
    }

    pub(super) fn has_custom_settings(&self) -> bool {
        self.settings != QueueSettings::default_at(self.level)
    }

    /// Returns the number of additional leases that the settings allow in this shard.
    pub(super) fn free_leases(&self) -> u64 {
        let shards = self.settings.get(QueueSetting::Shards).max(1);
        (self.settings.lease_limit() / shards).saturating_sub(self.leased)
    }

    /// Returns the number of messages that can be leased now.
    pub(super) fn leasable_count(&self) -> u64 {
        self.ready_count().min(self.free_leases())
    }

    /// Returns the number of ready messages.
    pub(super) fn ready_count(&self) -> u64 {
        self.ready.iter().map(|ready| ready.count).sum()
    }

    /// Returns the number of messages, excluding dead letters.
    pub(super) fn live_count(&self) -> u64 {
        self.ready_count() + self.leased + self.delayed + self.blocked
    }

    /// Encodes the state for storage. The result is empty for a queue with default settings and no
    /// elements, which causes its record to be removed.
    pub(super) fn encode(&self, is_empty: bool) -> Bytes {
        if is_empty && !self.has_custom_settings() {
            return Bytes::new();
        }

        let mut out = Vec::with_capacity(64);
        let counts = self.ready.iter().map(|ready| ready.count);
        let firsts = self.ready.iter().map(|ready| ready.first);
        let others =
            [self.leased, self.delayed, self.dead, self.timers_done_until, self.next_timer];
        for number in counts.chain(firsts).chain(others) {
            put_varint(&mut out, number);
        }
        self.settings.put(self.level, &mut out);

        // Each head is stored as its rank, its length and its delta-encoded ids.
        for (rank, ready) in
            self.ready.iter().enumerate().filter(|(_, ready)| !ready.head.is_empty())
        {
            out.extend([rank as u8, ready.head.len() as u8]);
            let mut previous = 0;
            for id in &ready.head {
                put_varint(&mut out, id - previous);
                previous = *id;
            }
        }

        if self.is_format_4() {
            (FORMAT_4, self.pinned, self.blocked).append_to(&mut out);
        }
        if self.is_format_5() {
            (FORMAT_5, self.sweep).append_to(&mut out);
        }
        if self.is_format_6() {
            (FORMAT_6, self.indexed_ids).append_to(&mut out);
        }
        Bytes::from(out)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self> {
        if bytes.is_empty() {
            return Ok(QueueState::default());
        }
        Self::take(Decoder::new(bytes.clone())).map_err(|e| EngineError::new("read a queue", e))
    }

    fn take(mut input: Decoder) -> std::result::Result<Self, Malformed> {
        let mut state = QueueState::default();
        for ready in &mut state.ready {
            ready.count = input.varint()?;
        }
        for ready in &mut state.ready {
            ready.first = input.varint()?;
        }
        [state.leased, state.delayed, state.dead] = input.take()?;
        [state.timers_done_until, state.next_timer] = input.take()?;
        state.settings = QueueSettings::take(&mut input)?;

        while !input.is_at_end() {
            if input.skip(FORMAT_4) {
                (state.pinned, state.blocked) = input.take()?;
                state.level = state.level.max(FeatureLevel::FOURTH);
                continue;
            }
            if input.skip(FORMAT_5) {
                state.sweep = input.take()?;
                state.level = FeatureLevel::FIFTH;
                continue;
            }
            if input.skip(FORMAT_6) {
                state.indexed_ids = input.take()?;
                state.level = FeatureLevel::SIXTH;
                continue;
            }

            let error = input.expected("rank");
            let ready = state.ready.get_mut(usize::from(input.byte()?)).ok_or(error)?;
            let mut id = 0_u64;
            for _ in 0..input.byte()? {
                let error = input.expected("id of a message");
                id = id.checked_add(input.varint()?).ok_or(error)?;
                ready.head.push(id);
            }
        }
        Ok(state)
    }
}

/// Returns whether a record belongs to a queue with additional shards, which would be left behind
/// if the key were removed or replaced on its own.
pub(crate) fn has_several_shards(record: &Record) -> Result<bool> {
    if record.kind != Kind::Queue {
        return Ok(false);
    }
    let (_, metadata) = Extent::decode(record.value.clone())
        .map_err(|error| EngineError::new("read a queue", error))?;
    Ok(QueueState::decode(&metadata)?.settings.get(QueueSetting::Shards) > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_from_the_earliest_builds_are_readable() {
        let mut state = QueueState { leased: 3, ..QueueState::default() };
        state.ready[9] = ReadyMessages { count: 5, head: vec![], first: 1 << 20 };
        state.settings.set(QueueSetting::MaxLength, 7);
        let mut bytes = state.encode(false).to_vec();
        // Drop the last two bytes, which hold the number of settings added by later builds and the
        // value of the only such setting.
        bytes.truncate(bytes.len() - 2);
        assert_eq!(QueueState::decode(&bytes.into()).unwrap(), state);
    }
}
