//! Commands on keys of any type: deleting, counting, expiry.

use bytes::Bytes;
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_state::operation::{ExpireCondition, ExpireTime, Read, TtlUnit, Write};

use super::arguments::{Options, milliseconds};
use super::{Plan, Procedure, all_ok, by_partition, operations, read, scan, sum, write};
use crate::resp::errors::{self, SYNTAX};
use crate::resp::operation::Operation;

pub(super) fn plan(
    command: &'static Command,
    arguments: &[Bytes],
    partitions: u16,
    _database: flin_state::database::Database,
) -> Result<Plan, Value> {
    let each = |operation: fn(Vec<Bytes>) -> Operation| {
        let parts = by_partition(arguments.iter().cloned(), partitions, |key| key);
        Plan::ByPartition(operations(parts, operation), sum())
    };
    Ok(match command.name {
        "dbsize" => Plan::Everywhere(Operation::Read(Read::Count), sum()),
        "del" | "unlink" => each(|keys| Operation::Write(Write::Delete { keys })),
        "exists" | "touch" => each(|keys| Operation::Read(Read::Exists { keys })),
        "expire" | "expireat" | "pexpire" | "pexpireat" => expire(command.name, arguments)?,
        "expiretime" | "pexpiretime" | "ttl" | "pttl" => ttl(command.name, arguments),
        "flushall" | "flushdb" => flush(arguments)?,
        "persist" => write(Write::Persist { key: arguments[0].clone() }),
        "scan" => Plan::Procedure(Procedure::Scan(scan::parse(arguments)?)),
        "type" => read(Read::Type { key: arguments[0].clone() }),
        "watch" => Plan::Watch(arguments.to_vec()),
        _ => return Err(SYNTAX),
    })
}

/// `key time [NX|XX|GT|LT]`
fn expire(command: &str, arguments: &[Bytes]) -> Result<Plan, Value> {
    let ms = milliseconds(&arguments[1], !command.starts_with('p'), command)?;
    let at = if command.ends_with("at") { ExpireTime::At(ms) } else { ExpireTime::In(ms) };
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
    Ok(write(Write::Expire { key: arguments[0].clone(), at, condition }))
}

fn ttl(command: &str, arguments: &[Bytes]) -> Plan {
    let unit = if command.starts_with('p') { TtlUnit::Milliseconds } else { TtlUnit::Seconds };
    let absolute = command.ends_with("time");
    read(Read::Ttl { key: arguments[0].clone(), unit, absolute })
}

/// `[ASYNC|SYNC]`
fn flush(arguments: &[Bytes]) -> Result<Plan, Value> {
    match arguments {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"async") || mode.eq_ignore_ascii_case(b"sync") => {}
        _ => return Err(SYNTAX),
    }
    Ok(Plan::Everywhere(Operation::Write(Write::Flush), all_ok()))
}
