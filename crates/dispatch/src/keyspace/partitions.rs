//! Provides operations on whole partitions, restricted to the keys that a user may see.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::procedure::Filter;
use flin_commands::redis::databases::{Partitions, ShardVersion, names};
use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, KeyPage, Kind, Reply, Write};
use flin_data::transaction::MemoryBudget as _;
use flin_groups::routing::cluster_shard::ClusterShard;
use flin_storage::ids::PartitionId;
use futures::future::{TryFutureExt as _, try_join_all};

use super::reply::unexpected;
use super::{Keyspace, OperationError, Result};
use crate::Client;
use crate::client_memory::WAIT_TIMEOUT;
use crate::working_memory::{Allowance, WaitTime};

/// How long a scan may occupy its event loop before it starts another page.
const YIELD_INTERVAL_US: u64 = 500;

/// The cluster's partitions, filtered by a user's permissions.
pub(crate) struct VisiblePartitions<'a> {
    keyspace: Keyspace<'a>,
    user: Option<&'a User>,
    /// If set, only the partitions of this shard are included.
    shard: Option<&'a ClusterShard>,
    /// The time on the monotonic clock at which a scan next yields to other tasks.
    next_yield_us: AtomicU64,
    /// The working memory for the names that a listing has collected.
    allowance: Arc<Allowance>,
    memory_wait: WaitTime,
}

impl<'a> VisiblePartitions<'a> {
    pub(crate) fn new(
        keyspace: Keyspace<'a>,
        user: Option<&'a User>,
        shard: Option<&'a ClusterShard>,
    ) -> Self {
        let next_yield_us = (keyspace.services.clock.monotonic_us() + YIELD_INTERVAL_US).into();
        let allowance = keyspace.services.working_memory.allowance();
        let memory_wait = WaitTime::default();
        VisiblePartitions { keyspace, user, shard, next_yield_us, allowance, memory_wait }
    }

    /// Lets the event loop serve its other clients if the scan has run for a while. Reads from this
    /// node's replicas never suspend.
    async fn yield_if_due(&self) {
        let clock = &self.keyspace.services.clock;
        if clock.monotonic_us() >= self.next_yield_us.load(Relaxed) {
            tokio::task::yield_now().await;
            self.next_yield_us.store(clock.monotonic_us() + YIELD_INTERVAL_US, Relaxed);
        }
    }
}

impl Keyspace<'_> {
    /// Returns the sorted names of the queues or topics in database 0 that `user` may see.
    pub async fn names(self, kind: Kind, user: &User) -> Result<Vec<Bytes>> {
        let partitions = VisiblePartitions::new(self, Some(user), None);
        let filter = Filter { database: Database::DEFAULT, pattern: None, kind: Some(kind) };
        names(&partitions, &filter).await
    }
}

impl Partitions for VisiblePartitions<'_> {
    type Error = OperationError;

    fn total(&self) -> u16 {
        self.keyspace.partitions
    }

    fn sees_key(&self, name: &[u8]) -> bool {
        self.user.is_some_and(|user| user.sees_key(name))
    }

    fn included(&self) -> Vec<PartitionId> {
        match self.shard {
            Some(shard) => shard.partitions.iter().copied().collect(),
            None => (0..self.total()).map(PartitionId).collect(),
        }
    }

    fn shard_version(&self) -> Option<ShardVersion> {
        let generation = self.shard?.generation;
        let known = self.keyspace.client.and_then(Client::known_shard_generation);

        // Each process starts at a random number, so that the cursors of other processes differ.
        let first = self.keyspace.services.tickets.incarnation >> 1;
        Some(ShardVersion { generation: first + generation, is_known: known == Some(generation) })
    }

    async fn counts(&self, partitions: &[PartitionId], database: Database) -> Result<Vec<i64>> {
        let known = self.keyspace.services.router.known_key_counts(partitions, database).await;
        let mut counts: Vec<_> =
            known.iter().map(|count| count.unwrap_or(0).cast_signed()).collect();

        let mut reads = Vec::new();
        for (position, _) in known.iter().enumerate().filter(|(_, count)| count.is_none()) {
            let read = self.keyspace.read_partition(partitions[position], Filter::count(database));
            reads.push(read.map_ok(move |reply| (position, reply)));
        }
        for (position, reply) in try_join_all(reads).await? {
            counts[position] = reply.to_integer().map_err(|_| unexpected())?;
        }
        Ok(counts)
    }

    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage> {
        self.yield_if_due().await;
        match self.keyspace.read_partition(partition, filter.read(position, count)).await? {
            Reply::Keys(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    fn reserve(&self, bytes: usize) -> bool {
        self.allowance.reserve_with_copy(bytes).is_ok()
    }

    async fn wait_for_memory(&self) -> Result<()> {
        let clock = &*self.keyspace.services.clock;
        let waited = self.allowance.wait_at_most(clock, WAIT_TIMEOUT, &self.memory_wait);
        waited.await.map_err(|error| OperationError::Failed { error, is_write: false })
    }

    async fn remove(&self, keys: Vec<Bytes>) -> Result<()> {
        self.keyspace.write(Write::Database(DatabaseWrite::Remove(keys))).await.map(drop)
    }
}
