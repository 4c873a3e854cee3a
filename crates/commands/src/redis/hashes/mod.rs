//! Hash commands, and the handlers that they share with set commands. Both types store members
//! under one key.

mod fields;

use bytes::Bytes;
use flin_data::operation::{
    ExpireTime, Kind, MemberPart, MembersRead, MembersWrite, Read, Reply, SCAN_COUNT_MAX, TtlUnit,
    Write,
};
use flin_resp::Value;

use self::fields::{hexpire, hgetdel, hgetex, hpersist, hsetex, httl};
use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use crate::arguments::integer;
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

impl Tx<'_, '_> {
    fn read_hash(&mut self, key: &Bytes, read: MembersRead) -> Result<Reply> {
        self.read(Read::Members { key: key.clone(), kind: Kind::Hash, read })
    }

    fn write_hash(&mut self, key: &Bytes, write: MembersWrite) -> Result<Reply> {
        self.write(Write::Members { key: key.clone(), kind: Kind::Hash, write })
    }
}
