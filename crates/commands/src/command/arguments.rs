//! Parses request arguments, including the argument types that several commands share.

use std::ops::RangeInclusive;
use std::str::FromStr;

use bytes::Bytes;
use flin_data::operation::{Expiry, TtlUnit};
use flin_resp::Value;

use crate::errors::{self, NOT_AN_INTEGER, NOT_POSITIVE, SYNTAX, out_of_range};

/// A cursor that consumes a request's arguments one at a time. Their number has already been
/// checked against the command table.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    /// The command's name in lowercase.
    pub name: &'static str,
    rest: &'a [Bytes],
}

/// A type that can be parsed from the front of the remaining arguments.
pub trait FromArgs: Sized {
    /// Consumes and parses a value.
    ///
    /// # Errors
    /// Returns the error reply if the value is missing or invalid.
    fn take(args: &mut Args<'_>) -> Result<Self, Value>;
}

impl<'a> Args<'a> {
    /// Creates a cursor over `rest`, the arguments that follow the command `name`.
    pub fn new(name: &'static str, rest: &'a [Bytes]) -> Self {
        Args { name, rest }
    }

    /// Consumes and parses one value, or a tuple of values from left to right.
    pub fn parse<T: FromArgs>(&mut self) -> Result<T, Value> {
        T::take(self)
    }

    /// Consumes the next argument without parsing it.
    pub fn value(&mut self) -> Result<&'a Bytes, Value> {
        self.rest.split_off_first().ok_or(SYNTAX)
    }

    /// Consumes the last argument.
    pub fn last(&mut self) -> Result<&'a Bytes, Value> {
        self.rest.split_off_last().ok_or(SYNTAX)
    }

    /// Consumes the next `count` arguments. Returns `None` if fewer are left.
    pub fn values(&mut self, count: usize) -> Option<&'a [Bytes]> {
        self.rest.split_off(..count)
    }

    /// Consumes the next argument and returns it in uppercase. Returns an empty string if the
    /// argument is too long to be an option name.
    pub fn option(&mut self) -> Option<String> {
        const NAME_BYTES_MAX: usize = 16;
        let name = self.rest.split_off_first()?;
        if name.len() > NAME_BYTES_MAX {
            return Some(String::new());
        }
        Some(String::from_utf8_lossy(name).to_ascii_uppercase())
    }

    /// Consumes the next argument if it equals `word`, ignoring case, and returns whether it did.
    pub fn flag(&mut self, word: &str) -> bool {
        let is_next =
            self.rest.first().is_some_and(|next| next.eq_ignore_ascii_case(word.as_bytes()));
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// Consumes the next argument, which must be one of the two `words`, and returns the value
    /// paired with that word.
    pub(crate) fn one_of<T>(&mut self, words: [(&str, T); 2]) -> Result<T, Value> {
        words.into_iter().find_map(|(word, value)| self.flag(word).then_some(value)).ok_or(SYNTAX)
    }

    /// Returns the remaining arguments without consuming them.
    pub fn rest(&self) -> &'a [Bytes] {
        self.rest
    }

    /// Returns a syntax error if any arguments are left.
    pub fn end(&self) -> Result<(), Value> {
        if self.rest.is_empty() { Ok(()) } else { Err(SYNTAX) }
    }

    /// Returns the error reply for an argument count that satisfies the table's arity but is
    /// invalid for the command.
    pub fn wrong_arity(&self) -> Value {
        Value::error(format!("ERR wrong number of arguments for '{}' command", self.name))
    }
}

impl FromArgs for Bytes {
    fn take(args: &mut Args<'_>) -> Result<Self, Value> {
        args.value().cloned()
    }
}

impl FromArgs for i64 {
    fn take(args: &mut Args<'_>) -> Result<Self, Value> {
        integer(args.value()?)
    }
}

impl<A: FromArgs, B: FromArgs> FromArgs for (A, B) {
    fn take(args: &mut Args<'_>) -> Result<Self, Value> {
        Ok((args.parse()?, args.parse()?))
    }
}

impl<A: FromArgs, B: FromArgs, C: FromArgs> FromArgs for (A, B, C) {
    fn take(args: &mut Args<'_>) -> Result<Self, Value> {
        Ok((args.parse()?, args.parse()?, args.parse()?))
    }
}

