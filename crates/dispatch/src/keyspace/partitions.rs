//! Provides operations on whole partitions, restricted to the keys that a user may see.

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::procedure::Filter;
use flin_commands::redis::databases::{Partitions, names};
use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, KeyPage, Kind, Reply, Write};
use flin_groups::routing::requests::Topology;
use flin_storage::ids::PartitionId;

use super::reply::unexpected;
use super::{Keyspace, OperationError, Result};

/// The cluster's partitions, filtered by a user's permissions.
pub(crate) struct VisiblePartitions<'a> {
    pub(crate) keyspace: Keyspace<'a>,
    pub(crate) user: Option<&'a User>,
    /// If set, the only partitions included are those that this node leads according to this
    /// topology.
    pub(crate) only_led: Option<&'a Topology>,
}

impl Keyspace<'_> {
    /// Returns the sorted names of the queues or topics in database 0 that `user` may see.
    pub async fn names(self, kind: Kind, user: &User) -> Result<Vec<Bytes>> {
        let partitions = VisiblePartitions { keyspace: self, user: Some(user), only_led: None };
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
        let all = (0..self.total()).map(PartitionId);
        all.filter(|partition| self.only_led.is_none_or(|topology| topology.leads(*partition)))
            .collect()
    }

    async fn count(&self, partition: PartitionId, database: Database) -> Result<i64> {
        let reply = self.keyspace.read_partition(partition, Filter::count(database)).await?;
        reply.to_integer().map_err(|_| unexpected())
    }

    async fn page(
        &self,
        partition: PartitionId,
        filter: &Filter,
        position: u64,
        count: u32,
    ) -> Result<KeyPage> {
        match self.keyspace.read_partition(partition, filter.read(position, count)).await? {
            Reply::Keys(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    async fn remove(&self, keys: Vec<Bytes>) -> Result<()> {
        self.keyspace.write(Write::Database(DatabaseWrite::Remove(keys))).await.map(drop)
    }
}
