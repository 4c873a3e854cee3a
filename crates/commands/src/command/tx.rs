//! Defines [`Tx`], the interface through which a command handler accesses data.
//!
//! A `Tx` provides the rows of a transaction, regardless of where the transaction runs: in a
//! leader's open log entry, on a snapshot, or on rows fetched from the leaders. In a *dry run* it
//! has no rows. The handler then stops at its first action, which becomes a [`Procedure`]. After
//! the client's node has run the procedure, a second dry run passes the replies to the handler.
//!
//! A handler must therefore either perform a single action, or call [`Tx::begin`] before its first
//! action.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use flin_data::UnexpectedReply;
use flin_data::database::Database;
use flin_data::operation::{
    End, ListRead, ListWrite, QueueWrite, Read, Refusal, Reply, WaitFor, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Slice, Transaction};
use flin_proto::peer::Publication;
use flin_resp::Value;

use super::arguments::Args;
use super::environment::{Environment, Scheduling};
use super::procedure::{Operation, Procedure};
use super::{Command, CommandCategory};
use crate::errors;
use crate::lookups::Lookups;
use crate::redis::databases::ScanReadAhead;

/// The maximum number of attempts for one lease. Each attempt fires up to 1,000 timers, and the
/// lease is retried if it finds no message while more timers are due.
const LEASE_ATTEMPTS_MAX: usize = 16;

/// The maximum number of elements that a request may process while other requests wait for it.
/// Processing more would exceed a time slice.
pub(super) const SHARED_ELEMENTS_MAX: usize = 8_000;

/// The result of a handler or of one of its steps.
pub type Result<T = Value, E = HandlerStop> = std::result::Result<T, E>;

/// A side effect that is applied after a run has committed.
pub type Effect = Box<dyn FnOnce() + Send + Sync>;

/// One run of a request.
pub struct Tx<'a, 't> {
    rows: Rows<'a, 't>,
    /// The selected database. The keys in a handler's arguments already have this database's
    /// prefix, except for the keys passed to scripts.
    pub(crate) database: Database,
    /// See [`Call::shard`](crate::Call::shard).
    pub(crate) shard: Option<u32>,
    /// Whether the running commands are steps of an outer command, which replaces their keyspace
    /// events with its own.
    pub(crate) renames_events: bool,
    /// The total size of the `MONITOR` lines that are waiting for the commit.
    pub(crate) monitored_bytes: usize,
    /// The keys that the latest `SCAN` has read ahead.
    pub(crate) scan_read_ahead: Option<Box<ScanReadAhead>>,
    /// Whether the request is a blocking command outside a transaction. Such an *attempt* is
    /// [declined](Abort::Declined) unless it finds data.
    pub is_attempt: bool,
    /// What the run has done so far.
    pub report: RunReport,
}

