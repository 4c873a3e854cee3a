//! Runs commands that operate on whole databases, partition by partition.

use flin_commands::Mode;
use flin_commands::procedure::DatabaseAction;
use flin_resp::Value;

use super::{Context, export};
use crate::keyspace::partitions::VisiblePartitions;
use crate::keyspace::{OperationError, Result};

pub(super) async fn run(context: &Context<'_>, action: DatabaseAction) -> Result<Value> {
    match action {
        DatabaseAction::Export { database, cursor } => {
            export::page(context, database, &cursor).await
        }
        DatabaseAction::Flush(database) => {
            let reply = context.keyspace.services.transactions.coordinator.flush(database).await;
            reply.map_err(|error| OperationError::Failed { error, is_write: true })?.accepted()?;
            Ok(Value::OK)
        }
        action => {
            // On port 6384, a client queries each node for that node's own keys. The commands that
            // list queues and topics are the exception, because cluster clients do not know them.
            let asks_each =
                context.mode == Mode::Redirect && !matches!(action, DatabaseAction::Names(_));
            let user = context.caller.as_ref().map(|caller| caller.user());
            let shard = asks_each.then_some(&context.topology.shard);
            let partitions = VisiblePartitions::new(context.keyspace, user, shard);
            action.run(&partitions).await
        }
    }
}
