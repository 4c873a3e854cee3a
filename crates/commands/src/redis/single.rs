//! Commands that are one operation on one partition.

use flin_data::operation::Reply;
use flin_resp::Value;

use super::{Plan, Procedure, in_database, plan};
use crate::operation::Operation;
use crate::transaction::Call;

/// The operation of such a command.
pub(crate) struct SingleOperation {
    pub(crate) operation: Operation,
    /// Makes the reply of the command, unless the operation was refused.
    pub(crate) format: Box<dyn FnOnce(Reply) -> Value + Send>,
}

impl SingleOperation {
    /// `None` if `call` is no such command in a cluster of so many `partitions`; the error reply if
    /// it is invalid. A queue counts as its first shard, and nothing waits.
    pub(crate) fn of(call: &Call, partitions: u16) -> Option<Result<Self, Value>> {
        let Call { command, database, ref arguments } = *call;
        let planned =
            plan(command, &in_database(command, arguments, database), partitions, database);
        let (operation, format): (_, Box<dyn FnOnce(Reply) -> Value + Send>) = match planned {
            Err(invalid) => return Some(Err(invalid)),
            Ok(Plan::One(operation, format)) => {
                (operation, Box::new(move |reply| format(reply, command)))
            }
            Ok(Plan::ByPartition(mut parts, merge)) if parts.len() == 1 => {
                (parts.remove(0).1, Box::new(move |reply| merge(vec![reply], command)))
            }
            Ok(Plan::Procedure(Procedure::Queue(queue))) => {
                let (operation, format) = queue.single().ok()?;
                (operation, Box::new(move |reply| format(reply, command)))
            }
            Ok(Plan::Procedure(Procedure::Blocking(blocking))) => (
                blocking.without_waiting()?,
                Box::new(move |reply| blocking.reply_at_once(reply, command)),
            ),
            Ok(_) => return None,
        };
        Some(Ok(SingleOperation { operation, format }))
    }
}

impl Call {
    /// Whether it is one operation, or has invalid arguments.
    pub fn is_one_operation(&self) -> bool {
        SingleOperation::of(self, 1).is_some()
    }
}
