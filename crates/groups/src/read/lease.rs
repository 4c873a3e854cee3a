//! Leader leases: linearizable reads without a network round trip.
//!
//! A read is linearizable if it sees every write that was acknowledged before it began. A leader
//! cannot simply answer from its own state: another one may have been elected, and have
//! acknowledged writes that the old leader has not heard of. The safe way is a read index: ask a
//! majority whether this is still the leader. That costs a round trip for every read.
//!
//! A lease avoids it (Ongaro's thesis, 6.4.1). Followers that have heard a leader elect no other
//! before an election timeout has passed ([`Replica::may_lease`]). So if a majority answers a read
//! index request, there is no other leader until an election timeout after the request was *sent*.
//! Until then the leader answers reads from its own state.
//!
//! What that rests on:
//! - **The lease counts from before the request left**, not from when the answers came: a
//!   follower's timeout may have begun at any time in between.
//! - **It is shorter than the election timeout**, by a tick, because a follower may tick right
//!   after it has heard the leader, and by a quarter, because clocks do not run at the same speed
//!   ([`length_us`]). Nodes report what their timeouts allow, and the shortest counts.
//! - **It counts on [`Clock::boot_us`]**, which goes on while the machine is suspended.
//! - **It is revoked** when this node stops leading, begins to transfer the leadership, or applies
//!   a change of the voters.
//! - Readers look at the clock first and at the engine then. What they found is discarded if the
//!   lease was revoked meanwhile.
//!
//! Leases are renewed only while somebody reads (ADR-0017).
//!
//! [`Replica::may_lease`]: flin_replica::Replica::may_lease

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use flin_mutant::{Bug, is_active};

use crate::dependencies::Timing;
use crate::read::freshness::Freshness;

/// How long a lease lasts, from when the read index was requested.
pub(crate) fn length_us(timing: Timing) -> u64 {
    let tick_us = u64::try_from(timing.tick.as_micros()).unwrap_or(u64::MAX);
    tick_us.saturating_mul(u64::from(timing.election_ticks.saturating_sub(1))) / 4 * 3
}

/// What threads other than the worker's may read of one group, and until when.
#[derive(Default)]
pub(crate) struct Lease {
    /// When the lease ends, by [`Clock::boot_us`]; 0 if this node has none.
    until_us: AtomicU64,
    /// How often the lease was revoked. A reader that finds another number afterwards discards what
    /// it read.
    revocations: AtomicU64,
    /// Whether somebody has read since the worker last looked.
    is_used: AtomicBool,
    /// How stale the replica is while it follows.
    pub(crate) freshness: Freshness,
}

impl Lease {
    /// Extends the lease until `until_us`; never shortens it.
    pub(crate) fn grant(&self, until_us: u64) {
        self.until_us.fetch_max(until_us, Ordering::Release);
    }

    /// Ends the lease now, also for reads that have begun.
    pub(crate) fn revoke(&self) {
        self.until_us.store(0, Ordering::Release);
        self.revocations.fetch_add(1, Ordering::AcqRel);
    }

    /// Allows no reads at all, because the replica's state is about to be replaced or deleted.
    pub(crate) fn invalidate(&self) {
        self.freshness.reset();
        self.revoke();
    }

    /// How often it was revoked.
    pub(super) fn revocations(&self) -> u64 {
        self.revocations.load(Ordering::Acquire)
    }

    pub(crate) fn mark_used(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Whether somebody has read since the last call, and the lease ends within `margin_us`.
    pub(crate) fn needs_renewal(&self, now_us: u64, margin_us: u64) -> bool {
        let is_ending = self.until_us.load(Ordering::Acquire) <= now_us.saturating_add(margin_us);
        is_ending && self.is_used.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn is_valid(&self, now_us: u64) -> bool {
        let until_us = self.until_us.load(Ordering::Acquire);
        now_us < until_us || (is_active(Bug::ServeExpiredLease) && until_us > 0)
    }
}
