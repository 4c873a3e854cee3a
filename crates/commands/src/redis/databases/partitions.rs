//! Access to whole partitions, both for standalone commands and for commands inside a transaction.

use std::cell::RefCell;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::operation::{DatabaseRead, DatabaseWrite, KeyPage, Read, Refusal, Reply, Write};
use flin_data::read::matches;
use flin_data::transaction::Abort;
use flin_storage::ids::PartitionId;

use crate::procedure::Filter;
use crate::{Environment, HandlerStop, Result, Tx, errors};

impl Filter {
    pub(crate) fn all(database: Database) -> Self {
        Filter { database, pattern: None, kind: None }
    }

    /// Returns the read that fetches a page of matching keys.
    pub fn read(&self, position: u64, count: u32) -> Read {
        let pattern = self.pattern.clone();
        let kind = self.kind;
        match self.database {
            Database::DEFAULT => Read::ScanByHash { position, count, pattern, kind },
            database => {
                Read::Database(DatabaseRead::Scan { database, position, count, pattern, kind })
            }
        }
    }

    /// Returns the read that counts the keys in `database`.
    pub fn count(database: Database) -> Read {
        match database {
            Database::DEFAULT => Read::Count,
            database => Read::Database(DatabaseRead::Count(database)),
        }
    }
}

/// Identifies the partitions for which a node answers a cluster client.
#[derive(Clone, Copy, Debug)]
pub struct ShardVersion {
    /// A number that increases by one whenever the shard loses partitions.
    pub generation: u64,
    /// Whether the client's connection is known to have seen this generation.
    pub is_known: bool,
}

/// Access to the partitions of a cluster.
#[expect(async_fn_in_trait, reason = "only some of its futures are sent to other threads")]
pub trait Partitions {
    /// The error for a failed read or write.
    type Error: From<Refusal>;

    /// Returns the number of partitions in the cluster.
    fn total(&self) -> u16;

    /// Returns whether the client is allowed to know that a key called `name` exists.
    fn sees_key(&self, name: &[u8]) -> bool;

    /// Returns the partitions that the command should read, in ascending order.
    fn included(&self) -> Vec<PartitionId>;

    /// Returns the version of the [included](Partitions::included) partitions, or `None` if all
    /// partitions are always included.
    fn shard_version(&self) -> Option<ShardVersion> {
        None
    }

    /// Returns the number of keys that `database` has in each of `partitions`.
    async fn counts(
        &self,
        partitions: &[PartitionId],
        database: Database,
    ) -> Result<Vec<i64>, Self::Error>;

    /// Scans about `count` keys, starting at the hash `position`, and returns the names that match
    /// `filter`.
    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, Self::Error>;

    /// Reserves a total of `bytes` for the names that a listing has collected. If that fails, the
    /// listing must drop its names and [wait](Partitions::wait_for_memory).
    fn reserve(&self, bytes: usize) -> bool;

    /// Waits until a listing that was refused memory can start again.
    async fn wait_for_memory(&self) -> Result<(), Self::Error>;

    /// Removes one or more keys, which must be in the same partition.
    async fn remove(&self, keys: Vec<Bytes>) -> Result<(), Self::Error>;
}

/// The partitions as a transaction sees them: the committed data plus the transaction's own
/// changes. Other clients can add or remove keys in the meantime, unless the transaction also
/// writes and therefore locks [all keys](flin_data::transaction::ALL_KEYS).
pub(crate) struct InTransaction<'r, 'a, 't> {
    tx: RefCell<&'r mut Tx<'a, 't>>,
    environment: &'a dyn Environment,
}

impl<'r, 'a, 't> InTransaction<'r, 'a, 't> {
    pub(crate) fn new(tx: &'r mut Tx<'a, 't>) -> Result<Self> {
        Ok(InTransaction { environment: tx.environment()?, tx: tx.into() })
    }

    fn used_keys(&self, partition: PartitionId, database: Database) -> Result<Vec<Bytes>> {
        let mut keys = self.tx.borrow_mut().transaction()?.used_keys(partition);
        keys.retain(|key| Database::of(key) == database);
        Ok(keys)
    }

    fn count(&self, partition: PartitionId, database: Database) -> Result<i64> {
        let number = |reply: Reply| reply.to_integer().map_err(|_| unexpected_reply_error());
        let mut count = number(self.committed(partition, Filter::count(database))?)?;

        // For the keys that the transaction has used, count its own view instead of the committed
        // state.
        let keys = self.used_keys(partition, database)?;
        if !keys.is_empty() {
            count -= number(self.committed(partition, Read::Exists { keys: keys.clone() })?)?;
            count += number(self.tx.borrow_mut().read(Read::Exists { keys })?)?;
        }
        Ok(count)
    }

    fn committed(&self, partition: PartitionId, read: Read) -> Result<Reply> {
        Ok(self.tx.borrow_mut().transaction()?.read_committed(partition, read)?.accepted()?)
    }
}

fn unexpected_reply_error() -> HandlerStop {
    errors::static_error("ERR a partition sent a reply of an unexpected form").into()
}

impl Partitions for InTransaction<'_, '_, '_> {
    type Error = HandlerStop;

    fn total(&self) -> u16 {
        self.tx.borrow().partitioner().partitions()
    }

    fn sees_key(&self, name: &[u8]) -> bool {
        self.environment.sees_key(name)
    }

    fn included(&self) -> Vec<PartitionId> {
        (0..self.total()).map(PartitionId).collect()
    }

    async fn counts(&self, partitions: &[PartitionId], database: Database) -> Result<Vec<i64>> {
        partitions.iter().map(|partition| self.count(*partition, database)).collect()
    }

    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, HandlerStop> {
        let Reply::Keys(mut page) = self.committed(partition, filter.read(position, count))? else {
            return Err(unexpected_reply_error());
        };

        // Drop the keys that the transaction has used from the committed page.
        let used = self.used_keys(partition, filter.database)?;
        let mut tx = self.tx.borrow_mut();
        let transaction = tx.transaction()?;
        page.keys.retain(|name| !transaction.has_used(&filter.database.key(name)));
        transaction.expect(page.keys.iter().map(|name| filter.database.key(name)).collect());

        // Add back the used keys in this hash range that exist in the transaction's view.
        let hashes = position..page.next.unwrap_or(u64::MAX);
        for key in used.iter().filter(|key| hashes.contains(&hash_of(key))) {
            let name = Database::split(key).1;
            if filter.pattern.as_ref().is_none_or(|pattern| matches(pattern, &name))
                && let Reply::Type(Some(kind)) = tx.read(Read::Type { key: key.clone() })?
                && filter.kind.is_none_or(|wanted| wanted == kind)
            {
                page.keys.push(name);
            }
        }
        Ok(page)
    }

    /// The transaction already counts the pages that it has read.
    fn reserve(&self, _: usize) -> bool {
        true
    }

    async fn wait_for_memory(&self) -> Result<(), HandlerStop> {
        Err(Abort::NeedsMemory.into())
    }

    async fn remove(&self, keys: Vec<Bytes>) -> Result<(), HandlerStop> {
        self.tx.borrow_mut().write(Write::Database(DatabaseWrite::Remove(keys))).map(drop)
    }
}
