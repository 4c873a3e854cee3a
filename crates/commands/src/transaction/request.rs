//! A transaction as a client has requested it, and one run of it.

use bytes::Bytes;
use flin_data::transaction::{Abort, Transaction};
use flin_resp::{Protocol, Value, commands};

use super::atomic::{Atomic, Effect, Stop};
use super::call::Call;
use super::exec::Exec;
use super::optimistic::{Interrupt, Scheduling};
use super::submission::Submission;

/// A client's request that runs as a transaction.
pub(crate) struct TransactionRequest {
    pub(super) content: Content,
    /// The protocol of its reply.
    pub(super) protocol: Protocol,
    /// The keys that it names.
    pub(crate) keys: Vec<Bytes>,
    /// The same number for requests of one kind, such as the calls of one script.
    pub(super) kind: u64,
}

/// What a transaction does.
pub(crate) enum Content {
    Call(Call),
    Exec(Exec),
    /// Nothing: it was rolled back with this reply.
    RolledBack(Value),
}

/// The reply of a run, and what happens if it commits.
pub(super) type Output = (Value, Vec<Effect>);

impl TransactionRequest {
    pub(crate) fn new(content: Content, protocol: Protocol) -> Self {
        let (keys, kind) = match &content {
            Content::Call(call) => (call.keys().collect(), call.kind()),
            Content::Exec(exec) => {
                (exec.keys(), exec.calls().map(Call::kind).fold(0, u64::wrapping_add))
            }
            Content::RolledBack(_) => (Vec::new(), 0),
        };
        TransactionRequest { content, protocol, keys, kind }
    }
}

impl Content {
    /// The size of its arguments.
    pub(super) fn size_bytes(&self) -> usize {
        let size = |call: &Call| call.arguments.iter().map(Bytes::len).sum();
        match self {
            Content::Call(call) => size(call),
            Content::Exec(exec) => exec.calls().map(size).sum(),
            Content::RolledBack(_) => 0,
        }
    }

    /// Runs it once.
    pub(super) fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
        submission: &Submission,
    ) -> Result<Output, Interrupt> {
        if submission.is_overdue() {
            return Err(submission.hand_back());
        }
        submission.services.metrics.runs.inc();
        let mut atomic = Atomic::new(transaction, scheduling, submission);
        let result = match self {
            Content::Call(call) => atomic.run(call),
            Content::Exec(exec) => exec.run(&mut atomic).or_else(|stop| {
                stop.into_reply(commands::find(b"exec").expect("it is in the table"))
            }),
            Content::RolledBack(reply) => Ok(reply.clone()),
        };
        match result {
            Ok(reply) if submission.has_room_for(&reply) => Ok((reply, atomic.into_effects())),
            Ok(_) | Err(Stop::HandBack) => Err(submission.hand_back()),
            // It would run alone next. That happens on the client's node, where `SCRIPT KILL` finds it.
            Err(Stop::Interrupted(Interrupt::Slow))
                if submission.is_forwarded() && scheduling != Scheduling::Executor =>
            {
                Err(submission.hand_back())
            }
            Err(Stop::Interrupted(interrupt)) => Err(interrupt),
            Err(Stop::Rollback(reply)) => {
                *self = Content::RolledBack(reply);
                Err(Abort::Restart.into())
            }
            Err(Stop::Reply(_) | Stop::Refused(_)) => unreachable!("a command makes it its reply"),
        }
    }
}
