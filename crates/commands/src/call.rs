//! A single command invocation, as sent by a client.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::operation::{Reply, queue_shard_key, shard_key};
use flin_data::partitioner::Partitioner;
use flin_resp::Value;

use crate::{Command, CommandCategory, Flag, HandlerStop, Procedure, Result, Tx, errors};

/// A command and its arguments. The number of arguments has already been checked.
#[derive(Clone)]
pub struct Call {
    /// The command's table entry.
    pub command: &'static Command,
    /// The database that the client had selected.
    pub database: Database,
    /// The arguments as the client sent them, starting with the command name.
    pub arguments: Vec<Bytes>,
    /// The queue or topic shard that the pipeline chose for this call. If it is set, the shard
    /// counts as the call's key (docs/internals/transactions.md).
    pub shard: Option<u32>,
}

impl Call {
    /// Creates a call with no shard chosen.
    pub fn new(command: &'static Command, database: Database, arguments: Vec<Bytes>) -> Self {
        Call { command, database, arguments, shard: None }
    }

    /// Executes the call. If the command fails, the error is returned as an ordinary reply.
    pub fn run(&self, tx: &mut Tx<'_, '_>) -> Result {
        tx.database = self.database;
        tx.shard = self.shard;
        let reply = tx.call(self.command, &self.arguments)?;
        tx.report.lookups.count(self.command, &reply);
        Ok(reply)
    }

    /// Performs a dry run and returns the call's procedure, or `None` if the call has to run as a
    /// transaction.
    ///
    /// # Errors
    /// Returns the call's reply if the arguments alone determine it.
    pub fn procedure(&self, partitioner: &Partitioner) -> Result<Option<Procedure>, Value> {
        match self.run(&mut Tx::dry(partitioner, None)) {
            Ok(reply) => Err(reply),
            Err(HandlerStop::NeedsProcedure(procedure)) => Ok(Some(*procedure)),
            Err(_) => Ok(None),
        }
    }

    /// Returns the call's reply, given the `replies` that its procedure produced.
    pub fn reply_to(&self, partitioner: &Partitioner, replies: Vec<Reply>) -> Value {
        let reply = self.run(&mut Tx::dry(partitioner, Some(replies)));
        reply.unwrap_or(errors::static_error(
            "ERR the command has several steps, but has begun no transaction",
        ))
    }

    /// Returns the keys that the call names, in their stored form.
    pub fn keys(&self) -> impl Iterator<Item = Bytes> {
        let names = self.command.keys(&self.arguments).map(|key| self.database.key(key));
        names.map(|name| match self.shard {
            None => name,
            Some(shard) if self.command.category == CommandCategory::Queue => {
                queue_shard_key(&name, shard)
            }
            Some(shard) => shard_key(&name, shard),
        })
    }

    /// Visits the keys that the call names, in their stored form.
    pub fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        match (self.database, self.shard) {
            (Database::DEFAULT, None) => self.command.keys(&self.arguments).for_each(visit),
            _ => self.keys().for_each(|key| visit(&key)),
        }
    }

    /// Returns whether the call is guaranteed to change nothing, which makes it safe to retry.
    pub fn only_reads(&self) -> bool {
        match self.command.category {
            CommandCategory::Scripting => false,
            CommandCategory::Transactions => self.is_watch(),
            _ => self
                .command
                .innermost(&self.arguments)
                .is_some_and(|command| command.has(Flag::ReadOnly)),
        }
    }

    /// Returns whether the call is `WATCH`.
    pub fn is_watch(&self) -> bool {
        self.command.name == "watch"
    }

    /// Returns whether the call deletes its keys.
    pub fn only_deletes(&self) -> bool {
        matches!(self.command.name, "del" | "unlink")
    }

    /// Returns whether the call overwrites or deletes its keys without reading their values.
    pub fn ignores_values(&self) -> bool {
        match (self.command.name, &self.arguments[..]) {
            ("set", [_, _, _]) | ("mset" | "setex" | "psetex", _) => true,
            ("set", [_, _, _, option, _]) => {
                let is_option = |name: &&str| option.eq_ignore_ascii_case(name.as_bytes());
                ["ex", "px", "exat", "pxat"].iter().any(is_option)
            }
            _ => self.only_deletes(),
        }
    }

    /// Returns the total size of the arguments in bytes.
    pub fn size_bytes(&self) -> usize {
        self.arguments.iter().map(Bytes::len).sum()
    }

    /// Returns a hash that is equal for all calls of the same command, or of the same script.
    pub fn kind(&self, partitioner: &Partitioner) -> u64 {
        let script =
            self.arguments.get(1).filter(|_| self.command.category == CommandCategory::Scripting);

        // A rename within one partition runs in the executor. Give it a separate hash, so that it
        // does not share a backoff with renames that have to copy the value.
        let renames_in_place = matches!(self.command.name, "rename" | "renamenx")
            && self.keys().map(|key| partitioner.partition_of(&key)).is_sorted_by(PartialEq::eq);

        hash_of(script.map_or(self.command.name.as_bytes(), |script| script))
            ^ u64::from(renames_in_place)
    }
}
