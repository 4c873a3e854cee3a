//! Commands that work on keys of any type, such as deleting keys, counting them and setting their
//! expiry.

mod copy;
mod dump;
mod sort;

use bytes::Bytes;
use flin_data::operation::{DatabaseRead, ExpireCondition, ExpireTime, Read, TtlUnit, Write};
use flin_resp::Value;

use super::steps::kind_of;
use crate::arguments::{integer, milliseconds};
use crate::errors::{SYNTAX, static_error};
use crate::reply::to_resp;
use crate::{Args, Command, Operation, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const MEMORY: &[Command] = &[
        command("help", 2, &[Loading], Server).docs("", "Lists the subcommands."),
        command("usage", -3, &[ReadOnly], Server).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key [SAMPLES count]",
            "Returns the uncompressed size of a key and its value in bytes.",
        ),
    ];
    const OBJECT: &[Command] = &[
        command("encoding", 3, &[ReadOnly], Generic)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("key", "Returns the encoding that Redis uses for large values of this type."),
        command("help", 2, &[Loading], Generic).docs("", "Lists the subcommands."),
        command("idletime", 3, &[ReadOnly], Generic).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key",
            "Returns a lower bound on the seconds since a Redis command last named the key on any \
                 node. Keys share 262,144 timestamps, which are reset when a node restarts, so the \
                 result can be much too low. gRPC requests are not tracked.",
        ),
        command("refcount", 3, &[ReadOnly], Generic)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("key", "Returns 1, because values are never shared."),
    ];
    &[
        command("copy", -3, &[Write, DenyOom], Generic)
            .handler(copy::copy)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination [DB db] [REPLACE]",
                "Copies any value except a queue or topic, with its expiry. Returns 1 or 0.",
            ),
        command("del", -2, &[Write], Generic)
            .handler(del)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Deletes keys and returns how many of them existed."),
        command("dump", 2, &[ReadOnly], Generic)
            .handler(dump::dump)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Serializes any value except a queue or topic in the Redis format."),
        command("exists", -2, &[ReadOnly, Fast], Generic)
            .handler(exists)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "key [key ...]",
                "Returns how many of the keys exist. A key that is given twice counts twice.",
            ),
        command("expire", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Seconds, ExpireTime::In))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key seconds [NX|XX|GT|LT]",
                "Sets a key's time to live. A value of zero or less deletes the key.",
            ),
        command("expireat", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Seconds, ExpireTime::At))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key unix-seconds [NX|XX|GT|LT]",
                "Sets a key's expiry time as a Unix timestamp in seconds.",
            ),
        command("expiretime", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Seconds, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the expiry time in Unix seconds, -1 if none, or -2 if the key is missing.",
            ),
        command("memory", -2, &[ReadOnly], Server)
            .handler(memory)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("subcommand", "Reports the size of keys.")
            .subcommands(MEMORY),
        command("move", 3, &[Write], Generic)
            .handler(copy::move_to_database)
            .key_spec(ONE_KEY, Scope::Partition)
            .docs(
                "key db",
                "Moves a key to another database unless it already exists there. Returns 1 or 0.",
            ),
        command("object", -2, &[ReadOnly], Generic)
            .handler(object)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("subcommand", "Inspects the internals of keys.")
            .subcommands(OBJECT),
        command("persist", 2, &[Write, Fast], Generic)
            .handler(persist)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Removes a key's expiry. Returns 1 if the key had one, and 0 otherwise."),
        command("pexpire", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Milliseconds, ExpireTime::In))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key ms [NX|XX|GT|LT]", "Like `EXPIRE`, but in milliseconds."),
        command("pexpireat", -3, &[Write, Fast], Generic)
            .handler(|tx, args| expire(tx, args, TtlUnit::Milliseconds, ExpireTime::At))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key unix-ms [NX|XX|GT|LT]", "Like `EXPIREAT`, but in milliseconds."),
        command("pexpiretime", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Milliseconds, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Like `EXPIRETIME`, but in milliseconds."),
        command("pttl", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Milliseconds, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the remaining time to live in milliseconds, -1 if the key has no expiry, \
                 or -2 if it does not exist.",
            ),
        command("rename", 3, &[Write], Generic)
            .handler(|tx, args| copy::rename(tx, args, true))
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination",
                "Renames a key. A rename across partitions copies the value in pages, and blocks \
                 writes to both keys until it is done.",
            ),
        command("renamenx", 3, &[Write], Generic)
            .handler(|tx, args| copy::rename(tx, args, false))
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination",
                "Like `RENAME`, but only if the destination does not exist. Returns 1 or 0.",
            ),
        command("restore", -4, &[Write, DenyOom], Generic)
            .handler(dump::restore)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key ttl-ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
                "Creates a key from a `DUMP` by Flin, Redis up to 8.8 or Valkey up to 9.1. Drops \
                 pending ids of deleted stream entries. Ignores `IDLETIME` and `FREQ`.",
            ),
        command("sort", -2, &[Write, DenyOom], Generic)
            .handler(|tx, args| sort::sort(tx, args, true))
            .key_spec(ONE_KEY, Scope::Partition)
            .docs(
                "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE \
                 destination]",
                "Sorts the elements of a list, set or sorted set. `ALPHA` compares bytewise.",
            ),
        command("sort_ro", -2, &[ReadOnly], Generic)
            .handler(|tx, args| sort::sort(tx, args, false))
            .key_spec(ONE_KEY, Scope::Partition)
            .docs(
                "key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]",
                "The read-only variant of `SORT`, which does not support `STORE`.",
            ),
        command("touch", -2, &[ReadOnly, Fast], Generic)
            .handler(exists)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Equivalent to `EXISTS`."),
        command("ttl", 2, &[ReadOnly, Fast], Generic)
            .handler(|tx, args| ttl(tx, args, TtlUnit::Seconds, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the time to live in seconds, -1 if none, or -2 if the key is missing.",
            ),
        command("type", 2, &[ReadOnly, Fast], Generic)
            .handler(type_of)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the type of a key's value: string, hash, set, zset, list, queue, stream, \
                 topic, ReJSON-RL or none.",
            ),
        command("unlink", -2, &[Write, Fast], Generic)
            .handler(del)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Equivalent to `DEL`."),
    ]
};

