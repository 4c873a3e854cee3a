//! Limits the memory that requests and replies of clients take on a node.
//!
//! Every port reserves from one [`ClientMemory`], whose limit is a part of the setting
//! `memory_bytes`. A request is counted until it is answered, a reply until the client has received
//! it. What does not fit is refused before it is executed, so that a client can safely retry. A
//! client that makes the node wait while it holds memory is disconnected after a while
//! ([`progress_timeout`]): otherwise a few stalled clients would use up the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use flin_groups::snapshot::ProgressTimeout;

/// Requests and replies of at most this many bytes are small. The last quarter of the limit is kept
/// for them: small requests are served while other clients move large values.
const SMALL_BYTES: u64 = 64 << 10;

/// A pipeline may hold so many bytes of replies to writes however short memory is.
const REPLIES_BYTES_MIN: u64 = 1 << 20;

/// A client that sends or receives a large value more slowly than this is disconnected in time.
const LEAST_BYTES_PER_SECOND: u64 = 64 << 10;

/// How long a client may hold memory without making progress: for `stall` when nothing moves at
/// all, longer the more it sends or receives.
pub fn progress_timeout(stall: Duration) -> ProgressTimeout {
    ProgressTimeout::new(stall, LEAST_BYTES_PER_SECOND)
}

/// The memory that clients of this node may use, and how much of it they do.
#[derive(Debug, Default)]
pub struct ClientMemory {
    bytes_max: u64,
    reserved: AtomicU64,
    /// The part of `reserved` that connections hold also while they are idle.
    connections: AtomicU64,
    refusals: AtomicU64,
    slow_clients: AtomicU64,
}

/// A request was refused because the limit is reached; it was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node's memory for clients is in use ({bytes_max} bytes), try later")]
pub struct Exhausted {
    bytes_max: u64,
}

impl ClientMemory {
    /// A limit of `bytes_max` with nothing reserved.
    pub fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(ClientMemory { bytes_max, ..ClientMemory::default() })
    }

    /// An empty reservation, to be resized as needed.
    pub fn reservation(self: &Arc<Self>) -> MemoryReservation {
        self.reservation_above(0)
    }

    /// An empty reservation that counts only once it is larger than `free_bytes`, which every
    /// connection may use.
    pub fn reservation_above(self: &Arc<Self>, free_bytes: u64) -> MemoryReservation {
        MemoryReservation { memory: self.clone(), free_bytes, bytes: AtomicU64::new(0) }
    }

    /// Reserves memory that only makes a client faster; `None` if requests and replies would have
    /// more than a quarter of the limit.
    pub fn reserve_spare(self: &Arc<Self>, bytes: u64) -> Option<MemoryReservation> {
        let reservation = self.reservation();
        reservation.resize(bytes);
        let in_use = self.reserved_bytes().saturating_sub(self.connections.load(Relaxed));
        (in_use <= self.bytes_max / 4).then_some(reservation)
    }

    /// Reserves memory for the lifetime of a connection; `None` if connections would have more than
    /// half of the limit. Requests in progress keep nobody from connecting.
    pub fn reserve_connection(self: &Arc<Self>, bytes: u64) -> Option<ConnectionMemory> {
        let grown = |all: u64| Some(all + bytes).filter(|next| *next <= self.bytes_max / 2);
        self.connections.fetch_update(Relaxed, Relaxed, grown).ok()?;
        let reservation = self.reservation();
        reservation.resize(bytes);
        Some(ConnectionMemory(reservation))
    }

    /// The limit.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// How much is reserved now.
    pub fn reserved_bytes(&self) -> u64 {
        self.reserved.load(Relaxed)
    }

    /// How many requests were refused because the limit was reached.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// How many clients were disconnected because they made no progress while they held memory.
    pub fn slow_clients(&self) -> u64 {
        self.slow_clients.load(Relaxed)
    }

    /// Counts a client that is disconnected for making no progress.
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

/// The memory of one request, reply or connection; released when dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    memory: Arc<ClientMemory>,
    free_bytes: u64,
    /// What is in use, whether or not it counts against the limit.
    bytes: AtomicU64,
}

impl MemoryReservation {
    /// Its present size.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Whether any of it counts against the limit.
    pub fn is_open(&self) -> bool {
        self.counted(self.bytes()) > 0
    }

    fn counted(&self, bytes: u64) -> u64 {
        if bytes > self.free_bytes { bytes } else { 0 }
    }

    /// Resizes it to `bytes`, if the limit allows. Shrinking always succeeds, and so does growing
    /// the only reservation there is: a request larger than the limit would otherwise be refused
    /// for ever.
    ///
    /// # Errors
    /// [`Exhausted`], and the reservation keeps its size.
    pub fn try_resize(&self, bytes: u64) -> Result<(), Exhausted> {
        let ClientMemory { bytes_max, reserved, connections, .. } = &*self.memory;
        let before = self.counted(self.bytes());
        let after = self.counted(bytes);
        if after <= before {
            self.resize(bytes);
            return Ok(());
        }
        let limit = if bytes <= SMALL_BYTES { *bytes_max } else { bytes_max - bytes_max / 4 };
        let grown = |all: u64| {
            let next = all + (after - before);
            (next <= limit || all <= before + connections.load(Relaxed)).then_some(next)
        };
        reserved.fetch_update(Relaxed, Relaxed, grown).map_err(|_| self.refuse())?;
        self.bytes.store(bytes, Relaxed);
        Ok(())
    }

    /// Whether its client may cause further replies. Those of writes cannot be refused once they
    /// exist, so a pipeline stops when it holds many and all memory for clients is in use.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub fn check_room(&self) -> Result<(), Exhausted> {
        let is_full = || self.memory.reserved_bytes() > self.memory.bytes_max;
        if self.bytes() > REPLIES_BYTES_MIN && is_full() { Err(self.refuse()) } else { Ok(()) }
    }

    fn refuse(&self) -> Exhausted {
        self.memory.refusals.fetch_add(1, Relaxed);
        Exhausted { bytes_max: self.memory.bytes_max }
    }

    /// Resizes it to `bytes` that are in use already, whatever the limit.
    pub fn resize(&self, bytes: u64) {
        let before = self.counted(self.bytes.swap(bytes, Relaxed));
        let after = self.counted(bytes);
        if after != before {
            // The sum wraps around when the reservation shrinks, and comes out right.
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
    fn reservation_is_refused_until_enough_is_released() {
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
    fn small_requests_fit_beside_large_ones() {
        let memory = ClientMemory::new(MIB);
        let large = memory.reservation();
        large.try_resize(MIB - MIB / 4).unwrap();
        assert!(memory.reservation().try_resize(SMALL_BYTES + 1).is_err());
        let small: Vec<MemoryReservation> = (0..4).map(|_| memory.reservation()).collect();
        small.iter().for_each(|reservation| reservation.try_resize(SMALL_BYTES).unwrap());
        assert!(memory.reservation().try_resize(1).is_err());
    }

    #[test]
    fn only_reservation_may_exceed_the_limit() {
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
    fn connections_get_half_of_the_limit_and_do_not_keep_out_a_large_request() {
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
