//! The hash commands that take a `FIELDS` list. Most of them read or change the fields' expiry.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Kind, MembersRead, MembersWrite, Refusal, Reply, TtlUnit, Write,
};
use flin_resp::Value;

use crate::arguments::{item_count, milliseconds, unit_of};
use crate::errors::static_error;
use crate::redis::steps::rename_events;
use crate::reply::to_resp;
use crate::{Args, Result, Tx};

/// The latest expiry time that `HGETEX` and `HSETEX` accept, as in Redis.
const EXPIRY_MS_MAX: i64 = (1 << 46) - 1;

pub(super) fn hexpire(
    tx: &mut Tx,
    args: &mut Args,
    unit: TtlUnit,
    time: fn(i64) -> ExpireTime,
) -> Result {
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

pub(super) fn httl(tx: &mut Tx, args: &mut Args, unit: TtlUnit, absolute: bool) -> Result {
    let key = args.value()?;
    let members = fields(args)?.to_vec();
    let format = if unit == TtlUnit::Seconds { seconds } else { to_resp };
    tx.read_hash(key, MembersRead::Ttl { members, absolute }).map(format)
}

pub(super) fn hpersist(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let members = fields(args)?.to_vec();
    tx.write_hash(key, MembersWrite::Persist { members }).map(to_resp)
}

pub(super) fn hgetdel(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let fields = fields(args)?;

    tx.begin()?;
    let values = get(tx, key, fields, true)?;
    if values.iter().any(|value| *value != Reply::Nil) {
        tx.write_hash(key, MembersWrite::Remove { members: fields.to_vec() })?;
    }
    Ok(to_resp(Reply::Array(values)))
}

pub(super) fn hgetex(tx: &mut Tx, args: &mut Args) -> Result {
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

pub(super) fn hsetex(tx: &mut Tx, args: &mut Args) -> Result {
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
