//! HEXPIRE and its kin: the expiries of the fields of a hash.

use bytes::Bytes;
use flin_data::operation::{ExpireCondition, ExpireTime, MembersWrite, Reply};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{integer, milliseconds};
use crate::errors;
use crate::reply::plain;

/// `time [NX|XX|GT|LT] FIELDS count field ...`
pub(super) fn expire(name: &str, arguments: &[Bytes]) -> Result<MembersWrite, Value> {
    let at = time(&arguments[0], !name.starts_with("hp"), name.ends_with("at"), name)?;
    let condition = match arguments[1].to_ascii_lowercase().as_slice() {
        b"nx" => ExpireCondition::Nx,
        b"xx" => ExpireCondition::Xx,
        b"gt" => ExpireCondition::Gt,
        b"lt" => ExpireCondition::Lt,
        _ => ExpireCondition::Always,
    };
    let used = if condition == ExpireCondition::Always { 1 } else { 2 };
    Ok(MembersWrite::Expire { members: fields(&arguments[used..])?, at, condition })
}

/// When a field expires.
pub(super) fn time(
    text: &Bytes,
    in_seconds: bool,
    is_absolute: bool,
    command: &str,
) -> Result<ExpireTime, Value> {
    match milliseconds(text, in_seconds, command)? {
        ..0 => Err(errors::constant("ERR invalid expire time, must be >= 0")),
        ms if is_absolute => Ok(ExpireTime::At(ms)),
        ms => Ok(ExpireTime::In(ms)),
    }
}

/// `FIELDS count field ...`
pub(super) fn fields(arguments: &[Bytes]) -> Result<Vec<Bytes>, Value> {
    Err(errors::constant(match arguments {
        [word, count, fields @ ..] if word.eq_ignore_ascii_case(b"fields") => {
            match integer(count) {
                Ok(count @ 1..) if usize::try_from(count) == Ok(fields.len()) => {
                    return Ok(fields.to_vec());
                }
                Ok(1..) => "ERR The `numfields` parameter must match the number of arguments",
                _ => "ERR Parameter `numFields` should be greater than 0",
            }
        }
        _ => "ERR Mandatory argument FIELDS is missing or not at the right position",
    }))
}

/// Milliseconds as seconds. Unlike TTL, Redis rounds these up.
pub(super) fn seconds(reply: Reply, command: &'static Command) -> Value {
    match reply {
        Reply::Array(times) => {
            Value::Array(times.into_iter().map(|ms| seconds(ms, command)).collect())
        }
        Reply::Int(ms @ 0..) => Value::Integer(ms.saturating_add(999) / 1_000),
        reply => plain(reply, command),
    }
}
