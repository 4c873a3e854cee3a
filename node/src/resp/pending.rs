//! Where the replies of a pipeline come from, and how they are made of the results of operations.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::Reply;
use flin_groups::routing::requests::Topology;
use flin_resp::commands::{self, Command};
use flin_resp::{Protocol, Value};

use super::Mode;
use super::atomic::AtomicRequest;
use super::commands::{Merge, Procedure};
use super::errors;
use super::exec::StepReply;
use super::reply::{Format, value};
use crate::keyspace::{OperationError, all_writes};

/// A reply that waits for its operations.
pub(super) struct PendingReply {
    /// The command's position in the command table, for the counters.
    pub(super) command: Option<usize>,
    pub(super) protocol: Protocol,
    pub(super) source: ReplySource,
}

/// Where a reply comes from; operations are given by their numbers.
pub(super) enum ReplySource {
    Ready(Value),
    One {
        command: &'static Command,
        slot: u16,
        operation: usize,
        format: Format,
    },
    Merged {
        command: &'static Command,
        slot: Option<u16>,
        operations: Range<usize>,
        merge: Merge,
    },
    /// The versions of watched keys.
    Watch {
        command: &'static Command,
        slot: u16,
        keys: Vec<Bytes>,
        operations: Range<usize>,
    },
    /// Reads that are executed one by one, or one atomic write.
    Transaction {
        command: &'static Command,
        slot: u16,
        operations: Range<usize>,
        is_atomic: bool,
        replies: Vec<StepReply>,
    },
    /// A transaction. Those of a pipeline run together, after its operations.
    Atomic(AtomicRequest),
    /// The last of its pipeline, because it begins after everything before it.
    Procedure {
        command: &'static Command,
        stale_reads: bool,
        procedure: Procedure,
    },
}

/// A reply that can be sent.
pub(super) struct FinishedReply {
    pub(super) command: Option<usize>,
    pub(super) protocol: Protocol,
    pub(super) value: Value,
    /// The versions of keys that the connection watches from now on.
    pub(super) watched: Vec<(Bytes, u64)>,
}

/// The result of each operation, by its number.
pub(super) struct Results(pub(super) Vec<Option<Result<Reply, OperationError>>>);

impl Results {
    fn take(&mut self, operation: usize) -> Result<Reply, OperationError> {
        self.0[operation].take().expect("every operation has one result, and one reply takes it")
    }

    fn take_all(&mut self, operations: Range<usize>) -> Vec<Result<Reply, OperationError>> {
        operations.map(|operation| self.take(operation)).collect()
    }
}

impl ReplySource {
    /// The reply, once all operations have results; `watched` gets the versions of watched keys.
    pub(super) fn finish(
        self,
        results: &mut Results,
        watched: &mut Vec<(Bytes, u64)>,
        mode: Mode,
        topology: &Topology,
    ) -> Value {
        match self {
            ReplySource::Ready(value) => value,
            ReplySource::One { command, slot, operation, format } => {
                match results.take(operation) {
                    Ok(reply) => value(reply, format, command),
                    Err(error) => errors::operation(&error, command, Some(slot), mode, topology),
                }
            }
            ReplySource::Merged { command, slot, operations, merge } => {
                let results = results.take_all(operations).into_iter().map(|result| match result {
                    Ok(Reply::Refused(refusal)) => Err(refusal.into()),
                    result => result,
                });
                let replies = match command.has(commands::Flag::Write) {
                    true => all_writes(results.collect()),
                    false => results.collect(),
                };
                match replies {
                    Ok(replies) => merge(replies, command),
                    Err(error) => errors::operation(&error, command, slot, mode, topology),
                }
            }
            ReplySource::Watch { command, slot, keys, operations } => {
                for (key, result) in keys.into_iter().zip(results.take_all(operations)) {
                    match result {
                        Ok(Reply::Int(version)) => watched.push((key, version as u64)),
                        Ok(_) => return errors::constant("ERR a key has no version"),
                        Err(error) => {
                            return errors::operation(&error, command, Some(slot), mode, topology);
                        }
                    }
                }
                Value::OK
            }
            ReplySource::Transaction { command, slot, operations, is_atomic, replies } => {
                let results =
                    results.take_all(operations).into_iter().collect::<Result<Vec<_>, _>>();
                match (results, is_atomic) {
                    (Err(error), _) => {
                        errors::operation(&error, command, Some(slot), mode, topology)
                    }
                    (Ok(found), false) => StepReply::collect(replies, found),
                    (Ok(mut found), true) => match found.pop() {
                        Some(Reply::Array(found)) => StepReply::collect(replies, found),
                        Some(Reply::Refused(refusal)) => errors::refused(refusal, command),
                        // A watched key has changed.
                        _ => Value::NullArray,
                    },
                }
            }
            ReplySource::Procedure { .. } | ReplySource::Atomic(_) => {
                errors::constant("ERR this command must be the last of its pipeline")
            }
        }
    }
}
