//! Derives timer information from a record.

use flin_storage::ids::Timestamp;

use crate::collection::Stored;
use crate::keys::{Kind, Record};
use crate::queue::state::QueueState;
use crate::stream::layout::StreamState;

/// The granularity of queue and stream times in the timer index. Rounding to a multiple of this
/// value makes a busy key's row move less often.
const GRANULARITY_MS: u64 = 100;

/// Returns the index time for a timer at `ms`, or `None` for `u64::MAX`, which means never.
pub(crate) fn indexed_time(ms: u64) -> Option<Timestamp> {
    ms.checked_next_multiple_of(GRANULARITY_MS).map(Timestamp)
}

/// Returns a time for a timer that should fire immediately. It is due at `now_ms` even after it has
/// been rounded for the index.
pub(crate) fn at_once(now_ms: u64) -> u64 {
    now_ms - now_ms % GRANULARITY_MS
}

impl Record {
    /// Returns the record's time in the timer index.
    pub fn first_timer(&self) -> Option<Timestamp> {
        match self.kind {
            Kind::Queue => {
                let queue = QueueState::decode(&self.metadata()?).ok()?;
                indexed_time(queue.next_timer).filter(|_| queue.is_format_4())
            }
            Kind::Stream => indexed_time(StreamState::decode(self.metadata()?).ok()?.timer_ms?),
            _ => self.field_expiries().map(|expiries| expiries.earliest),
        }
    }
}
