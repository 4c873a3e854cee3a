//! Commands on strings: values, counters, parts of values.

mod bounded_counter;
mod lcs;

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, Read, Refusal, Reply, StringWrite, TtlUnit, Write};
use flin_resp::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::steps::{get_string, set_string};
use crate::arguments::{Choice, item_count, positive_ms};
use crate::errors::{SYNTAX, constant};
use crate::reply::{check_size, first, ok_or_null, one_or_zero, plain};
use crate::{Args, Command, Operation, Result, Stop, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("append", 3, &[Write, DenyOom, Fast], String)
            .handler(append)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Appends to a value, which is created if absent, and returns its new length.",
            ),
        command("decr", 2, &[Write, DenyOom, Fast], String)
            .handler(|tx, args| increment(tx, args, -1))
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Subtracts one from a counter; an absent key counts from zero."),
        command("decrby", 3, &[Write, DenyOom, Fast], String)
            .handler(decrby)
            .keys(ONE_KEY, Scope::Key)
            .docs("key decrement", "Subtracts from a counter."),
        command("delex", -2, &[Write, Fast], String).handler(delex).keys(ONE_KEY, Scope::Key).docs(
            "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]",
            "Removes a key if its value or `DIGEST` equals the given one, or differs from it; \
                 returns 1 or 0.",
        ),
        command("delifeq", 3, &[Write, Fast], String)
            .handler(delifeq)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Removes a key if it has exactly this value; returns 1 or 0 (as in Valkey).",
            ),
        command("digest", 2, &[ReadOnly, Fast], String)
            .handler(digest)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns the XXH3 hash of a value as 16 hexadecimal digits."),
        command("get", 2, &[ReadOnly, Fast], String)
            .handler(get)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns a value."),
        command("getdel", 2, &[Write, Fast], String)
            .handler(getdel)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns a value and removes it."),
        command("getex", -2, &[Write, Fast], String).handler(getex).keys(ONE_KEY, Scope::Key).docs(
            "key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST]",
            "Returns a value and changes its time to live.",
        ),
        command("getrange", 4, &[ReadOnly], String)
            .handler(getrange)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key start end",
                "Returns a part of a value; negative positions count from its end.",
            ),
        command("getset", 3, &[Write, DenyOom, Fast], String)
            .handler(getset)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Sets a value and returns the old one; deprecated, use `SET` with `GET`.",
            ),
        command("incr", 2, &[Write, DenyOom, Fast], String)
            .handler(|tx, args| increment(tx, args, 1))
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Adds one to a counter; an absent key counts from zero."),
        command("incrby", 3, &[Write, DenyOom, Fast], String)
            .handler(incrby)
            .keys(ONE_KEY, Scope::Key)
            .docs("key increment", "Adds to a counter."),
        command("incrbyfloat", 3, &[Write, DenyOom, Fast], String)
            .handler(incrbyfloat)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key increment",
                "Adds a decimal number to a counter, and rounds the sum to 17 places.",
            ),
        command("increx", -2, &[Write, DenyOom, Fast], String)
            .handler(bounded_counter::increx)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key [BYINT increment | BYFLOAT increment] [LBOUND least] [UBOUND most] [SATURATE] \
                 [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST] [ENX]",
                "Adds to a counter unless it would pass a bound, or up to the bound with \
                 `SATURATE`; returns the counter and what was added. `ENX` keeps an existing \
                 expiry.",
            ),
        command("lcs", -3, &[ReadOnly], String)
            .handler(lcs::lcs)
            .keys(TWO_KEYS, Scope::Partition)
            .docs(
                "key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
                "Returns the longest common subsequence of two values, whose lengths multiply to \
                 at most 16 million.",
            ),
        command("mget", -2, &[ReadOnly, Fast], String)
            .handler(mget)
            .keys(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Returns several values."),
        command("mset", -3, &[Write, DenyOom], String)
            .handler(mset)
            .keys(PAIRS, Scope::Partition)
            .docs("key value [key value ...]", "Sets several values."),
        command("msetex", -4, &[Write, DenyOom, MovableKeys], String)
            .handler(msetex)
            .keys(Keys::CountedPairs, Scope::Partition)
            .docs(
                "numkeys key value [key value ...] [NX|XX] [EX seconds | PX ms | EXAT unix-seconds \
                 | PXAT unix-ms | KEEPTTL]",
                "Sets several values with one expiry, all or none; returns 1 or 0.",
            ),
        command("msetnx", -3, &[Write, DenyOom], String)
            .handler(msetnx)
            .keys(PAIRS, Scope::Partition)
            .docs(
                "key value [key value ...]",
                "Sets several values if all keys are absent; returns 1 or 0.",
            ),
        command("psetex", 4, &[Write, DenyOom], String)
            .handler(|tx, args| setex(tx, args, TtlUnit::Milliseconds))
            .keys(ONE_KEY, Scope::Key)
            .docs("key ms value", "Sets a value with a time to live in milliseconds."),
        command("set", -3, &[Write, DenyOom], String).handler(set).keys(ONE_KEY, Scope::Key).docs(
            "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] \
                 [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL]",
            "Sets a value; the `IF` options compare the old value, as in `DELEX`.",
        ),
        command("setex", 4, &[Write, DenyOom], String)
            .handler(|tx, args| setex(tx, args, TtlUnit::Seconds))
            .keys(ONE_KEY, Scope::Key)
            .docs("key seconds value", "Sets a value with a time to live."),
        command("setnx", 3, &[Write, DenyOom, Fast], String)
            .handler(setnx)
            .keys(ONE_KEY, Scope::Key)
            .docs("key value", "Sets a value if the key is absent; returns 1 or 0."),
        command("setrange", 4, &[Write, DenyOom], String)
            .handler(setrange)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key offset value",
                "Overwrites a part of a value, padded with zeros, and returns its length.",
            ),
        command("strlen", 2, &[ReadOnly, Fast], String)
            .handler(strlen)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Returns the length of a value."),
        command("substr", 4, &[ReadOnly], String)
            .handler(getrange)
            .keys(ONE_KEY, Scope::Key)
            .docs("key start end", "The same as `GETRANGE`; deprecated."),
    ]
};

