//! Commands on keys. Each has one place: its arguments, the operations that they become, and the function that turns their
//! replies into the command's reply. There is one file for each family.
//!
//! Everything about a request that does not depend on state is checked here, so that an invalid one never reaches a log.

pub mod arguments;
mod bitmap_algebra;
mod bitmaps;
mod blocking;
mod bounded_counter;
mod call;
mod comparison;
mod consumer_groups;
mod copy;
pub mod databases;
mod dump;
mod field_expiry;
mod field_updates;
mod generic;
mod geo;
mod hashes;
mod hyperloglog;
mod lcs;
pub(crate) mod list_move;
mod lists;
mod pops;
pub mod pubsub;
mod queues;
mod scan;
pub(crate) mod scripting;
mod set_algebra;
mod sets;
pub(crate) mod single;
mod sort;
mod sorted_sets;
pub(crate) mod split;
mod steps;
mod stream_arguments;
mod stream_info;
mod stream_reads;
mod stream_removal;
mod streams;
mod strings;
mod topics;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use flin_resp::commands::{Command, Group};
use flin_storage::ids::PartitionId;

use crate::context::Context;
use crate::errors;
use crate::operation::Operation;
use crate::redis::blocking::BlockingCommand;
use crate::reply::{Format, plain};
use crate::transaction::atomic::{Atomic, Body, Stop};

/// Makes one reply of those of several operations, none of which was refused.
pub(crate) type Merge = Box<dyn FnOnce(Vec<Reply>, &'static Command) -> Value + Send>;

/// What a command does.
pub(crate) enum Plan {
    /// One operation on the partition of its first key.
    One(Operation, Format),
    /// An operation on each partition that has some of its keys.
    ByPartition(Vec<(PartitionId, Operation)>, Merge),
    /// Operations on any keys that depend on each other, as one transaction.
    Atomic(Body),
    /// A script or function, or a change of the stored ones, as one transaction.
    Script,
    /// Remembers the versions of keys until EXEC.
    Watch(Vec<Bytes>),
    /// Several steps, which begin after everything before them in the pipeline.
    Procedure(Procedure),
}

/// A command whose steps depend on each other.
pub(crate) enum Procedure {
    Database(databases::DatabaseCommand),
    Split(split::SplitCommand),
    Blocking(BlockingCommand),
    Queue(queues::QueueCommand),
    Topic(topics::TopicCommand),
}

impl Procedure {
    pub(crate) async fn run(self, context: Context<'_>) -> Value {
        match self {
            Procedure::Database(command) => command.run(&context).await,
            Procedure::Split(command) => command.run(&context).await,
            Procedure::Blocking(command) => command.run(&context).await,
            Procedure::Queue(command) => command.run(context).await,
            Procedure::Topic(command) => command.run(context).await,
        }
    }

    fn check(&self) -> Result<(), Refusal> {
        match self {
            Procedure::Database(command) => command.check(),
            Procedure::Blocking(command) => command.check(),
            // Their operations are checked by the keyspace.
            Procedure::Queue(_) | Procedure::Topic(_) | Procedure::Split(_) => Ok(()),
        }
    }
}

/// What `command` does with its `arguments` (the name first, their number already checked), in a cluster of so many
/// `partitions`. The keys among them are [those in `database`](in_database).
///
/// # Errors
/// The error reply to an invalid request.
pub(crate) fn plan(
    command: &'static Command,
    arguments: &[Bytes],
    partitions: u16,
    database: Database,
) -> Result<Plan, Value> {
    if !matches!(command.group, Group::Scripting | Group::PubSub) {
        let checked = command.keys(arguments).try_for_each(|key| database.check(key));
        checked.map_err(|refusal| errors::refused(refusal, command))?;
    }
    let rest = &arguments[1..];
    let plan = match command.group {
        Group::PubSub => pubsub::plan(command, rest)?,
        // The connection executes these, so here they come from a script.
        Group::Server if matches!(command.name, "acl" | "config") => {
            return Err(errors::not_in_transaction(command));
        }
        Group::Bitmap => bitmaps::plan(command, rest)?,
        Group::HyperLogLog => hyperloglog::plan(command, rest)?,
        Group::Hash => hashes::plan(command, rest)?,
        Group::Geo => geo::plan(command, rest, partitions, database)?,
        Group::List => lists::plan(command, rest)?,
        Group::Queue => queues::plan(command, rest)?,
        Group::Scripting => Plan::Script,
        Group::Set => sets::plan(command, rest)?,
        Group::SortedSet => sorted_sets::plan(command, rest)?,
        Group::Stream => streams::plan(command, rest)?,
        Group::String => strings::plan(command, rest, partitions)?,
        Group::Topic => topics::plan(command, rest)?,
        _ => generic::plan(command, rest, partitions, database)?,
    };
    check(&plan).map_err(|refusal| errors::refused(refusal, command))?;
    Ok(plan)
}

/// A request with its keys as `database` stores them. Scripts get the names, and pass them on to their own commands.
pub(crate) fn in_database<'a>(
    command: &Command,
    arguments: &'a [Bytes],
    database: Database,
) -> Cow<'a, [Bytes]> {
    let mut stored = Cow::Borrowed(arguments);
    if database != Database::DEFAULT && !matches!(command.group, Group::Scripting | Group::PubSub) {
        for position in command.key_positions(arguments) {
            stored.to_mut()[position] = database.key(&arguments[position]);
        }
    }
    stored
}

