//! Commands on whole databases, partition by partition.

use bytes::Bytes;
use flin_commands::Mode;
use flin_commands::procedure::{DatabaseAction, Filter};
use flin_commands::redis::databases::Partitions;
use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, KeyPage, Reply, Write};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::{Context, export};
use crate::keyspace::OperationError;
use crate::keyspace::reply::unexpected;

pub(super) async fn run(
    context: &Context<'_>,
    action: DatabaseAction,
) -> Result<Value, OperationError> {
    match action {
        DatabaseAction::Export { database, cursor } => {
            export::page(context, database, &cursor).await
        }
        DatabaseAction::Flush(database) => {
            let reply = context.keyspace.services.transactions.flush(database).await;
            reply.map_err(|error| OperationError::Failed { error, is_write: true })?.accepted()?;
            Ok(Value::OK)
        }
        action => action.run(context).await,
    }
}

impl Partitions for Context<'_> {
    type Error = OperationError;

    fn total(&self) -> u16 {
        self.keyspace.partitions
    }

    fn sees_key(&self, name: &[u8]) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.user().sees_key(name))
    }

    /// On port 6384 a client asks each node, so only those that this node leads.
    fn included(&self) -> Vec<PartitionId> {
        let all = (0..self.total()).map(PartitionId);
        all.filter(|partition| self.mode == Mode::Proxy || self.topology.leads(*partition))
            .collect()
    }

    async fn count(
        &self,
        partition: PartitionId,
        database: Database,
    ) -> Result<i64, OperationError> {
        let reply = self.keyspace.read_partition(partition, Filter::count(database)).await?;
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

    async fn remove(&self, keys: Vec<Bytes>) -> Result<(), OperationError> {
        self.keyspace.write(Write::Database(DatabaseWrite::Remove(keys))).await.map(drop)
    }
}
