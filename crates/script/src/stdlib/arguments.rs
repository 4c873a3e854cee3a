//! Functions written in Rust that check their arguments as Lua's own do, with the same errors.

use mlua::{Error, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::{convert, errors};

/// The most values that a function returns. Lua's stack has room for 8,000.
const RESULTS_MAX: usize = 7_900;

/// Adds the function `name` to `library`.
pub(super) fn define<R: IntoLuaMulti>(
    lua: &Lua,
    library: &Table,
    name: &'static str,
    body: impl Fn(&Lua, &Arguments<'_>) -> Result<R> + 'static,
) -> Result<()> {
    let function = lua.create_function(move |lua, values| {
        body(lua, &Arguments { lua, function: name, values })
            .map_err(|error| errors::with_position(lua, error))
    })?;
    library.raw_set(name, function)
}

/// The arguments of one call. Positions begin at 1.
pub(super) struct Arguments<'a> {
    lua: &'a Lua,
    function: &'static str,
    values: MultiValue,
}

impl Arguments<'_> {
    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Value> {
        self.values.iter()
    }

    pub(super) fn get(&self, position: usize) -> &Value {
        self.values.get(position - 1).unwrap_or(&Value::Nil)
    }

    pub(super) fn is_true(&self, position: usize) -> bool {
        !matches!(self.get(position), Value::Nil | Value::Boolean(false))
    }

    pub(super) fn string(&self, position: usize) -> Result<LuaString> {
        self.lua
            .coerce_string(self.get(position).clone())?
            .ok_or_else(|| self.expected(position, "string"))
    }

    pub(super) fn number(&self, position: usize) -> Result<f64> {
        self.lua
            .coerce_number(self.get(position).clone())?
            .ok_or_else(|| self.expected(position, "number"))
    }

    pub(super) fn integer(&self, position: usize) -> Result<i64> {
        self.number(position).map(convert::truncate)
    }

    pub(super) fn integer_or(&self, position: usize, default: i64) -> Result<i64> {
        if self.get(position).is_nil() { Ok(default) } else { self.integer(position) }
    }

    pub(super) fn bad(&self, position: usize, reason: &str) -> Error {
        errors::message(format!("bad argument #{position} to '{}' ({reason})", self.function))
    }

    fn expected(&self, position: usize, kind: &str) -> Error {
        let found = self.values.get(position - 1).map_or("no value", type_name);
        self.bad(position, &format!("{kind} expected, got {found}"))
    }
}

/// What Lua's `type` returns.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Appends to the results of a function whose input decides how many there are.
pub(super) fn push_result(results: &mut MultiValue, value: Value) -> Result<()> {
    if results.len() == RESULTS_MAX {
        return Err(errors::message("stack overflow (too many results)"));
    }
    results.push_back(value);
    Ok(())
}
