//! Commands on strings: values, counters, parts of values.

use bytes::Bytes;
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_state::operation::{
    Condition, Expiry, REPLY_BYTES_MAX, Read, Refusal, Reply, StringWrite, Write,
};

use super::arguments::{Options, integer, positive_milliseconds};
use super::{Merge, Plan, all_ok, atomic, by_partition, lcs, operations, read, write};
use crate::resp::errors::{self, SYNTAX};
use crate::resp::operation::Operation;
use crate::resp::reply::{Format, first, ok_or_null, one_or_zero, plain};

pub(super) fn plan(
    command: &'static Command,
    arguments: &[Bytes],
    partitions: u16,
) -> Result<Plan, Value> {
    let key = || arguments[0].clone();
    Ok(match command.name {
        "append" => write(Write::Append { key: key(), value: arguments[1].clone() }),
        "decr" => write(Write::Increment { key: key(), by: -1 }),
        "decrby" => decrement_by(arguments)?,
        "delifeq" => delete_if_equal(arguments),
        "get" => read(Read::Get { key: key() }),
        "getdel" => write(Write::GetDel { key: key() }),
        "getex" => get_and_expire(arguments)?,
        "getrange" | "substr" => get_range(arguments)?,
        "getset" => get_and_set(arguments),
        "incr" => write(Write::Increment { key: key(), by: 1 }),
        "incrby" => write(Write::Increment { key: key(), by: integer(&arguments[1])? }),
        "incrbyfloat" => {
            write_string(&key(), StringWrite::IncrementFloat { by: arguments[1].clone() }, plain)
        }
        "lcs" => lcs::plan(arguments)?,
        "mget" => get_many(arguments, partitions),
        "mset" => set_many(command, arguments, partitions)?,
        "msetnx" => set_many_if_absent(command, arguments)?,
        "psetex" | "setex" => set_with_expiry(command.name, arguments)?,
        "set" => set(arguments)?,
        "setnx" => set_if_absent(arguments),
        "setrange" => set_range(arguments)?,
        "strlen" => read(Read::Length { key: key() }),
        _ => return Err(SYNTAX),
    })
}

pub(super) fn write_string(key: &Bytes, write: StringWrite, format: Format) -> Plan {
    Plan::One(Operation::Write(Write::String { key: key.clone(), write }), format)
}

/// `key value [NX|XX|IFEQ value] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]`
fn set(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, value) = (arguments[0].clone(), arguments[1].clone());
    let mut expiry = None;
    let mut condition = None;
    let mut expected = None;
    let mut return_old = false;
    let mut options = Options::new(&arguments[2..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "NX" => once(&mut condition, Condition::IfAbsent)?,
            "XX" => once(&mut condition, Condition::IfPresent)?,
            "GET" => return_old = true,
            "KEEPTTL" => once(&mut expiry, Expiry::Keep)?,
            "IFEQ" => once(&mut expected, options.value()?.clone())?,
            name => {
                let chosen = expiry_option(name, &mut options, "set")?.ok_or(SYNTAX)?;
                once(&mut expiry, chosen)?;
            }
        }
    }
    match (expected, condition) {
        (Some(_), Some(_)) => return Err(SYNTAX),
        (Some(expected), None) => {
            return Ok(set_if_equal(key, expected, value, expiry.unwrap_or_default(), return_old));
        }
        (None, _) => {}
    }
    Ok(write(Write::Set {
        key,
        value,
        expiry: expiry.unwrap_or_default(),
        condition: condition.unwrap_or_default(),
        return_old,
    }))
}

fn set_if_equal(
    key: Bytes,
    expected: Bytes,
    value: Bytes,
    expiry: Expiry,
    return_old: bool,
) -> Plan {
    if expiry == Expiry::None && !return_old {
        // This one also works before an upgrade is finalized.
        let swap = Write::CompareAndSet { key, expected: Some(expected), value: Some(value) };
        return Plan::One(Operation::Write(swap), ok_or_null);
    }
    let old: Format =
        |reply, command| reply.into_parts().map_or(Value::Null, |[_, old]| plain(old, command));
    let format = if return_old { old } else { first };
    write_string(&key, StringWrite::SetIfEqual { expected, value, expiry }, format)
}

/// `key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]`
fn get_and_expire(arguments: &[Bytes]) -> Result<Plan, Value> {
    let key = arguments[0].clone();
    let mut expiry = None;
    let mut options = Options::new(&arguments[1..]);
    while let Some(name) = options.name() {
        let chosen = match name.as_str() {
            "PERSIST" => Expiry::None,
            name => expiry_option(name, &mut options, "getex")?.ok_or(SYNTAX)?,
        };
        once(&mut expiry, chosen)?;
    }
    Ok(match expiry {
        None => read(Read::Get { key }),
        Some(expiry) => write(Write::GetEx { key, expiry }),
    })
}

/// `key seconds value`, or milliseconds for PSETEX
fn set_with_expiry(command: &str, arguments: &[Bytes]) -> Result<Plan, Value> {
    let ms = positive_milliseconds(&arguments[1], command == "setex", command)?;
    Ok(write(Write::Set {
        key: arguments[0].clone(),
        value: arguments[2].clone(),
        expiry: Expiry::In(ms),
        condition: Condition::Always,
        return_old: false,
    }))
}

