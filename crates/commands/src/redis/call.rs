//! Any command as a part of a transaction, for EXEC and for scripts.

use bytes::Bytes;
use flin_resp::Value;
use flin_resp::commands::Command;

use super::{Plan, Procedure, in_database, plan, scripting};
use crate::errors;
use crate::transaction::atomic::{Atomic, Stop};

impl Atomic<'_, '_> {
    /// Executes a request on keys as the client has sent it, with the right number of `arguments`. Nothing blocks. The error of a
    /// command is its reply.
    pub(crate) fn call(
        &mut self,
        command: &'static Command,
        arguments: &[Bytes],
    ) -> Result<Value, Stop> {
        let arguments = in_database(command, arguments, self.database);
        let now_s = (self.submission.received_us / 1_000_000) as u32;
        command.keys(&arguments).for_each(|key| self.services.usage.touch(command, key, now_s));
        match plan(command, &arguments, self.transaction.partitions(), self.database) {
            Ok(plan) => self
                .with_events(command, |atomic| atomic.follow(command, &arguments[1..], plan))
                .or_else(|stop| stop.into_reply(command)),
            Err(error) => Ok(error),
        }
    }

    fn follow(
        &mut self,
        command: &'static Command,
        rest: &[Bytes],
        plan: Plan,
    ) -> Result<Value, Stop> {
        let impossible = || errors::not_in_transaction(command);
        match plan {
            Plan::One(operation, format) => Ok(format(self.execute(operation)?, command)),
            Plan::ByPartition(operations, merge) => {
                let replies = operations.into_iter().map(|(_, operation)| self.execute(operation));
                Ok(merge(replies.collect::<Result<_, _>>()?, command))
            }
            Plan::Atomic(body) => body(self),
            Plan::Script => scripting::run(self, command, rest),
            Plan::Procedure(Procedure::Queue(queue)) => {
                let (operation, format) = queue.single().map_err(|_| impossible())?;
                Ok(format(self.execute(operation)?, command))
            }
            Plan::Procedure(Procedure::Blocking(blocking)) => blocking.run_atomic(self, command),
            Plan::Procedure(Procedure::Database(command)) => command.run_atomic(self),
            Plan::Watch(_) | Plan::Procedure(_) => Ok(impossible()),
        }
    }
}
