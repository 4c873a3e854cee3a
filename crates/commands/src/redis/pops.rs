//! Implements pops that take several keys and pop from the first non-empty one. List and sorted set
//! commands share this code.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Reply, WaitFor, Write};
use flin_resp::Value;

use crate::arguments::{from_text, parse_count};
use crate::errors::{self, SYNTAX};
use crate::procedure::{Source, Wait};
use crate::{Args, Operation, Result, Tx};

/// The name of a key and the elements popped from it, or `None` if all keys were empty.
pub(super) type Popped = Option<(Value, Reply)>;

/// One end of a list or sorted set.
pub(super) trait PopEnd: Copy {
    /// The names that commands use for the two ends.
    const NAMES: [(&str, Self); 2];
    /// The condition that a client waits for while there is nothing to pop.
    const AWAITED: WaitFor;

    /// Returns the write that pops `count` elements from this end of `key`.
    fn pop(self, key: Bytes, count: u32) -> Write;

    /// Formats the popped elements for the reply to `LMPOP` or `ZMPOP`.
    fn elements(popped: Reply) -> Value;
}

/// Implements `LMPOP` and `ZMPOP`.
pub(super) fn multi_pop<E: PopEnd>(tx: &mut Tx, args: &mut Args) -> Result {
    let sources = counted_sources::<E>(args)?;
    if sources.len() > 1 {
        tx.begin()?;
    }
    Ok(with_name(tx.take_now(sources, false)?.pop(), E::elements))
}

/// Implements `BLMPOP` and `BZMPOP`.
pub(super) fn blocking_multi_pop<E: PopEnd>(tx: &mut Tx, args: &mut Args) -> Result {
    let seconds = args.value()?;
    let sources = counted_sources::<E>(args)?;
    Ok(with_name(pop_first_with_timeout(tx, sources, seconds)?, E::elements))
}

/// Parses `key [key ...] timeout`, and pops one element from the first non-empty key, blocking if
/// necessary.
pub(super) fn blocking_pop<E: PopEnd>(tx: &mut Tx, args: &mut Args, end: E) -> Result<Popped> {
    let seconds = args.last()?;
    pop_first_with_timeout(tx, sources(args.rest(), E::AWAITED, |key| end.pop(key, 1)), seconds)
}

/// Parses `numkeys key [key ...] end [COUNT count]`.
fn counted_sources<E: PopEnd>(args: &mut Args) -> Result<Vec<Source>, Value> {
    let key_count = positive("numkeys", args.value()?)? as usize;
    let keys = args.values(key_count).ok_or(SYNTAX)?;
    let end = args.one_of(E::NAMES)?;
    let count = if args.flag("count") { positive("count", args.value()?)? } else { 1 };

    args.end()?;
    Ok(sources(keys, E::AWAITED, |key| end.pop(key, count)))
}

fn positive(name: &str, argument: &Bytes) -> Result<u32, Value> {
    let number = parse_count(argument).ok().filter(|number| *number > 0);
    number.ok_or_else(|| Value::error(format!("ERR {name} should be greater than 0")))
}

/// Parses a timeout in seconds, which may be fractional. Returns `None` for 0, which means no
/// timeout.
fn timeout(seconds: &Bytes) -> Result<Option<Duration>, Value> {
    const INVALID_TIMEOUT: Value =
        errors::static_error("ERR timeout is not a float or out of range");
    let seconds =
        from_text::<f64>(seconds).filter(|number| number.is_finite()).ok_or(INVALID_TIMEOUT)?;
    if seconds < 0.0 {
        return Err(errors::static_error("ERR timeout is negative"));
    }

    let limit = Duration::try_from_secs_f64(seconds).map_err(|_too_long| INVALID_TIMEOUT)?;
    Ok(Some(limit).filter(|limit| !limit.is_zero()))
}

/// Builds one source per key, with the `awaited` condition and the write that pops from the key.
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
        ends_on_deletion: false,
        first_page: None,
    };
    keys.iter().map(source).collect()
}

/// Pops from the first non-empty source, waiting for up to `seconds` if all sources are empty.
pub(super) fn pop_first_with_timeout(
    tx: &mut Tx,
    sources: Vec<Source>,
    seconds: &Bytes,
) -> Result<Popped> {
    Ok(tx.wait(Wait { sources, timeout: timeout(seconds)?, uses_all: false })?.pop())
}

/// Builds the reply to a pop: the key's name, followed by the popped elements as formatted by
/// `value`.
pub(super) fn with_name(popped: Popped, value: impl FnOnce(Reply) -> Value) -> Value {
    popped.map_or(Value::NullArray, |(name, reply)| Value::Array(vec![name, value(reply)]))
}
