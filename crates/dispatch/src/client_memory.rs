//! Limits the memory that client requests and replies use on a node.
//!
//! All ports reserve memory from one [`ClientMemory`], whose limit is a share of the `memory_bytes`
//! setting. A request counts against the limit until it is answered, and a reply counts until the
//! client has received it. A client that stalls while it holds memory is eventually disconnected
//! ([`progress_timeout`]), because a few stalled clients could otherwise exhaust the limit.
//!
//! A request or reply that does not fit waits in a [`Line`]. Requests arrive piece by piece, so the
//! memory can be full of incomplete requests that all wait for more. The first in each line
//! therefore has the *turn*, which lets it exceed the limit until it has freed its memory. Only a
//! reservation of at most 25% of the limit may wait, which bounds that excess. A larger reply must
//! really fit, because it is copied when it is encoded. It *claims* the memory while it waits, so
//! that smaller reservations do not take it. They can still use their turns, which matters because
//! their requests may hold the memory that the large reply waits for.

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_groups::clock::{Clock, with_timeout};
use flin_groups::snapshot::ProgressTimeout;
use flin_storage::mutex::lock;
use tokio::sync::{Mutex as FairMutex, OwnedMutexGuard};

/// How long a request or reply waits for memory.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause after which a waiting reservation checks again for free memory. It doubles each time,
/// up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The maximum size of a small request or reply. The last 25% of the limit is reserved for small
/// ones, so that they are still served while other clients transfer large values.
const SMALL_BYTES: u64 = 64 << 10;

/// The total size of the replies to writes that a pipeline may always hold, even when memory is
/// exhausted.
const WRITE_REPLY_ALLOWANCE_BYTES: u64 = 1 << 20;

/// The minimum transfer rate. A client that sends or receives a large value more slowly is
/// eventually disconnected.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// Returns the timeout for a client that holds memory. The timeout is `stall` if the client
/// transfers nothing at all, and is extended as the client sends or receives data.
pub fn progress_timeout(stall: Duration) -> ProgressTimeout {
    ProgressTimeout::new(stall, BYTES_PER_SECOND_MIN)
}

/// The memory budget for this node's clients, and how much of it is in use.
#[derive(Debug, Default)]
pub struct ClientMemory {
    bytes_max: u64,
    reserved: AtomicU64,
    /// The share of `reserved` that connections hold even while they are idle.
    connections: AtomicU64,
    refusals: AtomicU64,
    slow_clients: AtomicU64,
    /// The turn of each [`Line`].
    turns: [Arc<FairMutex<()>>; 2],
    /// The line of the replies that are too large to exceed the limit.
    large_replies: FairMutex<()>,
    /// The memory that the first in that line is waiting for.
    claimed: AtomicU64,
}

/// A line of reservations that wait for memory. Replies have their own line, because a request that
/// has the turn can still need memory for its reply.
#[derive(Clone, Copy, Debug)]
pub enum Line {
    /// Requests that are being received, or are queued in a `MULTI` block.
    Requests,
    /// Requests that run again once there is memory for their replies.
    Replies,
}

/// The error for a request that was rejected, without being executed, because the memory limit was
/// reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node's memory for clients is in use ({bytes_max} bytes), try later")]
pub struct Exhausted {
    bytes_max: u64,
}

