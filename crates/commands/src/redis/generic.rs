//! Commands on keys of any type: deleting, counting, expiry.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{
    DatabaseRead, ExpireCondition, ExpireTime, Read, Reply, TtlUnit, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Options, integer, milliseconds};
use super::databases::DatabaseCommand;
use super::steps::kind_of;
use super::{
    Plan, Procedure, atomic, by_partition, copy, dump, operations, read, sort, sum, write,
};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;

pub(super) fn plan(
    command: &'static Command,
    arguments: &[Bytes],
    partitions: u16,
    database: Database,
) -> Result<Plan, Value> {
    let each = |operation: fn(Vec<Bytes>) -> Operation| {
        let parts = by_partition(arguments.iter().cloned(), partitions, |key| key);
        Plan::ByPartition(operations(parts, operation), sum())
    };
    Ok(match command.name {
        "copy" => copy::copy(arguments, database)?,
        "del" | "unlink" => each(|keys| Operation::Write(Write::Delete { keys })),
        "dump" => dump::dump(arguments[0].clone()),
        "exists" | "touch" => each(|keys| Operation::Read(Read::Exists { keys })),
        "expire" | "expireat" | "pexpire" | "pexpireat" => expire(command.name, arguments)?,
        "expiretime" | "pexpiretime" | "ttl" | "pttl" => ttl(command.name, arguments),
        "memory" => memory_usage(arguments)?,
        "move" => copy::move_to_database(arguments)?,
        "object" => object(command, arguments)?,
        "persist" => write(Write::Persist { key: arguments[0].clone() }),
        "rename" | "renamenx" => copy::rename(arguments, command.name == "rename"),
        "restore" => dump::restore(arguments)?,
        "sort" | "sort_ro" => sort::plan(arguments, command.name == "sort")?,
        "type" => read(Read::Type { key: arguments[0].clone() }),
        "watch" => Plan::Watch(arguments.to_vec()),
        name => {
            Plan::Procedure(Procedure::Database(DatabaseCommand::parse(name, arguments, database)?))
        }
    })
}

/// `key time [NX|XX|GT|LT]`
fn expire(command: &str, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut nx, mut xx, mut gt, mut lt) = (false, false, false, false);
    let mut options = Options::new(&arguments[2..]);
    let mut position = 2;
    while let Some(name) = options.name() {
        match name.as_str() {
            "NX" => nx = true,
            "XX" => xx = true,
            "GT" => gt = true,
            "LT" => lt = true,
            _ => {
                let shown = String::from_utf8_lossy(&arguments[position]).into_owned();
                return Err(Value::error(format!("ERR Unsupported option {shown}")));
            }
        }
        position += 1;
    }
    let condition = match (nx, xx, gt, lt) {
        (false, false, false, false) => ExpireCondition::Always,
        (true, false, false, false) => ExpireCondition::Nx,
        (true, ..) => {
            return Err(errors::constant(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        (_, _, true, true) => {
            return Err(errors::constant(
                "ERR GT and LT options at the same time are not compatible",
            ));
        }
        (_, _, true, false) => ExpireCondition::Gt,
        (_, true, _, true) => ExpireCondition::XxLt,
        (_, false, _, true) => ExpireCondition::Lt,
        (_, true, false, false) => ExpireCondition::Xx,
    };
    let ms = milliseconds(&arguments[1], !command.starts_with('p'), command)?;
    let at = if command.ends_with("at") { ExpireTime::At(ms) } else { ExpireTime::In(ms) };
    Ok(write(Write::Expire { key: arguments[0].clone(), at, condition }))
}

fn ttl(command: &str, arguments: &[Bytes]) -> Plan {
    let unit = if command.starts_with('p') { TtlUnit::Milliseconds } else { TtlUnit::Seconds };
    let absolute = command.ends_with("time");
    read(Read::Ttl { key: arguments[0].clone(), unit, absolute })
}

/// `USAGE key [SAMPLES count]`
fn memory_usage(arguments: &[Bytes]) -> Result<Plan, Value> {
    let key = match arguments {
        [_, key] => key,
        [_, key, option, count]
            if option.eq_ignore_ascii_case(b"samples") && integer(count)? >= 0 =>
        {
            key
        }
        _ => return Err(SYNTAX),
    };
    Ok(read(Read::Database(DatabaseRead::Size(key.clone()))))
}

/// `ENCODING key`, `IDLETIME key` or `REFCOUNT key`
fn object(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let [subcommand, key] = arguments else { return Err(SYNTAX) };
    if subcommand.eq_ignore_ascii_case(b"idletime") {
        let arguments = arguments.to_vec();
        return Ok(atomic(move |atomic| match kind_of(atomic, &arguments[1])? {
            Some(_) => atomic.ask_node(command, &arguments),
            None => Ok(Value::Null),
        }));
    }
    let format = if subcommand.eq_ignore_ascii_case(b"encoding") { encoding } else { references };
    Ok(Plan::One(Operation::Read(Read::Type { key: key.clone() }), format))
}

fn encoding(reply: Reply, _: &'static Command) -> Value {
    let Reply::Type(Some(kind)) = reply else { return Value::Null };
    Value::text(match kind.as_str() {
        "hash" | "set" => "hashtable",
        "list" => "quicklist",
        "zset" => "skiplist",
        "stream" => "stream",
        _ => "raw",
    })
}

fn references(reply: Reply, _: &'static Command) -> Value {
    if reply == Reply::Type(None) { Value::Null } else { Value::Integer(1) }
}
