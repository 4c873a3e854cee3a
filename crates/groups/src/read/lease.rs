//! Leader leases: linearizable reads without a network round trip, at the price of trusting clocks.
//!
//! By default, a majority [confirms](super::confirmation) the leader for each batch of reads. With
//! `lease_reads`, a lease avoids that round trip (Ongaro's thesis, 6.4.1). Followers that have
//! heard from a leader do not elect another one until an election timeout has passed
//! ([`Replica::may_lease`]). If a majority responds to a read index request, there can therefore be
//! no other leader until one election timeout after the request was *sent*. Until then, the leader
//! answers reads from its own state.
//!
//! Unless a clock stands still or jumps, this is safe because of the following rules:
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
//! Leases are renewed only while there are reads (docs/internals/replication.md). A group's only
//! voter needs no clock to know that it leads, so it always holds a lease that never expires.
//!
//! [`Replica::may_lease`]: flin_replica::Replica::may_lease

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use flin_storage::ids::{NodeId, ReplicaId, Term};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

use crate::dependencies::Timing;
use crate::read::confirmation::Rounds;
use crate::read::freshness::Freshness;
use crate::read::standing::Standing;

/// Returns the length of a lease, measured from the time when the read index was requested.
pub(crate) fn length_us(timing: Timing) -> u64 {
    let tick_us = u64::try_from(timing.tick.as_micros()).unwrap_or(u64::MAX);
    tick_us.saturating_mul(u64::from(timing.election_ticks.saturating_sub(1))) / 4 * 3
}

/// Tells threads other than the worker whether they may read a group's state, and until when.
#[derive(Default)]
pub(crate) struct Lease {
    id: LeaseId,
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
    /// The replica's term and leadership, or `None` while it takes no part in its group.
    standing: Mutex<Option<Standing>>,
    pub(super) rounds: Rounds,
}

/// Distinguishes a replica's lease from the leases of the group's earlier replicas on this node.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LeaseId(u64);

impl Default for LeaseId {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        LeaseId(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A token that changes whenever a replica gains or loses leadership.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Role {
    lease: LeaseId,
    revocations: u64,
}

impl Role {
    pub(super) fn of(lease: &Lease) -> Self {
        Role { lease: lease.id, revocations: lease.revocations() }
    }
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
        *lock(&self.standing) = None;
        self.revoke();
    }

    /// Publishes the replica's standing. If that changes a leader's standing, the reads that relied
    /// on it lose their access.
    pub(crate) fn publish(&self, standing: Standing) {
        let mut published = lock(&self.standing);
        if let Some(old) = &*published {
            assert!(old.term <= standing.term, "a replica's term must never decrease");
            if old.other_voters.is_some() && *old != standing {
                self.revoke();
            }
        }

        if standing.other_voters.as_ref().is_some_and(|others| others.is_empty()) {
            self.grant(u64::MAX);
        }
        *published = Some(standing);
    }

    /// Returns whether publishing a standing with this `term` and these `other_voters` would change
    /// nothing.
    pub(crate) fn has_standing(
        &self,
        term: Term,
        other_voters: Option<impl Iterator<Item = (ReplicaId, NodeId)>>,
    ) -> bool {
        let published = lock(&self.standing);
        let Some(standing) = published.as_ref().filter(|standing| standing.term == term) else {
            return false;
        };

        match (&standing.other_voters, other_voters) {
            // A sole voter has to renew its lease after a revocation.
            (Some(known), Some(_)) if known.is_empty() => false,
            (Some(known), Some(others)) => known.iter().map(|(id, node)| (*id, *node)).eq(others),
            (known, others) => known.is_none() && others.is_none(),
        }
    }

    /// Returns the published standing, and the role that the replica has with it.
    pub(crate) fn standing(&self) -> Option<(Standing, Role)> {
        let published = lock(&self.standing);
        Some((published.clone()?, Role::of(self)))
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