/// Parses a 64-bit integer as strictly as Redis does, accepting only the canonical decimal form.
pub fn integer(argument: &Bytes) -> Result<i64, Value> {
    let digits = argument.strip_prefix(b"-").unwrap_or(argument);
    let is_plain = match digits {
        [b'0'] => argument.len() == 1,
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    from_text(argument).filter(|_| is_plain).ok_or(NOT_AN_INTEGER)
}

/// Parses a number in any form that Rust accepts.
pub(crate) fn from_text<T: FromStr>(argument: &[u8]) -> Option<T> {
    str::from_utf8(argument).ok()?.parse().ok()
}

/// Parses a non-negative element count. A count that is too large for `u32` saturates, and then
/// stands for all elements.
pub(crate) fn parse_count(argument: &Bytes) -> Result<u32, Value> {
    match integer(argument) {
        Ok(number) if number >= 0 => Ok(u32::try_from(number).unwrap_or(u32::MAX)),
        _ => Err(NOT_POSITIVE),
    }
}

/// Parses the number of keys, fields or ids that follow. Returns `None` unless the number is
/// positive and fits into 31 bits.
pub(crate) fn item_count(argument: &Bytes) -> Option<usize> {
    let count = i32::try_from(integer(argument).ok()?).ok()?;
    usize::try_from(count).ok().filter(|count| *count > 0)
}

/// The allowed range for a non-negative number with no upper limit.
pub(crate) const NON_NEGATIVE: RangeInclusive<u64> = 0..=u64::MAX;

/// Parses the value of the option `name`, which must be in the `allowed` range. The error states
/// the unit and the range.
pub(crate) fn parse_in_range(
    name: &str,
    unit: &str,
    argument: &Bytes,
    allowed: RangeInclusive<u64>,
) -> Result<u64, Value> {
    let number = integer(argument).ok().and_then(|number| u64::try_from(number).ok());
    let refused = || Value::error(format!("ERR {}", out_of_range(name, unit, &allowed)));
    number.filter(|number| allowed.contains(number)).ok_or_else(refused)
}

/// Parses a count like [`parse_count`], but fails with the error from [`parse_in_range`] instead of
/// the Redis error.
pub fn parse_named_count(name: &str, unit: &str, argument: &Bytes) -> Result<u32, Value> {
    let number = parse_in_range(name, unit, argument, NON_NEGATIVE)?;
    Ok(u32::try_from(number).unwrap_or(u32::MAX))
}

/// Returns the position of the setting `name` in `known`, ignoring case.
pub(crate) fn setting_position(name: &[u8], known: &[&str]) -> Result<usize, Value> {
    known.iter().position(|setting| name.eq_ignore_ascii_case(setting.as_bytes())).ok_or_else(
        || {
            let name = String::from_utf8_lossy(name);
            let known = known.join(", ");
            Value::error(format!("ERR unknown setting '{name}', there are {known}"))
        },
    )
}

/// Parses a time that is given in `unit` and returns it in milliseconds. The time may be zero or
/// negative.
pub(crate) fn milliseconds(argument: &Bytes, unit: TtlUnit, command: &str) -> Result<i64, Value> {
    let scale = if unit == TtlUnit::Seconds { 1_000 } else { 1 };
    integer(argument)?.checked_mul(scale).ok_or_else(|| errors::invalid_expire(command))
}

/// Parses a time like [`milliseconds`], but requires it to be positive.
pub(crate) fn positive_ms(argument: &Bytes, unit: TtlUnit, command: &str) -> Result<i64, Value> {
    let ms = milliseconds(argument, unit, command)?;
    if ms > 0 { Ok(ms) } else { Err(errors::invalid_expire(command)) }
}

/// Returns the time unit of the option `EX`, `EXAT`, `PX` or `PXAT`.
pub(crate) fn unit_of(option: &str) -> TtlUnit {
    if option.starts_with("EX") { TtlUnit::Seconds } else { TtlUnit::Milliseconds }
}

/// The option that a request chose from a mutually exclusive set. As in Redis, the option may be
/// repeated, and its last value is only parsed after all options have been read.
#[derive(Default)]
pub(crate) struct Choice<'a> {
    /// The option's name, which is empty if no option was given.
    pub(crate) name: String,
    pub(crate) value: Option<&'a Bytes>,
}

impl<'a> Choice<'a> {
    pub(crate) fn choose(&mut self, name: String, value: Option<&'a Bytes>) -> Result<(), Value> {
        if !self.name.is_empty() && self.name != name {
            return Err(SYNTAX);
        }
        *self = Choice { name, value };
        Ok(())
    }

    pub(crate) fn into_expiry(self, command: &str) -> Result<Expiry, Value> {
        let Some(time) = self.value else {
            return Ok(if self.name == "KEEPTTL" { Expiry::Keep } else { Expiry::None });
        };
        let ms = positive_ms(time, unit_of(&self.name), command)?;
        Ok(if self.name.ends_with("AT") { Expiry::At(ms) } else { Expiry::In(ms) })
    }
}
