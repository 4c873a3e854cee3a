//! FLUSHDB and FLUSHALL.

use flin_data::database::Database;
use flin_groups::routing::requests::Requests;
use flin_storage::ids::PartitionId;

use super::partitions::{Filter, Partitions};
use crate::context::Context;
use crate::keyspace::OperationError;

/// The most keys that one write removes.
const STEP_KEYS: u32 = 1_000;

/// Empties `database`, or all those of clients, in one transaction.
pub(super) async fn run(
    context: &Context<'_>,
    database: Option<Database>,
) -> Result<(), OperationError> {
    let reply = context.services.transactions.flush(database).await;
    reply.map_err(|error| OperationError::Failed { error, is_write: true })?.accepted()?;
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
