//! Commands on keys of any type: deleting, counting, expiry.

mod copy;
mod dump;
mod sort;

use bytes::Bytes;
use flin_data::operation::{DatabaseRead, ExpireCondition, ExpireTime, Read, TtlUnit, Write};
use flin_resp::Value;

use super::steps::kind_of;
use crate::arguments::{integer, milliseconds};
use crate::errors::{SYNTAX, constant};
use crate::reply::plain;
use crate::{Args, Command, Operation, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const MEMORY: &[Command] = &[
        command("help", 2, &[Loading], Server).docs("", "Returns the subcommands."),
        command("usage", -3, &[ReadOnly], Server).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key [SAMPLES count]",
            "Returns the bytes of a key and its value before compression.",
        ),
    ];
    const OBJECT: &[Command] = &[
        command("encoding", 3, &[ReadOnly], Generic)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key", "Returns the encoding that Redis has for large values of this type."),
        command("help", 2, &[Loading], Generic).docs("", "Returns the subcommands."),
        command("idletime", 3, &[ReadOnly], Generic).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key",
            "Returns for at least how many seconds no Redis command has named the key, on any \
                 node. Keys share 262,144 clocks, which restart with a node, so it can be much too \
                 low. gRPC is not recorded.",
        ),
        command("refcount", 3, &[ReadOnly], Generic)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key", "Returns 1: values are never shared."),
    ];
    &[
        command("copy", -3, &[Write, DenyOom], Generic)
            .handler(copy::copy)
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination [DB db] [REPLACE]",
                "Copies a value with its expiry, but no queue or topic; returns 1 or 0.",
            ),
        command("del", -2, &[Write], Generic)
            .handler(del)
            .keys(ALL_KEYS, Scope::PartitionEach)
            .docs("key [key ...]", "Removes keys and returns how many there were."),
        command("dump", 2, &[ReadOnly], Generic)
            .handler(dump::dump)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns any value but a queue or topic in the format of Redis."),
        command("exists", -2, &[ReadOnly, Fast], Generic)
            .handler(exists)
            .keys(ALL_KEYS, Scope::PartitionEach)
            .docs(
                "key [key ...]",
                "Counts the keys that exist; a key that is given twice counts twice.",
            ),
        command("expire", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Seconds, ExpireTime::In))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key seconds [NX|XX|GT|LT]",
                "Sets the time to live; zero or less removes the key.",
            ),
        command("expireat", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Seconds, ExpireTime::At))
            .keys(ONE_KEY, Scope::Key)
            .docs("key unix-seconds [NX|XX|GT|LT]", "Sets the time of expiry."),
        command("expiretime", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Seconds, true))
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns the time of expiry in Unix seconds; -1: never, -2: no such key."),
        command("memory", -2, &[ReadOnly], Server)
            .handler(memory)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("subcommand", "Measures keys.")
            .subcommands(MEMORY),
        command("move", 3, &[Write], Generic)
            .handler(copy::move_to_database)
            .keys(ONE_KEY, Scope::Partition)
            .docs(
                "key db",
                "Moves a key to another database unless it exists there; returns 1 or 0.",
            ),
        command("object", -2, &[ReadOnly], Generic)
            .handler(object)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("subcommand", "Describes keys.")
            .subcommands(OBJECT),
        command("persist", 2, &[Write, Fast], Generic)
            .handler(persist)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Removes the expiry of a key; returns 1 if it had one, else 0."),
        command("pexpire", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Milliseconds, ExpireTime::In))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key ms [NX|XX|GT|LT]",
                "Sets the time to live in milliseconds; zero or less removes the key.",
            ),
        command("pexpireat", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Milliseconds, ExpireTime::At))
            .keys(ONE_KEY, Scope::Key)
            .docs("key unix-ms [NX|XX|GT|LT]", "Sets the time of expiry in Unix milliseconds."),
        command("pexpiretime", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Milliseconds, true))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the time of expiry in Unix milliseconds; -1: never, -2: no such key.",
            ),
        command("pttl", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Milliseconds, false))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the remaining time to live in milliseconds; -1: no expiry, -2: no such \
                 key.",
            ),
        command("rename", 3, &[Write], Generic)
            .handler(|tx, args| copy::rename(tx, args, true))
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination",
                "Renames a key. Between partitions it copies the value in pages, and writes of the \
                 two keys wait meanwhile.",
            ),
        command("renamenx", 3, &[Write], Generic)
            .handler(|tx, args| copy::rename(tx, args, false))
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination",
                "The same as `RENAME` unless the destination exists; returns 1 or 0.",
            ),
        command("restore", -4, &[Write, DenyOom], Generic)
            .handler(dump::restore)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key ttl-ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
                "Creates a key from a `DUMP` of Flin, Redis up to 8.8 or Valkey up to 9.1, without \
                 pending ids of deleted stream entries; `IDLETIME` and `FREQ` have no effect.",
            ),
        command("sort", -2, &[Write, DenyOom], Generic)
            .handler(|tx, args| sort::sort(tx, args, true))
            .keys(ONE_KEY, Scope::Partition)
            .docs(
                "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE \
                 destination]",
                "Sorts the elements of a list, set or sorted set; `ALPHA` compares bytes.",
            ),
        command("sort_ro", -2, &[ReadOnly], Generic)
            .handler(|tx, args| sort::sort(tx, args, false))
            .keys(ONE_KEY, Scope::Partition)
            .docs(
                "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]",
                "The same as `SORT`, without `STORE`.",
            ),
        command("touch", -2, &[ReadOnly, Fast], Generic)
            .handler(exists)
            .keys(ALL_KEYS, Scope::PartitionEach)
            .docs("key [key ...]", "The same as `EXISTS`."),
        command("ttl", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Seconds, false))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the remaining time to live in seconds; -1: no expiry, -2: no such key.",
            ),
        command("type", 2, &[ReadOnly, Fast], Generic)
            .handler(type_of)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns what a key holds: string, hash, set, zset, list, queue, stream, topic or \
                 none.",
            ),
        command("unlink", -2, &[Write, Fast], Generic)
            .handler(del)
            .keys(ALL_KEYS, Scope::PartitionEach)
            .docs("key [key ...]", "The same as `DEL`."),
    ]
};

