//! Limits the bytes of large values and messages that are in memory between two parts of a node.
//!
//! Queues are bounded by the number of their items, but an item may have many megabytes, and
//! producers are faster than consumers: a disk is faster than a client. So large items are counted
//! from when they enter until the last reference to their bytes is dropped, wherever that is.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flin_data::operation::Reply;
use flin_storage::guarded_bytes::attach_guard;

use crate::routing::requests::{BatchResult, RequestError};

/// Smaller items are not counted; it is enough that queues limit their number.
pub(crate) const LARGE_BYTES: usize = 64 << 10;

/// Counts bytes in flight against a limit. Clones share one count.
#[derive(Clone, Debug)]
pub struct InFlightBytes {
    bytes_max: u64,
    bytes: Arc<AtomicU64>,
}

impl InFlightBytes {
    /// Allows `bytes_max` in flight.
    pub fn new(bytes_max: u64) -> Self {
        InFlightBytes { bytes_max, bytes: Arc::default() }
    }

    /// The limit.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Whether an item of `bytes` has room. Small ones always have, and so has one of any size
    /// while nothing else is in flight.
    pub fn has_room(&self, bytes: usize) -> bool {
        let in_flight = self.bytes.load(Relaxed);
        bytes < LARGE_BYTES || in_flight == 0 || in_flight + bytes as u64 <= self.bytes_max
    }

    /// Counts an item of `bytes` until the guard is dropped; `None` if it has no room.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<InFlightGuard> {
        if !self.has_room(bytes) {
            return None;
        }
        Some(self.add(if bytes < LARGE_BYTES { 0 } else { bytes as u64 }))
    }

    fn add(&self, bytes: u64) -> InFlightGuard {
        self.bytes.fetch_add(bytes, Relaxed);
        InFlightGuard { bytes, in_flight: self.bytes.clone() }
    }

    /// Returns the same `bytes`, counted until their last clone is dropped. Does not check the
    /// limit.
    pub fn count(&self, bytes: Bytes) -> Bytes {
        if bytes.len() < LARGE_BYTES {
            return bytes;
        }
        let guard = self.add(bytes.len() as u64);
        attach_guard(bytes, guard)
    }

    /// Returns the same replies, with their large values counted until clients have them.
    ///
    /// # Errors
    /// [`RequestError::TryLater`] if the values have no room.
    pub(crate) fn track_replies(&self, replies: Vec<Reply>) -> BatchResult {
        let bytes: usize = replies.iter().map(large_bytes).sum();
        if bytes == 0 {
            return Ok(replies);
        }
        if !self.has_room(bytes) {
            let words = format!(
                "clients have yet to take {} bytes of large values, try later",
                self.bytes_max
            );
            return Err(RequestError::TryLater(words));
        }
        Ok(replies.into_iter().map(|reply| self.count_reply(reply)).collect())
    }

    fn count_reply(&self, reply: Reply) -> Reply {
        match reply {
            Reply::Bytes(value) => Reply::Bytes(self.count(value)),
            Reply::Array(replies) => {
                Reply::Array(replies.into_iter().map(|reply| self.count_reply(reply)).collect())
            }
            reply => reply,
        }
    }
}

fn large_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Bytes(value) if value.len() >= LARGE_BYTES => value.len(),
        Reply::Array(replies) => replies.iter().map(large_bytes).sum(),
        _ => 0,
    }
}

/// Keeps an item counted until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightGuard {
    bytes: u64,
    in_flight: Arc<AtomicU64>,
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(bytes: usize) -> Vec<Reply> {
        vec![Reply::Array(vec![Reply::Bytes(Bytes::from(vec![b'x'; bytes])), Reply::Nil])]
    }

    #[test]
    fn reads_fail_with_try_later_until_clients_have_taken_earlier_large_values() {
        let in_flight = InFlightBytes::new(3 * LARGE_BYTES as u64);
        let first = in_flight.track_replies(value(2 * LARGE_BYTES)).unwrap();
        assert_eq!(first, value(2 * LARGE_BYTES));
        let refused = in_flight.track_replies(value(2 * LARGE_BYTES)).unwrap_err();
        assert!(refused.to_string().ends_with("try later"), "{refused}");
        assert!(in_flight.track_replies(value(100)).is_ok(), "small values always have room");
        drop(first);
        assert!(in_flight.track_replies(value(2 * LARGE_BYTES)).is_ok());
        assert!(
            in_flight.track_replies(value(100 * LARGE_BYTES)).is_ok(),
            "a single reply always has room"
        );
    }
}
