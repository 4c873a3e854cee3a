//! Limits the memory that client requests and replies use on a node.
//!
//! All ports reserve memory from one [`ClientMemory`], whose limit is a share of the `memory_bytes`
//! setting. A request counts against the limit until it is answered, and a reply counts until the
//! client has received it. A request that does not fit is rejected before it runs, so the client
//! can safely retry it. A client that stalls while it holds memory is eventually disconnected
//! ([`progress_timeout`]), because a few stalled clients could otherwise exhaust the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use flin_groups::snapshot::ProgressTimeout;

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
        MemoryReservation { memory: self.clone(), free_bytes, bytes: AtomicU64::new(0) }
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
    /// a small reply, which is always accepted.
    ///
    /// # Errors
    /// Returns [`Exhausted`] if the limit has already been exceeded.
    pub(crate) fn reserve_reply(
        self: &Arc<Self>,
        bytes: u64,
    ) -> Result<Option<MemoryReservation>, Exhausted> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }

        let reservation = self.reservation();
        if self.reserved_bytes() > self.bytes_max {
            return Err(reservation.record_rejection());
        }
        reservation.resize(bytes);
        Ok(Some(reservation))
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
}

impl MemoryReservation {
    /// Returns the current size of the reservation.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns whether the reservation currently counts against the limit.
    pub fn is_open(&self) -> bool {
        self.charged_bytes(self.bytes()) > 0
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
        let ClientMemory { bytes_max, reserved, connections, .. } = &*self.memory;
        let before = self.charged_bytes(self.bytes());
        let after = self.charged_bytes(bytes);
        if after <= before {
            self.resize(bytes);
            return Ok(());
        }

        // Large reservations must leave the last 25% of the limit to small ones.
        let limit = if bytes <= SMALL_BYTES { *bytes_max } else { bytes_max - bytes_max / 4 };
        let grown = |total: u64| {
            let next = total + (after - before);
            (next <= limit || total <= before + connections.load(Relaxed)).then_some(next)
        };

        reserved.fetch_update(Relaxed, Relaxed, grown).map_err(|_| self.record_rejection())?;
        self.bytes.store(bytes, Relaxed);
        Ok(())
    }

    /// Checks whether the client may run more requests. The reply to a write cannot be rejected
    /// once the write has run, so a pipeline has to stop when it holds a lot of reply data and the
    /// client memory is exhausted.
    ///
    /// # Errors
    /// Returns [`Exhausted`] if the pipeline has to stop.
    pub fn check_memory_available(&self) -> Result<(), Exhausted> {
        let is_full = || self.memory.reserved_bytes() > self.memory.bytes_max;
        if self.bytes() > WRITE_REPLY_ALLOWANCE_BYTES && is_full() {
            Err(self.record_rejection())
        } else {
            Ok(())
        }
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
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn reservation_is_rejected_until_enough_is_released() {
        let memory = ClientMemory::new(16 * MIB);
        let first = memory.reservation();
        let second = memory.reservation();
        first.try_resize(8 * MIB).unwrap();
        let refused = second.try_resize(8 * MIB).unwrap_err();
        assert!(refused.to_string().ends_with("try later"), "{refused}");
        assert_eq!((second.bytes(), memory.reserved_bytes(), memory.refusals()), (0, 8 * MIB, 1));
        first.try_resize(4 * MIB).unwrap();
        second.try_resize(8 * MIB).unwrap();
        drop(first);
        assert_eq!(memory.reserved_bytes(), 8 * MIB);
    }

    #[test]
    fn small_requests_fit_alongside_large_ones() {
        let memory = ClientMemory::new(MIB);
        let large = memory.reservation();
        large.try_resize(MIB - MIB / 4).unwrap();
        assert!(memory.reservation().try_resize(SMALL_BYTES + 1).is_err());
        let small: Vec<MemoryReservation> = (0..4).map(|_| memory.reservation()).collect();
        small.iter().for_each(|reservation| reservation.try_resize(SMALL_BYTES).unwrap());
        assert!(memory.reservation().try_resize(1).is_err());
    }

    #[test]
    fn sole_reservation_may_exceed_the_limit() {
        let memory = ClientMemory::new(MIB);
        let reservation = memory.reservation();
        reservation.try_resize(2 * MIB).unwrap();
        assert!(memory.reservation().try_resize(1).is_err());
        reservation.try_resize(3 * MIB).unwrap();
        drop(reservation);
        assert_eq!(memory.reserved_bytes(), 0);
    }

    #[test]
    fn free_bytes_do_not_count_against_the_limit() {
        let memory = ClientMemory::new(MIB);
        let reservation = memory.reservation_above(100);
        reservation.try_resize(100).unwrap();
        assert_eq!((memory.reserved_bytes(), reservation.is_open()), (0, false));
        reservation.try_resize(101).unwrap();
        assert_eq!((memory.reserved_bytes(), reservation.is_open()), (101, true));
        reservation.try_resize(1).unwrap();
        assert_eq!(memory.reserved_bytes(), 0);
    }

    #[test]
    fn connections_get_half_of_the_limit_and_do_not_block_a_large_request() {
        let memory = ClientMemory::new(16 * MIB);
        let connections = memory.reserve_connection(8 * MIB).unwrap();
        assert!(memory.reserve_connection(1).is_none());
        let request = memory.reservation();
        request.try_resize(20 * MIB).unwrap();
        assert_eq!(memory.reserved_bytes(), 28 * MIB);
        drop(connections);
        assert!(memory.reserve_connection(1).is_some());
    }
}
