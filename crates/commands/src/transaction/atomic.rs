//! What a command works with while it runs.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{QueueWrite, Read, Refusal, Reply, WaitFor, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_resp::Value;
use flin_resp::commands::{Command, Flag};

use super::call::Call;
use super::optimistic::{Interrupt, Scheduling};
use super::submission::{Origin, Submission};
use crate::operation::Operation;
use crate::redis::list_move::ListMove;
use crate::usage::Lookups;
use crate::{Services, errors};

/// What a command does in a transaction. It may run several times, so all other effects belong in [`Atomic::after_commit`].
pub(crate) type Body = Box<dyn Fn(&mut Atomic<'_, '_>) -> Result<Value, Stop> + Send>;

/// The most bytes of lines for monitors that wait for the commit of one request.
const MONITORED_BYTES_MAX: usize = 256 << 10;

pub(crate) type Effect = Box<dyn FnOnce() + Send + Sync>;

/// What a [`Body`] works with.
pub(crate) struct Atomic<'a, 't> {
    pub(crate) transaction: &'a mut Transaction<'t>,
    pub(crate) services: &'a Arc<Services>,
    pub(crate) submission: &'a Submission,
    /// The selected database. The keys among a command's arguments are already those in it, except for scripts.
    pub(crate) database: Database,
    pub(crate) scheduling: Scheduling,
    /// Whether the running commands are steps of another one, which gives their keyspace events other names.
    pub(crate) renames_events: bool,
    /// Those of the commands of the client and its scripts.
    pub(crate) lookups: Lookups,
    /// Whether the time slice has begun, and whether it may.
    pub(crate) is_transaction: bool,
    /// Whether it publishes a message after its commit.
    pub(crate) has_published: bool,
    may_begin_slice: &'a dyn Fn() -> bool,
    effects: Vec<Effect>,
    monitored_bytes: usize,
}

/// Why a [`Body`] ends early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// With this reply. What it has written stays.
    Reply(Value),
    /// The same, with the error for a refused operation.
    Refused(Refusal),
    /// With this reply to the whole request, of which nothing takes effect.
    Rollback(Value),
    /// It was forwarded, and has to run on the node of its client.
    HandBack,
    Interrupted(Interrupt),
}

impl From<Value> for Stop {
    fn from(reply: Value) -> Self {
        Stop::Reply(reply)
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Stop::Refused(refusal)
    }
}

impl From<Abort> for Stop {
    fn from(abort: Abort) -> Self {
        Stop::Interrupted(abort.into())
    }
}

impl Stop {
    /// The reply of `command`, unless more than that command ends.
    pub(crate) fn into_reply(self, command: &Command) -> Result<Value, Stop> {
        match self {
            Stop::Reply(reply) => Ok(reply),
            Stop::Refused(refusal) => Ok(errors::refused(refusal, command)),
            stop => Err(stop),
        }
    }
}

impl<'a, 't> Atomic<'a, 't> {
    pub(crate) fn new(
        transaction: &'a mut Transaction<'t>,
        scheduling: Scheduling,
        submission: &'a Submission,
        may_begin_slice: &'a dyn Fn() -> bool,
    ) -> Self {
        Atomic {
            transaction,
            services: &submission.services,
            submission,
            database: Database::DEFAULT,
            scheduling,
            renames_events: false,
            lookups: Lookups::default(),
            is_transaction: false,
            has_published: false,
            may_begin_slice,
            effects: Vec::new(),
            monitored_bytes: 0,
        }
    }

    /// Executes a command of the client.
    pub(crate) fn run(&mut self, call: &Call) -> Result<Value, Stop> {
        self.database = call.database;
        self.call(call.command, &call.arguments)
            .inspect(|reply| self.lookups.count(call.command, reply))
    }

    /// Notes that the request is more than independent operations. From now on it has a time slice.
    pub(crate) fn begin_slice(&mut self) -> Result<(), Stop> {
        if std::mem::replace(&mut self.is_transaction, true) {
            return Ok(());
        }
        if !(self.may_begin_slice)() {
            return Err(Abort::Declined.into());
        }
        self.services.metrics.runs.inc();
        self.transaction.begin_slice();
        Ok(())
    }

    /// What follows the commit of this run, its lookups, and whether it has become a transaction.
    pub(crate) fn finish(self) -> (Vec<Effect>, Lookups, bool) {
        (self.effects, self.lookups, self.is_transaction)
    }

