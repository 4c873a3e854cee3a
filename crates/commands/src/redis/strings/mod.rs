//! String commands, which operate on whole values, counters and substrings.

mod bounded_counter;
mod lcs;

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, Read, Refusal, Reply, StringWrite, TtlUnit, Write};
use flin_resp::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::steps::{get_string, set_string};
use crate::arguments::{Choice, item_count, positive_ms};
use crate::errors::{SYNTAX, static_error};
use crate::reply::{check_size, first, ok_or_null, one_or_zero, to_resp};
use crate::{Args, Command, HandlerStop, Operation, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("append", 3, &[Write, DenyOom, Fast], String)
            .handler(append)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Appends to a string, creating it if necessary, and returns its new length.",
            ),
        command("decr", 2, &[Write, DenyOom, Fast], String)
            .handler(|tx, args| increment(tx, args, -1))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Decrements a counter by one. A missing key counts as 0."),
        command("decrby", 3, &[Write, DenyOom, Fast], String)
            .handler(decrby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key decrement", "Decrements a counter by the given amount."),
        command("delex", -2, &[Write, Fast], String)
            .handler(delex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]",
                "Deletes a key, optionally only if its value or `DIGEST` matches or differs from \
                 the given one. Returns 1 if the key was deleted, and 0 otherwise.",
            ),
        command("delifeq", 3, &[Write, Fast], String)
            .handler(delifeq)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Deletes a key if it has exactly this value, as in Valkey. Returns 1 or 0.",
            ),
        command("digest", 2, &[ReadOnly, Fast], String)
            .handler(digest)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the XXH3 hash of a value as 16 hexadecimal digits."),
        command("get", 2, &[ReadOnly, Fast], String)
            .handler(get)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the value of a key."),
        command("getdel", 2, &[Write, Fast], String)
            .handler(getdel)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the value of a key and deletes the key."),
        command("getex", -2, &[Write, Fast], String)
            .handler(getex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST]",
                "Returns the value of a key and changes its time to live.",
            ),
        command("getrange", 4, &[ReadOnly], String)
            .handler(getrange)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key start end", "Returns a substring. Negative offsets count from the end."),
        command("getset", 3, &[Write, DenyOom, Fast], String)
            .handler(getset)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Sets a value and returns the old value. Deprecated in favor of `SET` with `GET`.",
            ),
        command("incr", 2, &[Write, DenyOom, Fast], String)
            .handler(|tx, args| increment(tx, args, 1))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Increments a counter by one. A missing key counts as 0."),
        command("incrby", 3, &[Write, DenyOom, Fast], String)
            .handler(incrby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key increment", "Increments a counter by the given amount."),
        command("incrbyfloat", 3, &[Write, DenyOom, Fast], String)
            .handler(incrbyfloat)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key increment",
                "Increments a counter by a decimal number, rounding the sum to 17 decimal places.",
            ),
        command("increx", -2, &[Write, DenyOom, Fast], String)
            .handler(bounded_counter::increx)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [BYINT increment | BYFLOAT increment] [LBOUND least] [UBOUND most] [SATURATE] \
                 [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST] [ENX]",
                "Increments a counter unless the result would cross a bound. With `SATURATE`, \
                 stops at the bound instead. Returns the counter and the amount that was added. \
                 `ENX` keeps an existing expiry.",
            ),
        command("lcs", -3, &[ReadOnly], String)
            .handler(lcs::lcs)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]",
                "Returns the longest common subsequence of two strings. The product of their \
                 lengths must not exceed 16 million.",
            ),
        command("mget", -2, &[ReadOnly, Fast], String)
            .handler(mget)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Returns the values of several keys."),
        command("mset", -3, &[Write, DenyOom], String)
            .handler(mset)
            .key_spec(PAIRS, Scope::Partition)
            .docs("key value [key value ...]", "Sets the values of several keys."),
        command("msetex", -4, &[Write, DenyOom, MovableKeys], String)
            .handler(msetex)
            .key_spec(Keys::CountedPairs, Scope::Partition)
            .docs(
                "numkeys key value [key value ...] [NX|XX] [EX seconds | PX ms | EXAT unix-seconds \
                 | PXAT unix-ms | KEEPTTL]",
                "Sets all of the keys with a common expiry, or none of them. Returns 1 or 0.",
            ),
        command("msetnx", -3, &[Write, DenyOom], String)
            .handler(msetnx)
            .key_spec(PAIRS, Scope::Partition)
            .docs(
                "key value [key value ...]",
                "Sets several keys if none of them exists. Returns 1 if set, and 0 otherwise.",
            ),
        command("psetex", 4, &[Write, DenyOom], String)
            .handler(|tx, args| setex(tx, args, TtlUnit::Milliseconds))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key ms value", "Sets a value with a time to live in milliseconds."),
        command("set", -3, &[Write, DenyOom], String)
            .handler(set)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] \
                 [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL]",
                "Sets the value of a key. The `IF` options test the old value, as in `DELEX`.",
            ),
        command("setex", 4, &[Write, DenyOom], String)
            .handler(|tx, args| setex(tx, args, TtlUnit::Seconds))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key seconds value", "Sets a value with a time to live in seconds."),
        command("setnx", 3, &[Write, DenyOom, Fast], String)
            .handler(setnx)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key value",
                "Sets a key if it does not exist. Returns 1 if it was set, and 0 otherwise.",
            ),
        command("setrange", 4, &[Write, DenyOom], String)
            .handler(setrange)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key offset value",
                "Overwrites part of a string, padding with zero bytes. Returns the new length.",
            ),
        command("strlen", 2, &[ReadOnly, Fast], String)
            .handler(strlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the length of a string."),
        command("substr", 4, &[ReadOnly], String)
            .handler(getrange)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key start end", "A deprecated alias for `GETRANGE`."),
    ]
};

