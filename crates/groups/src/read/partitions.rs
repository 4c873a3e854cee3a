//! A view of the node's partitions that all threads share. It records which replica serves each
//! partition, and whether that replica may answer reads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, Weak};

use flin_data::keys::PartitionState;
use flin_data::transaction::TransactionTable;
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId, Timestamp};
use flin_storage::mutex::lock;

use crate::clock::Clock;
use crate::deliveries::LatestDelivery;
use crate::raft::traffic::Traffic;
use crate::read::key_counts::KeyCounts;
use crate::read::lease::{Lease, Role};
use crate::read::local::LocalReader;
use crate::read::position::Position;
use crate::routing::forward::Forward;
use crate::routing::requests::RequestError;
use crate::routing::roles::ClusterRole;

/// The group and the lease of the local replica that serves a partition, if there is one.
type ServingReplica = Option<(GroupId, Arc<Lease>)>;

/// The local state of every partition that a cluster can have.
pub(crate) struct Partitions {
    partitions: Vec<LocalPartition>,
    /// The dependencies of reads, which are set when the groups are opened.
    reader: OnceLock<LocalReader>,
    /// The transport for term queries. The reference is weak because the transport owns the groups.
    peers: OnceLock<Weak<dyn Forward>>,
    /// Whether the cluster role of any partition has changed since the worker last checked.
    has_new_role: Arc<AtomicBool>,
}

/// The state of one partition that is visible to threads other than its executor.
#[derive(Default)]
pub(crate) struct LocalPartition {
    /// The local replica that serves the partition. Reads hold the lock, so no read is still
    /// running once the partition has been released, unless it has [detached](DetachedPartition).
    replica: RwLock<ServingReplica>,
    /// The number of times that the partition has been released.
    releases: AtomicU64,
    /// The partition's position in the engine, or `None` while it is changing.
    position: Mutex<Option<Position>>,
    key_counts: Mutex<KeyCounts>,
    /// See [`PartitionState::last_time`].
    last_time: AtomicU64,
    /// Whether transactions have locked any keys. If so, readers need the full partition record.
    has_locks: AtomicBool,
    /// The number of times that running reads have been invalidated, either because `has_locks`
    /// became true or because `last_time` moved backwards.
    invalidations: AtomicU64,
    /// Whether the transaction table has any entries.
    has_transactions: AtomicBool,
    /// Whether the partition is a primary, a standby or demoted.
    cluster_role: Mutex<ClusterRole>,
    /// See [`Partitions::has_new_role`].
    has_new_role: Arc<AtomicBool>,
    /// The traffic that the partition serves while this node is its leader.
    pub(crate) traffic: Traffic,
    /// The messages that the replies to the partition's writes wait for.
    pub(crate) delivery: LatestDelivery,
}

impl LocalPartition {
    /// Makes the replica of `group` serve the partition. `state` is the partition's current state
    /// in the engine.
    pub(crate) fn serve(&self, group: GroupId, lease: &Arc<Lease>, state: &PartitionState) {
        let previous = self.replica().as_ref().map(|(group, _)| *group);
        assert!(
            previous.is_none_or(|previous| previous == group),
            "only one replica on a node may serve a partition"
        );

        self.publish(state, Timestamp(0));
        *self.replica.write().unwrap_or_else(PoisonError::into_inner) =
            Some((group, lease.clone()));
    }

    /// Stops serving the partition.
    pub(crate) fn release(&self) {
        let mut replica = self.replica.write().unwrap_or_else(PoisonError::into_inner);
        *replica = None;
        self.releases.fetch_add(1, Ordering::SeqCst);
    }

    /// Publishes `state` to readers. Must be called before sending any reply that depends on that
    /// state. None of the keys that have been written since the last call expires before
    /// `first_expiry`.
    pub(crate) fn publish(&self, state: &PartitionState, first_expiry: Timestamp) {
        self.last_time.store(state.last_time.0, Ordering::Release);
        self.has_locks.store(readers_need_record(state), Ordering::Release);
        self.has_transactions.store(!state.transactions.entries.is_empty(), Ordering::Release);
        *lock(&self.position) = Some(Position::of(state));
        self.key_counts().publish(state, first_expiry);

        let role = ClusterRole::of_partition(state);
        if std::mem::replace(&mut *lock(&self.cluster_role), role) != role {
            self.has_new_role.store(true, Ordering::Release);
        }
    }

    /// Returns the role in the last published state.
    pub(crate) fn cluster_role(&self) -> ClusterRole {
        *lock(&self.cluster_role)
    }

