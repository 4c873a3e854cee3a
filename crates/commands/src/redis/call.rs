//! Runs any command on keys: alone, in EXEC, or in a script.

use bytes::Bytes;
use flin_resp::Value;
use flin_resp::commands::{Command, Flag, Scope};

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
        match plan(command, &arguments, self.transaction.partitions(), self.database) {
            Ok(plan) => self
                .with_events(command.name, |atomic| atomic.follow(command, &arguments[1..], plan))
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
        // Operations that depend on each other can be undone, and run elsewhere if they take long.
        let is_transaction = match &plan {
            Plan::Atomic(_) | Plan::Script | Plan::Procedure(Procedure::Database(_)) => true,
            Plan::ByPartition(operations, _) => {
                operations.len() > 1
                    && command.scope == Scope::Partition
                    && command.has(Flag::Write)
            }
            _ => false,
        };
        if is_transaction {
            self.begin_slice()?;
        }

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
