//! Commands whose keys no single executor takes at once: `MGET`, `DEL` and `EXISTS` over several Raft groups.

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_groups::routing::requests::{Operations, Route};
use flin_resp::Value;
use flin_resp::commands::{Flag, Scope};
use flin_storage::ids::PartitionId;

use super::Merge;
use crate::context::Context;
use crate::errors;
use crate::keyspace::{Keyspace, OperationError, all_writes};
use crate::operation::Operation;

/// One operation for each of several partitions.
pub(crate) struct SplitCommand {
    pub(crate) operations: Vec<(PartitionId, Operation)>,
    pub(crate) merge: Merge,
}

impl SplitCommand {
    /// The keys that it changes.
    pub(crate) fn written_keys(&self) -> impl Iterator<Item = Bytes> {
        self.operations.iter().flat_map(|(_, operation)| match operation {
            Operation::Write(write) => write.keys(),
            Operation::Read(_) => Vec::new(),
        })
    }

    pub(super) async fn run(self, context: &Context<'_>) -> Value {
        let Context { command, mode, topology, stale_reads, .. } = *context;
        let replies = match command.scope == Scope::Partition && !stale_reads {
            true => read_atomically(self.operations, context).await,
            false => execute_each(self.operations, context).await,
        };
        match replies {
            Ok(replies) => (self.merge)(replies, command),
            Err(error) => errors::operation(&error, command, None, mode, topology),
        }
    }
}

/// Executes the operations independently of each other.
async fn execute_each(
    operations: Vec<(PartitionId, Operation)>,
    context: &Context<'_>,
) -> Result<Vec<Reply>, OperationError> {
    let route = if context.stale_reads { Route::NEAREST } else { Route::LEADER };
    let operations = operations.into_iter().map(|(_, operation)| operation.into());
    let results = Keyspace { route, ..context.keyspace }.run_each(operations.collect()).await;

    let is_write = context.command.has(Flag::Write);
    let replies = results.into_iter().map(|result| Ok(result?.remove(0).accepted()?));
    if is_write { all_writes(replies.collect()) } else { replies.collect() }
}

/// Executes reads that see no part of a transaction without the others.
async fn read_atomically(
    operations: Vec<(PartitionId, Operation)>,
    context: &Context<'_>,
) -> Result<Vec<Reply>, OperationError> {
    let read = |(partition, operation)| match operation {
        Operation::Read(read) => Some((partition, read)),
        Operation::Write(_) => None,
    };
    let reads: Vec<(PartitionId, Read)> = operations.into_iter().filter_map(read).collect();

    let Context { keyspace, services, .. } = context;
    if let Some(replies) = keyspace.read_atomically(&services.commit_counts, &reads).await? {
        return Ok(replies);
    }
    let reads = reads.into_iter().map(|(_, read)| read).collect();
    let replies = keyspace.run(Operations::Reads(reads)).await?;
    replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect()
}
