//! List commands, including the blocking variants.

use bytes::Bytes;
use flin_data::operation::{End, ListRead, ListWrite, Read, Reply, WaitFor, Write};
use flin_resp::Value;

use super::pops::{self, PopEnd};
use crate::arguments::{integer, parse_count};
use crate::errors::{self, SYNTAX};
use crate::reply::{array_or_null_array, first, to_resp};
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("blmove", 6, &[Write, DenyOom, Blocking], List)
            .handler(blmove)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination LEFT|RIGHT LEFT|RIGHT timeout",
                "Like `LMOVE`, but waits up to `timeout` seconds for a value. A timeout of 0 waits \
                 indefinitely.",
            ),
        command("blmpop", -5, &[Write, Blocking], List)
            .handler(pops::blocking_multi_pop::<End>)
            .key_spec(Keys::Counted { at: 2, destination: false }, Scope::Key)
            .docs(
                "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]",
                "Like `LMPOP`, but waits up to `timeout` seconds for a value. A timeout of 0 waits \
                 indefinitely.",
            ),
        command("blpop", -3, &[Write, Blocking], List)
            .handler(|tx, args| blocking_pop(tx, args, End::Front))
            .key_spec(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs(
                "key [key ...] timeout",
                "Removes and returns the first value of the first non-empty list, waiting up to \
                 `timeout` seconds if all lists are empty. A timeout of 0 waits indefinitely.",
            ),
        command("brpop", -3, &[Write, Blocking], List)
            .handler(|tx, args| blocking_pop(tx, args, End::Back))
            .key_spec(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs("key [key ...] timeout", "Like `BLPOP`, but pops the last value."),
        command("brpoplpush", 4, &[Write, DenyOom, Blocking], List)
            .handler(blmove)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination timeout",
                "Equivalent to `BLMOVE source destination RIGHT LEFT timeout`.",
            ),
        command("lindex", 3, &[ReadOnly], List).handler(lindex).key_spec(ONE_KEY, Scope::Key).docs(
            "key index",
            "Returns the value at an index. A negative index counts from the end.",
        ),
        command("linsert", 5, &[Write, DenyOom], List)
            .handler(linsert)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key BEFORE|AFTER pivot value",
                "Inserts a value before or after the pivot. Returns the new length, or -1 if the \
                 pivot is not found.",
            ),
        command("llen", 2, &[ReadOnly, Fast], List)
            .handler(llen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the length of a list."),
        command("lmove", 5, &[Write, DenyOom], List)
            .handler(lmove)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination LEFT|RIGHT LEFT|RIGHT",
                "Atomically moves a value from one end of a list to one end of another list.",
            ),
        command("lmpop", -4, &[Write], List)
            .handler(pops::multi_pop::<End>)
            .key_spec(Keys::Counted { at: 1, destination: false }, Scope::Partition)
            .docs(
                "numkeys key [key ...] LEFT|RIGHT [COUNT count]",
                "Removes and returns values from the first non-empty list.",
            ),
        command("lpop", -2, &[Write, Fast], List)
            .handler(|tx, args| pop(tx, args, End::Front))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns one or more values from the head of a list."),
        command("lpos", -3, &[ReadOnly], List).handler(lpos).key_spec(ONE_KEY, Scope::Key).docs(
            "key value [RANK rank] [COUNT count] [MAXLEN length]",
            "Returns the indexes of matching values. A negative rank searches from the end.",
        ),
        command("lpush", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Front, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Prepends values to a list and returns its new length."),
        command("lpushx", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Front, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Like `LPUSH`, but only if the list exists."),
        command("lrange", 4, &[ReadOnly], List).handler(lrange).key_spec(ONE_KEY, Scope::Key).docs(
            "key start stop",
            "Returns a range of values. Negative indexes count from the end.",
        ),
        command("lrem", 4, &[Write], List).handler(lrem).key_spec(ONE_KEY, Scope::Key).docs(
            "key count value",
            "Removes up to `count` occurrences of a value, starting from the end if `count` is \
                 negative. A count of 0 removes all occurrences.",
        ),
        command("lset", 4, &[Write, DenyOom], List)
            .handler(lset)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key index value", "Replaces the value at an index."),
        command("ltrim", 4, &[Write], List)
            .handler(ltrim)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key start stop", "Trims a list to the given range."),
        command("rpop", -2, &[Write, Fast], List)
            .handler(|tx, args| pop(tx, args, End::Back))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns one or more values from the tail of a list."),
        command("rpoplpush", 3, &[Write, DenyOom], List)
            .handler(lmove)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs("source destination", "Equivalent to `LMOVE source destination RIGHT LEFT`."),
        command("rpush", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Back, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Appends values to a list and returns its new length."),
        command("rpushx", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Back, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Like `RPUSH`, but only if the list exists."),
    ]
};

fn push(tx: &mut Tx, args: &mut Args, end: End, if_present: bool) -> Result {
    let key = args.parse()?;
    tx.write_list(key, ListWrite::Push { values: args.rest().to_vec(), end, if_present })
        .map(to_resp)
}

fn pop(tx: &mut Tx, args: &mut Args, end: End) -> Result {
    let key = args.parse()?;
    let pop = |count| tx.write(end.pop(key, count));
    match args.rest() {
        [] => pop(1).map(first),
        [count] => pop(parse_count(count)?).map(array_or_null_array),
        _ => Ok(args.wrong_arity()),
    }
}

fn lindex(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, index) = args.parse()?;
    tx.read_list(key, ListRead::Get { index }).map(to_resp)
}

fn linsert(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let before = args.one_of([("before", true), ("after", false)])?;
    let (pivot, value) = args.parse()?;
    tx.write_list(key, ListWrite::Insert { pivot, value, before }).map(to_resp)
}

fn llen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_list(args.parse()?, ListRead::Length).map(to_resp)
}