/// The data that a run operates on.
enum Rows<'a, 't> {
    /// The rows of a transaction, with the request's environment.
    Of(&'a mut Transaction<'t>, &'a dyn Environment),
    /// No rows, because this is a dry run. Contains the procedure's replies if the procedure has
    /// already run.
    Dry(&'a Partitioner, Option<Vec<Reply>>),
}

/// The results of a run other than its reads and writes.
#[derive(Default)]
pub struct RunReport {
    /// The side effects to apply if the run commits, before the client receives its reply.
    pub effects: Vec<Effect>,
    /// The hits and misses of the client's commands, including the commands that its scripts call.
    pub lookups: Lookups,
    /// Whether the run has [begun](Tx::begin) a transaction.
    pub is_transaction: bool,
    /// The messages that the effects publish.
    pub publications: Vec<Publication>,
    /// Whether the run pops an entire large collection, which takes at most a few seconds.
    pub is_large_pop: bool,
    /// Whether a script was stopped at its time limit.
    pub has_timed_out: bool,
}

/// The reason why a handler returns early.
#[derive(derive_more::From)]
pub enum HandlerStop {
    /// The command ends with this reply. Its writes so far are kept.
    #[from]
    Reply(Value),
    /// The command ends with the error for a rejected operation. Its writes so far are kept.
    #[from]
    Refused(Refusal),
    /// The whole request is rolled back and ends with this reply.
    Rollback(Value),
    /// The transaction was aborted. The request has to run again, possibly somewhere else.
    #[from]
    Aborted(Abort),
    /// The request is slow, and has to run again where it does not block other requests.
    Slow,
    /// The request has to run again as [`Scheduling::Bulk`].
    NeedsBulk,
    /// The request was forwarded, but has to run on the client's node.
    NeedsOrigin,
    /// The dry run has reached the command's action, which the client's node runs as this
    /// procedure.
    NeedsProcedure(Box<Procedure>),
    /// The dry run cannot continue, because the command needs the rows of a transaction.
    NeedsRows,
}

impl From<UnexpectedReply> for HandlerStop {
    fn from(error: UnexpectedReply) -> Self {
        match error {
            UnexpectedReply::Refused(refusal) => HandlerStop::Refused(refusal),
            UnexpectedReply::Form(_) => HandlerStop::Rollback(Value::error(format!("ERR {error}"))),
        }
    }
}

impl HandlerStop {
    /// Converts the stop to the reply of the command `name`. If the stop affects the whole request,
    /// it is passed on as an error.
    pub(crate) fn into_reply(self, name: &str) -> Result {
        match self {
            HandlerStop::Reply(reply) => Ok(reply),
            HandlerStop::Refused(refusal) => Ok(Value::error(refusal.error_for(name))),
            stop => Err(stop),
        }
    }

    /// Turns a rejection into a rollback of the whole request if `has_changed` is set, which means
    /// that an earlier step has changed data.
    pub(crate) fn rollback_if_changed(self, has_changed: bool) -> HandlerStop {
        match self {
            HandlerStop::Refused(refusal) if has_changed => {
                HandlerStop::Rollback(errors::refused(refusal))
            }
            stop => stop,
        }
    }
}

impl<'a, 't> Tx<'a, 't> {
    /// Creates a run that operates on the rows of `transaction`.
    pub fn new(transaction: &'a mut Transaction<'t>, environment: &'a dyn Environment) -> Self {
        Tx::with_rows(Rows::Of(transaction, environment))
    }

    /// Creates a dry run.
    pub(crate) fn dry(partitioner: &'a Partitioner, replies: Option<Vec<Reply>>) -> Self {
        Tx::with_rows(Rows::Dry(partitioner, replies))
    }

    fn with_rows(rows: Rows<'a, 't>) -> Self {
        let database = Database::DEFAULT;
        let report = RunReport::default();
        Tx {
            rows,
            database,
            shard: None,
            renames_events: false,
            monitored_bytes: 0,
            scan_read_ahead: None,
            is_attempt: false,
            report,
        }
    }

    /// Executes a `request` in the form in which the client sent it. The number of arguments must
    /// already have been checked. If the command fails, the error is returned as an ordinary reply.
    pub(crate) fn call(&mut self, command: &'static Command, request: &[Bytes]) -> Result {
        // Convert the keys to their stored form. Scripts receive the plain key names instead,
        // because they pass them on to the commands that they call.
        let mut stored = Cow::Borrowed(request);
        if !matches!(command.category, CommandCategory::Scripting | CommandCategory::PubSub) {
            for position in command.key_positions(request) {
                if self.database != Database::DEFAULT {
                    stored.to_mut()[position] = self.database.key(&request[position]);
                }
                if let Err(refusal) = self.database.check(&stored[position]) {
                    return HandlerStop::Refused(refusal).into_reply(command.name);
                }
            }
        }

        let args = &mut Args::new(command.name, &stored[1..]);
        self.with_events(command.name, |tx| (command.function)(tx, args))
            .or_else(|stop| stop.into_reply(command.name))
    }

    /// Executes a `request` that another command has built. Panics if the command name is not in
    /// the table.
    pub(crate) fn call_by_name(&mut self, request: &[Bytes]) -> Result {
        self.call(Command::find(&request[0]).expect("the command is in the table"), request)
    }

    /// Returns the partitioner, which assigns keys to partitions.
    pub(crate) fn partitioner(&self) -> &Partitioner {
        match &self.rows {
            Rows::Of(transaction, _) => transaction.partitioner(),
            Rows::Dry(partitioner, _) => partitioner,
        }
    }

    /// Returns whether this is a dry run.
    pub(crate) fn is_dry(&self) -> bool {
        matches!(self.rows, Rows::Dry(..))
    }

    /// Declares that the following operations depend on each other. From this point on, the request
    /// has a time slice. If it exceeds the slice, it is rolled back and runs elsewhere.
    pub fn begin(&mut self) -> Result<()> {
        if !self.report.is_transaction {
            if !self.environment()?.may_begin() {
                return Err(Abort::Declined.into());
            }
            self.report.is_transaction = true;
            let is_bulk = self.environment()?.scheduling() == Scheduling::Bulk;
            self.transaction()?.begin_slice(if is_bulk { Slice::Bulk } else { Slice::Short });
        }
        Ok(())
    }

    /// Returns the underlying transaction, for actions that cannot be expressed as an operation. A
    /// dry run stops here.
    pub fn transaction(&mut self) -> Result<&mut Transaction<'t>> {
        match &mut self.rows {
            Rows::Of(transaction, _) => Ok(transaction),
            Rows::Dry(..) => Err(HandlerStop::NeedsRows),
        }
    }

    pub(crate) fn environment(&self) -> Result<&'a dyn Environment> {
        match self.rows {
            Rows::Of(_, environment) => Ok(environment),
            Rows::Dry(..) => Err(HandlerStop::NeedsRows),
        }
    }