/// The limits of keys and values.
fn check(plan: &Plan) -> Result<(), Refusal> {
    match plan {
        Plan::One(operation, _) => operation.check(),
        Plan::ByPartition(operations, _) => {
            operations.iter().try_for_each(|(_, operation)| operation.check())
        }
        Plan::Watch(keys) => {
            keys.iter().try_for_each(|key| Read::Mark { key: key.clone() }.check())
        }
        Plan::Procedure(procedure) => procedure.check(),
        Plan::Atomic(_) | Plan::Script => Ok(()),
    }
}

fn atomic(body: impl Fn(&mut Atomic<'_, '_>) -> Result<Value, Stop> + Send + 'static) -> Plan {
    Plan::Atomic(Box::new(body))
}

fn write(write: Write) -> Plan {
    Plan::One(Operation::Write(write), plain)
}

fn read(read: Read) -> Plan {
    Plan::One(Operation::Read(read), plain)
}

/// Groups items by the partition of their keys, keeping their order.
fn by_partition<T>(
    items: impl Iterator<Item = T>,
    partitions: u16,
    key: impl Fn(&T) -> &Bytes,
) -> BTreeMap<PartitionId, Vec<T>> {
    let mut parts: BTreeMap<PartitionId, Vec<T>> = BTreeMap::new();
    for item in items {
        parts.entry(partition_of_key(key(&item), partitions)).or_default().push(item);
    }
    parts
}

/// An operation for the keys of each partition.
fn operations<T>(
    parts: BTreeMap<PartitionId, Vec<T>>,
    operation: impl Fn(Vec<T>) -> Operation,
) -> Vec<(PartitionId, Operation)> {
    parts.into_iter().map(|(partition, part)| (partition, operation(part))).collect()
}

/// The sum of what partitions counted.
fn sum() -> Merge {
    Box::new(|replies, _| {
        let counts =
            replies.iter().map(|reply| if let Reply::Int(count) = reply { *count } else { 0 });
        Value::Integer(counts.sum())
    })
}

/// OK, as all partitions replied.
fn all_ok() -> Merge {
    Box::new(|_, _| Value::OK)
}

#[cfg(test)]
mod tests {
    use flin_data::operation::{Condition, ExpireCondition, ExpireTime, Expiry};
    use flin_resp::commands::{self, Scope};

    use super::*;

    /// What a request of one operation becomes.
    fn parse(request: &str) -> Result<Operation, Value> {
        let arguments: Vec<Bytes> =
            request.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        let command = commands::find(&arguments[0]).expect("the command exists");
        assert!(command.accepts(arguments.len()), "{request}");
        match plan(command, &arguments, 1, Database::DEFAULT)? {
            Plan::One(operation, _) => Ok(operation),
            _ => panic!("{request} has other operations"),
        }
    }

    fn words(request: &str) -> String {
        match parse(request) {
            Err(Value::Error(words)) => words.into_owned(),
            other => panic!("{request} is no error: {other:?}"),
        }
    }

