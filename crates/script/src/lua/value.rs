//! Converts between Lua values and Rust values.

use super::{Table, Value};

/// Converts `number` to an integer if the conversion is exact. Negative zero does not count as an
/// integer.
pub(crate) fn integer(number: f64) -> Option<i64> {
    let integer = truncate(number);
    ((integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

/// Truncates `number` to an integer. Out-of-range values become the smallest integer, as in Redis
/// on x86-64.
pub(crate) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

impl<'a> Value<'a> {
    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    pub(crate) fn is_truthy(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    pub(crate) fn as_table(self) -> Option<Table<'a>> {
        let Value::Table(table) = self else { return None };
        Some(table)
    }

    /// Returns the array index that this value represents when it is used as a key, if any.
    pub(crate) fn as_index(self) -> Option<i64> {
        let Value::Number(number) = self else { return None };
        integer(number).filter(|index| *index >= 1)
    }

    /// Returns the name that Lua's `type` function would return.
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
