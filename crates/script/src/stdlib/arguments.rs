//! Argument checks that behave like Lua's built-in checks and produce the same errors. Positions
//! start at 1.

use std::borrow::Cow;

use crate::errors::{Error, Result, message_error};
use crate::lua::{Lua, Table, Value, truncate};

/// The maximum number of values that a function can return. Lua's stack has 8,000 slots.
const RESULTS_MAX: usize = 7_900;

impl Lua {
    pub(super) fn arguments(&self) -> impl Iterator<Item = Value<'_>> {
        (1..=self.argument_count()).map(|position| self.argument(position))
    }

    pub(super) fn check_string(&self, position: usize) -> Result<Cow<'_, [u8]>> {
        let text = self.coerce_string(self.argument(position))?;
        text.ok_or_else(|| self.type_error(position, "string"))
    }

    pub(super) fn check_table(&self, position: usize) -> Result<Table<'_>> {
        self.argument(position).as_table().ok_or_else(|| self.type_error(position, "table"))
    }

    pub(super) fn check_number(&self, position: usize) -> Result<f64> {
        let number = self.coerce_number(self.argument(position))?;
        number.ok_or_else(|| self.type_error(position, "number"))
    }

    pub(super) fn check_integer(&self, position: usize) -> Result<i64> {
        self.check_number(position).map(truncate)
    }

    pub(super) fn integer_or(&self, position: usize, default: i64) -> Result<i64> {
        if self.argument(position).is_nil() { Ok(default) } else { self.check_integer(position) }
    }

    pub(super) fn bad_argument(&self, position: usize, reason: &str) -> Error {
        message_error(format!("bad argument #{position} to '{}' ({reason})", self.function_name()))
    }

    /// Fails if too many results have been pushed. A function whose result count depends on its
    /// input calls this after each result.
    pub(super) fn check_result_count(&self) -> Result<()> {
        if self.pushed_count() > RESULTS_MAX {
            return Err(message_error("stack overflow (too many results)"));
        }
        Ok(())
    }

    fn type_error(&self, position: usize, kind: &str) -> Error {
        let is_missing = position > self.argument_count();
        let found = if is_missing { "no value" } else { self.argument(position).type_name() };
        self.bad_argument(position, &format!("{kind} expected, got {found}"))
    }
}
