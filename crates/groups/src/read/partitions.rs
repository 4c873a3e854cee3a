//! The partitions of a node as all its threads see them: which replica serves each, and reads under
//! that replica's lease.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use flin_data::keys::PartitionState;
use flin_data::operation::Reply;
use flin_data::transaction::TransactionTable;
use flin_proto::peer::PositionsQuestion;
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId, Timestamp};
use flin_storage::mutex::lock;

use crate::clock::Clock;
use crate::raft::traffic::Traffic;
use crate::read::lease::Lease;
use crate::read::local::LocalReader;
use crate::read::position::Position;
use crate::routing::requests::RequestError;

/// All partitions that a cluster can have.
pub(crate) struct Partitions {
    partitions: Vec<LocalPartition>,
    /// Set when the groups are opened.
    reader: OnceLock<LocalReader>,
}

/// What threads other than its executor know of one partition.
#[derive(Default)]
pub(crate) struct LocalPartition {
    /// The replica that serves it here. A read holds the lock, so none is running once the
    /// partition is released.
    replica: RwLock<Option<(GroupId, Arc<Lease>)>>,
    /// How far the engine is; `None` while that changes.
    position: Mutex<Option<Position>>,
    /// See [`PartitionState::last_time`].
    last_time: AtomicU64,
    /// Whether transactions have locked keys. Readers then need the whole record of the partition.
    has_locks: AtomicBool,
    /// How often running reads have become invalid: `has_locks` has become true, or `last_time` has
    /// gone back.
    invalidations: AtomicU64,
    /// Whether the table of transactions has entries.
    has_transactions: AtomicBool,
    /// What is served while this node leads.
    pub(crate) traffic: Traffic,
}

impl LocalPartition {
    /// Lets the replica of `group` serve the partition, which the engine has in this `state`.
    pub(crate) fn serve(&self, group: GroupId, lease: &Arc<Lease>, state: &PartitionState) {
        self.publish(state);
        *self.replica.write().unwrap_or_else(PoisonError::into_inner) =
            Some((group, lease.clone()));
    }

