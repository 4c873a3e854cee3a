//! Conversions between values of Lua and of Rust.

use super::Value;

/// The integer that `number` is exactly. Minus zero is none.
pub(crate) fn integer(number: f64) -> Option<i64> {
    let integer = truncate(number);
    ((integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

/// `number` without its fraction. What does not fit becomes the smallest integer, as in Redis on
/// x86-64.
pub(crate) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

impl Value<'_> {
    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    pub(crate) fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    /// The position in an array that this is as a key.
    pub(crate) fn as_index(self) -> Option<i64> {
        let Value::Number(number) = self else { return None };
        integer(number).filter(|index| *index >= 1)
    }

    /// What Lua's `type` returns.
    pub(crate) fn type_name(self) -> &'static str {
        self.into()
    }
}

impl From<i64> for Value<'_> {
    fn from(integer: i64) -> Self {
        Value::Number(integer as f64)
    }
}

impl From<usize> for Value<'_> {
    fn from(count: usize) -> Self {
        Value::Number(count as f64)
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Value::String(text.as_bytes())
    }
}
