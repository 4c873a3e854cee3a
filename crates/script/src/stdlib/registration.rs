//! `redis.register_function`, which libraries call while they are loaded.

use bytes::Bytes;
use mlua::{Error, Lua, LuaString, RegistryKey, Result, Table, Value};

use super::arguments::Arguments;
use crate::errors;
use crate::limits::{self, Stopped};
use crate::program::Function;
use crate::shebang::{self, Flags};

/// The most memory for the names and descriptions of one library.
const METADATA_BYTES_MAX: usize = 1 << 20;

struct Registered {
    functions: Vec<Function>,
    callbacks: Table,
    bytes: usize,
}

/// Returns the functions that `load` registers, and a table of their callbacks by their names in lower case.
pub(crate) fn collect(
    lua: &Lua,
    load: impl FnOnce() -> Result<()>,
) -> Result<(Vec<Function>, RegistryKey)> {
    lua.set_app_data(Registered {
        functions: Vec::new(),
        callbacks: lua.create_table()?,
        bytes: 0,
    });
    let loaded = load();
    let registered: Registered = lua.remove_app_data().expect("it was set above");
    loaded?;
    Ok((registered.functions, lua.create_registry_value(registered.callbacks)?))
}

pub(super) fn register_function(lua: &Lua, arguments: &Arguments<'_>) -> Result<()> {
    let mut registered = lua.app_data_mut::<Registered>().ok_or_else(|| {
        refused("redis.register_function can only be called on FUNCTION LOAD command")
    })?;
    let (function, callback) = match (arguments.len(), arguments.get(1)) {
        (1, Value::Table(fields)) => named(lua, fields)?,
        (1, _) => {
            return Err(refused(
                "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
            ));
        }
        (2, name) => {
            let name = string(lua, name, "first argument")?.to_string_lossy();
            (
                Function { name, description: None, flags: Flags::default() },
                callback(arguments.get(2), "second argument")?,
            )
        }
        _ => return Err(refused("wrong number of arguments to redis.register_function")),
    };
    shebang::check_name(&function.name).map_err(errors::reply)?;
    let key = function.name.to_ascii_lowercase();
    if registered.callbacks.contains_key(key.as_str())? {
        return Err(refused("Function already exists in the library"));
    }
    registered.bytes +=
        size_of::<Function>() + key.len() + function.description.as_ref().map_or(0, Bytes::len);
    if registered.bytes > METADATA_BYTES_MAX {
        return Err(limits::stop(lua, Stopped::OutOfMemory));
    }
    registered.functions.push(function);
    registered.callbacks.raw_set(key, callback)
}

fn named(lua: &Lua, fields: &Table) -> Result<(Function, mlua::Function)> {
    let (mut name, mut body, mut description, mut declared) = (None, None, None, Flags::default());
    for field in fields.pairs() {
        let (key, value) = field?;
        match string(lua, &key, "named argument key given")?
            .as_bytes()
            .to_ascii_lowercase()
            .as_slice()
        {
            b"function_name" => name = Some(string(lua, &value, "function_name argument given")?),
            b"description" => {
                description = Some(string(lua, &value, "description argument given")?)
            }
            b"callback" => body = Some(callback(&value, "callback argument given")?),
            b"flags" => declared = flags(&value)?,
            _ => return Err(refused("unknown argument given to redis.register_function")),
        }
    }
    let missing = |what| refused(&format!("redis.register_function must get a {what} argument"));
    let name = name.ok_or_else(|| missing("function name"))?.to_string_lossy();
    let description = description.map(|text| Bytes::copy_from_slice(&text.as_bytes()));
    Ok((Function { name, description, flags: declared }, body.ok_or_else(|| missing("callback"))?))
}

fn flags(value: &Value) -> Result<Flags> {
    let names = value
        .as_table()
        .ok_or_else(|| must_be("flags argument", "table representing function flags"))?;
    names.sequence_values::<String>().try_fold(Flags::default(), |flags, name| {
        name.ok()
            .and_then(|name| flags.with(&name.to_ascii_lowercase()))
            .ok_or_else(|| refused("unknown flag given"))
    })
}

fn string(lua: &Lua, value: &Value, argument: &str) -> Result<LuaString> {
    lua.coerce_string(value.clone())?.ok_or_else(|| must_be(argument, "string"))
}

fn callback(value: &Value, argument: &str) -> Result<mlua::Function> {
    value.as_function().cloned().ok_or_else(|| must_be(argument, "function"))
}

fn must_be(argument: &str, kind: &str) -> Error {
    refused(&format!("{argument} to redis.register_function must be a {kind}"))
}

fn refused(sentence: &str) -> Error {
    errors::reply(format!("ERR {sentence}"))
}
