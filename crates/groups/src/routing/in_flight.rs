//! Limits the memory used by large values and messages in transit between two components of a node.
//!
//! Queues are bounded by item count, but a single item can be many megabytes, and producers are
//! faster than consumers (a disk is faster than a client, for example). Large items are therefore
//! counted from the time they enter until the last reference to their bytes is dropped, wherever
//! that happens.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flin_data::operation::Reply;
use flin_storage::guarded_bytes::attach_guard;

use crate::routing::requests::{BatchResult, RequestError};

/// The minimum size of an item that is counted. For smaller items, the queues' limits on item count
/// are sufficient.
pub(crate) const LARGE_BYTES: usize = 64 << 10;

/// Counts bytes in flight against a limit. Clones share one count.
#[derive(Clone, Debug)]
pub struct InFlightBytes {
    bytes_max: u64,
    bytes: Arc<AtomicU64>,
}

impl InFlightBytes {
    /// Creates a counter that allows `bytes_max` bytes in flight.
    pub fn new(bytes_max: u64) -> Self {
        InFlightBytes { bytes_max, bytes: Arc::default() }
    }

    /// Returns the limit.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns whether an item of size `bytes` fits. Small items always fit, and an item of any
    /// size fits while nothing else is in flight.
    pub fn has_room(&self, bytes: usize) -> bool {
        let in_flight = self.bytes.load(Relaxed);
        bytes < LARGE_BYTES || in_flight == 0 || in_flight + bytes as u64 <= self.bytes_max
    }

    /// Counts an item of size `bytes` until the returned guard is dropped. Returns `None` if the
    /// item does not fit.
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

    /// Returns `bytes`, wrapped so that they are counted until their last clone is dropped. Does
    /// not check the limit.
    pub fn count(&self, bytes: Bytes) -> Bytes {
        if bytes.len() < LARGE_BYTES {
            return bytes;
        }
        let guard = self.add(bytes.len() as u64);
        attach_guard(bytes, guard)
    }

    /// Returns `replies`, wrapped so that their large values are counted until they have been sent
    /// to clients.
    ///
    /// # Errors
    /// Returns [`RequestError::TryLater`] if the values do not fit.
    pub(crate) fn track_replies(&self, replies: Vec<Reply>) -> BatchResult {
        let bytes: usize = replies.iter().map(large_bytes).sum();
        if bytes == 0 {
            return Ok(replies);
        }
        if !self.has_room(bytes) {
            let message = format!(
                "clients have yet to take {} bytes of large values, try later",
                self.bytes_max
            );
            return Err(RequestError::TryLater(message));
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

/// Keeps an item counted until the guard is dropped.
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
    fn reads_fail_with_try_later_until_clients_have_consumed_earlier_large_values() {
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