const DIGEST_DIGITS: usize = 16;

fn get(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Get { key: args.parse()? }).map(to_resp)
}

fn getdel(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write(Write::GetDel { key: args.parse()? }).map(to_resp)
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

    tx.write(Write::GetEx { key, expiry: expiry.into_expiry(args.name)? }).map(to_resp)
}

fn getset(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    let expiry = Expiry::None;
    let condition = Condition::Always;
    tx.write(Write::Set { key, value, expiry, condition, return_old: true }).map(to_resp)
}

fn setex(tx: &mut Tx, args: &mut Args, unit: TtlUnit) -> Result {
    let key = args.parse()?;
    let ms = positive_ms(args.value()?, unit, args.name)?;
    tx.write(set_string(key, args.parse()?, Expiry::In(ms))).map(to_resp)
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
    tx.write(Write::Set { key, value, expiry, condition, return_old }).map(to_resp)
}

/// Implements `SET` with `IFEQ`, which takes a single operation.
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
    Ok(reply.into_parts().map_or(Value::Null, |[_, old]| to_resp(old)))
}

/// Implements `SET` with any other comparison, which needs a transaction.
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
    let Some(name) = args.option() else { return tx.write(delete).map(to_resp) };
    let [operand] = args.rest() else { return Ok(args.wrong_arity()) };
    let comparison = Comparison::new(&name, operand)?;

    tx.begin()?;
    match get_string(tx, key) {
        Ok(Some(old)) if comparison.holds(&old)? => tx.write(delete).map(|_| Value::Integer(1)),
        Err(HandlerStop::Refused(Refusal::WrongType)) => {
            Ok(static_error("ERR Key should be of string type if conditions are specified"))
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

    // Put each value at its key's position in the request.
    let mut values = vec![Value::Null; args.rest().len()];
    let mut bytes = 0;
    for (part, reply) in parts.into_iter().zip(replies) {
        let Reply::Array(found) = reply else { continue };
        for ((position, _), reply) in part.into_iter().zip(found) {
            values[position] = to_resp(reply);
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
    let count = item_count(args.value()?).ok_or(static_error("ERR invalid numkeys value"))?;
    let pairs =
        args.values(2 * count).ok_or(static_error("ERR wrong number of key-value pairs"))?;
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

/// Sets all keys. If `must_exist` is given and any key's existence differs from it, sets none of
/// them.
fn set_all(tx: &mut Tx, pairs: &[[Bytes; 2]], must_exist: Option<bool>, expiry: Expiry) -> Result {
    let write = |[key, value]: &[Bytes; 2]| set_string(key.clone(), value.clone(), expiry);

    tx.begin()?;
    for set in pairs.iter().map(write) {
        // Validate the pair first, so that an oversized pair is an error even if its key fails the
        // condition.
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
    tx.write(Write::Increment { key: args.parse()?, by }).map(to_resp)
}

fn incrby(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by) = args.parse()?;
    tx.write(Write::Increment { key, by }).map(to_resp)
}

fn decrby(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by): (Bytes, i64) = args.parse()?;
    let by = by.checked_neg().ok_or(static_error("ERR decrement would overflow"))?;
    tx.write(Write::Increment { key, by }).map(to_resp)
}

fn incrbyfloat(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, by) = args.parse()?;
    tx.write_string(key, StringWrite::IncrementFloat { by }).map(to_resp)
}

fn append(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, value) = args.parse()?;
    tx.write(Write::Append { key, value }).map(to_resp)
}

fn getrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, start, end) = args.parse()?;
    tx.read(Read::GetRange { key, start, end }).map(to_resp)
}

fn setrange(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, offset, value): (Bytes, i64, Bytes) = args.parse()?;
    if offset < 0 {
        return Err(Refusal::OffsetOutOfRange.into());
    }
    tx.write(Write::SetRange { key, offset, value }).map(to_resp)
}

fn strlen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read(Read::Length { key: args.parse()? }).map(to_resp)
}

impl Tx<'_, '_> {
    pub(super) fn write_string(&mut self, key: Bytes, write: StringWrite) -> Result<Reply> {
        self.write(Write::String { key, write })
    }
}

/// A condition on the old value: `IFEQ value`, `IFNE value`, `IFDEQ digest` or `IFDNE digest`.
struct Comparison {
    operand: Bytes,
    is_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    fn new(name: &str, operand: &Bytes) -> Result<Self, Value> {
        if !matches!(name, "IFEQ" | "IFNE" | "IFDEQ" | "IFDNE") {
            return Err(static_error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"));
        }
        let is_digest = name.starts_with("IFD");
        let wants_equal = name.ends_with("EQ");
        Ok(Comparison { operand: operand.clone(), is_digest, wants_equal })
    }

    fn holds(&self, value: &[u8]) -> Result<bool, Value> {
        let is_equal = match (self.is_digest, self.operand.len()) {
            (false, _) => self.operand == value,
            (true, DIGEST_DIGITS) => self.operand.eq_ignore_ascii_case(digest_of(value).as_bytes()),
            (true, _) => return Err(static_error("ERR must be exactly 16 hexadecimal characters")),
        };
        Ok(is_equal == self.wants_equal)
    }
}

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_DIGITS$x}", xxh3_64(value))
}
