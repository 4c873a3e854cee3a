//! What a record says about its timers.

use flin_storage::ids::Timestamp;

use crate::collection::Stored;
use crate::keys::{Kind, Record};
use crate::queue::state::QueueState;
use crate::stream::layout::StreamState;

/// The times of queues and streams in the index are multiples of this, so that the row of a busy
/// key moves less often.
const STEP_MS: u64 = 100;

/// The time in the index for a timer at `ms`; `None` for `u64::MAX`, which is never.
pub(crate) fn indexed_time(ms: u64) -> Option<Timestamp> {
    ms.checked_next_multiple_of(STEP_MS).map(Timestamp)
}

/// The time of a timer that is due at `now_ms`, also by the index.
pub(crate) fn at_once(now_ms: u64) -> u64 {
    now_ms - now_ms % STEP_MS
}

impl Record {
    /// Its time in the index of timers.
    pub fn first_timer(&self) -> Option<Timestamp> {
        match self.kind {
            Kind::Queue => {
                let queue = QueueState::decode(&self.metadata()?).ok()?;
                indexed_time(queue.next_timer).filter(|_| queue.is_format_4)
            }
            Kind::Stream => indexed_time(StreamState::decode(self.metadata()?).ok()?.timer_ms?),
            _ => self.field_expiries().map(|expiries| expiries.earliest),
        }
    }

    /// Whether it is a queue or a stream from before feature level 4 that belongs into that index.
    pub(crate) fn has_unindexed_timers(&self) -> bool {
        let is_unindexed = || match self.kind {
            Kind::Queue => Some(!QueueState::decode(&self.metadata()?).ok()?.is_format_4),
            Kind::Stream => {
                let stream = StreamState::decode(self.metadata()?).ok()?;
                Some(stream.timer_ms.is_none() && stream.end_of_retention().is_some())
            }
            _ => None,
        };
        is_unindexed() == Some(true)
    }
}
