//! Runs commands whose keys cannot be handled by a single executor: `MGET`, `DEL` and `EXISTS`
//! across several Raft groups.

use flin_commands::{Flag, Operation, Scope};
use flin_data::operation::Reply;
use flin_groups::routing::requests::Route;

use super::Context;
use crate::batch::typed::batch_of;
use crate::keyspace::{Keyspace, Result, combine_write_results};

/// Executes one operation in each of several partitions.
pub(super) async fn run(context: &Context<'_>, operations: Vec<Operation>) -> Result<Vec<Reply>> {
    if context.command.scope == Scope::Partition && !context.stale_reads {
        let read =
            |operation| if let Operation::Read(read) = operation { Some(read) } else { None };
        let reads = operations.into_iter().filter_map(read).collect();
        return context.keyspace.read_atomically(reads).await;
    }

    let route = if context.stale_reads { Route::NEAREST } else { Route::LEADER };
    let batches = operations.into_iter().map(batch_of).collect();
    let results = Keyspace { route, ..context.keyspace }.run_each(batches).await;

    let replies = results.into_iter().map(|result| Ok(result?.remove(0).accepted()?));
    if context.command.has(Flag::Write) {
        combine_write_results(replies.collect())
    } else {
        replies.collect()
    }
}
