//! FLUSHDB and FLUSHALL.

use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, Write};
use flin_groups::routing::requests::{Operations, Requests};
use flin_storage::ids::{FeatureLevel, PartitionId};
use futures::future::join_all;
use tokio::sync::Semaphore;

use super::has_databases;
use super::partitions::{Filter, Partitions, execute};
use crate::keyspace::{OperationError, all_writes};
use crate::resp::context::Context;

/// The most keys that one write removes.
const STEP_KEYS: u32 = 1_000;
/// The most partitions that are emptied in steps at a time, which bounds the memory for their keys.
const STEPPING_MAX: usize = 32;

/// Empties `database`, or all those of clients, in one transaction.
pub(super) async fn run<R: Requests>(
    context: &Context<'_, R>,
    database: Option<Database>,
) -> Result<(), OperationError> {
    if !context.topology.allows(FeatureLevel::THIRD) {
        return partition_by_partition(context, database).await;
    }
    let reply = context.services.transactions.flush(database).await;
    reply.map_err(|error| OperationError::Failed { error, is_write: true })?.accepted()?;
    Ok(())
}

/// The flush of feature levels 1 and 2, which is atomic at best in each partition.
async fn partition_by_partition<R: Requests>(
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

/// As [`run`], but always key by key, which a transaction can do.
pub(super) async fn key_by_key<P: Partitions>(
    partitions: &P,
    only: Option<Database>,
) -> Result<(), P::Error> {
    for database in Database::selected(only) {
        for partition in partitions.included() {
            remove_keys(partitions, partition, database).await?;
        }
    }
    Ok(())
}

async fn remove_keys<P: Partitions>(
    partitions: &P,
    partition: PartitionId,
    database: Database,
) -> Result<(), P::Error> {
    let mut next = Some(0);
    while let Some(position) = next {
        let page = partitions.page(partition, &Filter::all(database), position, STEP_KEYS).await?;
        let keys: Vec<_> = page.keys.iter().map(|name| database.key(name)).collect();
        if !keys.is_empty() {
            partitions.remove(partition, keys).await?;
        }
        next = page.next;
    }
    Ok(())
}
