//! Backpressure from the executor to raft, without blocking the worker.
//!
//! A follower writes its log faster than it applies it. So while the executor is behind, the worker
//! takes no new entries: append messages wait unanswered, which slows their leaders down.
//! Heartbeats and votes go on. Raft allows any message to be late.
//!
//! Committed entries stay in the log meanwhile, as after a restart: progress of the executor starts
//! no round, and a round for a heartbeat or a tick takes the fewest that raft allows.
//!
//! A group that has applied all its entries is exempt: it is not the cause, and its leader may need
//! this node for a majority.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use flin_replica::Message;
use flin_storage::ids::GroupId;
use flin_storage::log::Entry;

/// So many entries are a full backlog, however small they are.
pub(crate) const BACKLOG_ENTRIES_MAX: u64 = 1_024;

/// A round takes no further append message after so many bytes, which limits its time and the size
/// of its record.
const ROUND_BYTES: usize = 4 << 20;

/// Append messages are dropped while so many bytes of them wait. Their leaders send them again.
const DEFERRED_BYTES_MAX: usize = 64 << 20;

/// The bytes of entries that the executor was given and has not applied.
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

    /// What a task with `entries` counts. The parts of a divided task count as much as the whole.
    pub(crate) fn bytes_of(&self, entries: &[Entry]) -> u64 {
        let least = self.bytes_max / BACKLOG_ENTRIES_MAX;
        entries.iter().map(|entry| least.max(entry.data.len() as u64)).sum::<u64>().max(least)
    }

    pub(crate) fn add(&self, entries: &[Entry]) {
        self.bytes.fetch_add(self.bytes_of(entries), SeqCst);
    }

    /// Returns whether the backlog was full, so that the worker may wait for this.
    pub(crate) fn remove(&self, bytes: u64) -> bool {
        self.bytes.fetch_sub(bytes, SeqCst) >= self.bytes_max
    }
}

/// Append messages that raft has not seen yet, in the order of their arrival.
#[derive(Default)]
pub(crate) struct DeferredAppends {
    messages: VecDeque<Message>,
    bytes: usize,
    /// The bytes that were taken for the next round.
    round_bytes: usize,
}

impl DeferredAppends {
    /// Whether a message waits for a group that `takes` it.
    pub(crate) fn has_any(&self, takes: impl Fn(GroupId) -> bool) -> bool {
        self.messages.iter().any(|message| takes(message.group))
    }

    /// Returns false if the message is dropped.
    pub(crate) fn push(&mut self, message: Message) -> bool {
        let has_room = self.bytes < DEFERRED_BYTES_MAX;
        if has_room {
            self.bytes += size_bytes(&message);
            self.messages.push_back(message);
        }
        has_room
    }

    /// The oldest message for a group that `takes` it, if the next round has room.
    pub(crate) fn pop(&mut self, takes: impl Fn(GroupId) -> bool) -> Option<Message> {
        if self.round_bytes >= ROUND_BYTES {
            return None;
        }
        let at = self.messages.iter().position(|message| takes(message.group))?;
        let message = self.messages.remove(at)?;
        self.bytes -= size_bytes(&message);
        self.round_bytes += size_bytes(&message);
        Some(message)
    }

    pub(crate) fn end_round(&mut self) {
        self.round_bytes = 0;
    }
}

fn size_bytes(message: &Message) -> usize {
    size_of::<Message>() + message.bytes.len()
}
