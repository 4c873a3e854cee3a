//! Hash commands, and the handlers that they share with set commands. Both types store members
//! under one key.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Kind, MemberPart, MembersRead, MembersWrite, Read, Refusal, Reply,
    SCAN_COUNT_MAX, TtlUnit, Write,
};
use flin_resp::Value;

use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use super::steps::rename_events;
use crate::arguments::{integer, item_count, milliseconds, unit_of};
use crate::errors::{SYNTAX, static_error};
use crate::reply::{first, map, page, pairs, to_resp};
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("hdel", -3, &[Write, Fast], Hash)
            .handler(|tx, args| remove(tx, args, Kind::Hash))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key field [field ...]",
                "Removes fields and returns how many of them existed. Removing the last field \
                 deletes the hash.",
            ),
        command("hexists", 3, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| has(tx, args, Kind::Hash).map(first))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key field", "Returns 1 if the field exists, and 0 otherwise."),
        command("hexpire", -6, &[Write, DenyOom, Fast], Hash)
            .handler(|tx, args| hexpire(tx, args, TtlUnit::Seconds, ExpireTime::In))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
                "Sets the time to live of fields. For each field, returns 1 if set, 2 if deleted \
                 immediately, 0 if the condition is not met, or -2 if the field does not exist.",
            ),
        command("hexpireat", -6, &[Write, DenyOom, Fast], Hash)
            .handler(|tx, args| hexpire(tx, args, TtlUnit::Seconds, ExpireTime::At))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key unix-time-seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
                "Like `HEXPIRE`, but takes a Unix timestamp.",
            ),
        command("hexpiretime", -5, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| httl(tx, args, TtlUnit::Seconds, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key FIELDS numfields field [field ...]",
                "Like `HTTL`, but returns Unix timestamps.",
            ),
        command("hget", 3, &[ReadOnly, Fast], Hash)
            .handler(hget)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key field", "Returns the value of a field."),
        command("hgetall", 2, &[ReadOnly], Hash)
            .handler(|tx, args| all(tx, args, MemberPart::Both))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns all fields and their values."),
        command("hgetdel", -5, &[Write, Fast], Hash)
            .handler(hgetdel)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key FIELDS numfields field [field ...]",
                "Returns the values of fields and removes the fields.",
            ),
        command("hgetex", -5, &[Write, Fast], Hash)
            .handler(hgetex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST] FIELDS \
                 numfields field [field ...]",
                "Returns the values of fields and changes their time to live.",
            ),
        command("hincrby", 4, &[Write, DenyOom, Fast], Hash)
            .handler(hincrby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key field increment",
                "Increments the integer in a field. A missing field counts as 0.",
            ),
        command("hincrbyfloat", 4, &[Write, DenyOom, Fast], Hash)
            .handler(hincrbyfloat)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key field increment",
                "Increments the number in a field by a floating-point amount.",
            ),
        command("hkeys", 2, &[ReadOnly], Hash)
            .handler(|tx, args| all(tx, args, MemberPart::Member))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns all field names."),
        command("hlen", 2, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| count(tx, args, Kind::Hash))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the number of fields."),
        command("hmget", -3, &[ReadOnly, Fast], Hash)
            .handler(hmget)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key field [field ...]", "Returns the values of several fields."),
        command("hmset", -4, &[Write, DenyOom, Fast], Hash)
            .handler(hmset)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key field value [field value ...]", "Like `HSET`, but returns OK."),
        command("hpersist", -5, &[Write, Fast], Hash)
            .handler(hpersist)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key FIELDS numfields field [field ...]",
                "Removes the time to live from fields.",
            ),
        command("hpexpire", -6, &[Write, DenyOom, Fast], Hash)
            .handler(|tx, args| hexpire(tx, args, TtlUnit::Milliseconds, ExpireTime::In))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
                "Like `HEXPIRE`, but in milliseconds.",
            ),
        command("hpexpireat", -6, &[Write, DenyOom, Fast], Hash)
            .handler(|tx, args| hexpire(tx, args, TtlUnit::Milliseconds, ExpireTime::At))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key unix-time-milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]",
                "Like `HEXPIREAT`, but in milliseconds.",
            ),
        command("hpexpiretime", -5, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| httl(tx, args, TtlUnit::Milliseconds, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key FIELDS numfields field [field ...]",
                "Like `HEXPIRETIME`, but in milliseconds.",
            ),
        command("hpttl", -5, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| httl(tx, args, TtlUnit::Milliseconds, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key FIELDS numfields field [field ...]", "Like `HTTL`, but in milliseconds."),
        command("hrandfield", -2, &[ReadOnly], Hash)
            .handler(|tx, args| random(tx, args, Kind::Hash))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [count [WITHVALUES]]",
                "Returns random fields. With a negative count, a field may be repeated.",
            ),
        command("hscan", -3, &[ReadOnly], Hash)
            .handler(|tx, args| scan(tx, args, Kind::Hash))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
                "Iterates over the fields. A field that exists for the whole iteration is returned \
                 at least once.",
            ),
        command("hset", -4, &[Write, DenyOom, Fast], Hash)
            .handler(hset)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key field value [field value ...]",
                "Sets fields and returns the number of new fields.",
            ),
        command("hsetex", -6, &[Write, DenyOom, Fast], Hash)
            .handler(hsetex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [NX|XX] [FNX|FXX] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | \
                 KEEPTTL] FIELDS numfields field value [field value ...]",
                "Sets all of the fields with a common expiry, or none. Returns 1 if they were set, \
                 otherwise 0. `NX` and `XX` test the key, and `FNX` and `FXX` test every field.",
            ),
        command("hsetnx", 4, &[Write, DenyOom, Fast], Hash)
            .handler(hsetnx)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key field value",
                "Sets a field if it does not exist. Returns 1 if it was set, and 0 otherwise.",
            ),
        command("hstrlen", 3, &[ReadOnly, Fast], Hash)
            .handler(hstrlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key field", "Returns the length of a field's value."),
        command("httl", -5, &[ReadOnly, Fast], Hash)
            .handler(|tx, args| httl(tx, args, TtlUnit::Seconds, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key FIELDS numfields field [field ...]",
                "Returns each field's remaining time to live in seconds, -1 if the field has no \
                 expiry, or -2 if it does not exist.",
            ),
        command("hvals", 2, &[ReadOnly], Hash)
            .handler(|tx, args| all(tx, args, MemberPart::Value))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns all values."),
    ]
};