    /// Stops a transaction that another node has forwarded: what follows needs the node of the client.
    pub(crate) fn require_clients_node(&self) -> Result<(), Stop> {
        if self.submission.is_forwarded() { Err(Stop::HandBack) } else { Ok(()) }
    }

    /// The reply of [`Caller::ask_node`](crate::Caller::ask_node). It may wait for other nodes, so the transaction runs alone.
    pub(crate) fn ask_node(
        &self,
        command: &'static Command,
        rest: &[Bytes],
    ) -> Result<Value, Stop> {
        let Origin::Client(caller) = &self.submission.origin else { return Err(Stop::HandBack) };
        if self.scheduling != Scheduling::Alone {
            return Err(Stop::Interrupted(Interrupt::Slow));
        }
        let reply = caller.as_ref().and_then(|caller| caller.ask_node(command, rest));
        Ok(reply.map_or_else(|| errors::not_in_transaction(command), pollster::block_on))
    }

    /// Checks the client's right to a `request` that its script makes. `innermost` is the subcommand, or else the `command`.
    pub(crate) fn authorize_call(
        &self,
        command: &Command,
        innermost: &Command,
        request: &[Bytes],
    ) -> Result<(), Stop> {
        match &self.submission.origin {
            Origin::Client(None) => Err(errors::NOAUTH.into()),
            Origin::Client(Some(caller)) => {
                caller.authorize_call(command, request).map_err(|denied| {
                    Value::error(format!("ERR ACL failure in script: {denied}")).into()
                })
            }
            // The client's node has the logs of refusals and of administration.
            Origin::Peer { user, .. }
                if user.as_ref().is_none_or(|user| user.check(request).is_err())
                    || innermost.has(Flag::Admin) =>
            {
                Err(Stop::HandBack)
            }
            Origin::Peer { .. } => Ok(()),
        }
    }

    /// Executes a read of keys of one partition.
    pub(crate) fn read(&mut self, read: Read) -> Result<Reply, Stop> {
        Ok(self.transaction.read(read)?.accepted()?)
    }

    /// Executes a write of keys of one partition.
    pub(crate) fn write(&mut self, write: Write) -> Result<Reply, Stop> {
        Ok(self.apply(write)?.accepted()?)
    }

    /// Executes a write, whose reply may be a refusal.
    pub(crate) fn apply(&mut self, write: Write) -> Result<Reply, Stop> {
        if let Some(list_move) = ListMove::across_partitions(&write, self.transaction.partitions())
        {
            self.begin_slice()?;
            return Ok(list_move.run(self.transaction)?);
        }

        // An idle worker logs nothing.
        if let Write::Queue { key, write: QueueWrite::Lease { .. } } = &write
            && !self.is_transaction
        {
            let peek = Read::Await { key: key.clone(), what: WaitFor::Message, ms: 0 };
            if let Reply::Nil | Reply::Int(1..) = self.transaction.read(peek)? {
                return Ok(Reply::Array(Vec::new()));
            }
        }
        Ok(self.transaction.write(write)?)
    }

    pub(crate) fn execute(&mut self, operation: Operation) -> Result<Reply, Stop> {
        match operation {
            Operation::Read(read) => self.read(read),
            Operation::Write(write) => self.write(write),
        }
    }

    /// Runs the `steps` of a command, whose keyspace events are published after the commit.
    pub(crate) fn with_events<T>(
        &mut self,
        command: &'static str,
        steps: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if self.renames_events {
            return steps(self);
        }
        self.transaction.event_log.is_enabled = self.services.messages.wants_events();
        let result = steps(self);
        let recorded = std::mem::take(&mut self.transaction.event_log.events);
        if !recorded.is_empty() {
            let messages = self.services.messages.clone();
            self.after_commit(move || messages.publish_events(command, recorded));
        }
        result
    }

    /// Shows a call of a script to the monitors if this run commits.
    pub(crate) fn feed_monitors(&mut self, command: &Command, request: &[Bytes]) {
        let messages = &self.services.messages;
        if self.monitored_bytes < MONITORED_BYTES_MAX
            && let Some(line) = messages.monitor_line(self.database, command, request)
        {
            let messages = messages.clone();
            self.monitored_bytes += line.len();
            self.after_commit(move || messages.feed_monitors(line));
        }
    }

    /// Calls `effect` if this run commits, before the client has its reply.
    pub(crate) fn after_commit(&mut self, effect: impl FnOnce() + Send + Sync + 'static) {
        self.effects.push(Box::new(effect));
    }
}