const DIGEST_DIGITS: usize = 16;

fn get(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Get { key: args.parse()? }).map(plain)
}

fn getdel(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write(Write::GetDel { key: args.parse()? }).map(plain)
}

fn getex(tx: &mut Tx, args: &mut Args) -> Result {
    if args.rest().len() == 1 {
        return get(tx, args);
    }

    let key = args.parse()?;
    let mut expiry = Choice::default();
    while let Some(name) = args.option() {
        match name.as_str() {
            "PERSIST" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(args.value()?))?,
            _ => return Ok(SYNTAX),
        }
    }
    tx.write(Write::GetEx { key, expiry: expiry.into_expiry(args.name)? }).map(plain)
}

fn getset(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    let expiry = Expiry::None;
    let condition = Condition::Always;
    tx.write(Write::Set { key, value, expiry, condition, return_old: true }).map(plain)
}

fn setex(tx: &mut Tx, args: &mut Args, unit: TtlUnit) -> Result {
    let key = args.parse()?;
    let ms = positive_ms(args.value()?, unit, args.name)?;
    tx.write(set_string(key, args.parse()?, Expiry::In(ms))).map(plain)
}

fn setnx(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    let expiry = Expiry::None;
    let condition = Condition::IfAbsent;
    tx.write(Write::Set { key, value, expiry, condition, return_old: false }).map(one_or_zero)
}

fn set(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    let mut expiry = Choice::default();
    let mut condition = Choice::default();
    let mut return_old = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "NX" | "XX" => condition.choose(name, None)?,
            "IFEQ" | "IFNE" | "IFDEQ" | "IFDNE" => condition.choose(name, Some(args.value()?))?,
            "GET" => return_old = true,
            "KEEPTTL" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(args.value()?))?,
            _ => return Ok(SYNTAX),
        }
    }

    let expiry = expiry.into_expiry(args.name)?;
    let condition = match (condition.name.as_str(), condition.value) {
        ("IFEQ", Some(expected)) => {
            return set_if_equal(tx, key, expected.clone(), value, expiry, return_old);
        }
        (name, Some(operand)) => {
            return set_if(tx, key, Comparison::new(name, operand)?, value, expiry, return_old);
        }
        ("NX", _) => Condition::IfAbsent,
        ("XX", _) => Condition::IfPresent,
        _ => Condition::Always,
    };
    tx.write(Write::Set { key, value, expiry, condition, return_old }).map(plain)
}

