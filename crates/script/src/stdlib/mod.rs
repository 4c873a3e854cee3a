//! Everything that a script has access to: safe versions of Lua's standard libraries, and the
//! libraries that Redis adds.

mod arguments;
mod bit;
pub(crate) mod calls;
pub(crate) mod catch;
mod cjson;
mod cmsgpack;
mod pattern;
mod random;
mod redis;
pub(crate) mod registration;
mod sort;
mod string;
mod structs;
mod table;

use std::sync::LazyLock;
use std::time::Instant;

use crate::errors::{Error, Result, SANDBOX};
use crate::lua::{Lua, Native, Table, Value};

/// The instant from which `os.clock` measures time.
static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The functions that `sandbox.lua` needs in addition to the libraries. Their upvalue is the
/// environment table.
const FUNCTIONS: &[Native] = &[
    Native("clock", |lua| lua.push(STARTED.elapsed().as_secs_f64())),
    Native("check", |lua| lua.limits().check()),
    Native("caught", catch::push_caught_error),
    Native("position", catch::position),
    Native("loadstring", loadstring),
    Native("unpack", table::unpack),
    Native("sort_scalars", sort::sort_scalars),
    Native("is_lua_function", |lua| lua.push(lua.argument(1).is_lua_function())),
];

/// The values that stay at the bottom of the stack, in stack order. The functions among them are
/// described in `sandbox.lua`.
#[derive(Clone, Copy)]
pub(crate) enum SandboxSlot {
    /// The globals table for user code.
    Environment = 1,
    /// The table that holds the compiled scripts and libraries.
    Compiled,
    RunScript,
    RunFunction,
    Load,
}

impl SandboxSlot {
    pub(crate) fn of(self, lua: &Lua) -> Value<'_> {
        lua.argument(self as usize)
    }

    pub(crate) fn table(self, lua: &Lua) -> Table<'_> {
        let Value::Table(table) = self.of(lua) else { panic!("this part is a function") };
        table
    }
}

/// Builds the sandbox and pushes each [`SandboxSlot`].
pub(crate) fn push_parts(lua: &Lua) -> Result<()> {
    LazyLock::force(&STARTED);
    for _ in 0..4 {
        lua.push_table(0, 0)?;
    }
    let tables = lua.hold();
    let [environment, compiled, settings, contents] = tables.values();
    lua.push(environment)?;
    lua.push(compiled)?;

    lua.compile(SANDBOX, include_bytes!("sandbox.lua"), None)?;
    lua.push_table(0, 0)?;
    lua.set_functions(FUNCTIONS, environment)?;
    lua.set_functions(registration::FUNCTIONS, compiled)?;
    for (name, functions) in [
        ("bit", bit::FUNCTIONS),
        ("cjson", cjson::FUNCTIONS),
        ("cmsgpack", cmsgpack::FUNCTIONS),
        ("math", random::FUNCTIONS),
        ("redis", redis::FUNCTIONS),
        ("string", string::FUNCTIONS),
        ("struct", structs::FUNCTIONS),
        ("table", table::FUNCTIONS),
    ] {
        lua.push(name)?;
        lua.push_table(0, 0)?;
        match name {
            "cjson" => cjson::set_constants(lua)?,
            "cmsgpack" => cmsgpack::set_constants(lua)?,
            "redis" => redis::set_constants(lua)?,
            _ => {}
        }
        lua.set_functions(functions, if name == "table" { contents } else { settings })?;
        lua.set_pair()?;
    }

    lua.push(environment)?;
    lua.push(settings)?;
    lua.push(contents)?;
    lua.call(4, 4)?;
    lua.register(cjson::ARRAY_METATABLE, lua.hold().value())
}

fn loadstring(lua: &Lua) -> Result<()> {
    lua.limits().check()?;
    let code = lua.check_string(1)?;
    let name = lua.check_string(if lua.argument(2).is_nil() { 1 } else { 2 })?;

    match lua.compile(&String::from_utf8_lossy(&name), &code, Some(lua.upvalue())) {
        Err(Error::Syntax(text)) => {
            lua.push(Value::Nil)?;
            lua.push(text.as_str())
        }
        compiled => compiled,
    }
}
