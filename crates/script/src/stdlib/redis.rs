//! The library `redis`.

use mlua::{Lua, Result, Table, Value};
use tracing::{debug, info, warn};

use super::arguments::{Arguments, define};
use super::calls;
use crate::errors;
use crate::program::Digest;

const WRONG_ARGUMENTS: &str = "ERR wrong number or type of arguments";
/// `redis.log` cuts off the rest of a message.
const LOG_BYTES_MAX: usize = 1_024;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let redis = lua.create_table_from([
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
        ("REDIS_VERSION_NUM", 0x07_04_00),
    ])?;
    redis.raw_set("REDIS_VERSION", "7.4.0")?;
    define(lua, &redis, "call", calls::call)?;
    define(lua, &redis, "pcall", calls::pcall)?;
    define(lua, &redis, "setresp", calls::setresp)?;
    define(lua, &redis, "error_reply", error_reply)?;
    define(lua, &redis, "status_reply", status_reply)?;
    define(lua, &redis, "sha1hex", sha1hex)?;
    define(lua, &redis, "log", log)?;
    define(lua, &redis, "set_repl", set_repl)?;
    define(lua, &redis, "acl_check_cmd", calls::acl_check_cmd)?;
    define(lua, &redis, "replicate_commands", |_, _| Ok(true))?;
    // What Redis does outside of its debugger.
    define(lua, &redis, "breakpoint", |_, _| Ok(false))?;
    define(lua, &redis, "debug", |_, _| Ok(()))?;
    Ok(redis)
}

fn error_reply(lua: &Lua, arguments: &Arguments<'_>) -> Result<Value> {
    let (1, Value::String(text)) = (arguments.len(), arguments.get(1)) else {
        return errors::table(lua, WRONG_ARGUMENTS);
    };
    let text = text.to_string_lossy();
    let text = text.strip_prefix('-').unwrap_or(&text);
    let (code, sentence) = text.split_once(' ').unwrap_or(("ERR", text));
    errors::table(lua, &format!("{code} {}", sentence.trim_matches(['\r', '\n'])))
}

fn status_reply(lua: &Lua, arguments: &Arguments<'_>) -> Result<Value> {
    match (arguments.len(), arguments.get(1)) {
        (1, Value::String(text)) => lua.create_table_from([("ok", text)]).map(Value::Table),
        _ => errors::table(lua, WRONG_ARGUMENTS),
    }
}

fn sha1hex(lua: &Lua, arguments: &Arguments<'_>) -> Result<String> {
    if arguments.len() != 1 {
        return Err(errors::reply("ERR wrong number of arguments"));
    }
    let text = lua.coerce_string(arguments.get(1).clone())?.map(|text| text.as_bytes());
    Ok(Digest::of(text.as_deref().unwrap_or_default()).to_string())
}

fn log(_: &Lua, arguments: &Arguments<'_>) -> Result<()> {
    if arguments.len() < 2 {
        return Err(errors::reply("ERR redis.log() requires two arguments or more."));
    }
    let mut line = Vec::new();
    for word in (2..=arguments.len()).filter_map(|position| arguments.string(position).ok()) {
        line.extend(word.as_bytes().iter().chain(b" ").take(LOG_BYTES_MAX - line.len()));
    }
    let text = String::from_utf8_lossy(line.trim_ascii_end());
    match arguments.integer(1) {
        Ok(0 | 1) => debug!(?text, "message from a script"),
        Ok(2) => info!(?text, "message from a script"),
        Ok(3) => warn!(?text, "message from a script"),
        Ok(_) => return Err(errors::reply("ERR Invalid debug level.")),
        Err(_) => return Err(errors::reply("ERR First argument must be a number (log level).")),
    }
    Ok(())
}

/// Only checks its argument: every write is replicated.
fn set_repl(_: &Lua, arguments: &Arguments<'_>) -> Result<()> {
    match (arguments.len(), arguments.integer(1).unwrap_or(0)) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(errors::reply(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(errors::reply("ERR redis.set_repl() requires one argument.")),
    }
}
