//! The queue of pending messages for one subscriber or monitor.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use flin_dispatch::client_memory::{ClientMemory, MemoryReservation};
use flin_groups::routing::requests::Requests as _;
use flin_groups::routing::router::Router;
use flin_resp::Protocol;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// A subscriber that falls this many bytes behind is disconnected, as in Redis.
const BYTES_MAX: usize = 32 << 20;
/// Memory is reserved in steps of this size because all threads contend for the same counter.
const STEP_BYTES: u64 = 16 << 10;

/// A socket write costs as much as hundreds of messages, so a busy channel could spend all CPU time
/// on small writes to its subscribers. To avoid that, if a write contained at least `BUSY_MESSAGES`
/// messages that each went to at least `BUSY_SUBSCRIBERS` subscribers, the following messages are
/// buffered for `BUFFERING_DELAY`.
const BUSY_MESSAGES: usize = 4;
const BUSY_SUBSCRIBERS: usize = 10;
const BUFFERING_DELAY: Duration = Duration::from_millis(2);

/// The information in a message that needs its own permission check, because permission to
/// subscribe or monitor does not cover it.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// The key name in a keyspace event.
    Key(&'a [u8]),
    /// Arbitrary channels and their messages, which can appear in a monitor line.
    AnyChannel,
}

/// A callback that checks whether the receiver is currently allowed to see a subject.
pub(crate) type PermissionCheck = Box<dyn FnMut(Subject<'_>) -> bool + Send>;

/// Limits the keyspace events of a cluster client, which subscribes on each primary, to the keys in
/// this node's shard.
pub(crate) struct ShardFilter {
    pub(crate) router: Router,
    /// The generation of the shard in which the client subscribed.
    pub(crate) generation: u64,
}

/// The reason why a receiver has missed messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    /// The receiver has not read its messages fast enough.
    Overflow,
    /// Messages from another node have not reached this node, or are now delivered by another node.
    BetweenNodes,
}

/// A buffer of encoded messages that a connection sends in a single write.
pub(crate) struct Inbox {
    state: Mutex<State>,
    reservation: MemoryReservation,
    is_resp3: AtomicBool,
    filled: Notify,
    /// The filter for a subscriber on port 6384.
    pub(crate) shard_filter: Option<ShardFilter>,
}

#[derive(Default)]
struct State {
    /// The pending messages.
    buffer: BytesMut,
    /// Once this is set, the inbox accepts no more messages.
    loss: Option<Loss>,
    /// The number of buffered messages that went to at least [`BUSY_SUBSCRIBERS`] subscribers.
    shared_messages: usize,
    gathers_until: Option<Instant>,
    /// The receiver's permission check. If it is `None`, every subject is denied.
    permissions: Option<PermissionCheck>,
}

impl Inbox {
    pub(crate) fn new(memory: &Arc<ClientMemory>) -> Self {
        Inbox {
            state: Mutex::default(),
            reservation: memory.reservation_above(STEP_BYTES),
            is_resp3: AtomicBool::new(false),
            filled: Notify::new(),
            shard_filter: None,
        }
    }

    /// Returns the size of the pending messages.
    pub(crate) fn bytes(&self) -> usize {
        self.state().buffer.len()
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.is_resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    pub(crate) fn set_permissions(&self, permissions: Option<PermissionCheck>) {
        self.state().permissions = permissions;
    }

    /// Returns whether the receiver may see a message about `subject`. Messages without a subject
    /// are always allowed.
    pub(super) fn admits(&self, subject: Option<Subject<'_>>) -> bool {
        subject
            .is_none_or(|subject| self.state().permissions.as_mut().is_some_and(|may| may(subject)))
    }

    /// Returns whether the receiver gets the keyspace events of `key`. If it would miss them
    /// because the key's slot has moved, its connection is closed.
    pub(super) fn accept_event(&self, key: &[u8]) -> bool {
        if !self.admits(Some(Subject::Key(key))) {
            return false;
        }

        let Some(filter) = &self.shard_filter else { return true };
        let topology = filter.router.topology();
        if topology.shard_contains(key) {
            return true;
        }

        if topology.shard.generation != filter.generation {
            self.close();
        }
        false
    }

    /// Adds an encoded message that is being delivered to `subscribers` subscribers. `message`
    /// excludes the first byte, which is the only byte that differs between RESP2 and RESP3.
    pub(super) fn push(&self, message: &[u8], subscribers: usize) {
        let mut state = self.state();
        state.shared_messages += usize::from(subscribers >= BUSY_SUBSCRIBERS);
        self.append(&mut state, if self.is_resp3.load(Relaxed) { b'>' } else { b'*' }, message);
    }

    /// Adds a CRLF-terminated line as a simple string.
    pub(super) fn push_line(&self, line: &[u8]) {
        self.append(&mut self.state(), b'+', line);
    }

    fn append(&self, state: &mut State, marker: u8, message: &[u8]) {
        if state.loss.is_some() {
            return;
        }

        let buffer = &mut state.buffer;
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
            self.discard(state, Loss::Overflow);
        }
    }

    /// Makes the receiver's connection close, because messages have not reached this node.
    pub(super) fn close(&self) {
        self.discard(&mut self.state(), Loss::BetweenNodes);
    }

    fn discard(&self, state: &mut State, loss: Loss) {
        state.buffer = BytesMut::new();
        state.loss = Some(loss);
        self.reservation.resize(0);
        self.filled.notify_one();
    }

    /// Waits until messages may be available.
    pub(crate) async fn filled(&self) {
        let gathers_until = self.state().gathers_until;
        if let Some(until) = gathers_until {
            sleep_until(until).await;
        }
        self.filled.notified().await;
    }

    /// Takes all pending messages. Fails if messages were lost, in which case the client is
    /// disconnected so that it notices the loss.
    pub(crate) fn take(&self) -> Result<BytesMut, Loss> {
        let mut state = self.state();
        if let Some(loss) = state.loss {
            return Err(loss);
        }

        let is_busy = std::mem::take(&mut state.shared_messages) >= BUSY_MESSAGES;
        state.gathers_until = is_busy.then(|| Instant::now() + BUFFERING_DELAY);
        self.reservation.resize(0);
        Ok(std::mem::take(&mut state.buffer))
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
            (100, 100, BUFFERING_DELAY),
            (1, 100, Duration::ZERO),
        ] {
            (0..messages).for_each(|_| inbox.push(b"old", subscribers));
            inbox.take().unwrap();
            inbox.push(b"new", subscribers);
            let began = Instant::now();
            inbox.filled().await;
            assert_eq!(began.elapsed(), delay, "{messages} messages to {subscribers}");
            assert_eq!(inbox.take().unwrap(), "*new");
        }
    }
}
