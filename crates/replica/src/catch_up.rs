//! Limits the bytes of old entries that are on their way to followers, for all leaders of a node
//! together.
//!
//! raft-rs limits messages for each follower of each group, and sends until that window is full.
//! When a node comes back, all groups would read, copy and encode hundreds of megabytes at once.
//! Here a message with entries that the leader has applied already counts against one window until
//! it is answered. New entries are never held back.
//!
//! The caller may also limit the bytes that a leader sends from one tick to the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft::eraftpb;

/// A full window allows each group one message of this size, so that a follower that lacks little
/// does not wait for others that lack much.
const SMALL_MESSAGE_BYTES: u64 = 16 << 10;

/// The window of a node. Clones share one count.
#[derive(Clone, Debug)]
pub struct CatchUpWindow {
    bytes_max: u64,
    bytes: Arc<AtomicU64>,
}

impl CatchUpWindow {
    /// Allows about `bytes_max` in flight, and as much again in small messages.
    pub fn new(bytes_max: u64) -> Self {
        CatchUpWindow { bytes_max, bytes: Arc::default() }
    }
}

/// The messages of one leader that count against the window.
pub(crate) struct CatchUpMessages {
    window: CatchUpWindow,
    in_flight: Vec<InFlight>,
    /// What is left of the caller's limit.
    credit_bytes: u64,
    /// The ticks since raft last asked for old entries.
    idle_ticks: u32,
}

struct InFlight {
    /// The index before its entries, which a rejection names.
    previous: u64,
    /// Its last index, which an acknowledgement names.
    last: u64,
    age_ticks: u32,
    bytes: u64,
    window: CatchUpWindow,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.window.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl CatchUpMessages {
    pub fn new(window: CatchUpWindow) -> Self {
        CatchUpMessages { window, in_flight: vec![], credit_bytes: u64::MAX, idle_ticks: u32::MAX }
    }

    /// Allows so many bytes until the next call, but at least one small message.
    pub fn limit(&mut self, bytes: Option<u64>) {
        self.credit_bytes = bytes.map_or(u64::MAX, |bytes| bytes.max(SMALL_MESSAGE_BYTES));
    }

    /// Whether raft has asked for old entries in the last `ticks`.
    pub fn is_active(&self, ticks: u32) -> bool {
        self.idle_ticks <= ticks
    }

    /// How large the next message may be; `None` if it has to wait. Raft tries again at the
    /// follower's next response, at the latest that to a heartbeat.
    pub fn allowed_bytes(&mut self) -> Option<u64> {
        self.idle_ticks = 0;
        // A rest would only be enough for a tiny message.
        let has_credit = self.credit_bytes >= SMALL_MESSAGE_BYTES;
        Some(self.room_bytes().filter(|_| has_credit)?.min(self.credit_bytes))
    }

    fn room_bytes(&self) -> Option<u64> {
        let used = self.window.bytes.load(Relaxed);
        let max = self.window.bytes_max;
        if used < max {
            return Some((max - used).max(SMALL_MESSAGE_BYTES));
        }
        (self.in_flight.is_empty() && used - max < max).then_some(SMALL_MESSAGE_BYTES)
    }

    /// Counts a message with these entries.
    pub fn sent(&mut self, entries: &[eraftpb::Entry]) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
        self.window.bytes.fetch_add(bytes, Relaxed);
        self.credit_bytes = self.credit_bytes.saturating_sub(bytes);
        let previous = first.index - 1;
        let last = last.index;
        let window = self.window.clone();
        self.in_flight.push(InFlight { previous, last, age_ticks: 0, bytes, window });
    }

    /// Releases the messages that an append response answers. `matched` is what its sender had
    /// acknowledged before.
    pub fn answered(&mut self, response: &eraftpb::Message, matched: u64) {
        self.in_flight.retain(|message| match response.reject {
            true => message.previous != response.index,
            false => message.last <= matched || message.last > response.index,
        });
    }

    /// Lets a tick pass. Messages without an answer after `ticks_max` count as lost.
    pub fn tick(&mut self, ticks_max: u32) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.in_flight.retain_mut(|message| {
            message.age_ticks += 1;
            message.age_ticks < ticks_max
        });
    }
}
