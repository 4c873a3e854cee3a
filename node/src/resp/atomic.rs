//! Commands that run as transactions: scripts, EXEC, and those that read some keys to write others.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::EventSink;
use flin_resp::Value;
use flin_resp::commands::{Command, Group};

use super::operation::Operation;
use super::{Services, errors, monitor};
use crate::auth::Login;
use crate::keyspace::transactions::{Interrupt, Scheduling};
use crate::pubsub::events;

/// What a command does in a transaction. It may run several times, so all other effects belong in [`Atomic::after_commit`].
pub(super) type Body = Box<dyn Fn(&mut Atomic<'_, '_>) -> Result<Value, Stop> + Send>;

/// The most bytes of lines for monitors that wait for the commit of one request.
const MONITORED_BYTES_MAX: usize = 256 << 10;

type Effect = Box<dyn FnOnce() + Send>;

/// What a [`Body`] works with.
pub(super) struct Atomic<'a, 't> {
    pub(super) transaction: &'a mut Transaction<'t>,
    pub(super) services: &'a Arc<Services>,
    /// Whose rights the commands of scripts need.
    pub(super) login: Option<&'a Login>,
    /// The selected database. The keys among a command's arguments are already those in it, except for scripts.
    pub(super) database: Database,
    pub(super) scheduling: Scheduling,
    /// Whether the running commands are steps of another one, which gives their keyspace events other names.
    pub(super) renames_events: bool,
    effects: Vec<Effect>,
    monitored_bytes: usize,
}

/// Why a [`Body`] ends early.
#[derive(Debug)]
pub(super) enum Stop {
    /// With this reply. What it has written stays.
    Reply(Value),
    /// The same, with the error for a refused operation.
    Refused(Refusal),
    /// With this reply to the whole request, of which nothing takes effect.
    Rollback(Value),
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
    pub(super) fn into_reply(self, command: &Command) -> Result<Value, Stop> {
        match self {
            Stop::Reply(reply) => Ok(reply),
            Stop::Refused(refusal) => Ok(errors::refused(refusal, command)),
            stop => Err(stop),
        }
    }
}

impl Atomic<'_, '_> {
    /// Executes a read of keys of one partition.
    pub(super) fn read(&mut self, read: Read) -> Result<Reply, Stop> {
        Ok(self.transaction.read(read)?.accepted()?)
    }

    /// Executes a write of keys of one partition.
    pub(super) fn write(&mut self, write: Write) -> Result<Reply, Stop> {
        Ok(self.transaction.write(write)?.accepted()?)
    }

    pub(super) fn execute(&mut self, operation: Operation) -> Result<Reply, Stop> {
        match operation {
            Operation::Read(read) => self.read(read),
            Operation::Write(write) => self.write(write),
        }
    }

    /// Runs the `steps` of a command, whose keyspace events are published after the commit.
    pub(super) fn with_events<T>(
        &mut self,
        command: &Command,
        steps: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if self.renames_events {
            return steps(self);
        }
        self.transaction.event_log.is_enabled = self.services.options.broker.is_enabled();
        let result = steps(self);
        let recorded = std::mem::take(&mut self.transaction.event_log.events);
        if !recorded.is_empty() {
            let (broker, name) = (self.services.options.broker.clone(), command.name);
            self.after_commit(move || broker.notify(events::of_command(name, recorded)));
        }
        result
    }

    /// Shows a call of a script to the monitors if this run commits.
    pub(super) fn feed_monitors(&mut self, command: &Command, request: &[Bytes]) {
        let broker = &self.services.options.broker;
        if self.monitored_bytes < MONITORED_BYTES_MAX
            && let Some(line) = monitor::report(broker, (self.database, "lua"), command, request)
        {
            let broker = broker.clone();
            self.monitored_bytes += line.len();
            self.after_commit(move || broker.feed_monitors(line));
        }
    }

    /// Calls `effect` if this run commits, before the client has its reply.
    pub(super) fn after_commit(&mut self, effect: impl FnOnce() + Send + 'static) {
        self.effects.push(Box::new(effect));
    }
}

/// A client's request that runs as a transaction.
pub(super) struct AtomicRequest {
    pub(super) command: &'static Command,
    pub(super) database: Database,
    /// The keys that it names.
    pub(super) keys: Vec<Bytes>,
    /// The same number for requests of one kind, such as the calls of one script.
    pub(super) kind: u64,
    pub(super) body: Body,
}

/// The [kind](AtomicRequest::kind) of a request with these `arguments`.
pub(super) fn kind_of(command: &Command, arguments: &[Bytes]) -> u64 {
    let is_script = command.group == Group::Scripting;
    hash_of(arguments.get(1).filter(|_| is_script).map_or(command.name.as_bytes(), |script| script))
}

/// The reply of a run, and what happens if it commits.
pub(super) type Output = (Value, Vec<Effect>);

impl AtomicRequest {
    /// Runs it once, for the client that has `login`.
    pub(super) fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
        services: &Arc<Services>,
        login: Option<&Login>,
    ) -> Result<Output, Interrupt> {
        services.options.stats.transactions.runs.inc();
        let mut atomic = Atomic {
            transaction,
            services,
            login,
            database: self.database,
            scheduling,
            renames_events: false,
            effects: Vec::new(),
            monitored_bytes: 0,
        };
        let reply = match atomic.with_events(self.command, |atomic| (self.body)(atomic)) {
            Ok(reply) | Err(Stop::Reply(reply)) => Ok(reply),
            Err(Stop::Refused(refusal)) => Ok(errors::refused(refusal, self.command)),
            Err(Stop::Interrupted(interrupt)) => Err(interrupt),
            Err(Stop::Rollback(reply)) => {
                self.body = Box::new(move |_| Ok(reply.clone()));
                Err(Abort::Restart.into())
            }
        };
        reply.map(|reply| (reply, atomic.effects))
    }
}
