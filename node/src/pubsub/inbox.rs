//! The messages that wait for one subscriber or monitor.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{BufMut, BytesMut};
use flin_resp::Protocol;
use tokio::sync::Notify;

use crate::client_memory::{ClientMemory, MemoryReservation};

/// A subscriber that is so far behind is disconnected, as in Redis.
const BYTES_MAX: usize = 32 << 20;
/// Memory is reserved in steps, since all threads share its counter.
const STEP_BYTES: u64 = 16 << 10;

/// Encoded messages, which a connection sends with one write.
pub(crate) struct Inbox {
    /// `None` once a message did not fit.
    buffer: Mutex<Option<BytesMut>>,
    reservation: MemoryReservation,
    is_resp3: AtomicBool,
    filled: Notify,
}

impl Inbox {
    pub(crate) fn new(memory: &Arc<ClientMemory>) -> Self {
        Inbox {
            buffer: Mutex::new(Some(BytesMut::new())),
            reservation: memory.reservation_above(STEP_BYTES),
            is_resp3: AtomicBool::new(false),
            filled: Notify::new(),
        }
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.is_resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    /// Adds an encoded message without its first byte, the only one in which the protocols differ.
    pub(super) fn push(&self, message: &[u8]) {
        self.append(if self.is_resp3.load(Relaxed) { b'>' } else { b'*' }, message);
    }

    /// Adds a line that ends with CRLF as a simple string.
    pub(super) fn push_line(&self, line: &[u8]) {
        self.append(b'+', line);
    }

    fn append(&self, marker: u8, message: &[u8]) {
        let mut guard = self.buffer();
        let Some(buffer) = guard.as_mut() else { return };
        if buffer.is_empty() {
            self.filled.notify_one();
        }
        let bytes = ((buffer.len() + 1 + message.len()) as u64).next_multiple_of(STEP_BYTES);
        let has_memory =
            bytes <= self.reservation.bytes() || self.reservation.try_resize(bytes).is_ok();
        if has_memory && buffer.len() < BYTES_MAX {
            buffer.put_u8(marker);
            buffer.put_slice(message);
        } else {
            *guard = None;
            self.reservation.resize(0);
        }
    }

    /// Waits until there may be something to take.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Takes all messages; `None` if some were lost, which the client learns by being disconnected.
    pub(crate) fn take(&self) -> Option<BytesMut> {
        let mut buffer = self.buffer();
        self.reservation.resize(0);
        buffer.as_mut().map(std::mem::take)
    }

    fn buffer(&self) -> MutexGuard<'_, Option<BytesMut>> {
        self.buffer.lock().expect("no thread panics while it holds an inbox")
    }
}