impl ClientMemory {
    /// Creates a budget of `bytes_max` with nothing reserved.
    pub fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(ClientMemory { bytes_max, ..ClientMemory::default() })
    }

    /// Returns an empty reservation that the caller can resize as needed.
    pub fn reservation(self: &Arc<Self>) -> MemoryReservation {
        self.reservation_above(0)
    }

    /// Returns an empty reservation that only counts against the limit once it exceeds
    /// `free_bytes`, the allowance that every connection gets.
    pub fn reservation_above(self: &Arc<Self>, free_bytes: u64) -> MemoryReservation {
        let memory = self.clone();
        MemoryReservation { memory, free_bytes, bytes: AtomicU64::new(0), turn: Mutex::default() }
    }

    /// Reserves optional memory that only serves to speed up a client. Returns `None` if requests
    /// and replies would then use more than 25% of the limit.
    pub fn reserve_spare(self: &Arc<Self>, bytes: u64) -> Option<MemoryReservation> {
        let reservation = self.reservation();
        reservation.resize(bytes);
        let in_use = self.reserved_bytes().saturating_sub(self.connections.load(Relaxed));
        (in_use <= self.bytes_max / 4).then_some(reservation)
    }

    /// Reserves memory for the reply to a request that can still be rolled back. Returns `None` for
    /// a small reply, which is always accepted. A failure counts as a refusal unless the request
    /// `will_wait` and run again.
    ///
    /// # Errors
    /// Returns [`Exhausted`] if the limit has already been exceeded.
    pub(crate) fn reserve_reply(
        self: &Arc<Self>,
        bytes: u64,
        will_wait: bool,
    ) -> Result<Option<MemoryReservation>, Exhausted> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        if self.is_exceeded() {
            self.refusals.fetch_add(u64::from(!will_wait), Relaxed);
            return Err(Exhausted { bytes_max: self.bytes_max });
        }

        let reservation = self.reservation();
        reservation.resize(bytes);
        Ok(Some(reservation))
    }

    fn is_exceeded(&self) -> bool {
        self.reserved_bytes() > self.bytes_max
    }

    /// Reserves memory for the lifetime of a connection. Returns `None` if connections would then
    /// use more than half of the limit. Requests in progress never prevent a client from
    /// connecting.
    pub fn reserve_connection(self: &Arc<Self>, bytes: u64) -> Option<ConnectionMemory> {
        let grown = |total: u64| Some(total + bytes).filter(|next| *next <= self.bytes_max / 2);
        self.connections.fetch_update(Relaxed, Relaxed, grown).ok()?;

        let reservation = self.reservation();
        reservation.resize(bytes);
        Some(ConnectionMemory(reservation))
    }

    /// Returns the limit in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns the number of bytes that are currently reserved.
    pub fn reserved_bytes(&self) -> u64 {
        self.reserved.load(Relaxed)
    }

    /// Returns the number of requests that were rejected because the limit was reached.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Returns the number of clients that were disconnected for stalling while they held memory.
    pub fn slow_clients(&self) -> u64 {
        self.slow_clients.load(Relaxed)
    }

    /// Records that a client was disconnected for stalling.
    pub fn record_slow_client(&self) {
        self.slow_clients.fetch_add(1, Relaxed);
    }
}

/// A large reply's claim, which ends on drop.
struct Claim<'a>(&'a AtomicU64);

impl<'a> Claim<'a> {
    /// Claims `bytes`, but at most half of the limit, so that callers that cannot wait keep 25%.
    fn new(memory: &'a ClientMemory, bytes: u64) -> Self {
        memory.claimed.store(bytes.min(memory.bytes_max / 2), Relaxed);
        Claim(&memory.claimed)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.store(0, Relaxed);
    }
}

/// The memory that a connection holds while it is open.
#[derive(Debug)]
pub struct ConnectionMemory(MemoryReservation);

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        self.0.memory.connections.fetch_sub(self.0.bytes(), Relaxed);
    }
}

/// The memory reserved for one request, reply or connection. It is released on drop.
#[derive(Debug)]
pub struct MemoryReservation {
    memory: Arc<ClientMemory>,
    free_bytes: u64,
    /// The number of bytes in use, whether or not they count against the limit.
    bytes: AtomicU64,
    /// The turn of a line, while the reservation has it.
    turn: Mutex<Option<OwnedMutexGuard<()>>>,
}

impl MemoryReservation {
    /// Returns the current size of the reservation.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns how much a reservation of `bytes` counts against the limit.
    fn charged_bytes(&self, bytes: u64) -> u64 {
        if bytes > self.free_bytes { bytes } else { 0 }
    }

    /// Resizes the reservation to `bytes` if the limit allows it.
    ///
    /// Shrinking always succeeds. Growing also succeeds if no other request or reply holds a
    /// reservation, because a request larger than the limit could otherwise never be served.
    ///
    /// # Errors
    /// Returns [`Exhausted`] if the limit would be exceeded. The reservation then keeps its size.
    pub fn try_resize(&self, bytes: u64) -> Result<(), Exhausted> {
        if self.resize_if_free(bytes) { Ok(()) } else { Err(self.record_rejection()) }
    }

    /// Works like [`MemoryReservation::try_resize`] for a caller that can wait instead of failing.
    pub fn resize_if_free(&self, bytes: u64) -> bool {
        self.resize_leaving(bytes, self.memory.claimed.load(Relaxed))
    }

