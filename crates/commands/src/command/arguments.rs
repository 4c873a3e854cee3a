//! The arguments of a request, and those that several commands have.

use std::ops::RangeInclusive;
use std::str::FromStr;

use bytes::Bytes;
use flin_data::operation::{Expiry, TtlUnit};
use flin_resp::Value;

use crate::errors::{self, NOT_AN_INTEGER, NOT_POSITIVE, SYNTAX, out_of_range};

/// The arguments of a request, taken one after the other. The table has checked their number.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    /// The name of the command, in lower case.
    pub name: &'static str,
    rest: &'a [Bytes],
}

/// What can be taken from the front of the arguments.
pub trait FromArgs: Sized {
    /// Takes it.
    ///
    /// # Errors
    /// The error reply if it is missing or invalid.
    fn take(args: &mut Args<'_>) -> Result<Self, Value>;
}

impl<'a> Args<'a> {
    /// The arguments that follow the `name` of a command.
    pub fn new(name: &'static str, rest: &'a [Bytes]) -> Self {
        Args { name, rest }
    }

    /// Takes one value, or a tuple of them from left to right.
    pub fn parse<T: FromArgs>(&mut self) -> Result<T, Value> {
        T::take(self)
    }

    /// Takes the next argument as it is.
    pub fn value(&mut self) -> Result<&'a Bytes, Value> {
        self.rest.split_off_first().ok_or(SYNTAX)
    }

    /// Takes the last argument.
    pub fn last(&mut self) -> Result<&'a Bytes, Value> {
        self.rest.split_off_last().ok_or(SYNTAX)
    }

    /// Takes the next `count` arguments, if there are so many.
    pub fn values(&mut self, count: usize) -> Option<&'a [Bytes]> {
        self.rest.split_off(..count)
    }

    /// Takes the next argument in upper case; it is empty if it is too long to be an option.
    pub fn option(&mut self) -> Option<String> {
        const NAME_BYTES_MAX: usize = 16;
        let name = self.rest.split_off_first()?;
        if name.len() > NAME_BYTES_MAX {
            return Some(String::new());
        }
        Some(String::from_utf8_lossy(name).to_ascii_uppercase())
    }

    /// Takes the next argument if it is `word`, in any case of letters.
    pub fn flag(&mut self, word: &str) -> bool {
        let is_next = self.rest.first().is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// Takes the next argument, which has to be one of two `words`, and returns what it stands for.
    pub(crate) fn one_of<T>(&mut self, words: [(&str, T); 2]) -> Result<T, Value> {
        words.into_iter().find_map(|(word, value)| self.flag(word).then_some(value)).ok_or(SYNTAX)
    }

    /// The arguments that are left. They are not taken.
    pub fn rest(&self) -> &'a [Bytes] {
        self.rest
    }

    /// A syntax error if an argument is left.
    pub fn end(&self) -> Result<(), Value> {
        if self.rest.is_empty() { Ok(()) } else { Err(SYNTAX) }
    }

    /// The error reply to a number of arguments that the table allows, but the command does not.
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

/// A 64-bit integer as Redis reads it: exactly as it would write it.
pub fn integer(argument: &Bytes) -> Result<i64, Value> {
    let digits = argument.strip_prefix(b"-").unwrap_or(argument);
    let is_plain = match digits {
        [b'0'] => argument.len() == 1,
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    from_text(argument).filter(|_| is_plain).ok_or(NOT_AN_INTEGER)
}

/// A number in any form that Rust parses.
pub(crate) fn from_text<T: FromStr>(argument: &[u8]) -> Option<T> {
    str::from_utf8(argument).ok()?.parse().ok()
}

/// A number of elements, from 0 on. One that is too large for the type stands for all.
pub(crate) fn natural(argument: &Bytes) -> Result<u32, Value> {
    match integer(argument) {
        Ok(number) if number >= 0 => Ok(u32::try_from(number).unwrap_or(u32::MAX)),
        _ => Err(NOT_POSITIVE),
    }
}

/// The number of the keys, fields or ids that follow; `None` unless it is positive and fits into 31
/// bits.
pub(crate) fn item_count(argument: &Bytes) -> Option<usize> {
    let count = i32::try_from(integer(argument).ok()?).ok()?;
    usize::try_from(count).ok().filter(|count| *count > 0)
}

/// The allowed values of a number without an upper limit.
pub(crate) const NOT_NEGATIVE: RangeInclusive<u64> = 0..=u64::MAX;

/// The value of the option `name`; the error names the unit and the allowed values.
pub(crate) fn number_in(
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

/// The position of the setting `name` among the `known` ones.
pub(crate) fn setting_position(name: &[u8], known: &[&str]) -> Result<usize, Value> {
    known.iter().position(|it| name.eq_ignore_ascii_case(it.as_bytes())).ok_or_else(|| {
        let name = String::from_utf8_lossy(name);
        let known = known.join(", ");
        Value::error(format!("ERR unknown setting '{name}', there are {known}"))
    })
}

/// A number of milliseconds, given in `unit`; any sign.
pub(crate) fn milliseconds(argument: &Bytes, unit: TtlUnit, command: &str) -> Result<i64, Value> {
    let scale = if unit == TtlUnit::Seconds { 1_000 } else { 1 };
    integer(argument)?.checked_mul(scale).ok_or_else(|| errors::invalid_expire(command))
}

/// Like [`milliseconds`], but only more than zero.
pub(crate) fn positive_ms(argument: &Bytes, unit: TtlUnit, command: &str) -> Result<i64, Value> {
    let ms = milliseconds(argument, unit, command)?;
    if ms > 0 { Ok(ms) } else { Err(errors::invalid_expire(command)) }
}

/// The unit of the option `EX`, `EXAT`, `PX` or `PXAT`.
pub(crate) fn unit_of(option: &str) -> TtlUnit {
    if option.starts_with("EX") { TtlUnit::Seconds } else { TtlUnit::Milliseconds }
}

/// One of several options that exclude each other. As in Redis it may be repeated, and its last
/// value is parsed only after all options are read.
#[derive(Default)]
pub(crate) struct Choice<'a> {
    /// Empty if none is given.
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
