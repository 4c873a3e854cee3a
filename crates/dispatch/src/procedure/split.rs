//! Runs `MGET` and `EXISTS` across several Raft groups.

use flin_commands::Operation;
use flin_data::operation::Reply;
use flin_groups::routing::requests::{Operations, Route};

use super::Context;
use crate::keyspace::{Keyspace, Result};

/// Executes one read in each of several partitions.
pub(super) async fn run(context: &Context<'_>, operations: Vec<Operation>) -> Result<Vec<Reply>> {
    let read = |operation| match operation {
        Operation::Read(read) => read,
        Operation::Write(_) => unreachable!("a write that spans groups is a transaction"),
    };
    let reads = operations.into_iter().map(read);
    if !context.stale_reads {
        return context.keyspace.read_atomically(reads.collect()).await;
    }

    let batches = reads.map(|read| Operations::Reads(vec![read])).collect();
    let results = Keyspace { route: Route::NEAREST, ..context.keyspace }.run_each(batches).await;
    results.into_iter().map(|result| Ok(result?.remove(0).accepted()?)).collect()
}