    /// Announces a state that is about to be written to the engine. Locks that the new state
    /// releases remain in effect for readers.
    pub(crate) fn announce(&self, state: &PartitionState) {
        *lock(&self.position) = None;
        self.key_counts().announce();
        // A reader that is still using the partition time from before a reset would treat keys
        // written after the reset as expired.
        let is_reset = self.last_time.swap(state.last_time.0, Ordering::AcqRel) > state.last_time.0;
        // A reader that saw no locks could miss this transaction but see a write that follows it.
        let locks = readers_need_record(state) && !self.has_locks.swap(true, Ordering::AcqRel);
        if is_reset || locks {
            self.invalidations.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Returns the partition's position in the engine, or `None` while it is changing.
    pub(super) fn current_position(&self) -> Option<Position> {
        *lock(&self.position)
    }

    pub(crate) fn key_counts(&self) -> MutexGuard<'_, KeyCounts> {
        lock(&self.key_counts)
    }

    /// Returns counters that change whenever running reads are invalidated.
    fn changes(&self, lease: &Lease) -> (u64, u64) {
        (lease.revocations(), self.invalidations.load(Ordering::Acquire))
    }

    fn replica(&self) -> RwLockReadGuard<'_, ServingReplica> {
        self.replica.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Partitions {
    /// Creates the partitions without any replicas or an engine to read from.
    pub(crate) fn new() -> Self {
        let has_new_role = Arc::<AtomicBool>::default();
        let new = |_| LocalPartition { has_new_role: has_new_role.clone(), ..Default::default() };
        let partitions = (0..PARTITIONS_MAX).map(new).collect();
        Partitions { partitions, reader: OnceLock::new(), peers: OnceLock::new(), has_new_role }
    }

    /// Returns whether the cluster role of any partition has changed since the last call.
    pub(crate) fn take_role_change(&self) -> bool {
        self.has_new_role.swap(false, Ordering::AcqRel)
    }

    /// Sets the engine and the other dependencies of reads.
    pub(crate) fn set_reader(&self, reader: LocalReader) {
        // A node opens its groups only once.
        let _ = self.reader.set(reader);
    }

    /// Sets the transport for term queries. Only the first call has an effect.
    pub(crate) fn set_peers(&self, peers: &Arc<dyn Forward>) {
        let _ = self.peers.set(Arc::downgrade(peers));
    }

    pub(super) fn peers(&self) -> Option<Arc<dyn Forward>> {
        self.peers.get()?.upgrade()
    }

    /// Returns the node's clock, which is available once the groups are open.
    pub(crate) fn clock(&self) -> Result<&dyn Clock, RequestError> {
        let clock = self.reader.get().map(|reader| &*reader.clock);
        clock.ok_or_else(|| RequestError::TryLater("the node is starting".into()))
    }

    /// Returns whether a replica on this node has computed a different result from its leader.
    pub(crate) fn differs(&self) -> bool {
        self.reader.get().is_some_and(|reader| reader.cluster_view.defects.differs())
    }

    /// Returns how far the time of `partition` is ahead of `now`.
    pub(crate) fn time_ahead_ms(&self, partition: PartitionId, now: Timestamp) -> u64 {
        self.last_time(partition).0.saturating_sub(now.0)
    }

    /// Returns the time of the last entry that was applied to `partition`.
    pub(crate) fn last_time(&self, partition: PartitionId) -> Timestamp {
        Timestamp(self.of(partition).last_time.load(Ordering::Acquire))
    }

    pub(crate) fn of(&self, partition: PartitionId) -> &LocalPartition {
        &self.partitions[usize::from(partition.0)]
    }

    /// Returns the group whose replica serves `partition` on this node.
    pub(crate) fn group_of(&self, partition: PartitionId) -> Option<GroupId> {
        self.with_replica(partition, |group, _| group)
    }

    /// Calls `inspect` with the group and the lease of the replica that serves `partition`.
    pub(super) fn with_replica<T>(
        &self,
        partition: PartitionId,
        inspect: impl FnOnce(GroupId, &Arc<Lease>) -> T,
    ) -> Option<T> {
        let replica = self.partitions.get(usize::from(partition.0))?.replica();
        replica.as_ref().map(|(group, lease)| inspect(*group, lease))
    }

    /// Returns the transaction table of `partition` on this node, or `None` if the partition has no
    /// transactions.
    pub(crate) fn transactions(&self, partition: PartitionId) -> Option<TransactionTable> {
        let has_any = self.of(partition).has_transactions.load(Ordering::Acquire);
        let reader = self.reader.get().filter(|_| has_any)?;
        Some(PartitionState::load(&*reader.engine, partition).ok()??.transactions)
    }

    /// Returns the current role of the replica that serves `partition`.
    pub(crate) fn role(&self, partition: PartitionId) -> Option<Role> {
        self.with_replica(partition, |_, lease| Role::of(lease))
    }

    /// Returns whether this node has a replica of `partition` that may answer reads on behalf of
    /// its leader.
    pub(crate) fn may_have_position(&self, partition: PartitionId) -> bool {
        self.reader.get().is_some_and(|reader| !reader.evicts) && self.group_of(partition).is_some()
    }

    /// Opens a partition for reading if `is_allowed` accepts its lease.
    pub(super) fn open(
        &self,
        partition: PartitionId,
        is_allowed: impl FnOnce(&Lease) -> bool,
    ) -> Option<OpenPartition<'_>> {
        let local = self.partitions.get(usize::from(partition.0))?;
        let replica = local.replica();
        let (_, lease) = replica.as_ref()?;
        let changes = local.changes(lease);
        if !is_allowed(lease) {
            return None;
        }

        let last_time = Timestamp(local.last_time.load(Ordering::Acquire));
        let has_locks = local.has_locks.load(Ordering::Acquire);
        let replica = Some(replica);
        Some(OpenPartition { partition, local, replica, changes, last_time, has_locks })
    }

    /// Returns the dependencies of reads, which are available once the groups are open.
    pub(crate) fn reader(&self) -> Option<&LocalReader> {
        self.reader.get()
    }
}

/// A partition that is being read. Its replica cannot be released until this value is dropped or
/// [detached](OpenPartition::detach).
pub(super) struct OpenPartition<'a> {
    pub(super) partition: PartitionId,
    local: &'a LocalPartition,
    replica: Option<RwLockReadGuard<'a, ServingReplica>>,
    changes: (u64, u64),
    last_time: Timestamp,
    has_locks: bool,
}