    /// Executes a read of keys in one partition.
    pub(crate) fn read(&mut self, read: Read) -> Result<Reply> {
        self.execute(Operation::Read(read))
    }

    /// Executes a write to keys in one partition.
    pub(crate) fn write(&mut self, write: Write) -> Result<Reply> {
        self.execute(Operation::Write(write))
    }

    /// Executes an operation. If the operation is rejected, the handler stops with that error.
    pub(crate) fn execute(&mut self, operation: Operation) -> Result<Reply> {
        let reply = match (&mut self.rows, operation) {
            (Rows::Of(transaction, _), Operation::Read(read)) => transaction.read(read)?,
            (Rows::Of(..), Operation::Write(write)) => self.apply(write)?,
            (Rows::Dry(..), operation) => self.execute_each(vec![operation])?.remove(0),
        };
        Ok(reply.accepted()?)
    }

    /// Executes a write that follows other writes of the same command. If it is rejected, the
    /// earlier writes are rolled back.
    pub(crate) fn write_or_roll_back(&mut self, write: Write) -> Result<Reply> {
        self.write(write).map_err(|stop| stop.rollback_if_changed(true))
    }

    /// Executes a `read` of one key. The read does not conflict with later changes to the key,
    /// unless the transaction has already used the key.
    pub(crate) fn read_committed(&mut self, read: Read) -> Result<Reply> {
        let key = &read.keys()[0];
        let transaction = self.transaction()?;
        let partition = transaction.partitioner().partition_of(key);
        let reply = match transaction.has_used(key) {
            true => transaction.read(read)?,
            false => transaction.read_committed(partition, read)?,
        };
        Ok(reply.accepted()?)
    }

    /// Executes independent operations. Any partition may reject its write, as can happen for a
    /// sharded queue. Outside of a dry run, such a rejection rolls back all of the operations.
    pub(crate) fn execute_each(&mut self, operations: Vec<Operation>) -> Result<Vec<Reply>> {
        operations.iter().try_for_each(Operation::check)?;
        if self.is_dry() {
            let replies = self.defer(Procedure::Operations(operations))?;
            return replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect();
        }

        let execute = |(position, operation)| match operation {
            Operation::Write(write) if position > 0 => self.write_or_roll_back(write),
            operation => self.execute(operation),
        };
        operations.into_iter().enumerate().map(execute).collect()
    }

    /// Groups `items` by the partitions of their keys, preserving their order within each
    /// partition.
    pub(crate) fn by_partition<T>(
        &self,
        items: impl Iterator<Item = T>,
        key: impl Fn(&T) -> &Bytes,
    ) -> Vec<Vec<T>> {
        let mut parts: BTreeMap<_, Vec<T>> = BTreeMap::new();
        for item in items {
            parts.entry(self.partitioner().partition_of(key(&item))).or_default().push(item);
        }
        parts.into_values().collect()
    }

    /// Executes a write. Unlike `write`, this returns a rejection as an ordinary reply.
    pub fn apply(&mut self, write: Write) -> Result<Reply> {
        match write {
            Write::List { key, write: ListWrite::Move { from, to, into } }
                if self.partitioner().partition_of(&key)
                    != self.partitioner().partition_of(&to) =>
            {
                self.begin()?;
                Ok(move_value(self.transaction()?, (key, from), (to, into))?)
            }
            Write::Queue { ref key, write: QueueWrite::Lease { count: 1.., ref taker, .. } }
                if !self.report.is_transaction
                    && !taker.as_ref().is_some_and(|taker| taker.is_retry) =>
            {
                let nothing = Reply::Array(Vec::new());
                let transaction = self.transaction()?;
                for _ in 0..LEASE_ATTEMPTS_MAX {
                    // Check with a read first, so that polling an empty queue writes nothing to the
                    // log.
                    let peek = Read::Await { key: key.clone(), what: WaitFor::Message, ms: 0 };
                    if let Reply::Nil | Reply::Int(1..) = transaction.read(peek)? {
                        break;
                    }

                    let leased = transaction.write(write.clone())?;
                    if leased != nothing {
                        return Ok(leased);
                    }
                }
                Ok(nothing)
            }
            write => {
                self.schedule_pop(&write)?;
                Ok(self.transaction()?.write(write)?)
            }
        }
    }

