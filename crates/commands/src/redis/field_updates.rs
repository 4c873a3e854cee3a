//! HGETDEL, HGETEX and HSETEX: fields are read or written, and removed or given an expiry, in one step.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Kind, MembersRead, MembersWrite, Read, Refusal, Reply, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::item_count;
use super::field_expiry::time;
use super::steps::{rename_events, write_or_roll_back};
use super::{Plan, atomic};
use crate::errors::constant;
use crate::reply::plain;
use crate::transaction::atomic::{Atomic, Stop};

/// The latest expiry that these commands accept, as in Redis.
const EXPIRY_MS_MAX: i64 = (1 << 46) - 1;

/// The arguments of HGETEX and HSETEX.
#[derive(Default)]
struct Options {
    /// For HSETEX, fields and values in turn.
    items: Vec<Bytes>,
    at: Option<ExpireTime>,
    /// PERSIST of HGETEX, or KEEPTTL of HSETEX.
    has_ttl_flag: bool,
    key_exists: Option<bool>,
    fields_exist: Option<bool>,
}

pub(super) fn get_and_delete(command: &'static Command, key: Bytes, fields: Vec<Bytes>) -> Plan {
    atomic(move |atomic| {
        let values = get(atomic, &key, &fields, true)?;
        if values.iter().any(|value| *value != Reply::Nil) {
            atomic.write(write(&key, MembersWrite::Remove { members: fields.clone() }))?;
        }
        Ok(plain(Reply::Array(values), command))
    })
}

/// `[EX s|PX ms|EXAT s|PXAT ms|PERSIST] FIELDS count field ...`
pub(super) fn get_and_expire(
    command: &'static Command,
    key: Bytes,
    arguments: &[Bytes],
) -> Result<Plan, Value> {
    let Options { items: fields, at, has_ttl_flag: persists, .. } =
        Options::parse(command.name, arguments)?;
    Ok(atomic(move |atomic| {
        let removes = has_passed(atomic, at)?;
        let values = get(atomic, &key, &fields, removes)?;
        let change = match at {
            Some(at) => Some(expire(&key, fields.clone(), at)),
            None => {
                persists.then(|| write(&key, MembersWrite::Persist { members: fields.clone() }))
            }
        };
        if let Some(change) = change.filter(|_| values.iter().any(|value| *value != Reply::Nil)) {
            atomic.write(change)?;
        }
        Ok(plain(Reply::Array(values), command))
    }))
}

/// `[NX|XX] [FNX|FXX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] FIELDS count field value ...`
pub(super) fn set_and_expire(
    command: &Command,
    key: Bytes,
    arguments: &[Bytes],
) -> Result<Plan, Value> {
    let options = Options::parse(command.name, arguments)?;
    let fields = Vec::from_iter(options.items.iter().step_by(2).cloned());
    let members = options.items.as_chunks::<2>().0.iter().cloned().map(Into::into).collect();
    let put = write(&key, MembersWrite::Put { members, if_absent: false });
    Ok(atomic(move |atomic| {
        has_passed(atomic, options.at)?;
        if !options.conditions_hold(atomic, &key, &fields)? {
            return Ok(Value::Integer(0));
        }
        let kept = if options.has_ttl_flag {
            current_expiries(atomic, &key, &fields)?
        } else {
            Vec::new()
        };

        atomic.write(put.clone())?;
        for expiry in kept {
            rename_events(atomic, &[], |atomic| write_or_roll_back(atomic, expiry))?;
        }
        if let Some(at) = options.at {
            write_or_roll_back(atomic, expire(&key, fields.clone(), at))?;
        }
        Ok(Value::Integer(1))
    }))
}

