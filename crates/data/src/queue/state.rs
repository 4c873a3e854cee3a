//! The metadata of a queue: counts, settings and the first ready messages, kept in its record.
//!
//! Consumed messages leave tombstones behind. So the record knows the smallest id of each priority
//! that can still be there, and no scan begins before it. It even contains the ids of the first
//! ready messages: a queue whose consumers keep up has no others, and leasing from it needs no scan
//! at all.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire, put_varint};
use crate::keys::{Extent, Kind, Record};
use crate::queue::operation::PRIORITY_MAX;
use crate::queue::settings::{QueueSetting, QueueSettings};
use flin_storage::engine::{EngineError, Result};

/// One rank for each priority; that of the highest priority is 0.
pub(super) const RANKS: usize = PRIORITY_MAX as usize + 1;

/// The most ready messages of a rank whose ids are in the record.
pub(super) const HEAD_MAX: usize = 16;

/// Stands in place of a rank before the fields of format 4.
const FORMAT_4: u8 = 0xFF;

/// The ready messages of one rank.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadyMessages {
    /// How many there are.
    pub count: u64,
    /// The ids of the first ones, ascending. All others have an element. Their ids are greater,
    /// unless this is empty.
    pub head: Vec<u64>,
    /// No element has a smaller id.
    pub first: u64,
}

/// What a queue keeps in its record, behind the extent.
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
    /// Whether an entry of feature level 4 has written it. From then on entries of every level
    /// treat it by the rules of that one.
    pub is_format_4: bool,
    /// How many messages belong to FIFO groups, dead ones included, and how many of these are
    /// blocked.
    pub(super) grouped: u64,
    pub(super) blocked: u64,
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
            is_format_4: false,
            grouped: 0,
            blocked: 0,
        }
    }
}

impl ReadyMessages {
    /// How many are not in the head.
    pub fn behind_head(&self) -> u64 {
        self.count.saturating_sub(self.head.len() as u64)
    }
}

impl QueueState {
    /// How many messages can be leased.
    pub(super) fn ready_count(&self) -> u64 {
        self.ready.iter().map(|ready| ready.count).sum()
    }

    /// How many messages are not dead.
    pub(super) fn live_count(&self) -> u64 {
        self.ready_count() + self.leased + self.delayed + self.blocked
    }

    /// The persisted form; empty for a queue with default settings and without elements, so that
    /// its record is removed.
    pub(super) fn encode(&self, is_empty: bool) -> Bytes {
        if is_empty && self.settings == QueueSettings::default() {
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
        self.settings.put(self.is_format_4, &mut out);
        for (rank, ready) in self.ready.iter().enumerate().filter(|(_, it)| !it.head.is_empty()) {
            out.extend([rank as u8, ready.head.len() as u8]);
            let mut before = 0;
            for id in &ready.head {
                put_varint(&mut out, id - before);
                before = *id;
            }
        }
        if self.is_format_4 {
            (FORMAT_4, self.grouped, self.blocked).append_to(&mut out);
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
                (state.grouped, state.blocked) = input.take()?;
                state.is_format_4 = true;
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

/// Whether a record is that of a queue with other shards, which would stay if the key were simply
/// removed or replaced.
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
    fn queues_of_the_first_builds_are_read() {
        let mut state = QueueState { leased: 3, ..QueueState::default() };
        state.ready[9] = ReadyMessages { count: 5, head: vec![], first: 1 << 20 };
        state.settings.set(QueueSetting::MaxLength, 7);
        let mut bytes = state.encode(false).to_vec();
        // The number of settings that were added later, and the one setting.
        bytes.truncate(bytes.len() - 2);
        assert_eq!(QueueState::decode(&bytes.into()).unwrap(), state);
    }
}