fn lmove(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write_list(args.parse()?, move_to(args)?).map(to_resp)
}

fn lpos(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    let mut rank = 1;
    let mut count = None;
    let mut within = u64::MAX;
    while let Some(name) = args.option() {
        match name.as_str() {
            "RANK" => rank = nonzero_rank(args.parse()?)?,
            "COUNT" => count = Some(limit(&name, args.value()?)?),
            "MAXLEN" => within = limit(&name, args.value()?)?,
            _ => return Ok(SYNTAX),
        }
    }

    let from = if rank > 0 { End::Front } else { End::Back };
    let skip = rank.unsigned_abs() - 1;
    let read = ListRead::Find { value, from, skip, count: count.unwrap_or(1), within };
    tx.read_list(key, read).map(if count.is_some() { to_resp } else { first })
}

fn lrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, stop) = args.parse()?;
    tx.read_list(key, ListRead::Range { start, stop }).map(to_resp)
}

fn lrem(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, count, value) = args.parse()?;
    tx.write_list(key, ListWrite::Remove { count, value }).map(to_resp)
}

fn lset(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, index, value) = args.parse()?;
    tx.write_list(key, ListWrite::Set { index, value }).map(to_resp)
}

fn ltrim(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, stop) = args.parse()?;
    tx.write_list(key, ListWrite::Trim { start, stop }).map(to_resp)
}

fn blocking_pop(tx: &mut Tx, args: &mut Args, end: End) -> Result {
    Ok(pops::with_name(pops::blocking_pop(tx, args, end)?, first))
}

fn blmove(tx: &mut Tx, args: &mut Args) -> Result {
    let seconds = args.last()?;
    let key = args.parse()?;
    let write = move_to(args)?;
    let move_from = |key| Write::List { key, write: write.clone() };
    let sources = pops::sources(&[key], End::AWAITED, move_from);
    Ok(pops::pop_first_with_timeout(tx, sources, seconds)?
        .map_or(Value::Null, |(_, value)| to_resp(value)))
}

impl Tx<'_, '_> {
    pub(super) fn read_list(&mut self, key: Bytes, read: ListRead) -> Result<Reply> {
        self.read(Read::List { key, read })
    }

    pub(super) fn write_list(&mut self, key: Bytes, write: ListWrite) -> Result<Reply> {
        self.write(Write::List { key, write })
    }
}

impl PopEnd for End {
    const NAMES: [(&str, End); 2] = [("left", End::Front), ("right", End::Back)];
    const AWAITED: WaitFor = WaitFor::Value;

    fn pop(self, key: Bytes, count: u32) -> Write {
        Write::List { key, write: ListWrite::Pop { count, end: self } }
    }

    fn elements(popped: Reply) -> Value {
        to_resp(popped)
    }
}

/// Parses `destination [LEFT|RIGHT LEFT|RIGHT]`.
fn move_to(args: &mut Args) -> Result<ListWrite, Value> {
    let to = args.parse()?;
    if args.rest().is_empty() {
        return Ok(ListWrite::Move { from: End::Back, to, into: End::Front });
    }
    Ok(ListWrite::Move { from: args.one_of(End::NAMES)?, to, into: args.one_of(End::NAMES)? })
}

fn nonzero_rank(rank: i64) -> Result<i64, Value> {
    match rank {
        0 => Err(errors::static_error(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        rank => Ok(rank),
    }
}

/// Parses the value of the option `name`, for which 0 means no limit.
fn limit(name: &str, argument: &Bytes) -> Result<u64, Value> {
    match integer(argument) {
        Ok(0) => Ok(u64::MAX),
        Ok(limit @ 1..) => Ok(limit.unsigned_abs()),
        _ => Err(Value::error(format!("ERR {name} can't be negative"))),
    }
}