    /// Ends that.
    pub(crate) fn release(&self) {
        *self.replica.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Tells readers of a state, before a reply that rests on it leaves.
    pub(crate) fn publish(&self, state: &PartitionState) {
        self.last_time.store(state.last_time.0, Ordering::Release);
        self.has_locks.store(holds_readers(state), Ordering::Release);
        self.has_transactions.store(!state.transactions.entries.is_empty(), Ordering::Release);
        *lock(&self.position) = Some(Position::of(state));
    }

    /// Tells readers of a state that the engine is about to get. Locks that it releases still
    /// count.
    pub(crate) fn announce(&self, state: &PartitionState) {
        *lock(&self.position) = None;
        // A reader with the time from before a reset would take the keys that follow it for
        // expired.
        let is_reset = self.last_time.swap(state.last_time.0, Ordering::AcqRel) > state.last_time.0;
        // A reader that saw no locks could miss this transaction, and find a write that follows it.
        let locks = holds_readers(state) && !self.has_locks.swap(true, Ordering::AcqRel);
        if is_reset || locks {
            self.invalidations.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// How far the engine is; `None` while that changes.
    pub(super) fn current_position(&self) -> Option<Position> {
        *lock(&self.position)
    }

    /// Numbers that change whenever running reads become invalid.
    fn changes(&self, lease: &Lease) -> (u64, u64) {
        (lease.revocations(), self.invalidations.load(Ordering::Acquire))
    }

    fn replica(&self) -> RwLockReadGuard<'_, Option<(GroupId, Arc<Lease>)>> {
        self.replica.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Partitions {
    /// No replicas, and no engine to read from yet.
    pub(crate) fn new() -> Self {
        let partitions = (0..PARTITIONS_MAX).map(|_| LocalPartition::default()).collect();
        Partitions { partitions, reader: OnceLock::new() }
    }

    /// Sets what to read from.
    pub(crate) fn set_reader(&self, reader: LocalReader) {
        // A node opens its groups once.
        let _ = self.reader.set(reader);
    }

    /// The node's clock, once the groups are open.
    pub(crate) fn clock(&self) -> Result<&dyn Clock, RequestError> {
        let clock = self.reader.get().map(|reader| &*reader.clock);
        clock.ok_or_else(|| RequestError::TryLater("the node is starting".into()))
    }

    /// Whether a replica of this node has computed another result than its leader.
    pub(crate) fn differs(&self) -> bool {
        self.reader.get().is_some_and(|reader| reader.cluster_view.defects.differs())
    }

    /// How far the time of `partition` is ahead of `now`.
    pub(crate) fn time_ahead_ms(&self, partition: PartitionId, now: Timestamp) -> u64 {
        self.last_time(partition).0.saturating_sub(now.0)
    }

    /// The time of the last entry that was applied to `partition`.
    pub(crate) fn last_time(&self, partition: PartitionId) -> Timestamp {
        Timestamp(self.of(partition).last_time.load(Ordering::Acquire))
    }

    pub(crate) fn of(&self, partition: PartitionId) -> &LocalPartition {
        &self.partitions[usize::from(partition.0)]
    }

    /// The group whose replica serves `partition` on this node.
    pub(crate) fn group_of(&self, partition: PartitionId) -> Option<GroupId> {
        Some(self.partitions.get(usize::from(partition.0))?.replica().as_ref()?.0)
    }

    /// The transactions of `partition` on this node; `None` if it has none.
    pub(crate) fn transactions(&self, partition: PartitionId) -> Option<TransactionTable> {
        let has_any = self.of(partition).has_transactions.load(Ordering::Acquire);
        let reader = self.reader.get().filter(|_| has_any)?;
        Some(PartitionState::load(&*reader.engine, partition).ok()??.transactions)
    }

    /// The role that the replica of `partition` has now.
    pub(crate) fn role(&self, partition: PartitionId) -> Option<Role> {
        let replica = self.partitions.get(usize::from(partition.0))?.replica();
        replica.as_ref().map(|(group, lease)| Role::of(*group, lease))
    }

    /// Whether this node has a replica of `partition` that may answer reads in its leader's place.
    pub(crate) fn may_have_position(&self, partition: PartitionId) -> bool {
        self.reader.get().is_some_and(|reader| !reader.evicts) && self.group_of(partition).is_some()
    }

    /// The position of each partition in the question, or nil unless this node has the lease of its
    /// group. All are of one moment, so that the reads of a pipeline keep their order.
    pub(crate) fn answer_positions(&self, question: &PositionsQuestion) -> Vec<Reply> {
        let position = |partition: u32, reads: u32| {
            let partition = PartitionId(u16::try_from(partition).ok()?);
            let now_us = || self.reader.get().map_or(u64::MAX, |reader| reader.clock.boot_us());
            let open = self.open(partition, |_, lease| is_leased(lease, now_us()))?;
            open.local.traffic.add_reads(reads.into());
            open.local.current_position().filter(|_| open.is_valid() && !self.differs())
        };
        let asked = || question.partitions.iter().zip(&question.reads);
        let first: Vec<_> =
            asked().map(|(partition, reads)| position(*partition, *reads)).collect();

        // What has not changed between two looks was so when the first one ended.
        let unchanged = |((partition, _), first): ((&u32, _), Option<Position>)| {
            let is_unchanged = question.partitions.len() == 1 || position(*partition, 0) == first;
            first.filter(|_| is_unchanged).map_or(Reply::Nil, Position::into_reply)
        };
        asked().zip(first).map(unchanged).collect()
    }

    /// Begins to read from a partition, if its group and lease are `allowed` to.
    pub(super) fn open(
        &self,
        partition: PartitionId,
        is_allowed: impl FnOnce(GroupId, &Lease) -> bool,
    ) -> Option<OpenPartition<'_>> {
        let local = self.partitions.get(usize::from(partition.0))?;
        let replica = local.replica();
        let (group, lease) = replica.as_ref()?;
        let changes = local.changes(lease);
        if !is_allowed(*group, lease) {
            return None;
        }

        let last_time = Timestamp(local.last_time.load(Ordering::Acquire));
        let has_locks = local.has_locks.load(Ordering::Acquire);
        Some(OpenPartition { partition, local, replica, changes, last_time, has_locks })
    }

    /// What reads use, once the groups are open.
    pub(crate) fn reader(&self) -> Option<&LocalReader> {
        self.reader.get()
    }
}

/// Changes whenever a replica begins or ceases to lead.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Role {
    group: GroupId,
    revocations: u64,
}

impl Role {
    pub(super) fn of(group: GroupId, lease: &Lease) -> Self {
        Role { group, revocations: lease.revocations() }
    }
}

/// A partition while it is read. Its replica is not released meanwhile.
pub(super) struct OpenPartition<'a> {
    pub(super) partition: PartitionId,
    local: &'a LocalPartition,
    replica: RwLockReadGuard<'a, Option<(GroupId, Arc<Lease>)>>,
    changes: (u64, u64),
    last_time: Timestamp,
    has_locks: bool,
}

impl OpenPartition<'_> {
    /// All that reads of keys use of the partition's record; `None` while it has locks, which only
    /// the whole record tells.
    pub(super) fn time_if_unlocked(&self) -> Option<Timestamp> {
        (!self.has_locks).then_some(self.last_time)
    }

    /// Whether what was read since it was opened may be returned.
    pub(super) fn is_valid(&self) -> bool {
        fence(Ordering::Acquire);
        self.replica.as_ref().is_some_and(|(_, lease)| self.local.changes(lease) == self.changes)
    }
}

/// Whether a follower is recent enough for stale reads. Asking keeps it so.
pub(super) fn is_fresh(lease: &Lease, now_us: u64) -> bool {
    lease.freshness.mark_used();
    lease.freshness.is_fresh(now_us)
}

/// Asking counts as a read, so the lease is renewed.
pub(crate) fn is_leased(lease: &Lease, now_us: u64) -> bool {
    lease.mark_used();
    lease.is_valid(now_us)
}

/// Whether a reader has to look at the record: it may have locks, or a role that refuses clients.
fn holds_readers(state: &PartitionState) -> bool {
    state.transactions.has_locks() || state.role.refusal().is_some()
}
