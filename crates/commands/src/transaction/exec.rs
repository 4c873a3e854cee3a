//! What EXEC does with the queued requests: one write where one partition suffices, else a transaction.

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::atomic::{Atomic, Stop};
use super::call::Call;
use crate::errors;
use crate::operation::Operation;
use crate::redis::{self, Plan, Procedure, in_database};
use crate::usage::Lookups;

/// The requests between MULTI and EXEC.
pub struct Exec {
    /// The requests.
    pub steps: Vec<Step>,
    /// Keys with their versions when they were first watched.
    pub watched: Vec<(Bytes, u64)>,
}

/// One of these requests.
pub enum Step {
    /// The reply to one that is not about keys.
    Known(Value),
    /// One that runs in the transaction.
    Call(Call),
}

/// One of the replies of an EXEC in one partition.
pub(crate) enum StepReply {
    Known(Value),
    /// Made from the reply to the next operation, unless that was refused.
    Operation(&'static Command, Box<dyn FnOnce(Reply) -> Value + Send>),
}

impl Exec {
    /// All keys that are watched or named.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        let watched = self.watched.iter().map(|(key, _)| key.clone());
        watched.chain(self.calls().flat_map(Call::keys)).collect()
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Call(call) = step { Some(call) } else { None })
    }

    /// Executes the requests as a part of a transaction.
    pub(crate) fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        for (key, mark) in &self.watched {
            if atomic.read(Read::Mark { key: key.clone() })? != Reply::Int(mark.cast_signed()) {
                return Ok(Value::NullArray);
            }
        }
        let run = |step: &Step| match step {
            Step::Known(reply) => Ok(reply.clone()),
            Step::Call(call) => atomic.run(call),
        };
        self.steps.iter().map(run).collect::<Result<_, _>>().map(Value::Array)
    }

    /// The operations that do it if all keys are in one partition; `None` if a request needs more than one.
    pub(crate) fn operations(&self) -> Option<(Vec<Operation>, Vec<StepReply>)> {
        let (mut operations, mut replies) = (Vec::new(), Vec::new());
        for step in &self.steps {
            replies.push(match step {
                Step::Known(reply) => StepReply::Known(reply.clone()),
                Step::Call(Call { command, database, arguments }) => {
                    match redis::plan(
                        command,
                        &in_database(command, arguments, *database),
                        1,
                        *database,
                    ) {
                        Ok(plan) => push_operation(command, plan, &mut operations)?,
                        Err(error) => StepReply::Known(error),
                    }
                }
            });
        }
        Some((operations, replies))
    }

    /// The write that executes `operations` one after the other; a read among them sees the writes before it.
    pub(crate) fn into_write(self, operations: Vec<Operation>) -> Write {
        let write = |operation| match operation {
            Operation::Write(write) => write,
            Operation::Read(read) => Write::Ask(read),
        };
        let writes = operations.into_iter().map(write).collect();
        match self.watched.is_empty() {
            true => Write::Atomic(writes),
            false => Write::IfUnchanged { marks: self.watched, writes },
        }
    }
}

fn push_operation(
    command: &'static Command,
    plan: Plan,
    operations: &mut Vec<Operation>,
) -> Option<StepReply> {
    let (operation, format): (_, Box<dyn FnOnce(Reply) -> Value + Send>) = match plan {
        Plan::One(operation, format) => (operation, Box::new(move |reply| format(reply, command))),
        Plan::ByPartition(mut parts, merge) if parts.len() == 1 => {
            (parts.remove(0).1, Box::new(move |reply| merge(vec![reply], command)))
        }
        Plan::Procedure(Procedure::Queue(queue)) => {
            let (operation, format) = queue.single().ok()?;
            (operation, Box::new(move |reply| format(reply, command)))
        }
        Plan::Procedure(Procedure::Blocking(blocking)) => (
            blocking.without_waiting()?,
            Box::new(move |reply| blocking.reply_at_once(reply, command)),
        ),
        _ => return None,
    };
    operations.push(operation);
    Some(StepReply::Operation(command, format))
}

impl StepReply {
    /// The reply of EXEC, from those to its operations.
    pub(crate) fn collect(
        replies: Vec<Self>,
        operations: Vec<Reply>,
        lookups: &mut Lookups,
    ) -> Value {
        let mut operations = operations.into_iter();
        let value = |reply| match reply {
            StepReply::Known(value) => value,
            StepReply::Operation(command, format) => {
                match operations.next().unwrap_or(Reply::Nil) {
                    Reply::Refused(refusal) => errors::refused(refusal, command),
                    reply => {
                        let value = format(reply);
                        lookups.count(command, &value);
                        value
                    }
                }
            }
        };
        Value::Array(replies.into_iter().map(value).collect())
    }
}
