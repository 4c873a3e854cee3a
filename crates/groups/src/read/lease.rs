//! Leader leases: linearizable reads without a network round trip.
//!
//! A read is linearizable if it sees every write that was acknowledged before it began. A leader cannot simply
//! answer from its own state: another one may have been elected, and have acknowledged writes that the old
//! leader has not heard of. The safe way is a read index: ask a majority whether this is still the leader. That
//! costs a round trip for every read.
//!
//! A lease avoids it (Ongaro's thesis, 6.4.1). Followers that have heard a leader elect no other before an
//! election timeout has passed ([`Replica::may_lease`]). So if a majority answers a read index request, there
//! is no other leader until an election timeout after the request was *sent*. Until then the leader answers
//! reads from its own state.
//!
//! What that rests on:
//! - **The lease counts from before the request left**, not from when the answers came: a follower's timeout
//!   may have begun at any time in between.
//! - **It is shorter than the election timeout**, by a tick, because a follower may tick right after it has
//!   heard the leader, and by a quarter, because clocks do not run at the same speed ([`length_us`]). Nodes report
//!   what their timeouts allow, and the shortest counts.
//! - **It counts on [`Clock::boot_us`]**, which goes on while the machine is suspended.
//! - **It is revoked** when this node stops leading, begins to transfer the leadership, or applies a change of
//!   the voters.
//! - Readers look at the clock first and at the engine then. What they found is discarded if the lease was
//!   revoked meanwhile.
//!
//! Leases are renewed only while somebody reads (ADR-0017).
//!
//! [`Replica::may_lease`]: flin_replica::Replica::may_lease

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};

use flin_data::keys::GroupState;
use flin_data::operation::{Read, Reply};
use flin_data::slot::PARTITIONS_MAX;
use flin_data::transaction::TransactionTable;
use flin_mutant::{Bug, is_active};
use flin_storage::ids::{GroupId, Timestamp};

use crate::clock::Clock;
use crate::dependencies::Timing;
use crate::raft::traffic::Traffic;
use crate::read::freshness::Freshness;
use crate::read::local::LocalReader;
use crate::routing::requests::RequestError;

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
    /// How often the lease was revoked. A reader that finds another number afterwards discards what it read.
    revocations: AtomicU64,
    /// The time of the group's last command, see [`GroupState::last_time`].
    last_time: AtomicU64,
    /// Whether transactions have locked keys. Readers then need the whole record of the group.
    has_locks: AtomicBool,
    /// Whether the table of transactions has entries.
    has_transactions: AtomicBool,
    /// Whether somebody has read since the worker last looked.
    is_used: AtomicBool,
    /// How stale the replica is while it follows.
    pub(crate) freshness: Freshness,
    /// What the replica serves while it leads.
    pub(crate) traffic: Traffic,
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

    /// Tells readers of a state, before anybody gets a reply that rests on it.
    pub(crate) fn publish(&self, state: &GroupState) {
        self.last_time.store(state.last_time.0, Ordering::Release);
        self.has_locks.store(state.transactions.has_locks(), Ordering::Release);
        self.has_transactions.store(!state.transactions.entries.is_empty(), Ordering::Release);
    }

    /// Tells readers of a state that the engine is about to get. Locks that it releases still count.
    pub(crate) fn announce(&self, state: &GroupState) {
        self.last_time.store(state.last_time.0, Ordering::Release);
        if state.transactions.has_locks() && !self.has_locks.swap(true, Ordering::AcqRel) {
            // A reader that saw no locks could miss this transaction, and find a write that follows it.
            self.revocations.fetch_add(1, Ordering::AcqRel);
        }
    }

    fn mark_used(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Whether somebody has read since the last call, and the lease ends within `margin_us`.
    pub(crate) fn needs_renewal(&self, now_us: u64, margin_us: u64) -> bool {
        let is_ending = self.until_us.load(Ordering::Acquire) <= now_us.saturating_add(margin_us);
        is_ending && self.is_used.swap(false, Ordering::AcqRel)
    }

    fn is_valid(&self, now_us: u64) -> bool {
        let until_us = self.until_us.load(Ordering::Acquire);
        now_us < until_us || (is_active(Bug::ServeExpiredLease) && until_us > 0)
    }
}

/// The leases of all groups, and the reads under them.
pub(crate) struct Leases {
    leases: Vec<Arc<Lease>>,
    /// Set when the groups are opened.
    reader: OnceLock<LocalReader>,
}