    /// Delegates the command `name` to the client's node, which runs `procedure` and builds the
    /// reply. Inside a transaction, the command returns an error instead.
    pub(crate) fn delegate_to_client_node(&mut self, name: &str, procedure: Procedure) -> Result {
        match self.rows {
            Rows::Of(..) => Ok(errors::not_in_transaction(name)),
            Rows::Dry(..) => Err(HandlerStop::NeedsProcedure(procedure.into())),
        }
    }

    /// Returns the replies to `procedure` if this is the second dry run. Otherwise stops the
    /// handler, so that the procedure can run.
    pub(crate) fn defer(&mut self, procedure: Procedure) -> Result<Vec<Reply>> {
        match &mut self.rows {
            Rows::Dry(_, replies @ Some(_)) => Ok(replies.take().unwrap_or_default()),
            _ => Err(HandlerStop::NeedsProcedure(procedure.into())),
        }
    }

    /// Stops the request if another node forwarded it. Call this before work that needs the
    /// client's node.
    pub(crate) fn require_clients_node(&self) -> Result<()> {
        if self.environment()?.is_forwarded() { Err(HandlerStop::NeedsOrigin) } else { Ok(()) }
    }

    /// Stops the request unless it runs on a dedicated thread. Call this before work that may be
    /// slow and would block other requests.
    pub(crate) fn require_own_thread(&self) -> Result<()> {
        match self.environment()?.scheduling() {
            Scheduling::DedicatedThread => Ok(()),
            _ => Err(HandlerStop::Slow),
        }
    }

    /// Declares that about `count` elements will be read or written. If that much work would block
    /// other requests in an executor or a shared commit, the request is stopped so that it can move
    /// to a dedicated thread. Discovering this afterwards would mean doing all the work twice.
    pub(crate) fn expect_elements(&self, count: usize) -> Result<()> {
        let is_bulk = self.environment()?.scheduling() == Scheduling::Bulk;
        if count <= SHARED_ELEMENTS_MAX || is_bulk { Ok(()) } else { self.require_own_thread() }
    }

    /// Returns the reply from the client's node to the command `name`. That node may have to wait
    /// for other nodes.
    pub(crate) fn ask_node(&self, name: &'static str, rest: &[Bytes]) -> Result {
        self.require_clients_node()?;
        self.require_own_thread()?;
        let reply = self.environment()?.ask_node(name, rest);
        Ok(reply.unwrap_or_else(|| errors::not_in_transaction(name)))
    }

    /// Runs the `steps` of the command `name`, and publishes their keyspace events after the
    /// commit.
    pub fn with_events<T>(
        &mut self,
        name: &'static str,
        steps: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let (Rows::Of(transaction, environment), false) = (&mut self.rows, self.renames_events)
        else {
            return steps(self);
        };

        let environment: &'a dyn Environment = *environment;
        let messages = environment.messages();
        transaction.event_log.is_enabled = messages.wants_events();
        let result = steps(self);

        let events = mem::take(&mut self.transaction()?.event_log.events);
        if !events.is_empty() {
            let messages = messages.clone();
            self.after_commit(move || messages.publish_events(name, events));
        }
        result
    }

    /// Registers `effect` to be called if this run commits, before the client receives its reply.
    pub(crate) fn after_commit(&mut self, effect: impl FnOnce() + Send + Sync + 'static) {
        self.report.effects.push(Box::new(effect));
    }
}

/// Moves a value between lists in different partitions, with the same effect and reply as
/// [`ListWrite::Move`].
fn move_value(
    transaction: &mut Transaction<'_>,
    (source, from): (Bytes, End),
    (destination, into): (Bytes, End),
) -> Result<Reply, Abort> {
    let read = ListRead::Get { index: if from == End::Front { 0 } else { -1 } };
    let found = transaction.read(Read::List { key: source.clone(), read })?;
    let Reply::Bytes(value) = &found else { return Ok(found) };

    // Push first, so that the value stays in the source list if the push is rejected.
    let push = ListWrite::Push { values: vec![value.clone()], end: into, if_present: false };
    let pop = ListWrite::Pop { count: 1, end: from };
    for (key, write) in [(destination, push), (source, pop)] {
        if let refused @ Reply::Refused(_) = transaction.write(Write::List { key, write })? {
            return Ok(refused);
        }
    }
    Ok(found)
}