/// `SET` with `IFEQ`, which is one operation.
fn set_if_equal(
    tx: &mut Tx,
    key: Bytes,
    expected: Bytes,
    value: Bytes,
    expiry: Expiry,
    return_old: bool,
) -> Result {
    if expiry == Expiry::None && !return_old {
        let swap = Write::CompareAndSet { key, expected: Some(expected), value: Some(value) };
        return tx.write(swap).map(ok_or_null);
    }

    let reply = tx.write_string(key, StringWrite::SetIfEqual { expected, value, expiry })?;
    if !return_old {
        return Ok(first(reply));
    }
    Ok(reply.into_parts().map_or(Value::Null, |[_, old]| plain(old)))
}

/// `SET` with another comparison, which is a transaction.
fn set_if(
    tx: &mut Tx,
    key: Bytes,
    comparison: Comparison,
    value: Bytes,
    expiry: Expiry,
    return_old: bool,
) -> Result {
    tx.begin()?;
    let old = get_string(tx, &key)?;
    let holds = old.as_ref().map_or(Ok(!comparison.wants_equal), |old| comparison.holds(old))?;
    if holds {
        tx.write(set_string(key, value, expiry))?;
    }

    let reply = if return_old { old.map(Value::Bulk) } else { holds.then_some(Value::OK) };
    Ok(reply.unwrap_or(Value::Null))
}

fn delifeq(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, expected) = args.parse()?;
    tx.write(Write::CompareAndSet { key, expected: Some(expected), value: None }).map(one_or_zero)
}

fn delex(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let delete = Write::Delete { keys: vec![key.clone()] };
    let Some(name) = args.option() else { return tx.write(delete).map(plain) };
    let [operand] = args.rest() else { return Ok(args.wrong_arity()) };
    let comparison = Comparison::new(&name, operand)?;

    tx.begin()?;
    match get_string(tx, key) {
        Ok(Some(old)) if comparison.holds(&old)? => tx.write(delete).map(|_| Value::Integer(1)),
        Err(Stop::Refused(Refusal::WrongType)) => {
            Ok(constant("ERR Key should be of string type if conditions are specified"))
        }
        other => other.map(|_| Value::Integer(0)),
    }
}

fn digest(tx: &mut Tx, args: &mut Args) -> Result {
    let value = get_string(tx, args.value()?)?;
    Ok(value.map_or(Value::Null, |value| Value::bulk(digest_of(&value))))
}

fn mget(tx: &mut Tx, args: &mut Args) -> Result {
    let parts = tx.by_partition(args.rest().iter().enumerate(), |(_, key)| key);
    let reads = parts.iter().map(|part| {
        let keys = part.iter().map(|&(_, key)| key.clone()).collect();
        Operation::Read(Read::GetMany { keys })
    });
    let replies = tx.execute_each(reads.collect())?;

    // Each value goes to the position of its key.
    let mut values = vec![Value::Null; args.rest().len()];
    let mut bytes = 0;
    for (part, reply) in parts.into_iter().zip(replies) {
        let Reply::Array(found) = reply else { continue };
        for ((position, _), reply) in part.into_iter().zip(found) {
            values[position] = plain(reply);
            bytes += values[position].approximate_bytes();
        }
        check_size(bytes)?;
    }
    Ok(Value::Array(values))
}

fn mset(tx: &mut Tx, args: &mut Args) -> Result {
    let (pairs, []) = args.rest().as_chunks::<2>() else { return Ok(args.wrong_arity()) };
    let pairs = pairs.iter().map(|[key, value]| (key.clone(), value.clone()));
    let parts = tx.by_partition(pairs, |(key, _)| key);
    if parts.len() > 1 {
        tx.begin()?;
    }

    let writes = parts.into_iter().map(|pairs| Operation::Write(Write::SetMany { pairs }));
    tx.execute_each(writes.collect())?;
    Ok(Value::OK)
}