fn del(tx: &mut Tx, args: &mut Args) -> Result {
    count(tx, args.rest(), |keys| Operation::Write(Write::Delete { keys }))
}

fn exists(tx: &mut Tx, args: &mut Args) -> Result {
    count(tx, args.rest(), |keys| Operation::Read(Read::Exists { keys }))
}

/// Executes an `operation` on the keys of each partition, and adds up the replies.
fn count(tx: &mut Tx, keys: &[Bytes], operation: fn(Vec<Bytes>) -> Operation) -> Result {
    let parts = tx.by_partition(keys.iter().cloned(), |key| key);
    let replies = tx.execute_each(parts.into_iter().map(operation).collect())?;
    Ok(Value::Integer(replies.iter().filter_map(|reply| reply.to_integer().ok()).sum()))
}

fn expire(tx: &mut Tx, args: &mut Args, unit: TtlUnit, at: fn(i64) -> ExpireTime) -> Result {
    let key = args.parse()?;
    let time = args.value()?;
    let condition = expire_condition(args)?;
    let at = at(milliseconds(time, unit, args.name)?);
    tx.write(Write::Expire { key, at, condition }).map(plain)
}

/// `[NX|XX|GT|LT ...]`
fn expire_condition(args: &mut Args) -> Result<ExpireCondition, Value> {
    let mut nx = false;
    let mut xx = false;
    let mut gt = false;
    let mut lt = false;
    while let Some(given) = args.rest().first() {
        match args.option().as_deref() {
            Some("NX") => nx = true,
            Some("XX") => xx = true,
            Some("GT") => gt = true,
            Some("LT") => lt = true,
            _ => {
                let shown = String::from_utf8_lossy(given);
                return Err(Value::error(format!("ERR Unsupported option {shown}")));
            }
        }
    }

    match (nx, xx, gt, lt) {
        (false, false, false, false) => Ok(ExpireCondition::Always),
        (true, false, false, false) => Ok(ExpireCondition::Nx),
        (true, ..) => {
            Err(constant("ERR NX and XX, GT or LT options at the same time are not compatible"))
        }
        (_, _, true, true) => {
            Err(constant("ERR GT and LT options at the same time are not compatible"))
        }
        (_, _, true, false) => Ok(ExpireCondition::Gt),
        (_, true, _, true) => Ok(ExpireCondition::XxLt),
        (_, false, _, true) => Ok(ExpireCondition::Lt),
        (_, true, false, false) => Ok(ExpireCondition::Xx),
    }
}

fn persist(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write(Write::Persist { key: args.parse()? }).map(plain)
}

fn ttl(tx: &mut Tx, args: &mut Args, unit: TtlUnit, absolute: bool) -> Result {
    tx.read(Read::Ttl { key: args.parse()?, unit, absolute }).map(plain)
}

fn type_of(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Type { key: args.parse()? }).map(plain)
}

/// `USAGE key [SAMPLES count]`
fn memory(tx: &mut Tx, args: &mut Args) -> Result {
    let key = match args.rest() {
        [_, key] => key,
        [_, key, option, count]
            if option.eq_ignore_ascii_case(b"samples") && integer(count)? >= 0 =>
        {
            key
        }
        _ => return Ok(SYNTAX),
    };
    tx.read(Read::Database(DatabaseRead::Size(key.clone()))).map(plain)
}

/// `ENCODING key`, `IDLETIME key` or `REFCOUNT key`
fn object(tx: &mut Tx, args: &mut Args) -> Result {
    let request @ [_, key] = args.rest() else { return Ok(SYNTAX) };
    let subcommand = args.option().unwrap_or_default();
    if subcommand == "IDLETIME" {
        tx.begin()?;
    }

    let Some(kind) = kind_of(tx, key)? else { return Ok(Value::Null) };
    match subcommand.as_str() {
        "ENCODING" => Ok(Value::text(match kind.as_str() {
            "hash" | "set" => "hashtable",
            "list" => "quicklist",
            "zset" => "skiplist",
            "stream" => "stream",
            _ => "raw",
        })),
        "IDLETIME" => tx.ask_node(args.name, request),
        _ => Ok(Value::Integer(1)),
    }
}
