//! What the function of a command acts on.
//!
//! A [`Tx`] has the rows of a transaction, wherever that runs: in a leader's open entry, on a
//! snapshot, or on rows that were fetched. In a *dry run* it has none. The function then stops at
//! its first action, which becomes a [`Procedure`]. Once the client's node has done that, a second
//! dry run gives the function the replies.
//!
//! So a function either has a single action, or calls [`Tx::begin`] before its first one.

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
use flin_resp::Value;

use super::arguments::Args;
use super::environment::{Environment, Interrupt, Scheduling};
use super::procedure::{Operation, Procedure, Source, Wait};
use super::{Command, Group};
use crate::errors;
use crate::lookups::Lookups;
use crate::reply::key_name;

/// A lease fires a thousand timers. If it finds no message while more are due, it is repeated up to
/// so many times in all.
const LEASE_ATTEMPTS_MAX: usize = 16;

/// More elements would outlast a time slice.
pub(super) const SHARED_ELEMENTS_MAX: usize = 8_000;

/// The result of a function, or of one of its steps.
pub type Result<T = Value, E = Stop> = std::result::Result<T, E>;

/// What happens once a run is committed.
pub type Effect = Box<dyn FnOnce() + Send + Sync>;

/// One run of a request.
pub struct Tx<'a, 't> {
    rows: Rows<'a, 't>,
    /// The selected database. The keys among a command's arguments are already those in it, except
    /// for scripts.
    pub(crate) database: Database,
    /// See [`Call::shard`](crate::Call::shard).
    pub(crate) shard: Option<u32>,
    /// Whether the running commands are steps of another one, which renames their keyspace events.
    pub(crate) renames_events: bool,
    /// The bytes of the lines for monitors that wait for the commit.
    pub(crate) monitored_bytes: usize,
    /// What the run has done so far.
    pub outcome: Outcome,
}

enum Rows<'a, 't> {
    Of(&'a mut Transaction<'t>, &'a dyn Environment),
    /// With the replies of the procedure, if that is done.
    Dry(&'a Partitioner, Option<Vec<Reply>>),
}

/// What a run has done beside its operations.
#[derive(Default)]
pub struct Outcome {
    /// They are called if it commits, before the client has its reply.
    pub effects: Vec<Effect>,
    /// Those of the commands of the client and its scripts.
    pub lookups: Lookups,
    /// Whether it has [begun](Tx::begin) a transaction.
    pub is_transaction: bool,
    /// Whether one of the effects publishes a message.
    pub has_published: bool,
    /// Whether it pops a whole large collection, which takes a few seconds at most.
    pub is_large_pop: bool,
    /// Whether a script was stopped at its time limit.
    pub has_timed_out: bool,
}

/// Why a function ends early.
#[derive(derive_more::From)]
pub enum Stop {
    /// With this reply. What it has written stays.
    #[from]
    Reply(Value),
    /// The same, with the error for a refused operation.
    #[from]
    Refused(Refusal),
    /// With this reply to the whole request, of which nothing takes effect.
    Rollback(Value),
    /// It was forwarded, and has to run on the node of its client.
    HandBack,
    /// It has to run again as [`Scheduling::Bulk`].
    Bulk,
    /// It has to run again, or elsewhere.
    #[from(Abort)]
    Interrupted(Interrupt),
    /// It is a dry run, and needs this procedure, or else rows.
    Dry(Option<Box<Procedure>>),
}

impl From<UnexpectedReply> for Stop {
    fn from(error: UnexpectedReply) -> Self {
        match error {
            UnexpectedReply::Refused(refusal) => Stop::Refused(refusal),
            UnexpectedReply::Form(_) => Stop::Rollback(Value::error(format!("ERR {error}"))),
        }
    }
}

impl Stop {
    /// The reply of the command `name`, unless more than that command ends.
    pub(crate) fn into_reply(self, name: &str) -> Result {
        match self {
            Stop::Reply(reply) => Ok(reply),
            Stop::Refused(refusal) => Ok(Value::error(refusal.error_for(name))),
            stop => Err(stop),
        }
    }

    /// If an earlier step `has_changed` something, a refusal undoes the whole request.
    pub(crate) fn after_steps(self, has_changed: bool) -> Stop {
        match self {
            Stop::Refused(refusal) if has_changed => Stop::Rollback(errors::refused(refusal)),
            stop => stop,
        }
    }
}

impl<'a, 't> Tx<'a, 't> {
    /// A run on the rows of `transaction`.
    pub fn new(transaction: &'a mut Transaction<'t>, environment: &'a dyn Environment) -> Self {
        Tx::on(Rows::Of(transaction, environment))
    }

    /// A dry run.
    pub(crate) fn dry(partitioner: &'a Partitioner, replies: Option<Vec<Reply>>) -> Self {
        Tx::on(Rows::Dry(partitioner, replies))
    }

    fn on(rows: Rows<'a, 't>) -> Self {
        let database = Database::DEFAULT;
        let outcome = Outcome::default();
        Tx { rows, database, shard: None, renames_events: false, monitored_bytes: 0, outcome }
    }

    /// Executes a `request` as the client has sent it, with the right number of arguments. The
    /// error of a command is its reply.
    pub(crate) fn call(&mut self, command: &'static Command, request: &[Bytes]) -> Result {
        // Scripts get the names of keys, and pass them on to their own commands.
        let mut stored = Cow::Borrowed(request);
        if !matches!(command.group, Group::Scripting | Group::PubSub) {
            for position in command.key_positions(request) {
                if self.database != Database::DEFAULT {
                    stored.to_mut()[position] = self.database.key(&request[position]);
                }
                if let Err(refusal) = self.database.check(&stored[position]) {
                    return Stop::Refused(refusal).into_reply(command.name);
                }
            }
        }

        let args = &mut Args::new(command.name, &stored[1..]);
        self.with_events(command.name, |tx| (command.function)(tx, args))
            .or_else(|stop| stop.into_reply(command.name))
    }

    /// The same for a `request` that another command has made, with a name that is in the table.
    pub(crate) fn call_by_name(&mut self, request: &[Bytes]) -> Result {
        self.call(Command::find(&request[0]).expect("the command is in the table"), request)
    }

    /// How the cluster assigns keys to partitions.
    pub(crate) fn partitioner(&self) -> &Partitioner {
        match &self.rows {
            Rows::Of(transaction, _) => transaction.partitioner(),
            Rows::Dry(partitioner, _) => partitioner,
        }
    }

    /// Whether this is a dry run.
    pub(crate) fn is_dry(&self) -> bool {
        matches!(self.rows, Rows::Dry(..))
    }

    /// Says that operations follow which depend on each other. From now on the request has a time
    /// slice, and is undone and run elsewhere if it takes long.
    pub fn begin(&mut self) -> Result<()> {
        if !self.outcome.is_transaction {
            if !self.environment()?.may_begin() {
                return Err(Abort::Declined.into());
            }
            self.outcome.is_transaction = true;
            let is_bulk = self.environment()?.scheduling() == Scheduling::Bulk;
            self.transaction()?.begin_slice(if is_bulk { Slice::Bulk } else { Slice::Short });
        }
        Ok(())
    }

    /// The rows, for what is no operation.
    pub fn transaction(&mut self) -> Result<&mut Transaction<'t>> {
        match &mut self.rows {
            Rows::Of(transaction, _) => Ok(transaction),
            Rows::Dry(..) => Err(Stop::Dry(None)),
        }
    }

    pub(crate) fn environment(&self) -> Result<&'a dyn Environment> {
        match self.rows {
            Rows::Of(_, environment) => Ok(environment),
            Rows::Dry(..) => Err(Stop::Dry(None)),
        }
    }