    #[test]
    fn every_command_of_the_table_that_touches_data_is_known_here() {
        for command in commands::all().iter().filter(|c| c.scope != Scope::Connection) {
            // These need units and ranges. The differential tests send each of them.
            if matches!(command.group, Group::SortedSet | Group::Geo) {
                continue;
            }
            // The test of forwarding sends each of these.
            if command.syntax.contains("FIELDS numfields") || command.syntax.contains("IDS numids")
            {
                continue;
            }
            let count = usize::try_from(command.arity.unsigned_abs()).expect("small");
            let argument = if command.name == "export" { "0" } else { "1" };
            let mut arguments = vec![Bytes::from(argument); count];
            arguments[0] = Bytes::from_static(command.name.as_bytes());
            // Some want a word where others want a number, and say so.
            let error = plan(command, &arguments, 1, Database::DEFAULT).err();
            let wants_a_word = matches!(&error, Some(Value::Error(words))
                if ["syntax error", "malformed receipt", "LZ4"].iter().any(|it| words.contains(it)));
            let names = [
                "bitop",
                "linsert",
                "lmove",
                "blmove",
                "lmpop",
                "blmpop",
                "memory",
                "object",
                "q.ack",
                "q.extend",
                "q.nack",
                "t.batch",
                "t.read",
                "xgroup",
                "xinfo",
                "xread",
                "xreadgroup",
                "xtrim",
            ];
            assert_eq!(wants_a_word, names.contains(&command.name), "{}: {error:?}", command.name);
            assert!(error.is_none() || wants_a_word, "{}: {error:?}", command.name);
        }
    }

    #[test]
    fn set_understands_its_options_in_any_order() {
        let set = |expiry, condition, return_old| {
            let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
            Ok(Operation::Write(Write::Set { key, value, expiry, condition, return_old }))
        };
        assert_eq!(parse("SET k v"), set(Expiry::None, Condition::Always, false));
        assert_eq!(parse("set k v ex 2 nx"), set(Expiry::In(2_000), Condition::IfAbsent, false));
        assert_eq!(parse("set k v XX GET PX 7"), set(Expiry::In(7), Condition::IfPresent, true));
        assert_eq!(parse("set k v KEEPTTL"), set(Expiry::Keep, Condition::Always, false));
        assert_eq!(parse("set k v exat 9"), set(Expiry::At(9_000), Condition::Always, false));
    }

    #[test]
    fn impossible_options_are_syntax_errors() {
        for request in [
            "set k v nx xx",
            "set k v ex 1 px 1",
            "set k v ex 1 keepttl",
            "set k v ex",
            "set k v frobnicate",
            "set k v ifeq a nx",
            "getex k ex 1 persist",
            "flushall now",
            "scan 0 count 0",
            "scan 0 match",
        ] {
            assert_eq!(words(request), "ERR syntax error", "{request}");
        }
    }

    #[test]
    fn numbers_that_cannot_be_are_refused_in_the_words_of_redis() {
        for (request, expected) in [
            ("set k v ex 0", "ERR invalid expire time in 'set' command"),
            ("set k v ex -1", "ERR invalid expire time in 'set' command"),
            ("set k v ex 9223372036854775807", "ERR invalid expire time in 'set' command"),
            ("set k v ex abc", "ERR value is not an integer or out of range"),
            ("setex k 0 v", "ERR invalid expire time in 'setex' command"),
            ("expire k 9223372036854775807", "ERR invalid expire time in 'expire' command"),
            ("expire k 1.5", "ERR value is not an integer or out of range"),
            ("incrby k 1e3", "ERR value is not an integer or out of range"),
            ("decrby k -9223372036854775808", "ERR decrement would overflow"),
            ("setrange k -1 v", "ERR offset is out of range"),
            ("scan abc", "ERR invalid cursor"),
            ("mset a 1 b", "ERR wrong number of arguments for 'mset' command"),
        ] {
            assert_eq!(words(request), expected, "{request}");
        }
    }

    #[test]
    fn expire_conditions_are_combined_only_where_that_means_something() {
        let expire = |condition| {
            let (key, at) = (Bytes::from_static(b"k"), ExpireTime::In(1_000));
            Ok(Operation::Write(Write::Expire { key, at, condition }))
        };
        assert_eq!(parse("expire k 1"), expire(ExpireCondition::Always));
        assert_eq!(parse("expire k 1 nx"), expire(ExpireCondition::Nx));
        assert_eq!(parse("expire k 1 xx gt"), expire(ExpireCondition::Gt));
        assert_eq!(parse("expire k 1 lt xx"), expire(ExpireCondition::XxLt));
        assert!(words("expire k 1 nx gt").contains("not compatible"));
        assert!(words("expire k 1 gt lt").contains("not compatible"));
        assert!(words("expire k 1 zz").contains("Unsupported option zz"));
    }
}
