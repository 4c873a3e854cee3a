//! Whole partitions, as a command sees them by itself and as a part of a transaction.

use std::cell::RefCell;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::operation::{DatabaseRead, DatabaseWrite, KeyPage, Kind, Read, Reply, Write};
use flin_data::read::matches;
use flin_storage::ids::PartitionId;

use crate::Mode;
use crate::context::Context;
use crate::errors;
use crate::keyspace::OperationError;
use crate::keyspace::reply::unexpected;
use crate::transaction::atomic::{Atomic, Stop};

/// Which keys are wanted.
pub(crate) struct Filter {
    pub(crate) database: Database,
    pub(crate) pattern: Option<Bytes>,
    pub(crate) kind: Option<Kind>,
}

impl Filter {
    pub(crate) fn all(database: Database) -> Self {
        Filter { database, pattern: None, kind: None }
    }

    /// The read of a page. That of database 0 is known at every feature level.
    pub(crate) fn read(&self, position: u64, count: u32) -> Read {
        let (pattern, kind) = (self.pattern.clone(), self.kind);
        match self.database {
            Database::DEFAULT => Read::ScanByHash { position, count, pattern, kind },
            database => {
                Read::Database(DatabaseRead::Scan { database, position, count, pattern, kind })
            }
        }
    }
}

/// The partitions of a cluster.
pub(crate) trait Partitions {
    type Error;

    /// Those that the command reads, in ascending order.
    fn included(&self) -> Vec<PartitionId>;

    /// The number of keys of `database`.
    async fn count(&self, partition: PartitionId, database: Database) -> Result<i64, Self::Error>;

    /// The names of the wanted keys among about `count` from a hash `position` on.
    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, Self::Error>;

    /// Removes one or more keys.
    async fn remove(&self, partition: PartitionId, keys: Vec<Bytes>) -> Result<(), Self::Error>;
}

fn count_read(database: Database) -> Read {
    match database {
        Database::DEFAULT => Read::Count,
        database => Read::Database(DatabaseRead::Count(database)),
    }
}

impl Partitions for Context<'_> {
    type Error = OperationError;

    /// On port 6384 a client asks each node, so only those that this node leads.
    fn included(&self) -> Vec<PartitionId> {
        let leads = |partition: u16| {
            self.topology.leaders.get(usize::from(partition)) == Some(&Some(self.topology.node))
        };
        let all = 0..self.keyspace.partitions;
        all.filter(|partition| self.mode == Mode::Proxy || leads(*partition))
            .map(PartitionId)
            .collect()
    }

    async fn count(
        &self,
        partition: PartitionId,
        database: Database,
    ) -> Result<i64, OperationError> {
        let reply = self.keyspace.read_partition(partition, count_read(database)).await?;
        reply.to_integer().map_err(|_| unexpected())
    }

    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, OperationError> {
        match self.keyspace.read_partition(partition, filter.read(position, count)).await? {
            Reply::Keys(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    async fn remove(&self, _: PartitionId, keys: Vec<Bytes>) -> Result<(), OperationError> {
        self.keyspace.write(Write::Database(DatabaseWrite::Remove(keys))).await.map(drop)
    }
}

/// What is committed, with the transaction's own changes. Keys that others add or remove meanwhile are no conflict.
pub(crate) struct InTransaction<'r, 'a, 't> {
    atomic: RefCell<&'r mut Atomic<'a, 't>>,
}

impl<'r, 'a, 't> InTransaction<'r, 'a, 't> {
    pub(crate) fn new(atomic: &'r mut Atomic<'a, 't>) -> Self {
        InTransaction { atomic: atomic.into() }
    }

    fn used(&self, partition: PartitionId, database: Database) -> Vec<Bytes> {
        let mut keys = self.atomic.borrow().transaction.used_keys(partition);
        keys.retain(|key| Database::of(key) == database);
        keys
    }

    fn committed(&self, partition: PartitionId, read: Read) -> Result<Reply, Stop> {
        Ok(self.atomic.borrow_mut().transaction.read_committed(partition, read)?.accepted()?)
    }
}

fn unexpected_form() -> Stop {
    errors::constant("ERR a partition sent a reply of an unexpected form").into()
}

impl Partitions for InTransaction<'_, '_, '_> {
    type Error = Stop;

    fn included(&self) -> Vec<PartitionId> {
        (0..self.atomic.borrow().transaction.partitions()).map(PartitionId).collect()
    }

    async fn count(&self, partition: PartitionId, database: Database) -> Result<i64, Stop> {
        let number = |reply: Reply| reply.to_integer().map_err(|_| unexpected_form());
        let mut count = number(self.committed(partition, count_read(database))?)?;
        let keys = self.used(partition, database);
        if !keys.is_empty() {
            count -= number(self.committed(partition, Read::Exists { keys: keys.clone() })?)?;
            count += number(self.atomic.borrow_mut().read(Read::Exists { keys })?)?;
        }
        Ok(count)
    }

    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, Stop> {
        let Reply::Keys(mut page) = self.committed(partition, filter.read(position, count))? else {
            return Err(unexpected_form());
        };
        let used = self.used(partition, filter.database);
        let mut atomic = self.atomic.borrow_mut();
        page.keys.retain(|name| !atomic.transaction.has_used(&filter.database.key(name)));
        atomic.transaction.expect(page.keys.iter().map(|name| filter.database.key(name)).collect());
        let hashes = position..page.next.unwrap_or(u64::MAX);
        for key in used.iter().filter(|key| hashes.contains(&hash_of(key))) {
            let name = Database::split(key).1;
            if filter.pattern.as_ref().is_none_or(|pattern| matches(pattern, &name))
                && let Reply::Type(Some(kind)) = atomic.read(Read::Type { key: key.clone() })?
                && filter.kind.is_none_or(|wanted| wanted == kind)
            {
                page.keys.push(name);
            }
        }
        Ok(page)
    }

    async fn remove(&self, _: PartitionId, keys: Vec<Bytes>) -> Result<(), Stop> {
        self.atomic.borrow_mut().write(Write::Database(DatabaseWrite::Remove(keys))).map(drop)
    }
}
