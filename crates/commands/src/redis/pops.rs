//! Popping from the first of several keys that is not empty, for lists and sorted sets.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Reply, WaitFor, Write};
use flin_resp::Value;

use crate::arguments::{FromArgs, integer};
use crate::errors::{self, SYNTAX};
use crate::procedure::{Source, Wait};
use crate::{Args, Operation, Result, Tx};

/// The name of a key, and what was popped from it; `None` if all keys were empty.
pub(super) type Popped = Option<(Value, Reply)>;

/// `numkeys key [key ...] end [COUNT count]`
pub(super) struct MultiPop<'a, E> {
    pub(super) keys: &'a [Bytes],
    pub(super) end: E,
    pub(super) count: u32,
}

impl<'a, E: FromArgs> MultiPop<'a, E> {
    pub(super) fn parse(args: &mut Args<'a>) -> Result<Self, Value> {
        let key_count = usize::try_from(positive("numkeys", args.value()?)?).unwrap_or(usize::MAX);
        let (keys, end) = (args.values(key_count).ok_or(SYNTAX)?, args.parse()?);
        let count = if args.flag("count") { positive("count", args.value()?)? } else { 1 };

        args.end()?;
        Ok(MultiPop { keys, end, count: u32::try_from(count).unwrap_or(u32::MAX) })
    }
}

fn positive(name: &str, argument: &Bytes) -> Result<u64, Value> {
    match integer(argument) {
        Ok(number @ 1..) => Ok(number.unsigned_abs()),
        _ => Err(Value::error(format!("ERR {name} should be greater than 0"))),
    }
}

/// Seconds with a fraction; 0 means no timeout.
fn timeout(seconds: &Bytes) -> Result<Option<Duration>, Value> {
    const NO_NUMBER: Value = errors::constant("ERR timeout is not a float or out of range");
    let seconds = std::str::from_utf8(seconds).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|seconds| seconds.is_finite()).ok_or(NO_NUMBER)?;
    if seconds < 0.0 {
        return Err(errors::constant("ERR timeout is negative"));
    }
    let limit = Duration::try_from_secs_f64(seconds).map_err(|_too_long| NO_NUMBER)?;
    Ok(Some(limit).filter(|limit| !limit.is_zero()))
}

/// Each of `keys` with what is `awaited` there, and the write that pops it.
pub(super) fn sources(
    keys: &[Bytes],
    awaited: WaitFor,
    pop: impl Fn(Bytes) -> Write,
) -> Vec<Source> {
    let source = |key: &Bytes| Source {
        key: key.clone(),
        awaited: awaited.clone(),
        operation: Operation::Write(pop(key.clone())),
        replies_always: false,
    };
    keys.iter().map(source).collect()
}

/// Pops from the first source that is not empty.
pub(super) fn first_now(tx: &mut Tx, sources: Vec<Source>) -> Result<Popped> {
    if sources.len() > 1 {
        tx.begin()?;
    }
    Ok(tx.take_now(sources, false)?.pop())
}

/// The same, but waits up to so many `seconds` for one.
pub(super) fn first_within(tx: &mut Tx, sources: Vec<Source>, seconds: &Bytes) -> Result<Popped> {
    Ok(tx.wait(Wait { sources, timeout: timeout(seconds)?, uses_all: false })?.pop())
}

/// The name of the key, and what `value` makes of the rest.
pub(super) fn with_name(popped: Popped, value: impl FnOnce(Reply) -> Value) -> Value {
    popped.map_or(Value::NullArray, |(name, reply)| Value::Array(vec![name, value(reply)]))
}
