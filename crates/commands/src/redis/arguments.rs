//! Arguments that several commands have.

use std::ops::RangeInclusive;

use bytes::Bytes;
use flin_data::operation::Expiry;
use flin_resp::Value;

use crate::errors::{self, NOT_AN_INTEGER, NOT_POSITIVE, SYNTAX, out_of_range};

/// A 64-bit integer as Redis reads it: exactly as it would write it.
pub fn integer(argument: &Bytes) -> Result<i64, Value> {
    let digits = argument.strip_prefix(b"-").unwrap_or(argument);
    let is_plain = match digits {
        [b'0'] => argument.len() == 1,
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    let number = std::str::from_utf8(argument).ok().and_then(|text| text.parse().ok());
    number.filter(|_| is_plain).ok_or(NOT_AN_INTEGER)
}

/// A number of elements, from 0 on. One that is too large for the type stands for all.
pub(super) fn natural(argument: &Bytes) -> Result<u32, Value> {
    match integer(argument) {
        Ok(number) if number >= 0 => Ok(u32::try_from(number).unwrap_or(u32::MAX)),
        _ => Err(NOT_POSITIVE),
    }
}

/// The number of the keys, fields or ids that follow; `None` unless it is positive and fits into 31 bits.
pub(super) fn item_count(argument: &Bytes) -> Option<usize> {
    let count = i32::try_from(integer(argument).ok()?).ok()?;
    usize::try_from(count).ok().filter(|count| *count > 0)
}

/// The allowed values of a number without an upper limit.
pub(super) const NOT_NEGATIVE: RangeInclusive<u64> = 0..=u64::MAX;

/// The value of the option `name`; the error names the unit and the allowed values.
pub(super) fn number_in(
    name: &str,
    unit: &str,
    argument: &Bytes,
    allowed: RangeInclusive<u64>,
) -> Result<u64, Value> {
    let number = integer(argument).ok().and_then(|number| u64::try_from(number).ok());
    let refused = || Value::error(format!("ERR {}", out_of_range(name, unit, &allowed)));
    number.filter(|number| allowed.contains(number)).ok_or_else(refused)
}

/// Like [`natural`], but with the error of [`number_in`] instead of that of Redis.
pub fn named_natural(name: &str, unit: &str, argument: &Bytes) -> Result<u32, Value> {
    let number = number_in(name, unit, argument, NOT_NEGATIVE)?;
    Ok(u32::try_from(number).unwrap_or(u32::MAX))
}

/// A number of milliseconds, given in seconds if `seconds`; any sign.
pub(super) fn milliseconds(argument: &Bytes, seconds: bool, command: &str) -> Result<i64, Value> {
    let number = integer(argument)?;
    let scale = if seconds { 1_000 } else { 1 };
    number.checked_mul(scale).ok_or_else(|| errors::invalid_expire(command))
}

/// Like [`milliseconds`], but only more than zero.
pub(super) fn positive_milliseconds(
    argument: &Bytes,
    seconds: bool,
    command: &str,
) -> Result<i64, Value> {
    let ms = milliseconds(argument, seconds, command)?;
    if ms > 0 { Ok(ms) } else { Err(errors::invalid_expire(command)) }
}

/// The options of a request, taken one after the other.
pub struct Options<'a> {
    rest: std::slice::Iter<'a, Bytes>,
}

impl<'a> Options<'a> {
    /// Begins at the first of `arguments`.
    pub fn new(arguments: &'a [Bytes]) -> Self {
        Options { rest: arguments.iter() }
    }

    /// The next option in upper case; empty for one too long to be any.
    pub fn name(&mut self) -> Option<String> {
        const NAME_BYTES_MAX: usize = 16;
        let name = self.rest.next()?;
        if name.len() > NAME_BYTES_MAX {
            return Some(String::new());
        }
        Some(String::from_utf8_lossy(name).to_ascii_uppercase())
    }

    /// The value of the option just taken.
    pub fn value(&mut self) -> Result<&'a Bytes, Value> {
        self.rest.next().ok_or(SYNTAX)
    }
}

/// One of several options that exclude each other. As in Redis it may be repeated, and its last value is parsed only after all
/// options are read.
#[derive(Default)]
pub(super) struct Choice<'a> {
    /// Empty if none is given.
    pub(super) name: String,
    pub(super) value: Option<&'a Bytes>,
}

impl<'a> Choice<'a> {
    pub(super) fn choose(&mut self, name: String, value: Option<&'a Bytes>) -> Result<(), Value> {
        if !self.name.is_empty() && self.name != name {
            return Err(SYNTAX);
        }
        *self = Choice { name, value };
        Ok(())
    }

    pub(super) fn into_expiry(self, command: &str) -> Result<Expiry, Value> {
        let Some(time) = self.value else {
            return Ok(if self.name == "KEEPTTL" { Expiry::Keep } else { Expiry::None });
        };
        let ms = positive_milliseconds(time, self.name.starts_with("EX"), command)?;
        Ok(if self.name.ends_with("AT") { Expiry::At(ms) } else { Expiry::In(ms) })
    }
}