    /// Executes a read of keys of one partition.
    pub(crate) fn read(&mut self, read: Read) -> Result<Reply> {
        self.execute(Operation::Read(read))
    }

    /// Executes a write of keys of one partition.
    pub(crate) fn write(&mut self, write: Write) -> Result<Reply> {
        self.execute(Operation::Write(write))
    }

    /// Executes an operation. If it is refused, the function ends with that error.
    pub(crate) fn execute(&mut self, operation: Operation) -> Result<Reply> {
        let reply = match (&mut self.rows, operation) {
            (Rows::Of(transaction, _), Operation::Read(read)) => transaction.read(read)?,
            (Rows::Of(..), Operation::Write(write)) => self.apply(write)?,
            (Rows::Dry(..), operation) => self.execute_each(vec![operation])?.remove(0),
        };
        Ok(reply.accepted()?)
    }

    /// Executes a later write of a command. If it is refused, the earlier ones do not stay.
    pub(crate) fn write_or_roll_back(&mut self, write: Write) -> Result<Reply> {
        self.write(write).map_err(|stop| stop.after_steps(true))
    }

    /// Executes a `read` of one key. Unless the transaction has used that key, it does not conflict
    /// with later changes.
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

    /// Executes operations that do not depend on each other. Any partition may refuse its write,
    /// as for a queue with shards. A run with rows then keeps none of them.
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

    /// Divides `items` by the partitions of their keys, and keeps their order within each.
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