fn msetnx(tx: &mut Tx, args: &mut Args) -> Result {
    let (pairs, []) = args.rest().as_chunks::<2>() else { return Ok(args.wrong_arity()) };
    set_all(tx, pairs, Some(false), Expiry::None)
}

fn msetex(tx: &mut Tx, args: &mut Args) -> Result {
    let count = item_count(args.value()?).ok_or(constant("ERR invalid numkeys value"))?;
    let pairs = args.values(2 * count).ok_or(constant("ERR wrong number of key-value pairs"))?;
    let mut expiry = Choice::default();
    let mut condition = Choice::default();
    while let Some(name) = args.option() {
        match name.as_str() {
            "NX" | "XX" => condition.choose(name, None)?,
            "KEEPTTL" => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(args.value()?))?,
            _ => return Ok(SYNTAX),
        }
    }

    let must_exist = (!condition.name.is_empty()).then(|| condition.name == "XX");
    set_all(tx, pairs.as_chunks().0, must_exist, expiry.into_expiry(args.name)?)
}

/// Sets all keys, or none if the existence of one differs from `must_exist`.
fn set_all(tx: &mut Tx, pairs: &[[Bytes; 2]], must_exist: Option<bool>, expiry: Expiry) -> Result {
    let write = |[key, value]: &[Bytes; 2]| set_string(key.clone(), value.clone(), expiry);
    tx.begin()?;
    for set in pairs.iter().map(write) {
        // A pair that is too large is an error also if its key ends the command without a write.
        set.check()?;
        if let Some(must_exist) = must_exist
            && tx.read(Read::Exists { keys: set.keys() })? != Reply::Int(must_exist.into())
        {
            return Ok(Value::Integer(0));
        }
    }

    tx.execute_each(pairs.iter().map(write).map(Operation::Write).collect())?;
    Ok(Value::Integer(1))
}

fn increment(tx: &mut Tx, args: &mut Args, by: i64) -> Result {
    tx.write(Write::Increment { key: args.parse()?, by }).map(plain)
}

fn incrby(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by) = args.parse()?;
    tx.write(Write::Increment { key, by }).map(plain)
}

fn decrby(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by): (Bytes, i64) = args.parse()?;
    let by = by.checked_neg().ok_or(constant("ERR decrement would overflow"))?;
    tx.write(Write::Increment { key, by }).map(plain)
}

fn incrbyfloat(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by) = args.parse()?;
    tx.write_string(key, StringWrite::IncrementFloat { by }).map(plain)
}

fn append(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    tx.write(Write::Append { key, value }).map(plain)
}

fn getrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, end) = args.parse()?;
    tx.read(Read::GetRange { key, start, end }).map(plain)
}

fn setrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, offset, value): (Bytes, i64, Bytes) = args.parse()?;
    if offset < 0 {
        return Err(Refusal::OffsetOutOfRange.into());
    }
    tx.write(Write::SetRange { key, offset, value }).map(plain)
}

fn strlen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Length { key: args.parse()? }).map(plain)
}

impl Tx<'_, '_> {
    pub(super) fn write_string(&mut self, key: Bytes, write: StringWrite) -> Result<Reply> {
        self.write(Write::String { key, write })
    }
}

/// `IFEQ value`, `IFNE value`, `IFDEQ digest` or `IFDNE digest`
struct Comparison {
    operand: Bytes,
    is_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    fn new(name: &str, operand: &Bytes) -> Result<Self, Value> {
        if !matches!(name, "IFEQ" | "IFNE" | "IFDEQ" | "IFDNE") {
            return Err(constant("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"));
        }
        let is_digest = name.starts_with("IFD");
        let wants_equal = name.ends_with("EQ");
        Ok(Comparison { operand: operand.clone(), is_digest, wants_equal })
    }

    fn holds(&self, value: &[u8]) -> Result<bool, Value> {
        let is_equal = match (self.is_digest, self.operand.len()) {
            (false, _) => self.operand == value,
            (true, DIGEST_DIGITS) => self.operand.eq_ignore_ascii_case(digest_of(value).as_bytes()),
            (true, _) => return Err(constant("ERR must be exactly 16 hexadecimal characters")),
        };
        Ok(is_equal == self.wants_equal)
    }
}

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_DIGITS$x}", xxh3_64(value))
}
