//! What commands do until an upgrade is finalized, while some nodes may run an older version (ADR 32).

use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, Write};
use flin_groups::routing::requests::{Operations, Requests, Topology};
use flin_storage::ids::{FeatureLevel, PartitionId};
use futures::future::join_all;
use tokio::sync::Semaphore;

use crate::context::Context;
use crate::keyspace::{OperationError, all_writes};
use crate::redis::databases::flush::remove_keys;
use crate::redis::databases::partitions::execute;

/// The most partitions that are emptied in steps at a time, which bounds the memory for their keys.
const STEPPING_MAX: usize = 32;

/// Whether all nodes know transactions over partitions, wait queues and `EXPORT`. Until then the keys of a transaction have to be in
/// one partition, `MGET` and `MSET` are atomic in each partition, and blocked clients are served in no order.
pub(crate) fn has_transactions(topology: &Topology) -> bool {
    topology.allows(FeatureLevel::SECOND)
}

/// Whether the cluster has other databases than 0. A node that does not know yet accepts SELECT: some clients ignore its error,
/// and would go on in database 0.
pub(crate) fn has_databases(topology: &Topology) -> bool {
    topology.cluster.as_ref().is_none_or(|cluster| cluster.allows(FeatureLevel::SECOND))
}

/// Whether all nodes run transactions for others. Until then each node coordinates those of its own clients.
pub(crate) fn forwards_transactions(topology: &Topology) -> bool {
    topology.allows(FeatureLevel::THIRD)
}

/// Whether a flush is one transaction. Until then it goes [partition by partition](flush_by_partition).
pub(crate) fn has_atomic_flushes(topology: &Topology) -> bool {
    topology.allows(FeatureLevel::THIRD)
}

/// Empties `database`, or all those of clients. That is atomic at best in each partition.
pub(crate) async fn flush_by_partition<R: Requests>(
    context: &Context<'_, R>,
    database: Option<Database>,
) -> Result<(), OperationError> {
    let stepping = Semaphore::new(STEPPING_MAX);
    let flush = |partition| flush_partition(context, PartitionId(partition), database, &stepping);
    all_writes(join_all((0..context.keyspace.partitions).map(flush)).await).map(drop)
}

async fn flush_partition<R: Requests>(
    context: &Context<'_, R>,
    partition: PartitionId,
    database: Option<Database>,
    stepping: &Semaphore,
) -> Result<(), OperationError> {
    let write = match has_databases(context.topology) {
        true => Write::Database(DatabaseWrite::Flush(database)),
        false => Write::Flush,
    };
    let remaining = execute(context, partition, Operations::Writes(vec![write])).await?;
    for number in remaining.into_array().unwrap_or_default() {
        if let Some(database) = number.to_integer().ok().and_then(Database::new) {
            let _permit = stepping.acquire().await;
            remove_keys(context, partition, database)
                .await
                .map_err(OperationError::after_a_change)?;
        }
    }
    Ok(())
}