    /// Executes a write, whose reply may be a refusal.
    pub fn apply(&mut self, write: Write) -> Result<Reply> {
        match write {
            Write::List { key, write: ListWrite::Move { from, to, into } }
                if self.partitioner().partition_of(&key)
                    != self.partitioner().partition_of(&to) =>
            {
                self.begin()?;
                Ok(move_value(self.transaction()?, (key, from), (to, into))?)
            }
            Write::Queue { ref key, write: QueueWrite::Lease { count: 1.., .. } }
                if !self.outcome.is_transaction =>
            {
                let nothing = Reply::Array(Vec::new());
                let transaction = self.transaction()?;
                for _ in 0..LEASE_ATTEMPTS_MAX {
                    // An idle worker logs nothing.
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

    /// Waits until a source has something, unless this is a part of a transaction. Returns the name
    /// and the reply of each source that was used.
    pub(crate) fn wait(&mut self, wait: Wait) -> Result<Vec<(Value, Reply)>> {
        wait.sources.iter().try_for_each(|source| source.operation.check())?;
        let Rows::Dry(..) = self.rows else { return self.take_now(wait.sources, wait.uses_all) };

        let names: Vec<_> = wait.sources.iter().map(|source| key_name(&source.key)).collect();
        let found = names.into_iter().zip(self.defer(Procedure::Wait(wait))?);
        Ok(found.filter(|(_, reply)| *reply != Reply::Nil).collect())
    }

    /// The same without waiting.
    pub(crate) fn take_now(
        &mut self,
        sources: Vec<Source>,
        uses_all: bool,
    ) -> Result<Vec<(Value, Reply)>> {
        let mut found = Vec::new();
        for source in sources {
            let reply = self.execute(source.operation.clone())?;
            if source.is_something(&reply) {
                found.push((key_name(&source.key), reply));
                if !uses_all {
                    break;
                }
            }
        }
        Ok(found)
    }

    /// Leaves the command `name` to the client's node, with its reply. No transaction can do it.
    pub(crate) fn on_clients_node(&mut self, name: &str, procedure: Procedure) -> Result {
        match self.rows {
            Rows::Of(..) => Ok(errors::not_in_transaction(name)),
            Rows::Dry(..) => Err(Stop::Dry(Some(procedure.into()))),
        }
    }

    /// In a dry run: the replies of `procedure` if it is done, and else the end of the function.
    pub(crate) fn defer(&mut self, procedure: Procedure) -> Result<Vec<Reply>> {
        match &mut self.rows {
            Rows::Dry(_, replies @ Some(_)) => Ok(replies.take().unwrap_or_default()),
            _ => Err(Stop::Dry(Some(procedure.into()))),
        }
    }

    /// Stops a request that another node has forwarded: what follows needs the node of the client.
    pub(crate) fn require_clients_node(&self) -> Result<()> {
        if self.environment()?.is_forwarded() { Err(Stop::HandBack) } else { Ok(()) }
    }

    /// Stops a request for which others wait: what follows may take long.
    pub(crate) fn require_own_thread(&self) -> Result<()> {
        match self.environment()?.scheduling() {
            Scheduling::Alone => Ok(()),
            _ => Err(Stop::Interrupted(Interrupt::Slow)),
        }
    }

    /// Says that about so many elements will be read or written. Many would hold up the other
    /// requests of an executor or a batch, and finding that out afterwards would mean doing it all
    /// twice.
    pub(crate) fn expect_elements(&self, count: usize) -> Result<()> {
        let is_bulk = self.environment()?.scheduling() == Scheduling::Bulk;
        if count <= SHARED_ELEMENTS_MAX || is_bulk { Ok(()) } else { self.require_own_thread() }
    }

    /// The reply of the client's node to the command `name`. That may wait for other nodes.
    pub(crate) fn ask_node(&self, name: &'static str, rest: &[Bytes]) -> Result {
        self.require_clients_node()?;
        self.require_own_thread()?;
        let reply = self.environment()?.ask_node(name, rest);
        Ok(reply.unwrap_or_else(|| errors::not_in_transaction(name)))
    }

    /// Runs the `steps` of the command `name`, whose keyspace events are published after the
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

    /// Calls `effect` if this run commits, before the client has its reply.
    pub(crate) fn after_commit(&mut self, effect: impl FnOnce() + Send + Sync + 'static) {
        self.outcome.effects.push(Box::new(effect));
    }
}

/// Has the effect and the reply of [`ListWrite::Move`], for lists of two partitions.
fn move_value(
    transaction: &mut Transaction<'_>,
    (source, from): (Bytes, End),
    (destination, into): (Bytes, End),
) -> Result<Reply, Abort> {
    let read = ListRead::Get { index: if from == End::Front { 0 } else { -1 } };
    let found = transaction.read(Read::List { key: source.clone(), read })?;
    let Reply::Bytes(value) = &found else { return Ok(found) };

    // The push comes first: if it is refused, the value stays where it is.
    let push = ListWrite::Push { values: vec![value.clone()], end: into, if_present: false };
    let pop = ListWrite::Pop { count: 1, end: from };
    for (key, write) in [(destination, push), (source, pop)] {
        if let refused @ Reply::Refused(_) = transaction.write(Write::List { key, write })? {
            return Ok(refused);
        }
    }
    Ok(found)
}
