//! One command as a client has sent it.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::operation::{Reply, queue_shard_key, shard_key};
use flin_data::partitioner::Partitioner;
use flin_resp::Value;

use crate::{Command, Flag, Group, Procedure, Result, Stop, Tx, errors};

/// A command with the right number of arguments.
#[derive(Clone)]
pub struct Call {
    /// The command.
    pub command: &'static Command,
    /// The database that was selected.
    pub database: Database,
    /// As the client has sent them, the name first.
    pub arguments: Vec<Bytes>,
    /// The shard of its queue or topic that its pipeline has chosen, and which counts as its key
    /// (ADR 65).
    pub shard: Option<u32>,
}

impl Call {
    /// One for which no shard is chosen.
    pub fn new(command: &'static Command, database: Database, arguments: Vec<Bytes>) -> Self {
        Call { command, database, arguments, shard: None }
    }

    /// Executes it. The error of a command is its reply.
    pub fn run(&self, tx: &mut Tx<'_, '_>) -> Result {
        (tx.database, tx.shard) = (self.database, self.shard);
        let reply = tx.call(self.command, &self.arguments)?;
        tx.outcome.lookups.count(self.command, &reply);
        Ok(reply)
    }

    /// What it does; `None` if it is a transaction.
    ///
    /// # Errors
    /// Its reply, if its arguments alone decide that.
    pub fn procedure(&self, partitioner: &Partitioner) -> Result<Option<Procedure>, Value> {
        match self.run(&mut Tx::dry(partitioner, None)) {
            Ok(reply) => Err(reply),
            Err(Stop::Dry(procedure)) => Ok(procedure.map(|procedure| *procedure)),
            Err(_) => Ok(None),
        }
    }

    /// Its reply, once its procedure has ended with these `replies`.
    pub fn reply_to(&self, partitioner: &Partitioner, replies: Vec<Reply>) -> Value {
        let reply = self.run(&mut Tx::dry(partitioner, Some(replies)));
        reply.unwrap_or(errors::constant(
            "ERR the command has several steps, but has begun no transaction",
        ))
    }

    /// The keys that it names, as they are stored.
    pub fn keys(&self) -> impl Iterator<Item = Bytes> {
        let names = self.command.keys(&self.arguments).map(|key| self.database.key(key));
        names.map(|name| match self.shard {
            None => name,
            Some(shard) if self.command.group == Group::Queue => queue_shard_key(&name, shard),
            Some(shard) => shard_key(&name, shard),
        })
    }

    /// Visits the same keys.
    pub fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        match (self.database, self.shard) {
            (Database::DEFAULT, None) => self.command.keys(&self.arguments).for_each(visit),
            _ => self.keys().for_each(|key| visit(&key)),
        }
    }

    /// Whether it is sure to change nothing, so that it can be repeated.
    pub fn only_reads(&self) -> bool {
        self.command.group != Group::Scripting
            && self.command.innermost(&self.arguments).is_some_and(|it| it.has(Flag::ReadOnly))
    }

    /// The size of its arguments.
    pub fn size_bytes(&self) -> usize {
        self.arguments.iter().map(Bytes::len).sum()
    }

    /// The same number for the calls of one command, or of one script.
    pub fn kind(&self, partitioner: &Partitioner) -> u64 {
        let script = self.arguments.get(1).filter(|_| self.command.group == Group::Scripting);
        // A rename within one partition runs in the executor, so it must not share the back-off of
        // renames that copy.
        let renames_in_place = matches!(self.command.name, "rename" | "renamenx")
            && self.keys().map(|key| partitioner.partition_of(&key)).is_sorted_by(PartialEq::eq);
        hash_of(script.map_or(self.command.name.as_bytes(), |script| script))
            ^ u64::from(renames_in_place)
    }
}
