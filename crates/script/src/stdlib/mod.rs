//! Everything that a script can reach: Lua's own libraries, made safe, and those that Redis adds.

mod arguments;
mod bit;
pub(crate) mod calls;
mod cjson;
mod cmsgpack;
mod pattern;
mod random;
mod redis;
pub(crate) mod registration;
mod string;
mod structs;

use std::time::Instant;

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, IntoLuaMulti, Lua, Nil, Result, Table, Value};

use self::arguments::define;
use crate::errors::{self, Position};
use crate::limits;

/// The handle to `sandbox.lua`, which describes these fields.
pub(crate) struct Sandbox {
    environment: Table,
    globals: Table,
    run: Function,
    load: Function,
    cjson_settings: cjson::SharedSettings,
}

impl Sandbox {
    pub(crate) fn new(lua: &Lua) -> Result<Sandbox> {
        let (environment, cjson_settings) = (lua.create_table()?, cjson::SharedSettings::default());
        let native = lua.create_table_from([
            ("bit", bit::library(lua)?),
            ("cjson", cjson::library(lua, &cjson_settings)?),
            ("cmsgpack", cmsgpack::library(lua)?),
            ("struct", structs::library(lua)?),
            ("redis", redis::library(lua)?),
        ])?;
        string::install(lua, &lua.globals().raw_get("string")?)?;
        random::install(lua, &lua.globals().raw_get("math")?)?;
        define(lua, &native, "register_function", registration::register_function)?;
        let created = Instant::now();
        define(lua, &native, "clock", move |_, _| Ok(created.elapsed().as_secs_f64()))?;
        define(lua, &native, "check", |lua, _| limits::check(lua))?;
        define(lua, &native, "caught", |lua, arguments| {
            errors::caught(lua, arguments.get(1).clone())
        })?;
        define(lua, &native, "position", |lua, _| {
            Ok(Position::nearest(lua).map(|position| position.to_string()))
        })?;
        define_loadstring(lua, &native, environment.clone())?;
        let chunk = lua.load(include_str!("sandbox.lua")).set_name(errors::SANDBOX);
        let (globals, run, load) = chunk.call((native, &environment))?;
        Ok(Sandbox { environment, globals, run, load, cjson_settings })
    }

    pub(crate) fn compile(&self, lua: &Lua, name: &str, code: &[u8]) -> Result<Function> {
        compile(lua, &self.environment, name, code)
    }

    /// Sets `KEYS` and `ARGV`, and undoes the settings of the last script.
    pub(crate) fn reset(&self, lua: &Lua, keys: Value, arguments: Value) -> Result<()> {
        self.cjson_settings.reset();
        random::reset(lua);
        self.globals.raw_set("KEYS", keys)?;
        self.globals.raw_set("ARGV", arguments)
    }

    /// Calls the script or function called `name`. Returns its result, or its error as `{err = ...}`.
    pub(crate) fn run(
        &self,
        lua: &Lua,
        name: &str,
        function: Function,
        arguments: impl IntoLuaMulti,
    ) -> Result<Value> {
        let (succeeded, result, position): (bool, Value, Option<String>) =
            self.run.call((function, arguments))?;
        if succeeded {
            return Ok(result);
        }
        let place = position.map(|position| format!(" script: {name}, on @{position}."));
        errors::table(lua, &(errors::uncaught(lua, result)? + &place.unwrap_or_default()))
    }

    /// Calls the `code` of a library, which can do nothing but register functions.
    pub(crate) fn load(&self, lua: &Lua, code: Function) -> Result<()> {
        match self.load.call(code)? {
            (true, _) => Ok(()),
            (false, error) => Err(errors::reply(errors::uncaught(lua, error)?)),
        }
    }
}

/// Compiles text only: Lua does not verify bytecode.
fn compile(lua: &Lua, environment: &Table, name: &str, code: &[u8]) -> Result<Function> {
    // The parser of Lua 5.1 does not protect the name from the garbage collector (CVE-2025-49844).
    let _name = lua.create_string(name)?;
    lua.load(code)
        .set_name(name)
        .set_mode(ChunkMode::Text)
        .set_environment(environment.clone())
        .into_function()
}

fn define_loadstring(lua: &Lua, native: &Table, environment: Table) -> Result<()> {
    define(lua, native, "loadstring", move |lua, arguments| {
        limits::check(lua)?;
        let code = arguments.string(1)?;
        let name =
            arguments.string(if arguments.get(2).is_nil() { 1 } else { 2 })?.to_string_lossy();
        let name = name.split('\0').next().unwrap_or_default();
        match compile(lua, &environment, name, &code.as_bytes()) {
            Err(Error::SyntaxError { message, .. }) => (Nil, message).into_lua_multi(lua),
            compiled => compiled?.into_lua_multi(lua),
        }
    })
}
