//! Where the replies of a pipeline come from, and how they are made of the results of operations.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use flin_data::operation::{Reply, Write};
use flin_groups::routing::requests::Topology;
use flin_resp::commands::{self, Command};
use flin_resp::{Protocol, Value};
use flin_storage::ids::PartitionId;
use futures::future::BoxFuture;

use crate::Mode;
use crate::errors;
use crate::keyspace::{OperationError, all_writes};
use crate::operation::Operation;
use crate::redis::{Merge, Plan, Procedure};
use crate::reply::{Format, value};
use crate::transaction::exec::StepReply;
use crate::transaction::request::TransactionRequest;
use crate::usage::Lookups;

/// A reply that waits for its operations.
pub(crate) struct PendingReply {
    /// The command's position in the command table, for the counters.
    pub(crate) command: Option<usize>,
    pub(crate) protocol: Protocol,
    pub(crate) source: ReplySource,
}

/// Where a reply comes from; operations are given by their numbers.
pub(crate) enum ReplySource {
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
    Atomic(TransactionRequest, Option<BlindWrites>),
    /// The reply to a transaction, as the node that has run it has encoded it.
    Encoded(Bytes),
    /// A command of the node. It is the last of its pipeline, like a procedure.
    Future(BoxFuture<'static, Value>),
    /// The last of its pipeline, because it begins after everything before it.
    Procedure {
        command: &'static Command,
        stale_reads: bool,
        procedure: Procedure,
    },
}

/// The writes of a transaction that do not depend on each other, such as those of `MSET`.
pub(crate) struct BlindWrites {
    pub(super) command: &'static Command,
    pub(super) writes: Vec<(PartitionId, Write)>,
    /// Their number, also after they were taken.
    pub(super) count: usize,
    pub(super) merge: Merge,
}

impl BlindWrites {
    /// `None` unless `plan` is only writes.
    pub(super) fn of(command: &'static Command, plan: Plan) -> Option<Self> {
        let Plan::ByPartition(operations, merge) = plan else { return None };
        let write = |(partition, operation)| match operation {
            Operation::Write(write) => Some((partition, write)),
            Operation::Read(_) => None,
        };
        let writes: Vec<_> = operations.into_iter().map(write).collect::<Option<_>>()?;
        Some(BlindWrites { command, count: writes.len(), writes, merge })
    }
}

/// A reply that can be sent.
pub struct FinishedReply {
    /// The position that its request was appended with.
    pub command: Option<usize>,
    /// The reply; null if another node has encoded it.
    pub value: Value,
    /// The versions of keys that the connection watches from now on.
    pub watched: Vec<(Bytes, u64)>,
    pub(super) protocol: Protocol,
    pub(super) encoded: Option<Bytes>,
}

impl FinishedReply {
    /// Its text, if it is an error.
    #[inline]
    pub fn error(&self) -> Option<&[u8]> {
        match (&self.encoded, &self.value) {
            (Some(bytes), _) => bytes.strip_prefix(b"-"),
            (None, Value::Error(text)) => Some(text.as_bytes()),
            (None, _) => None,
        }
    }

    /// Appends it to `out`, in the protocol of its request.
    pub fn encode(&self, out: &mut BytesMut) {
        match &self.encoded {
            Some(bytes) => out.extend_from_slice(bytes),
            None => self.value.encode(self.protocol, out),
        }
    }
}

/// The result of each operation, by its number.
pub(crate) struct Results(pub(crate) Vec<Option<Result<Reply, OperationError>>>);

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
    pub(crate) fn finish(
        self,
        results: &mut Results,
        watched: &mut Vec<(Bytes, u64)>,
        lookups: &mut Lookups,
        mode: Mode,
        topology: &Topology,
    ) -> Value {
        let mut counted = |command, value| {
            lookups.count(command, &value);
            value
        };
        match self {
            ReplySource::Ready(value) => value,
            ReplySource::Encoded(_) => Value::Null,
            ReplySource::One { command, slot, operation, format } => {
                match results.take(operation) {
                    Ok(reply) => counted(command, value(reply, format, command)),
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
                    Ok(replies) => counted(command, merge(replies, command)),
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
                    (Ok(found), false) => StepReply::collect(replies, found, lookups),
                    (Ok(mut found), true) => match found.pop() {
                        Some(Reply::Array(found)) => StepReply::collect(replies, found, lookups),
                        Some(Reply::Refused(refusal)) => errors::refused(refusal, command),
                        // A watched key has changed.
                        _ => Value::NullArray,
                    },
                }
            }
            ReplySource::Procedure { .. } | ReplySource::Future(_) | ReplySource::Atomic(..) => {
                errors::constant("ERR this command must be the last of its pipeline")
            }
        }
    }
}