/// A partition that a slow read continues to read from a snapshot, without holding its lock.
///
/// An executor that waits for the lock blocks all other users of the partition, including the Raft
/// thread. A read that takes seconds therefore lets the replica go, and checks afterwards that the
/// rows under its snapshot cannot have been replaced.
pub(super) struct DetachedPartition<'a> {
    local: &'a LocalPartition,
    releases: u64,
    lease: Arc<Lease>,
    revocations: u64,
}

impl DetachedPartition<'_> {
    /// Returns whether the replica has kept the partition and its role since it was opened.
    pub(super) fn is_intact(&self) -> bool {
        fence(Ordering::Acquire);
        self.local.releases.load(Ordering::SeqCst) == self.releases
            && self.lease.revocations() == self.revocations
    }
}

impl<'a> OpenPartition<'a> {
    /// Returns the partition's time, which is the only part of its record that key reads need.
    /// Returns `None` while the partition has locks, because checking those requires the full
    /// record.
    pub(super) fn time_if_unlocked(&self) -> Option<Timestamp> {
        (!self.has_locks).then_some(self.last_time)
    }

    /// Returns whether the data read since the partition was opened may be returned to the client.
    pub(super) fn is_valid(&self) -> bool {
        fence(Ordering::Acquire);
        self.lease().is_some_and(|lease| self.local.changes(lease) == self.changes)
    }

    /// Unlocks the replica. Returns `None` if the partition is already detached.
    pub(super) fn detach(&mut self) -> Option<DetachedPartition<'a>> {
        let detached = DetachedPartition {
            local: self.local,
            releases: self.local.releases.load(Ordering::SeqCst),
            lease: self.lease()?.clone(),
            revocations: self.changes.0,
        };
        self.replica = None;
        Some(detached)
    }

    fn lease(&self) -> Option<&Arc<Lease>> {
        self.replica.as_deref()?.as_ref().map(|(_, lease)| lease)
    }
}

/// Returns whether a follower is fresh enough for stale reads. The call counts as a read, so it
/// keeps the follower fresh.
pub(super) fn is_fresh(lease: &Lease, now_us: u64) -> bool {
    lease.freshness.mark_used();
    lease.freshness.is_fresh(now_us)
}

/// Returns whether the lease is valid. The call counts as a read, so it causes the lease to be
/// renewed.
pub(crate) fn is_leased(lease: &Lease, now_us: u64) -> bool {
    lease.mark_used();
    lease.is_valid(now_us)
}

/// Returns whether readers have to check the partition's record, because the partition has locks or
/// rejects clients.
fn readers_need_record(state: &PartitionState) -> bool {
    state.transactions.has_locks() || state.refusal().is_some()
}
