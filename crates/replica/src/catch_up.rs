//! Limits the total size of the old (already applied) entries that all leaders on a node have in
//! flight to followers.
//!
//! raft-rs limits the messages in flight per follower and per group, and sends until that window is
//! full. When a node comes back, all groups would therefore read, copy and encode hundreds of
//! megabytes at the same time. To prevent that, a message with entries that the leader has already
//! applied counts against one shared window until the follower responds to it. New entries are
//! never held back.
//!
//! The caller can also limit the number of bytes that a leader sends per tick.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft::eraftpb;

/// The size of the one message that each group may still send when the window is full. This keeps a
/// follower that is only slightly behind from waiting for followers that are far behind.
const SMALL_MESSAGE_BYTES: u64 = 16 << 10;

/// A node's catch-up window. Clones share one count.
#[derive(Clone, Debug)]
pub struct CatchUpWindow {
    bytes_max: u64,
    bytes: Arc<AtomicU64>,
}

impl CatchUpWindow {
    /// Creates a window that allows about `bytes_max` bytes in flight, plus the same amount again
    /// in small messages.
    pub fn new(bytes_max: u64) -> Self {
        CatchUpWindow { bytes_max, bytes: Arc::default() }
    }
}

/// One leader's messages that count against the window.
pub(crate) struct CatchUpMessages {
    window: CatchUpWindow,
    in_flight: Vec<InFlight>,
    /// The number of bytes that the caller's limit still allows.
    credit_bytes: u64,
    /// The number of ticks since Raft last asked for old entries.
    idle_ticks: u32,
}

struct InFlight {
    /// The index that precedes the message's entries. A rejection refers to this index.
    previous: u64,
    /// The index of the message's last entry. An acknowledgement refers to this index.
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

    /// Allows `bytes` bytes to be sent until the next call, but always at least one small message.
    pub fn limit(&mut self, bytes: Option<u64>) {
        self.credit_bytes = bytes.map_or(u64::MAX, |bytes| bytes.max(SMALL_MESSAGE_BYTES));
    }

    /// Returns whether Raft has asked for old entries within the last `ticks` ticks.
    pub fn is_active(&self, ticks: u32) -> bool {
        self.idle_ticks <= ticks
    }

    /// Returns the maximum size of the next message, or `None` if the message has to wait. Raft
    /// tries again when the follower next responds, which happens at the next heartbeat at the
    /// latest.
    pub fn allowed_bytes(&mut self) -> Option<u64> {
        self.idle_ticks = 0;
        // Less credit than this would only be enough for a tiny message.
        let has_credit = self.credit_bytes >= SMALL_MESSAGE_BYTES;
        Some(self.available_bytes().filter(|_| has_credit)?.min(self.credit_bytes))
    }

    fn available_bytes(&self) -> Option<u64> {
        let used = self.window.bytes.load(Relaxed);
        let max = self.window.bytes_max;
        if used < max {
            return Some((max - used).max(SMALL_MESSAGE_BYTES));
        }
        (self.in_flight.is_empty() && used - max < max).then_some(SMALL_MESSAGE_BYTES)
    }

    /// Counts a message containing `entries` against the window.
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

    /// Releases the messages that an append response covers. `matched` is the index that the
    /// follower had acknowledged before this response.
    pub fn record_response(&mut self, response: &eraftpb::Message, matched: u64) {
        self.in_flight.retain(|message| match response.reject {
            true => message.previous != response.index,
            false => message.last <= matched || message.last > response.index,
        });
    }

    /// Advances by one tick. Messages that have had no response for `ticks_max` ticks count as
    /// lost.
    pub fn tick(&mut self, ticks_max: u32) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.in_flight.retain_mut(|message| {
            message.age_ticks += 1;
            message.age_ticks < ticks_max
        });
    }
}
