//! Commands on strings: values, counters, parts of values.

use bytes::Bytes;
use flin_data::operation::{
    Condition, Expiry, REPLY_BYTES_MAX, Read, Refusal, Reply, StringWrite, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Choice, Options, integer, item_count, positive_milliseconds};
use super::comparison::{self, Comparison};
use super::steps::{set_string, write_or_roll_back};
use super::{
    Merge, Plan, all_ok, atomic, bounded_counter, by_partition, lcs, operations, read, write,
};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::reply::{Format, first, ok_or_null, one_or_zero, plain};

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
        "delex" => comparison::delete(command, arguments)?,
        "delifeq" => delete_if_equal(arguments),
        "digest" => Plan::One(Operation::Read(Read::Get { key: key() }), comparison::digest),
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
        "increx" => bounded_counter::plan(arguments)?,
        "lcs" => lcs::plan(arguments)?,
        "mget" => get_many(arguments, partitions),
        "mset" => set_many(command, arguments, partitions)?,
        "msetex" => set_many_with_options(arguments)?,
        "msetnx" => match arguments.as_chunks() {
            (pairs, []) => set_all(pairs.to_vec(), Some(false), Expiry::None),
            _ => return Err(errors::wrong_arity(command, None)),
        },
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

/// `key value [NX|XX|IFEQ value|IFNE value|IFDEQ digest|IFDNE digest] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]`
fn set(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, value) = (arguments[0].clone(), arguments[1].clone());
    let (mut expiry, mut condition) = (Choice::default(), Choice::default());
    let mut return_old = false;
    let mut options = Options::new(&arguments[2..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "NX" | "XX" => condition.choose(name, None)?,
            "IFEQ" | "IFNE" | "IFDEQ" | "IFDNE" => {
                condition.choose(name, Some(options.value()?))?
            }
            "GET" => return_old = true,
            "KEEPTTL" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(options.value()?))?,
            _ => return Err(SYNTAX),
        }
    }
    let expiry = expiry.into_expiry("set")?;
    let condition = match (condition.name.as_str(), condition.value) {
        ("IFEQ", Some(expected)) => {
            return Ok(set_if_equal(key, expected.clone(), value, expiry, return_old));
        }
        (name, Some(operand)) => {
            return Ok(Comparison::new(name, operand)?.set(key, value, expiry, return_old));
        }
        ("NX", _) => Condition::IfAbsent,
        ("XX", _) => Condition::IfPresent,
        _ => Condition::Always,
    };
    Ok(write(Write::Set { key, value, expiry, condition, return_old }))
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
    if arguments.len() == 1 {
        return Ok(read(Read::Get { key }));
    }
    let (mut expiry, mut options) = (Choice::default(), Options::new(&arguments[1..]));
    while let Some(name) = options.name() {
        match name.as_str() {
            "PERSIST" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(options.value()?))?,
            _ => return Err(SYNTAX),
        }
    }
    Ok(write(Write::GetEx { key, expiry: expiry.into_expiry("getex")? }))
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

/// `count key value [key value ...] [NX|XX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]`
fn set_many_with_options(arguments: &[Bytes]) -> Result<Plan, Value> {
    let count = item_count(&arguments[0]).ok_or(errors::constant("ERR invalid numkeys value"))?;
    let (pairs, rest) = arguments[1..]
        .split_at_checked(2 * count)
        .ok_or(errors::constant("ERR wrong number of key-value pairs"))?;
    let (mut expiry, mut condition) = (Choice::default(), Choice::default());
    let mut options = Options::new(rest);
    while let Some(name) = options.name() {
        match name.as_str() {
            "NX" | "XX" => condition.choose(name, None)?,
            "KEEPTTL" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(options.value()?))?,
            _ => return Err(SYNTAX),
        }
    }
    let must_exist = (!condition.name.is_empty()).then(|| condition.name == "XX");
    Ok(set_all(pairs.as_chunks().0.to_vec(), must_exist, expiry.into_expiry("msetex")?))
}

/// Sets all keys, or none if the existence of one differs from `must_exist`.
fn set_all(pairs: Vec<[Bytes; 2]>, must_exist: Option<bool>, expiry: Expiry) -> Plan {
    let sets = Vec::from_iter(pairs.into_iter().map(|[key, value]| set_string(key, value, expiry)));
    atomic(move |atomic| {
        for set in &sets {
            set.check()?;
            if let Some(must_exist) = must_exist
                && atomic.read(Read::Exists { keys: set.keys() })? != Reply::Int(must_exist.into())
            {
                return Ok(Value::Integer(0));
            }
        }
        atomic.write(sets[0].clone())?;
        for set in &sets[1..] {
            write_or_roll_back(atomic, set.clone())?;
        }
        Ok(Value::Integer(1))
    })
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
