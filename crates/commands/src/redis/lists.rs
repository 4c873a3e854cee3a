//! Commands on lists, blocking ones included.

use bytes::Bytes;
use flin_data::operation::{End, ListRead, ListWrite, Read, WaitFor, Write};
use flin_resp::Value;
use flin_resp::commands::{Command, Flag};

use super::Plan;
use super::arguments::{Options, integer, natural};
use super::pops::{self, MultiPop};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::redis::blocking::BlockingReply;
use crate::reply::{Format, array_or_null_array, first, first_or_null_array, plain};

fn read_list(key: &Bytes, read: ListRead) -> Plan {
    Plan::One(Operation::Read(Read::List { key: key.clone(), read }), plain)
}

fn write_list(key: &Bytes, write: ListWrite, format: Format) -> Plan {
    Plan::One(Operation::Write(Write::List { key: key.clone(), write }), format)
}

pub(super) fn plan(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    if command.has(Flag::Blocking) {
        return blocking(command, arguments);
    }
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let write = |write| Ok(write_list(key, write, plain));
    // Of LPUSH and RPUSH, LPOP and RPOP.
    let end = if command.name.starts_with('l') { End::Front } else { End::Back };
    match command.name {
        "lindex" => Ok(read_list(key, ListRead::Get { index: integer(&rest[0])? })),
        "linsert" => {
            let before = match &rest[0] {
                place if place.eq_ignore_ascii_case(b"before") => true,
                place if place.eq_ignore_ascii_case(b"after") => false,
                _ => return Err(SYNTAX),
            };
            write(ListWrite::Insert { pivot: rest[1].clone(), value: rest[2].clone(), before })
        }
        "llen" => Ok(read_list(key, ListRead::Length)),
        "lmove" | "rpoplpush" => write(move_to(rest)?),
        "lmpop" => {
            let (keys, write) = multi_pop(arguments)?;
            Ok(pops::first_of(command, keys, WaitFor::Value, at_key(write), plain))
        }
        "lpos" => positions(key, &rest[0], Options::new(&rest[1..])),
        "lpop" | "rpop" => Ok(match rest {
            [] => write_list(key, ListWrite::Pop { count: 1, end }, first),
            [count] => {
                write_list(key, ListWrite::Pop { count: natural(count)?, end }, array_or_null_array)
            }
            _ => return Err(errors::wrong_arity(command, None)),
        }),
        "lpush" | "lpushx" | "rpush" | "rpushx" => {
            let if_present = command.name.ends_with('x');
            write(ListWrite::Push { values: rest.to_vec(), end, if_present })
        }
        "lrange" => Ok(read_list(
            key,
            ListRead::Range { start: integer(&rest[0])?, stop: integer(&rest[1])? },
        )),
        "lrem" => write(ListWrite::Remove { count: integer(&rest[0])?, value: rest[1].clone() }),
        "lset" => write(ListWrite::Set { index: integer(&rest[0])?, value: rest[1].clone() }),
        "ltrim" => write(ListWrite::Trim { start: integer(&rest[0])?, stop: integer(&rest[1])? }),
        _ => Err(SYNTAX),
    }
}

/// The commands with a timeout.
fn blocking(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    use BlockingReply::{First, FirstWithKey};
    let timeout_and_rest =
        if command.name == "blmpop" { arguments.split_first() } else { arguments.split_last() };
    let (seconds, rest) = timeout_and_rest.ok_or(SYNTAX)?;
    let pop = |end| (rest, ListWrite::Pop { count: 1, end });
    let ((keys, write), format, reply): (_, Format, _) = match command.name {
        "blpop" => (pop(End::Front), first_or_null_array, FirstWithKey),
        "brpop" => (pop(End::Back), first_or_null_array, FirstWithKey),
        "blmpop" => (multi_pop(rest)?, plain, FirstWithKey),
        _ => ((&rest[..1], move_to(&rest[1..])?), plain, First),
    };
    Ok(pops::blocking(keys, WaitFor::Value, at_key(write), pops::timeout(seconds)?, format, reply))
}

fn at_key(write: ListWrite) -> impl Fn(&Bytes) -> Write {
    move |key| Write::List { key: key.clone(), write: write.clone() }
}

/// `numkeys key [key ...] LEFT|RIGHT [COUNT count]`
fn multi_pop(arguments: &[Bytes]) -> Result<(&[Bytes], ListWrite), Value> {
    let MultiPop { keys, end, count } = MultiPop::parse(arguments, list_end)?;
    Ok((keys, ListWrite::Pop { count: u32::try_from(count).unwrap_or(u32::MAX), end }))
}

/// `destination [LEFT|RIGHT LEFT|RIGHT]`
fn move_to(arguments: &[Bytes]) -> Result<ListWrite, Value> {
    let (from, into) = match arguments {
        [_, from, into] => (list_end(from)?, list_end(into)?),
        _ => (End::Back, End::Front),
    };
    Ok(ListWrite::Move { from, to: arguments[0].clone(), into })
}

/// `[RANK rank] [COUNT count] [MAXLEN length]`
fn positions(key: &Bytes, value: &Bytes, mut options: Options<'_>) -> Result<Plan, Value> {
    let (mut rank, mut count, mut within) = (1, None, u64::MAX);
    while let Some(name) = options.name() {
        match name.as_str() {
            "RANK" => rank = nonzero_rank(options.value()?)?,
            "COUNT" => count = Some(limit(&name, options.value()?)?),
            "MAXLEN" => within = limit(&name, options.value()?)?,
            _ => return Err(SYNTAX),
        }
    }
    let format: Format = if count.is_some() { plain } else { first };
    let read = ListRead::Find {
        value: value.clone(),
        from: if rank > 0 { End::Front } else { End::Back },
        skip: rank.unsigned_abs() - 1,
        count: count.unwrap_or(1),
        within,
    };
    Ok(Plan::One(Operation::Read(Read::List { key: key.clone(), read }), format))
}

fn nonzero_rank(argument: &Bytes) -> Result<i64, Value> {
    match integer(argument)? {
        0 => Err(errors::constant(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        rank => Ok(rank),
    }
}

/// The value of the option `name`, where 0 means no limit.
fn limit(name: &str, argument: &Bytes) -> Result<u64, Value> {
    match integer(argument) {
        Ok(0) => Ok(u64::MAX),
        Ok(limit @ 1..) => Ok(limit.unsigned_abs()),
        _ => Err(Value::error(format!("ERR {name} can't be negative"))),
    }
}

/// `LEFT|RIGHT`
fn list_end(name: &Bytes) -> Result<End, Value> {
    match name {
        name if name.eq_ignore_ascii_case(b"left") => Ok(End::Front),
        name if name.eq_ignore_ascii_case(b"right") => Ok(End::Back),
        _ => Err(SYNTAX),
    }
}
