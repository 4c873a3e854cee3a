//! Commands on lists, blocking ones included.

use bytes::Bytes;
use flin_data::operation::{End, ListRead, ListWrite, Read, Reply, WaitFor, Write};
use flin_resp::Value;

use super::pops::{self, PopEnd};
use crate::arguments::{integer, natural};
use crate::errors::{self, SYNTAX};
use crate::reply::{array_or_null_array, first, plain};
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("blmove", 6, &[Write, DenyOom, Blocking], List)
            .handler(blmove)
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination LEFT|RIGHT LEFT|RIGHT timeout",
                "The same as `LMOVE`, but waits for a value up to this many seconds; 0 waits \
                 without limit.",
            ),
        command("blmpop", -5, &[Write, Blocking], List)
            .handler(pops::blocking_multi_pop::<End>)
            .keys(Keys::Counted { at: 2, destination: false }, Scope::Key)
            .docs(
                "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]",
                "The same as `LMPOP`, but waits for a value up to this many seconds; 0 waits \
                 without limit.",
            ),
        command("blpop", -3, &[Write, Blocking], List)
            .handler(|tx, args| blocking_pop(tx, args, End::Front))
            .keys(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs(
                "key [key ...] timeout",
                "Removes and returns the first value of the first list that is not empty, or waits \
                 for one up to this many seconds; 0 waits without limit.",
            ),
        command("brpop", -3, &[Write, Blocking], List)
            .handler(|tx, args| blocking_pop(tx, args, End::Back))
            .keys(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs("key [key ...] timeout", "The same as `BLPOP` for the last value."),
        command("brpoplpush", 4, &[Write, DenyOom, Blocking], List)
            .handler(blmove)
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination timeout",
                "The same as `BLMOVE source destination RIGHT LEFT timeout`.",
            ),
        command("lindex", 3, &[ReadOnly], List).handler(lindex).keys(ONE_KEY, Scope::Key).docs(
            "key index",
            "Returns the value at an index; a negative one counts from the end.",
        ),
        command("linsert", 5, &[Write, DenyOom], List)
            .handler(linsert)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key BEFORE|AFTER pivot value",
                "Inserts a value next to another one and returns the length; -1 if the other is \
                 absent.",
            ),
        command("llen", 2, &[ReadOnly, Fast], List)
            .handler(llen)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns the number of values."),
        command("lmove", 5, &[Write, DenyOom], List)
            .handler(lmove)
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination LEFT|RIGHT LEFT|RIGHT",
                "Moves a value from one end of a list to one end of another, atomically.",
            ),
        command("lmpop", -4, &[Write], List)
            .handler(pops::multi_pop::<End>)
            .keys(Keys::Counted { at: 1, destination: false }, Scope::Partition)
            .docs(
                "numkeys key [key ...] LEFT|RIGHT [COUNT count]",
                "Removes and returns values of the first list that is not empty.",
            ),
        command("lpop", -2, &[Write, Fast], List)
            .handler(|tx, args| pop(tx, args, End::Front))
            .keys(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns the first value, or several."),
        command("lpos", -3, &[ReadOnly], List).handler(lpos).keys(ONE_KEY, Scope::Key).docs(
            "key value [RANK rank] [COUNT count] [MAXLEN length]",
            "Returns the index of a value, or several; a negative rank searches from the end.",
        ),
        command("lpush", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Front, false))
            .keys(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Adds values at the front and returns the length."),
        command("lpushx", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Front, true))
            .keys(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "The same, but only if the list exists."),
        command("lrange", 4, &[ReadOnly], List).handler(lrange).keys(ONE_KEY, Scope::Key).docs(
            "key start stop",
            "Returns a part of a list; negative positions count from its end.",
        ),
        command("lrem", 4, &[Write], List).handler(lrem).keys(ONE_KEY, Scope::Key).docs(
            "key count value",
            "Removes this many equal values, from the end if the count is negative; 0 removes \
                 all.",
        ),
        command("lset", 4, &[Write, DenyOom], List)
            .handler(lset)
            .keys(ONE_KEY, Scope::Key)
            .docs("key index value", "Replaces the value at an index."),
        command("ltrim", 4, &[Write], List)
            .handler(ltrim)
            .keys(ONE_KEY, Scope::Key)
            .docs("key start stop", "Keeps only a part of a list."),
        command("rpop", -2, &[Write, Fast], List)
            .handler(|tx, args| pop(tx, args, End::Back))
            .keys(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns the last value, or several."),
        command("rpoplpush", 3, &[Write, DenyOom], List)
            .handler(lmove)
            .keys(TWO_KEYS, Scope::Partition)
            .docs("source destination", "The same as `LMOVE source destination RIGHT LEFT`."),
        command("rpush", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Back, false))
            .keys(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "Adds values at the end and returns the length."),
        command("rpushx", -3, &[Write, DenyOom, Fast], List)
            .handler(|tx, args| push(tx, args, End::Back, true))
            .keys(ONE_KEY, Scope::Key)
            .docs("key value [value ...]", "The same, but only if the list exists."),
    ]
};

fn push(tx: &mut Tx, args: &mut Args, end: End, if_present: bool) -> Result {
    let key = args.parse()?;
    tx.write_list(key, ListWrite::Push { values: args.rest().to_vec(), end, if_present }).map(plain)
}

fn pop(tx: &mut Tx, args: &mut Args, end: End) -> Result {
    let key = args.parse()?;
    let pop = |count| tx.write(end.pop(key, count));
    match args.rest() {
        [] => pop(1).map(first),
        [count] => pop(natural(count)?).map(array_or_null_array),
        _ => Ok(args.wrong_arity()),
    }
}

fn lindex(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, index) = args.parse()?;
    tx.read_list(key, ListRead::Get { index }).map(plain)
}

fn linsert(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let before = args.one_of([("before", true), ("after", false)])?;
    let (pivot, value) = args.parse()?;
    tx.write_list(key, ListWrite::Insert { pivot, value, before }).map(plain)
}

fn llen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_list(args.parse()?, ListRead::Length).map(plain)
}

fn lmove(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write_list(args.parse()?, move_to(args)?).map(plain)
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
    tx.read_list(key, read).map(if count.is_some() { plain } else { first })
}

fn lrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, stop) = args.parse()?;
    tx.read_list(key, ListRead::Range { start, stop }).map(plain)
}

fn lrem(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, count, value) = args.parse()?;
    tx.write_list(key, ListWrite::Remove { count, value }).map(plain)
}

fn lset(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, index, value) = args.parse()?;
    tx.write_list(key, ListWrite::Set { index, value }).map(plain)
}

fn ltrim(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, stop) = args.parse()?;
    tx.write_list(key, ListWrite::Trim { start, stop }).map(plain)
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
    Ok(pops::first_within(tx, sources, seconds)?.map_or(Value::Null, |(_, value)| plain(value)))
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
        plain(popped)
    }
}

/// `destination [LEFT|RIGHT LEFT|RIGHT]`
fn move_to(args: &mut Args) -> Result<ListWrite, Value> {
    let to = args.parse()?;
    if args.rest().is_empty() {
        return Ok(ListWrite::Move { from: End::Back, to, into: End::Front });
    }
    Ok(ListWrite::Move { from: args.one_of(End::NAMES)?, to, into: args.one_of(End::NAMES)? })
}

fn nonzero_rank(rank: i64) -> Result<i64, Value> {
    match rank {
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
