//! Applies backpressure from the executor to Raft without blocking the worker.
//!
//! A follower can write its log faster than it can apply it. While the executor is behind, the
//! worker therefore accepts no new entries: append messages wait unanswered, which slows down their
//! leaders. Heartbeats and votes are still processed. This is safe because Raft allows any message
//! to be delayed.
//!
//! In the meantime, committed entries stay in the log, as they do after a restart. Progress by the
//! executor does not start a round, and a round triggered by a heartbeat or a tick takes the fewest
//! committed entries that Raft allows.
//!
//! A group that has applied all its entries is exempt, because it is not causing the backlog and
//! its leader may need this node for a majority.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use flin_replica::Message;
use flin_storage::ids::GroupId;
use flin_storage::log::Entry;

/// The number of entries that fills the backlog, no matter how small they are.
pub(crate) const BACKLOG_ENTRIES_MAX: u64 = 1_024;

/// The number of bytes after which a round takes no more append messages. This bounds the round's
/// duration and the size of its log record.
const ROUND_BYTES: usize = 4 << 20;

/// The number of bytes of waiting append messages at which new ones are dropped. Their leaders
/// resend them.
const DEFERRED_BYTES_MAX: usize = 64 << 20;

/// The bytes of entries that have been handed to the executor but not applied yet.
pub(crate) struct ApplyBacklog {
    bytes_max: u64,
    bytes: AtomicU64,
}

impl ApplyBacklog {
    pub(crate) fn new(bytes_max: u64) -> Self {
        ApplyBacklog { bytes_max, bytes: AtomicU64::new(0) }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(SeqCst) >= self.bytes_max
    }

    /// Returns the bytes that a task with `entries` adds to the backlog. If the task is split, its
    /// pieces add up to the same total.
    pub(crate) fn bytes_of(&self, entries: &[Entry]) -> u64 {
        let minimum = self.bytes_max / BACKLOG_ENTRIES_MAX;
        entries.iter().map(|entry| minimum.max(entry.data.len() as u64)).sum::<u64>().max(minimum)
    }

    pub(crate) fn add(&self, entries: &[Entry]) {
        self.bytes.fetch_add(self.bytes_of(entries), SeqCst);
    }

    /// Removes `bytes` from the backlog. Returns whether the backlog was full, in which case the
    /// worker may be waiting for it to shrink.
    pub(crate) fn remove(&self, bytes: u64) -> bool {
        let before = self.bytes.fetch_sub(bytes, SeqCst);
        assert!(before >= bytes, "the backlog must count every entry until it is applied");
        before >= self.bytes_max
    }
}

/// The append messages that Raft has not seen yet, in arrival order.
#[derive(Default)]
pub(crate) struct DeferredAppends {
    messages: VecDeque<Message>,
    bytes: usize,
    /// The number of bytes taken so far for the next round.
    round_bytes: usize,
}

impl DeferredAppends {
    /// Returns whether a message is waiting for a group for which `takes` returns true.
    pub(crate) fn has_any(&self, takes: impl Fn(GroupId) -> bool) -> bool {
        self.messages.iter().any(|message| takes(message.group))
    }

    /// Queues a message. Returns false if the queue is full and the message is dropped.
    pub(crate) fn push(&mut self, message: Message) -> bool {
        let has_room = self.bytes < DEFERRED_BYTES_MAX;
        if has_room {
            self.bytes += size_bytes(&message);
            self.messages.push_back(message);
        }
        has_room
    }

    /// Removes the oldest message for a group for which `takes` returns true, unless the next round
    /// is already full.
    pub(crate) fn pop(&mut self, takes: impl Fn(GroupId) -> bool) -> Option<Message> {
        if self.round_bytes >= ROUND_BYTES {
            return None;
        }
        let position = self.messages.iter().position(|message| takes(message.group))?;
        let message = self.messages.remove(position)?;
        self.bytes -= size_bytes(&message);
        assert_eq!(self.messages.is_empty(), self.bytes == 0, "the queue must count every message");
        self.round_bytes += size_bytes(&message);
        Some(message)
    }

    /// Returns the number of bytes that have been taken for the round, and starts the next round.
    pub(crate) fn end_round(&mut self) -> usize {
        std::mem::take(&mut self.round_bytes)
    }
}

fn size_bytes(message: &Message) -> usize {
    size_of::<Message>() + message.bytes.len()
}