/// The latest expiry time that `HGETEX` and `HSETEX` accept, as in Redis.
const EXPIRY_MS_MAX: i64 = (1 << 46) - 1;

fn hset(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let (pairs, []) = args.rest().as_chunks::<2>() else { return Err(args.wrong_arity().into()) };

    let members = pairs.iter().cloned().map(Into::into).collect();
    tx.write_hash(key, MembersWrite::Put { members, if_absent: false }).map(to_resp)
}

fn hmset(tx: &mut Tx, args: &mut Args) -> Result {
    hset(tx, args).map(|_added| Value::OK)
}

fn hsetnx(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let members = vec![args.parse()?];
    tx.write_hash(key, MembersWrite::Put { members, if_absent: true }).map(to_resp)
}

fn hincrby(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let (member, by) = args.parse()?;
    tx.write_hash(key, MembersWrite::Increment { member, by }).map(to_resp)
}

fn hincrbyfloat(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let (member, by) = args.parse()?;
    tx.write_hash(key, MembersWrite::IncrementFloat { member, by }).map(to_resp)
}

pub(super) fn remove(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result {
    let key = args.parse()?;
    let write = MembersWrite::Remove { members: args.rest().to_vec() };
    tx.write(Write::Members { key, kind, write }).map(to_resp)
}

fn hget(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_hash(args.value()?, MembersRead::Get { member: args.parse()? }).map(to_resp)
}

fn hmget(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_hash(args.value()?, MembersRead::GetMany { members: args.rest().to_vec() }).map(to_resp)
}

pub(super) fn has(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result<Reply> {
    let key = args.parse()?;
    let read = MembersRead::Has { members: args.rest().to_vec() };
    tx.read(Read::Members { key, kind, read })
}

fn hstrlen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_hash(args.value()?, MembersRead::Length { member: args.parse()? }).map(to_resp)
}

pub(super) fn count(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result {
    tx.read(Read::Members { key: args.parse()?, kind, read: MembersRead::Count }).map(to_resp)
}

fn all(tx: &mut Tx, args: &mut Args, part: MemberPart) -> Result {
    let format = if part == MemberPart::Both { map } else { to_resp };
    tx.read_hash(args.value()?, MembersRead::All { part }).map(format)
}

pub(super) fn random(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result {
    let key = args.parse()?;
    let dice = rand::random();
    let pick = |count, part| {
        tx.read(Read::Members { key, kind, read: MembersRead::Random { count, dice, part } })
    };
    match args.rest() {
        [] => pick(1, MemberPart::Member).map(first),
        [count] => pick(integer(count)?, MemberPart::Member).map(to_resp),
        [count, option] if kind == Kind::Hash && option.eq_ignore_ascii_case(b"withvalues") => {
            pick(integer(count)?, MemberPart::Both).map(pairs)
        }
        _ => Ok(SYNTAX),
    }
}

pub(super) fn scan(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result {
    let key = args.parse()?;
    let position = parse_cursor(args.value()?)?;
    let mut options = ScanOptions { count: SCAN_COUNT, pattern: None };
    let mut part = if kind == Kind::Hash { MemberPart::Both } else { MemberPart::Member };
    while let Some(name) = args.option() {
        match name.as_str() {
            "NOVALUES" if kind == Kind::Hash => part = MemberPart::Member,
            "NOVALUES" => return Ok(static_error("ERR NOVALUES option can only be used in HSCAN")),
            name => options.option(name, args)?,
        }
    }

    let count = options.count.clamp(1, SCAN_COUNT_MAX);
    let read = MembersRead::Scan { position, count, pattern: options.pattern, part };
    tx.read(Read::Members { key, kind, read }).map(page)
}

fn hexpire(tx: &mut Tx, args: &mut Args, unit: TtlUnit, time: fn(i64) -> ExpireTime) -> Result {
    let key = args.value()?;
    let at = time(expiry_ms(args, unit)?);
    let condition = match () {
        () if args.flag("nx") => ExpireCondition::Nx,
        () if args.flag("xx") => ExpireCondition::Xx,
        () if args.flag("gt") => ExpireCondition::Gt,
        () if args.flag("lt") => ExpireCondition::Lt,
        () => ExpireCondition::Always,
    };

    let members = fields(args)?.to_vec();
    tx.write_hash(key, MembersWrite::Expire { members, at, condition }).map(to_resp)
}

fn httl(tx: &mut Tx, args: &mut Args, unit: TtlUnit, absolute: bool) -> Result {
    let key = args.value()?;
    let members = fields(args)?.to_vec();
    let format = if unit == TtlUnit::Seconds { seconds } else { to_resp };
    tx.read_hash(key, MembersRead::Ttl { members, absolute }).map(format)
}

fn hpersist(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let members = fields(args)?.to_vec();
    tx.write_hash(key, MembersWrite::Persist { members }).map(to_resp)
}

fn hgetdel(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let fields = fields(args)?;

    tx.begin()?;
    let values = get(tx, key, fields, true)?;
    if values.iter().any(|value| *value != Reply::Nil) {
        tx.write_hash(key, MembersWrite::Remove { members: fields.to_vec() })?;
    }
    Ok(to_resp(Reply::Array(values)))
}

fn hgetex(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let Update { items: fields, at, has_ttl_flag: persists, .. } = Update::parse(args, false)?;

    tx.begin()?;
    let removes = is_expiry_in_past(tx, at)?;
    let values = get(tx, key, fields, removes)?;
    if values.iter().any(|value| *value != Reply::Nil) {
        if let Some(at) = at {
            tx.write(expire(key, fields.to_vec(), at))?;
        } else if persists {
            tx.write_hash(key, MembersWrite::Persist { members: fields.to_vec() })?;
        }
    }
    Ok(to_resp(Reply::Array(values)))
}

fn hsetex(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let update = Update::parse(args, true)?;
    let fields: Vec<_> = update.items.iter().step_by(2).cloned().collect();

    tx.begin()?;

    // Reject an invalid expiry before anything is written.
    is_expiry_in_past(tx, update.at)?;
    if !update.conditions_hold(tx, key, &fields)? {
        return Ok(Value::Integer(0));
    }

    // Setting a field clears its expiry, so `KEEPTTL` has to restore the expiries afterwards.
    let kept = if update.has_ttl_flag { current_expiries(tx, key, &fields)? } else { Vec::new() };

    let members = update.items.as_chunks::<2>().0.iter().cloned().map(Into::into).collect();
    tx.write_hash(key, MembersWrite::Put { members, if_absent: false })?;
    for expiry in kept {
        rename_events(tx, &[], |tx| tx.write_or_roll_back(expiry))?;
    }
    if let Some(at) = update.at {
        tx.write_or_roll_back(expire(key, fields, at))?;
    }
    Ok(Value::Integer(1))
}

impl Tx<'_, '_> {
    fn read_hash(&mut self, key: &Bytes, read: MembersRead) -> Result<Reply> {
        self.read(Read::Members { key: key.clone(), kind: Kind::Hash, read })
    }

    fn write_hash(&mut self, key: &Bytes, write: MembersWrite) -> Result<Reply> {
        self.write(Write::Members { key: key.clone(), kind: Kind::Hash, write })
    }
}

/// The parsed arguments of `HGETEX` or `HSETEX`.
#[derive(Default)]
struct Update<'a> {
    /// The fields for `HGETEX`, or alternating fields and values for `HSETEX`.
    items: &'a [Bytes],
    at: Option<ExpireTime>,
    /// Whether `PERSIST` (for `HGETEX`) or `KEEPTTL` (for `HSETEX`) was given.
    has_ttl_flag: bool,
    key_exists: Option<bool>,
    fields_exist: Option<bool>,
}

impl<'a> Update<'a> {
    /// Parses the arguments of `HSETEX` if `sets` is true, and the arguments of `HGETEX` otherwise.
    fn parse(args: &mut Args<'a>, sets: bool) -> Result<Self, Value> {
        let (ttl_flag, width) = if sets { ("KEEPTTL", 2) } else { ("PERSIST", 1) };
        let only_one = |names: &str| {
            Err(Value::error(format!("ERR Only one of {names} arguments can be specified")))
        };

        let mut update = Update::default();
        while let Ok(word) = args.value() {
            let word = String::from_utf8_lossy(word);
            let name = word.to_ascii_uppercase();
            let is_time = matches!(name.as_str(), "EX" | "PX" | "EXAT" | "PXAT");
            if (is_time || name == ttl_flag) && (update.at.is_some() || update.has_ttl_flag) {
                return only_one(&format!("EX, PX, EXAT, PXAT or {ttl_flag}"));
            }

            match name.as_str() {
                "FIELDS" if update.items.is_empty() => {
                    let count = args.value().ok().and_then(item_count);
                    let count = count.ok_or(static_error("ERR invalid number of fields"))?;
                    let items = args.values(count * width);
                    update.items = items.ok_or(static_error("ERR wrong number of arguments"))?;
                }
                "FIELDS" => {
                    return Err(static_error("ERR FIELDS keyword specified multiple times"));
                }
                "NX" | "XX" if update.key_exists.is_some() => return only_one("XX or NX"),
                "NX" | "XX" if sets => update.key_exists = Some(name == "XX"),
                "FNX" | "FXX" if update.fields_exist.is_some() => return only_one("FXX or FNX"),
                "FNX" | "FXX" if sets => update.fields_exist = Some(name == "FXX"),
                _ if name == ttl_flag => update.has_ttl_flag = true,
                _ if !is_time => {
                    return Err(Value::error(format!("ERR unknown argument: {word:.128}")));
                }
                _ if args.rest().is_empty() => return Err(static_error("ERR missing expire time")),
                _ => {
                    let time = if name.ends_with("AT") { ExpireTime::At } else { ExpireTime::In };
                    update.at = Some(time(expiry_ms(args, unit_of(&name))?));
                }
            }
        }

        if update.items.is_empty() {
            return Err(static_error("ERR missing FIELDS argument"));
        }
        Ok(update)
    }

    fn conditions_hold(&self, tx: &mut Tx, key: &Bytes, fields: &[Bytes]) -> Result<bool> {
        if let Some(exists) = self.key_exists
            && exists == (tx.read_hash(key, MembersRead::Count)? == Reply::Int(0))
        {
            return Ok(false);
        }

        let Some(exists) = self.fields_exist else { return Ok(true) };
        let found = tx.read_hash(key, MembersRead::Has { members: fields.to_vec() })?;
        Ok(found == Reply::Array(vec![Reply::Int(exists.into()); fields.len()]))
    }
}

/// Returns whether the expiry time `at` has passed. Rejects a time that is too far in the future,
/// so call this before writing anything.
fn is_expiry_in_past(tx: &mut Tx, at: Option<ExpireTime>) -> Result<bool> {
    let now_ms = tx.transaction()?.now().0.cast_signed();
    let at_ms = match at {
        None => return Ok(false),
        Some(ExpireTime::At(ms)) => ms,
        Some(ExpireTime::In(ms)) => now_ms.saturating_add(ms),
    };
    if at_ms > EXPIRY_MS_MAX { Err(Refusal::InvalidExpire.into()) } else { Ok(at_ms <= now_ms) }
}

/// Returns the values of `fields`. If `removes` is true, the command also removes the fields, so a
/// field that is listed twice is reported as missing the second time.
fn get(tx: &mut Tx, key: &Bytes, fields: &[Bytes], removes: bool) -> Result<Vec<Reply>> {
    let values = tx.read_hash(key, MembersRead::GetMany { members: fields.to_vec() })?;
    let mut seen = BTreeSet::new();
    let once = |(field, value)| if removes && !seen.insert(field) { Reply::Nil } else { value };
    Ok(fields.iter().zip(values.into_array().unwrap_or_default()).map(once).collect())
}

/// Returns the writes that restore the current expiries of `fields`.
fn current_expiries(tx: &mut Tx, key: &Bytes, fields: &[Bytes]) -> Result<Vec<Write>> {
    let times = tx.read_hash(key, MembersRead::Ttl { members: fields.to_vec(), absolute: true })?;
    let restore = |(field, time): (&Bytes, Reply)| match time {
        Reply::Int(ms @ 0..) => Some(expire(key, vec![field.clone()], ExpireTime::At(ms))),
        _ => None,
    };
    Ok(fields.iter().zip(times.into_array().unwrap_or_default()).filter_map(restore).collect())
}

fn expire(key: &Bytes, members: Vec<Bytes>, at: ExpireTime) -> Write {
    let write = MembersWrite::Expire { members, at, condition: ExpireCondition::Always };
    Write::Members { key: key.clone(), kind: Kind::Hash, write }
}

/// Parses an expiry time into milliseconds. The time may be zero, but not negative.
fn expiry_ms(args: &mut Args, unit: TtlUnit) -> Result<i64, Value> {
    match milliseconds(args.value()?, unit, args.name)? {
        ..0 => Err(static_error("ERR invalid expire time, must be >= 0")),
        ms => Ok(ms),
    }
}

/// Parses `FIELDS numfields field [field ...]`.
fn fields<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes], Value> {
    if !args.flag("fields") {
        return Err(static_error(
            "ERR Mandatory argument FIELDS is missing or not at the right position",
        ));
    }

    match args.parse::<i64>() {
        Ok(count @ 1..) if usize::try_from(count) == Ok(args.rest().len()) => Ok(args.rest()),
        Ok(1..) => {
            Err(static_error("ERR The `numfields` parameter must match the number of arguments"))
        }
        _ => Err(static_error("ERR Parameter `numFields` should be greater than 0")),
    }
}

/// Converts milliseconds to seconds. Redis rounds these times up, which it does not do for `TTL`.
fn seconds(reply: Reply) -> Value {
    match reply {
        Reply::Array(times) => Value::Array(times.into_iter().map(seconds).collect()),
        Reply::Int(ms @ 0..) => Value::Integer(ms.saturating_add(999) / 1_000),
        reply => to_resp(reply),
    }
}