    /// Resizes the reservation if the limit allows it. A large one leaves `claimed_bytes` free.
    fn resize_leaving(&self, bytes: u64, claimed_bytes: u64) -> bool {
        let ClientMemory { bytes_max, reserved, connections, .. } = &*self.memory;
        let before = self.charged_bytes(self.bytes());
        let after = self.charged_bytes(bytes);
        if after <= before {
            self.resize(bytes);
            return true;
        }

        // Large reservations must leave the last 25% of the limit to small ones.
        let left = if bytes <= SMALL_BYTES { 0 } else { bytes_max / 4 + claimed_bytes };
        let limit = bytes_max - left;
        let grown = |total: u64| {
            let next = total + (after - before);
            (next <= limit || total <= before + connections.load(Relaxed)).then_some(next)
        };

        let is_free = reserved.fetch_update(Relaxed, Relaxed, grown).is_ok();
        if is_free {
            self.bytes.store(bytes, Relaxed);
        }
        is_free
    }

    /// Adds `bytes` to the reservation as soon as they are free or it has the turn in `line`.
    ///
    /// # Errors
    /// Returns [`Exhausted`] if that takes longer than `limit`, or if the reservation is too large
    /// to wait.
    pub async fn grow_in_turn(
        &self,
        line: Line,
        bytes: u64,
        clock: &dyn Clock,
        limit: Duration,
    ) -> Result<(), Exhausted> {
        if self.bytes() > self.memory.bytes_max / 4 {
            return Err(self.record_rejection());
        }

        if matches!(line, Line::Replies) && bytes > self.memory.bytes_max / 4 {
            let grown = with_timeout(clock, limit, self.grow_with_claim(bytes, clock)).await;
            return grown.ok_or_else(|| self.record_rejection());
        }

        let deadline_ms = clock.monotonic_ms() + limit.as_millis() as u64;
        let mut next_turn = pin!(self.memory.turns[line as usize].clone().lock_owned());
        let mut turn = None;
        let mut pause = PAUSE_MIN;

        // A reservation that fits passes on a new turn immediately.
        while !self.resize_if_free(self.bytes() + bytes) {
            if turn.is_none() && clock.monotonic_ms() >= deadline_ms {
                return Err(self.record_rejection());
            }
            if self.keep_turn(turn.take()) {
                self.resize(self.bytes() + bytes);
                break;
            }

            turn = with_timeout(clock, pause, next_turn.as_mut()).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
        Ok(())
    }

    /// Adds `bytes` to the reservation as soon as they are free, and claims them until then.
    async fn grow_with_claim(&self, bytes: u64, clock: &dyn Clock) {
        let _first = self.memory.large_replies.lock().await;
        let _claim = Claim::new(&self.memory, bytes);
        while !self.resize_leaving(self.bytes() + bytes, 0) {
            clock.sleep(PAUSE_MAX).await;
        }
    }

    /// Returns whether the reservation has a turn, for which others may be waiting.
    pub fn has_turn(&self) -> bool {
        self.bytes() > self.free_bytes && lock(&self.turn).is_some()
    }

    /// Stores a `new` turn, and returns whether the reservation has a turn.
    fn keep_turn(&self, new: Option<OwnedMutexGuard<()>>) -> bool {
        let mut turn = lock(&self.turn);
        if new.is_some() {
            *turn = new;
        }
        turn.is_some()
    }

    /// Returns whether the client may run more requests without reserving memory first. The reply
    /// to a write cannot be rejected once the write has run, so a pipeline has to wait when it
    /// holds a lot of reply data and the client memory is exhausted.
    pub(crate) fn allows_more_requests(&self) -> bool {
        self.bytes() <= WRITE_REPLY_ALLOWANCE_BYTES || !self.memory.is_exceeded()
    }

    fn record_rejection(&self) -> Exhausted {
        self.memory.refusals.fetch_add(1, Relaxed);
        Exhausted { bytes_max: self.memory.bytes_max }
    }

    /// Resizes the reservation to `bytes` regardless of the limit. Use this for memory that is
    /// already allocated.
    pub fn resize(&self, bytes: u64) {
        let before = self.charged_bytes(self.bytes.swap(bytes, Relaxed));
        let after = self.charged_bytes(bytes);
        if after != before {
            // When the reservation shrinks, the difference wraps around, so adding it subtracts the
            // right amount.
            self.memory.reserved.fetch_add(after.wrapping_sub(before), Relaxed);
        }
        if after == 0 && before > 0 {
            *lock(&self.turn) = None;
        }
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
