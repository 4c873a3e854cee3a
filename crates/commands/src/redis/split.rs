//! MGET over several partitions.

use flin_data::operation::{Read, Reply};
use flin_data::transaction::Transaction;
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::Merge;
use crate::context::Context;
use crate::errors;
use crate::keyspace::OperationError;

/// Reads that see no part of a transaction without the others.
pub(crate) struct MultiRead {
    pub(crate) reads: Vec<(PartitionId, Read)>,
    pub(crate) merge: Merge,
}

impl MultiRead {
    pub(super) async fn run<R: Requests>(self, context: &Context<'_, R>) -> Value {
        let Context { command, mode, topology, .. } = *context;
        match replies(self.reads, context).await {
            Ok(replies) => (self.merge)(replies, command),
            Err(error) => errors::operation(&error, command, None, mode, topology),
        }
    }
}

async fn replies<R: Requests>(
    reads: Vec<(PartitionId, Read)>,
    context: &Context<'_, R>,
) -> Result<Vec<Reply>, OperationError> {
    let Context { keyspace, services, .. } = context;
    if let Some(replies) = keyspace.read_atomically(&services.commit_counts, &reads).await? {
        return Ok(replies);
    }
    let keys = reads.iter().flat_map(|(_, read)| read.keys()).cloned().collect();
    let body = move |transaction: &mut Transaction<'_>, _| {
        reads.iter().map(|(_, read)| Ok(transaction.read(read.clone())?)).collect()
    };
    let replies: Vec<Reply> = services
        .transactions
        .run(keys, body)
        .await
        .map_err(|error| OperationError::Failed { error, is_write: false })?;
    replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect()
}
