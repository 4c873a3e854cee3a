//! A transaction as a client has requested it, and one run of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use flin_acl::User;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::transaction::{Abort, Transaction};
use flin_resp::commands::{self, Command, Group};
use flin_resp::{Protocol, Value};

use super::atomic::{Atomic, Effect, Stop};
use super::exec::Exec;
use super::optimistic::{Interrupt, Scheduling};
use crate::client_memory::MemoryReservation;
use crate::{Caller, Mode, Services};

/// The most bytes of replies to the transactions that were forwarded together.
const FORWARDED_REPLY_BYTES_MAX: u64 = 1 << 20;

/// A forwarded transaction begins within this time or never. Its sender waits longer, so a client that is told of an unknown outcome
/// is not overtaken by its own request.
const FORWARDED_START_US: u64 = 7_000_000;

/// A command with the right number of arguments.
pub struct Call {
    /// The command.
    pub command: &'static Command,
    /// The database that was selected.
    pub database: Database,
    /// As the client has sent them, the name first.
    pub arguments: Vec<Bytes>,
}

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

/// What the transactions of one pipeline share.
pub(crate) struct Submission {
    pub(crate) services: Arc<Services>,
    pub(crate) origin: Origin,
    pub(crate) mode: Mode,
    /// When they had all arrived, by the monotonic clock.
    pub(crate) received_us: u64,
}

/// Whose transactions they are.
pub(crate) enum Origin {
    /// Those of a client of this node; `None` if it has not logged in.
    Client(Option<Arc<dyn Caller>>),
    /// Another node has forwarded them.
    Peer {
        /// The rights of its client.
        user: User,
        /// The memory of the replies.
        replies: MemoryReservation,
        /// Whether those that have not committed yet have to run on that node.
        are_handed_back: AtomicBool,
    },
}

/// The reply of a run, and what happens if it commits.
pub(super) type Output = (Value, Vec<Effect>);

impl Call {
    /// The keys that it names, as they are stored.
    pub(super) fn keys(&self) -> impl Iterator<Item = Bytes> {
        self.command.keys(&self.arguments).map(|key| self.database.key(key))
    }

    fn kind(&self) -> u64 {
        let script = self.arguments.get(1).filter(|_| self.command.group == Group::Scripting);
        hash_of(script.map_or(self.command.name.as_bytes(), |script| script))
    }
}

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

impl Submission {
    pub(crate) fn new(services: Arc<Services>, origin: Origin, mode: Mode) -> Self {
        Submission { received_us: services.clock.monotonic_us(), services, origin, mode }
    }

    /// The rights of the client.
    pub(crate) fn user(&self) -> Option<&User> {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref().map(Caller::user),
            Origin::Peer { user, .. } => Some(user),
        }
    }

    pub(super) fn is_forwarded(&self) -> bool {
        matches!(self.origin, Origin::Peer { .. })
    }

    fn is_overdue(&self) -> bool {
        self.is_forwarded()
            && self.services.clock.monotonic_us() > self.received_us + FORWARDED_START_US
    }

    pub(super) fn is_handed_back(&self) -> bool {
        matches!(&self.origin, Origin::Peer { are_handed_back, .. } if are_handed_back.load(Relaxed))
    }

    /// Gives up forwarded transactions. Returns what undoes the one that runs.
    pub(super) fn hand_back(&self) -> Interrupt {
        if let Origin::Peer { are_handed_back, .. } = &self.origin {
            are_handed_back.store(true, Relaxed);
        }
        Abort::Declined.into()
    }

    /// Whether `reply` can be sent to the node that has forwarded its request. That has to be certain before the commit.
    fn has_room_for(&self, reply: &Value) -> bool {
        let Origin::Peer { replies, .. } = &self.origin else { return true };
        let bytes = replies.bytes() + reply.approximate_bytes() as u64;
        bytes <= FORWARDED_REPLY_BYTES_MAX && replies.try_resize(bytes).is_ok()
    }
}