impl Options {
    fn parse(command: &str, mut rest: &[Bytes]) -> Result<Self, Value> {
        let sets = command == "hsetex";
        let (ttl_flag, width) = if sets { ("KEEPTTL", 2) } else { ("PERSIST", 1) };
        let only_one = |names: &str| {
            Err(Value::error(format!("ERR Only one of {names} arguments can be specified")))
        };
        let mut options = Options::default();
        while let Some(word) = rest.split_off_first() {
            let word = String::from_utf8_lossy(word);
            let name = word.to_ascii_uppercase();
            let is_time = matches!(name.as_str(), "EX" | "PX" | "EXAT" | "PXAT");
            if (is_time || name == ttl_flag) && (options.at.is_some() || options.has_ttl_flag) {
                return only_one(&format!("EX, PX, EXAT, PXAT or {ttl_flag}"));
            }
            match name.as_str() {
                "FIELDS" if options.items.is_empty() => {
                    let count = rest.split_off_first().and_then(item_count);
                    let count = count.ok_or(constant("ERR invalid number of fields"))?;
                    let items = rest.split_off(..count * width);
                    options.items =
                        items.ok_or(constant("ERR wrong number of arguments"))?.to_vec();
                }
                "FIELDS" => return Err(constant("ERR FIELDS keyword specified multiple times")),
                "NX" | "XX" if options.key_exists.is_some() => return only_one("XX or NX"),
                "NX" | "XX" if sets => options.key_exists = Some(name == "XX"),
                "FNX" | "FXX" if options.fields_exist.is_some() => return only_one("FXX or FNX"),
                "FNX" | "FXX" if sets => options.fields_exist = Some(name == "FXX"),
                _ if name == ttl_flag => options.has_ttl_flag = true,
                _ if is_time => {
                    let text = rest.split_off_first().ok_or(constant("ERR missing expire time"))?;
                    options.at =
                        Some(time(text, name.starts_with('E'), name.ends_with("AT"), command)?);
                }
                _ => return Err(Value::error(format!("ERR unknown argument: {word:.128}"))),
            }
        }
        if options.items.is_empty() {
            Err(constant("ERR missing FIELDS argument"))
        } else {
            Ok(options)
        }
    }

    fn conditions_hold(
        &self,
        atomic: &mut Atomic<'_, '_>,
        key: &Bytes,
        fields: &[Bytes],
    ) -> Result<bool, Stop> {
        if let Some(exists) = self.key_exists
            && exists == (atomic.read(read(key, MembersRead::Count))? == Reply::Int(0))
        {
            return Ok(false);
        }
        let Some(exists) = self.fields_exist else { return Ok(true) };
        let found = atomic.read(read(key, MembersRead::Has { members: fields.to_vec() }))?;
        Ok(found == Reply::Array(vec![Reply::Int(exists.into()); fields.len()]))
    }
}

/// Whether the time has passed. One that is too late is refused, before anything is written.
fn has_passed(atomic: &Atomic<'_, '_>, at: Option<ExpireTime>) -> Result<bool, Refusal> {
    let now_ms = atomic.transaction.now().0.cast_signed();
    let at_ms = match at {
        None => return Ok(false),
        Some(ExpireTime::At(ms)) => ms,
        Some(ExpireTime::In(ms)) => now_ms.saturating_add(ms),
    };
    if at_ms > EXPIRY_MS_MAX { Err(Refusal::InvalidExpire) } else { Ok(at_ms <= now_ms) }
}

/// The values of `fields`. If the command `removes` them, a field that it names twice is absent the second time.
fn get(
    atomic: &mut Atomic<'_, '_>,
    key: &Bytes,
    fields: &[Bytes],
    removes: bool,
) -> Result<Vec<Reply>, Stop> {
    let values = atomic.read(read(key, MembersRead::GetMany { members: fields.to_vec() }))?;
    let mut seen = BTreeSet::new();
    let once = |(field, value)| if removes && !seen.insert(field) { Reply::Nil } else { value };
    Ok(fields.iter().zip(values.into_array().unwrap_or_default()).map(once).collect())
}

/// The writes that give `fields` the expiries that they have now.
fn current_expiries(
    atomic: &mut Atomic<'_, '_>,
    key: &Bytes,
    fields: &[Bytes],
) -> Result<Vec<Write>, Stop> {
    let times =
        atomic.read(read(key, MembersRead::Ttl { members: fields.to_vec(), absolute: true }))?;
    let restore = |(field, time): (&Bytes, Reply)| match time {
        Reply::Int(ms @ 0..) => Some(expire(key, vec![field.clone()], ExpireTime::At(ms))),
        _ => None,
    };
    Ok(fields.iter().zip(times.into_array().unwrap_or_default()).filter_map(restore).collect())
}

fn expire(key: &Bytes, members: Vec<Bytes>, at: ExpireTime) -> Write {
    write(key, MembersWrite::Expire { members, at, condition: ExpireCondition::Always })
}

fn read(key: &Bytes, read: MembersRead) -> Read {
    Read::Members { key: key.clone(), kind: Kind::Hash, read }
}

fn write(key: &Bytes, write: MembersWrite) -> Write {
    Write::Members { key: key.clone(), kind: Kind::Hash, write }
}
