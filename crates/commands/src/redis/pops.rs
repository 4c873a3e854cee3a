//! Popping from the first of several keys that is not empty, for lists and sorted sets.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{WaitFor, Write};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::integer;
use super::{Plan, Procedure};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::redis::blocking::{BlockingCommand, BlockingReply, Source};
use crate::reply::Format;

/// `numkeys key [key ...] end [COUNT count]`
pub(super) struct MultiPop<'a, E> {
    pub(super) keys: &'a [Bytes],
    pub(super) end: E,
    pub(super) count: u64,
}

impl<'a, E> MultiPop<'a, E> {
    pub(super) fn parse(
        arguments: &'a [Bytes],
        parse_end: impl FnOnce(&Bytes) -> Result<E, Value>,
    ) -> Result<Self, Value> {
        let (key_count, rest) = arguments.split_first().ok_or(SYNTAX)?;
        let key_count = usize::try_from(positive("numkeys", key_count)?).unwrap_or(usize::MAX);
        let Some((keys, [end, options @ ..])) = rest.split_at_checked(key_count) else {
            return Err(SYNTAX);
        };
        let end = parse_end(end)?;
        let (count, rest) = match options {
            [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"count") => {
                (positive("count", count)?, rest)
            }
            rest => (1, rest),
        };
        if rest.is_empty() { Ok(MultiPop { keys, end, count }) } else { Err(SYNTAX) }
    }
}

fn positive(name: &str, argument: &Bytes) -> Result<u64, Value> {
    match integer(argument) {
        Ok(number @ 1..) => Ok(number.unsigned_abs()),
        _ => Err(Value::error(format!("ERR {name} should be greater than 0"))),
    }
}

/// Seconds with a fraction; 0 means no timeout.
pub(super) fn timeout(seconds: &Bytes) -> Result<Option<Duration>, Value> {
    const NO_NUMBER: Value = errors::constant("ERR timeout is not a float or out of range");
    let seconds = std::str::from_utf8(seconds).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|seconds| seconds.is_finite()).ok_or(NO_NUMBER)?;
    if seconds < 0.0 {
        return Err(errors::constant("ERR timeout is negative"));
    }
    let limit = Duration::try_from_secs_f64(seconds).map_err(|_too_long| NO_NUMBER)?;
    Ok(Some(limit).filter(|limit| !limit.is_zero()))
}

/// Waits until one of `keys` has what is `awaited`, and pops from it.
pub(super) fn blocking(
    keys: &[Bytes],
    awaited: WaitFor,
    pop: impl Fn(&Bytes) -> Write,
    timeout: Option<Duration>,
    format: Format,
    reply: BlockingReply,
) -> Plan {
    let sources = sources(keys, awaited, pop);
    Plan::Procedure(Procedure::Blocking(BlockingCommand { sources, timeout, format, reply }))
}

/// Pops from the first of `keys` that is not empty, and returns its name too.
pub(super) fn first_of(
    command: &'static Command,
    keys: &[Bytes],
    awaited: WaitFor,
    pop: impl Fn(&Bytes) -> Write,
    format: Format,
) -> Plan {
    let (timeout, reply) = (Some(Duration::ZERO), BlockingReply::FirstWithKey);
    let pops = BlockingCommand { sources: sources(keys, awaited, pop), timeout, format, reply };
    match keys {
        [_] => Plan::Procedure(Procedure::Blocking(pops)),
        _ => super::atomic(move |atomic| pops.run_atomic(atomic, command)),
    }
}

fn sources(keys: &[Bytes], awaited: WaitFor, pop: impl Fn(&Bytes) -> Write) -> Vec<Source> {
    let source = move |key: &Bytes| Source {
        key: key.clone(),
        awaited: awaited.clone(),
        operation: Operation::Write(pop(key)),
        replies_always: false,
    };
    keys.iter().map(source).collect()
}
