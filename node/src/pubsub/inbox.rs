//! The messages that wait for one subscriber or monitor.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use flin_dispatch::client_memory::{ClientMemory, MemoryReservation};
use flin_resp::Protocol;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// A subscriber that is so far behind is disconnected, as in Redis.
const BYTES_MAX: usize = 32 << 20;
/// Memory is reserved in steps, since all threads share its counter.
const STEP_BYTES: u64 = 16 << 10;

/// A write to a socket costs as much as hundreds of messages, and a busy channel would spend all
/// processor time on small writes to its subscribers. So after a write of so many messages, each
/// for so many subscribers, the next ones are gathered for a while.
const BUSY_MESSAGES: usize = 4;
const BUSY_SUBSCRIBERS: usize = 10;
const GATHER_TIME: Duration = Duration::from_millis(2);

/// What a message reveals beyond what its receiver was allowed to ask for.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// The name of a key, in a keyspace event.
    Key(&'a [u8]),
    /// Any channel with its messages, in a line for monitors.
    AnyChannel,
}

/// Whether the receiver may learn of a subject now.
pub(crate) type RightsCheck = Box<dyn FnMut(Subject<'_>) -> bool + Send>;

/// Encoded messages, which a connection sends with one write.
pub(crate) struct Inbox {
    state: Mutex<State>,
    reservation: MemoryReservation,
    is_resp3: AtomicBool,
    filled: Notify,
}

#[derive(Default)]
struct State {
    /// `None` once a message did not fit.
    buffer: Option<BytesMut>,
    /// How many of its messages went to [`BUSY_SUBSCRIBERS`].
    shared_messages: usize,
    gathers_until: Option<Instant>,
    /// Without one, no subject is allowed.
    rights: Option<RightsCheck>,
}

impl Inbox {
    pub(crate) fn new(memory: &Arc<ClientMemory>) -> Self {
        Inbox {
            state: Mutex::new(State { buffer: Some(BytesMut::new()), ..State::default() }),
            reservation: memory.reservation_above(STEP_BYTES),
            is_resp3: AtomicBool::new(false),
            filled: Notify::new(),
        }
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.is_resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    pub(crate) fn set_rights(&self, rights: Option<RightsCheck>) {
        self.state().rights = rights;
    }

    /// Whether the receiver may get a message about `subject`, if it has one.
    pub(super) fn admits(&self, subject: Option<Subject<'_>>) -> bool {
        subject.is_none_or(|subject| self.state().rights.as_mut().is_some_and(|may| may(subject)))
    }

    /// Adds an encoded message without its first byte, the only one in which the protocols differ.
    /// So many `subscribers` get it.
    pub(super) fn push(&self, message: &[u8], subscribers: usize) {
        let mut state = self.state();
        state.shared_messages += usize::from(subscribers >= BUSY_SUBSCRIBERS);
        self.append(&mut state, if self.is_resp3.load(Relaxed) { b'>' } else { b'*' }, message);
    }

    /// Adds a line that ends with CRLF as a simple string.
    pub(super) fn push_line(&self, line: &[u8]) {
        self.append(&mut self.state(), b'+', line);
    }

    fn append(&self, state: &mut State, marker: u8, message: &[u8]) {
        let Some(buffer) = &mut state.buffer else { return };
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
            state.buffer = None;
            self.reservation.resize(0);
        }
    }

    /// Waits until there may be something to take.
    pub(crate) async fn filled(&self) {
        let gathers_until = self.state().gathers_until;
        if let Some(until) = gathers_until {
            sleep_until(until).await;
        }
        self.filled.notified().await;
    }

    /// Takes all messages; `None` if some were lost, which the client learns by being disconnected.
    pub(crate) fn take(&self) -> Option<BytesMut> {
        let mut state = self.state();
        let is_busy = std::mem::take(&mut state.shared_messages) >= BUSY_MESSAGES;
        state.gathers_until = is_busy.then(|| Instant::now() + GATHER_TIME);
        self.reservation.resize(0);
        state.buffer.as_mut().map(std::mem::take)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds an inbox")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_channel_with_many_subscribers_delays_the_next_write() {
        let inbox = Inbox::new(&ClientMemory::new(1 << 20));
        for (messages, subscribers, delay) in [
            (1, 100, Duration::ZERO),
            (100, 1, Duration::ZERO),
            (100, 100, GATHER_TIME),
            (1, 100, Duration::ZERO),
        ] {
            (0..messages).for_each(|_| inbox.push(b"old", subscribers));
            inbox.take();
            inbox.push(b"new", subscribers);
            let began = Instant::now();
            inbox.filled().await;
            assert_eq!(began.elapsed(), delay, "{messages} messages to {subscribers}");
            assert_eq!(inbox.take().unwrap(), "*new");
        }
    }
}