impl Leases {
    /// No leases, and no engine to read from yet.
    pub(crate) fn new() -> Self {
        let groups = 0..=PARTITIONS_MAX;
        Leases { leases: groups.map(|_| Arc::default()).collect(), reader: OnceLock::new() }
    }

    /// Sets what to read from.
    pub(crate) fn set_reader(&self, reader: LocalReader) {
        // A node opens its groups once.
        let _ = self.reader.set(reader);
    }

    /// The node's clock, once the groups are open.
    pub(crate) fn clock(&self) -> Option<Arc<dyn Clock>> {
        self.reader.get().map(|reader| reader.clock.clone())
    }

    /// The lease of `group`.
    pub(crate) fn of(&self, group: GroupId) -> &Arc<Lease> {
        &self.leases[usize::from(group.0)]
    }

    /// Whether this node has the lease of `group` now. Asking counts as a read, so the lease is renewed.
    pub(crate) fn is_held(&self, group: GroupId) -> bool {
        let lease = self.of(group);
        lease.mark_used();
        self.reader.get().is_some_and(|reader| lease.is_valid(reader.clock.boot_us()))
    }

    /// The transactions in this node's replica of `group`; `None` if it has none.
    pub(crate) fn transactions(&self, group: GroupId) -> Option<TransactionTable> {
        let reader = self
            .reader
            .get()
            .filter(|_| self.of(group).has_transactions.load(Ordering::Acquire))?;
        Some(GroupState::load(&*reader.engine, group).ok()??.transactions)
    }

    /// Ends all leases and all reads from followers: the worker is gone, and with it whoever could revoke them.
    pub(crate) fn invalidate_all(&self) {
        self.leases.iter().for_each(|lease| lease.invalidate());
    }

    /// Answers reads of keys if this node has the group's lease. Blocks at most for a disk.
    pub(crate) fn read(
        &self,
        group: GroupId,
        reads: &[Read],
    ) -> Option<Result<Vec<Reply>, RequestError>> {
        let lease = self.leases.get(usize::from(group.0))?;
        lease.mark_used();
        self.read_while(group, Lease::is_valid, |reader, state| reader.read(group, state, reads))
            .inspect(|_| lease.traffic.count_reads(reads))
    }

    /// Answers a read of one key if this node has the group's lease and the record in memory. Never blocks.
    pub(crate) fn read_now(&self, group: GroupId, read: &Read) -> Option<Reply> {
        let lease = self.leases.get(usize::from(group.0))?;
        lease.mark_used();
        self.read_while(group, Lease::is_valid, |reader, state| {
            reader.read_from_memory(group, state?, read)
        })
        .inspect(|_| lease.traffic.count_reads(std::slice::from_ref(read)))
    }

    /// As [`Leases::read`], but from a follower that is not too stale.
    pub(crate) fn read_replica(
        &self,
        group: GroupId,
        reads: &[Read],
    ) -> Option<Result<Vec<Reply>, RequestError>> {
        self.leases.get(usize::from(group.0))?.freshness.mark_used();
        let is_fresh = |lease: &Lease, now_us| lease.freshness.is_fresh(now_us);
        self.read_while(group, is_fresh, |reader, state| reader.read(group, state, reads))
    }

    /// Reads from a group's state if `is_allowed` now, and discards the result if that was revoked while reading.
    fn read_while<T>(
        &self,
        group: GroupId,
        is_allowed: impl Fn(&Lease, u64) -> bool,
        read: impl FnOnce(&LocalReader, Option<&GroupState>) -> Option<T>,
    ) -> Option<T> {
        let lease = self.leases.get(usize::from(group.0))?;
        let reader = self.reader.get()?;
        let revocations = lease.revocations.load(Ordering::Acquire);
        if !is_allowed(lease, reader.clock.boot_us()) {
            return None;
        }
        let last_time = Timestamp(lease.last_time.load(Ordering::Acquire));
        // Without locks, reads of keys use nothing else of the group's state.
        let state = GroupState { last_time, ..GroupState::blank() };
        let found = read(reader, Some(&state).filter(|_| !lease.has_locks.load(Ordering::Acquire)));
        // If the replica was removed meanwhile, a part of the records may have been missing.
        fence(Ordering::Acquire);
        found.filter(|_| lease.revocations.load(Ordering::Relaxed) == revocations)
    }
}
