//! Leader leases: linearizable reads without a network round trip.
//!
//! A read is linearizable if it sees every write that was acknowledged before it began. A leader
//! cannot blindly answer from its own state, because another leader may have been elected and may
//! have acknowledged writes that the old leader has not seen. The safe approach is a read index
//! request, which asks a majority to confirm the leadership, but that costs a round trip for every
//! read.
//!
//! A lease avoids the round trip (Ongaro's thesis, 6.4.1). Followers that have heard from a leader
//! do not elect another one until an election timeout has passed ([`Replica::may_lease`]). If a
//! majority responds to a read index request, there can therefore be no other leader until one
//! election timeout after the request was *sent*. Until then, the leader answers reads from its own
//! state.
//!
//! This is safe because of the following rules:
//! - **The lease starts before the request is sent**, not when the responses arrive, because a
//!   follower's timeout may have started at any point in between.
//! - **The lease is shorter than the election timeout** ([`length_us`]). One tick is subtracted
//!   because a follower may tick right after hearing from the leader, and another 25% because
//!   clocks run at different speeds. Each node reports the lease length that its timeout allows,
//!   and the shortest one applies.
//! - **The lease is measured with [`Clock::boot_us`]**, which keeps running while the host is
//!   suspended.
//! - **The lease is revoked** when this node stops leading, starts a leadership transfer, or
//!   applies a change to the set of voters.
//! - Readers check the clock before they read the engine, and discard the result if the lease was
//!   revoked in the meantime.
//!
//! Leases are renewed only while there are reads (docs/internals/replication.md).
//!
//! [`Replica::may_lease`]: flin_replica::Replica::may_lease

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use flin_storage::mutant::{Bug, is_active};

use crate::dependencies::Timing;
use crate::read::freshness::Freshness;

/// Returns the length of a lease, measured from the time when the read index was requested.
pub(crate) fn length_us(timing: Timing) -> u64 {
    let tick_us = u64::try_from(timing.tick.as_micros()).unwrap_or(u64::MAX);
    tick_us.saturating_mul(u64::from(timing.election_ticks.saturating_sub(1))) / 4 * 3
}

/// Tells threads other than the worker whether they may read a group's state, and until when.
#[derive(Default)]
pub(crate) struct Lease {
    /// The time at which the lease expires according to [`Clock::boot_us`], or 0 if this node holds
    /// no lease.
    until_us: AtomicU64,
    /// The number of times the lease has been revoked. A reader discards its result if this count
    /// changed during the read.
    revocations: AtomicU64,
    /// Whether there has been a read since the worker last checked.
    is_used: AtomicBool,
    /// The staleness of the replica while it is a follower.
    pub(crate) freshness: Freshness,
}

impl Lease {
    /// Extends the lease to `until_us`. The lease is never shortened.
    pub(crate) fn grant(&self, until_us: u64) {
        self.until_us.fetch_max(until_us, Ordering::Release);
    }

    /// Ends the lease immediately, even for reads that are already running.
    pub(crate) fn revoke(&self) {
        self.until_us.store(0, Ordering::Release);
        self.revocations.fetch_add(1, Ordering::AcqRel);
    }

    /// Disallows all reads, because the replica's state is about to be replaced or deleted.
    pub(crate) fn invalidate(&self) {
        self.freshness.reset();
        self.revoke();
    }

    /// Returns the number of times the lease has been revoked.
    pub(super) fn revocations(&self) -> u64 {
        self.revocations.load(Ordering::Acquire)
    }

    pub(crate) fn mark_used(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the lease expires within `margin_us` and there has been a read since the
    /// last call.
    pub(crate) fn needs_renewal(&self, now_us: u64, margin_us: u64) -> bool {
        let is_ending = self.until_us.load(Ordering::Acquire) <= now_us.saturating_add(margin_us);
        is_ending && self.is_used.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn is_valid(&self, now_us: u64) -> bool {
        let until_us = self.until_us.load(Ordering::Acquire);
        now_us < until_us || (is_active(Bug::ServeExpiredLease) && until_us > 0)
    }
}