fn del(tx: &mut Tx, args: &mut Args) -> Result {
    count(tx, args.rest(), |keys| Operation::Write(Write::Delete { keys }))
}

fn exists(tx: &mut Tx, args: &mut Args) -> Result {
    count(tx, args.rest(), |keys| Operation::Read(Read::Exists { keys }))
}

/// Groups `keys` by partition, executes one `operation` per partition, and returns the sum of the
/// replies.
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
    tx.write(Write::Expire { key, at, condition }).map(to_resp)
}

/// Parses `[NX|XX|GT|LT ...]`.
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
            Err(static_error("ERR NX and XX, GT or LT options at the same time are not compatible"))
        }
        (_, _, true, true) => {
            Err(static_error("ERR GT and LT options at the same time are not compatible"))
        }
        (_, _, true, false) => Ok(ExpireCondition::Gt),
        (_, true, _, true) => Ok(ExpireCondition::XxLt),
        (_, false, _, true) => Ok(ExpireCondition::Lt),
        (_, true, false, false) => Ok(ExpireCondition::Xx),
    }
}

fn persist(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write(Write::Persist { key: args.parse()? }).map(to_resp)
}

fn ttl(tx: &mut Tx, args: &mut Args, unit: TtlUnit, absolute: bool) -> Result {
    tx.read(Read::Ttl { key: args.parse()?, unit, absolute }).map(to_resp)
}

fn type_of(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Type { key: args.parse()? }).map(to_resp)
}

/// Implements `MEMORY USAGE key [SAMPLES count]`.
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
    tx.read(Read::Database(DatabaseRead::Size(key.clone()))).map(to_resp)
}

/// Implements `OBJECT ENCODING key`, `OBJECT IDLETIME key` and `OBJECT REFCOUNT key`.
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