fn set_if_absent(arguments: &[Bytes]) -> Plan {
    let set = Write::Set {
        key: arguments[0].clone(),
        value: arguments[1].clone(),
        expiry: Expiry::None,
        condition: Condition::IfAbsent,
        return_old: false,
    };
    Plan::One(Operation::Write(set), one_or_zero)
}

fn get_and_set(arguments: &[Bytes]) -> Plan {
    write(Write::Set {
        key: arguments[0].clone(),
        value: arguments[1].clone(),
        expiry: Expiry::None,
        condition: Condition::Always,
        return_old: true,
    })
}

fn delete_if_equal(arguments: &[Bytes]) -> Plan {
    let (key, expected) = (arguments[0].clone(), Some(arguments[1].clone()));
    let swap = Write::CompareAndSet { key, expected, value: None };
    Plan::One(Operation::Write(swap), one_or_zero)
}

/// `key [key ...]`
fn get_many(keys: &[Bytes], partitions: u16) -> Plan {
    let count = keys.len();
    let parts = by_partition(keys.iter().cloned().enumerate(), partitions, |(_, key)| key);
    // The positions of each partition's values in the reply.
    let positions: Vec<Vec<usize>> =
        parts.values().map(|part| part.iter().map(|(position, _)| *position).collect()).collect();
    let get = |part: Vec<(usize, Bytes)>| {
        Operation::Read(Read::GetMany { keys: part.into_iter().map(|(_, key)| key).collect() })
    };
    let merge: Merge = Box::new(move |replies, command| {
        let (mut values, mut bytes) = (vec![Value::Null; count], 0);
        for (positions, reply) in positions.into_iter().zip(replies) {
            let Reply::Array(found) = reply else { continue };
            for (position, reply) in positions.into_iter().zip(found) {
                values[position] = plain(reply, command);
                bytes += values[position].approximate_bytes();
            }
            if bytes > REPLY_BYTES_MAX {
                return errors::refused(Refusal::ReplyTooLarge, command);
            }
        }
        Value::Array(values)
    });
    Plan::ByPartition(operations(parts, get), merge)
}

/// `key value [key value ...]`
fn set_many(command: &Command, arguments: &[Bytes], partitions: u16) -> Result<Plan, Value> {
    let (pairs, []) = arguments.as_chunks::<2>() else {
        return Err(errors::wrong_arity(command, None));
    };
    let pairs = pairs.iter().map(|[key, value]| (key.clone(), value.clone()));
    let parts = by_partition(pairs, partitions, |(key, _)| key);
    let set = |pairs| Operation::Write(Write::SetMany { pairs });
    Ok(Plan::ByPartition(operations(parts, set), all_ok()))
}

fn set_many_if_absent(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (pairs, []) = arguments.as_chunks::<2>() else {
        return Err(errors::wrong_arity(command, None));
    };
    let sets: Vec<_> =
        pairs.iter().map(|[key, value]| Write::set(key.clone(), value.clone())).collect();
    Ok(atomic(move |atomic| {
        for set in &sets {
            set.check()?;
            if atomic.read(Read::Exists { keys: set.keys() })? != Reply::Int(0) {
                return Ok(Value::Integer(0));
            }
        }
        for set in &sets {
            atomic.write(set.clone())?;
        }
        Ok(Value::Integer(1))
    }))
}

fn decrement_by(arguments: &[Bytes]) -> Result<Plan, Value> {
    let by = integer(&arguments[1])?
        .checked_neg()
        .ok_or(errors::constant("ERR decrement would overflow"))?;
    Ok(write(Write::Increment { key: arguments[0].clone(), by }))
}

fn get_range(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (start, end) = (integer(&arguments[1])?, integer(&arguments[2])?);
    Ok(read(Read::GetRange { key: arguments[0].clone(), start, end }))
}

fn set_range(arguments: &[Bytes]) -> Result<Plan, Value> {
    let offset = integer(&arguments[1])?;
    if offset < 0 {
        return Err(Value::error(Refusal::OffsetOutOfRange.error_for("setrange")));
    }
    let (key, value) = (arguments[0].clone(), arguments[2].clone());
    Ok(write(Write::SetRange { key, offset, value }))
}

/// The expiry that the option `name` sets; `None` if it is another option.
fn expiry_option(
    name: &str,
    options: &mut Options<'_>,
    command: &str,
) -> Result<Option<Expiry>, Value> {
    let seconds = matches!(name, "EX" | "EXAT");
    Ok(match name {
        "EX" | "PX" => Some(Expiry::In(positive_milliseconds(options.value()?, seconds, command)?)),
        "EXAT" | "PXAT" => {
            Some(Expiry::At(positive_milliseconds(options.value()?, seconds, command)?))
        }
        _ => None,
    })
}

/// Sets one of several options that exclude each other.
fn once<T>(chosen: &mut Option<T>, choice: T) -> Result<(), Value> {
    if chosen.is_some() {
        return Err(SYNTAX);
    }
    *chosen = Some(choice);
    Ok(())
}
