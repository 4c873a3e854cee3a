//! Implements `redis.register_function`, which libraries call while they are being loaded.

use std::borrow::Cow;

use bytes::Bytes;
use scoped_tls_hkt::scoped_thread_local;

use crate::errors::{self, Error, Result};
use crate::limits::Stopped;
use crate::lua::{Lua, Native, Table, Value};
use crate::program::Function;
use crate::shebang::{self, Flags};

/// The maximum memory for the function names and descriptions of one library.
const METADATA_BYTES_MAX: usize = 1 << 20;

/// The key in the table of compiled code that holds a library's callbacks while the library is
/// loading.
const LOADING: &str = "loading";

/// The registration functions. Their upvalue is the table of compiled code.
pub(super) const FUNCTIONS: &[Native] = &[Native("register_function", register_function)];

#[derive(Default)]
struct Registered {
    functions: Vec<Function>,
    bytes: usize,
}

scoped_thread_local!(static mut REGISTERED: Registered);

/// Calls `load` and returns the functions that it registers. If there are any, stores a table of
/// their callbacks in `compiled` at `index`, keyed by lowercase name.
pub(crate) fn collect(
    lua: &Lua,
    compiled: Table,
    index: usize,
    load: fn(&Lua) -> Result<()>,
) -> Result<Vec<Function>> {
    lua.push_table(0, 0)?;
    compiled.set(LOADING, lua.hold().value())?;

    let mut registered = Registered::default();
    REGISTERED.set(&mut registered, || load(lua))?;

    if !registered.functions.is_empty() {
        compiled.set(index, compiled.get(LOADING)?.value())?;
    }
    Ok(registered.functions)
}

fn register_function(lua: &Lua) -> Result<()> {
    if !REGISTERED.is_set() {
        return Err(registration_error(
            "redis.register_function can only be called on FUNCTION LOAD command",
        ));
    }
    match (lua.argument_count(), lua.argument(1)) {
        (1, Value::Table(fields)) => register_named(lua, fields),
        (1, _) => Err(registration_error(
            "calling redis.register_function with a single argument is only applicable to Lua \
             table (representing named arguments).",
        )),
        (2, name) => {
            let name = String::from_utf8_lossy(&string(lua, name, "first argument")?).into_owned();
            expect_function(lua.argument(2), "second argument")?;
            let function = Function { name, description: None, flags: Flags::default() };
            register(lua, function, lua.argument(2))
        }
        _ => Err(registration_error("wrong number of arguments to redis.register_function")),
    }
}

fn register_named(lua: &Lua, fields: Table) -> Result<()> {
    let mut name = None;
    let mut callback_key = None;
    let mut description = None;
    let mut declared = Flags::default();

    let mut pairs = fields.pairs()?;
    while let Some([key, value]) = pairs.advance() {
        let key = string(lua, key, "named argument key given")?;
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => {
                let text = string(lua, value, "function_name argument given")?;
                name = Some(String::from_utf8_lossy(&text).into_owned());
            }
            b"description" => {
                let text = string(lua, value, "description argument given")?;
                description = Some(Bytes::copy_from_slice(&text));
            }
            b"callback" => {
                expect_function(value, "callback argument given")?;
                callback_key = Some(key.into_owned());
            }
            b"flags" => declared = flags(value)?,
            _ => {
                return Err(registration_error(
                    "unknown argument given to redis.register_function",
                ));
            }
        }
    }
    drop(pairs);

    let missing =
        |what| registration_error(&format!("redis.register_function must get a {what} argument"));
    let name = name.ok_or_else(|| missing("function name"))?;
    let callback = fields.get(callback_key.ok_or_else(|| missing("callback"))?.as_slice())?;
    register(lua, Function { name, description, flags: declared }, callback.value())
}

fn register(lua: &Lua, function: Function, callback: Value) -> Result<()> {
    shebang::check_name(&function.name).map_err(errors::reply)?;
    let key = function.name.to_ascii_lowercase();
    let loading = lua.upvalue().get(LOADING)?;
    let Value::Table(callbacks) = loading.value() else { unreachable!("`collect` has set it") };
    if !callbacks.get(key.as_str())?.value().is_nil() {
        return Err(registration_error("Function already exists in the library"));
    }

    REGISTERED.with(|registered| {
        registered.bytes +=
            size_of::<Function>() + key.len() + function.description.as_ref().map_or(0, Bytes::len);
        if registered.bytes > METADATA_BYTES_MAX {
            return Err(lua.limits().stop(Stopped::OutOfMemory));
        }
        registered.functions.push(function);
        callbacks.set(key.as_str(), callback)
    })
}

fn flags(value: Value) -> Result<Flags> {
    let Value::Table(names) = value else {
        return Err(argument_type_error("flags argument", "table representing function flags"));
    };
    let mut flags = Flags::default();
    for index in 1_usize.. {
        let known = match names.get(index)?.value() {
            Value::Nil => break,
            Value::String(name) => flags.with(&String::from_utf8_lossy(name).to_ascii_lowercase()),
            _ => None,
        };
        flags = known.ok_or_else(|| registration_error("unknown flag given"))?;
    }
    Ok(flags)
}

fn string<'a>(lua: &Lua, value: Value<'a>, argument: &str) -> Result<Cow<'a, [u8]>> {
    lua.coerce_string(value)?.ok_or_else(|| argument_type_error(argument, "string"))
}

fn expect_function(value: Value, argument: &str) -> Result<()> {
    if let Value::Function(_) = value {
        Ok(())
    } else {
        Err(argument_type_error(argument, "function"))
    }
}

fn argument_type_error(argument: &str, kind: &str) -> Error {
    registration_error(&format!("{argument} to redis.register_function must be a {kind}"))
}

fn registration_error(sentence: &str) -> Error {
    errors::reply(format!("ERR {sentence}"))
}
