//! The `redis` library.

use tracing::{debug, info, warn};

use super::calls;
use crate::errors::{self, Result};
use crate::lua::{Lua, Native, Value};
use crate::program::Digest;

const WRONG_ARGUMENTS: &str = "ERR wrong number or type of arguments";
/// The length at which `redis.log` truncates a message.
const LOG_BYTES_MAX: usize = 1_024;

pub(super) const FUNCTIONS: &[Native] = &[
    Native("call", calls::call),
    Native("pcall", calls::pcall),
    Native("setresp", calls::setresp),
    Native("error_reply", error_reply),
    Native("status_reply", status_reply),
    Native("sha1hex", sha1hex),
    Native("log", log),
    Native("set_repl", set_repl),
    Native("acl_check_cmd", calls::acl_check_cmd),
    Native("replicate_commands", |lua| lua.push(true)),
    // These behave as they do in Redis when the debugger is not active.
    Native("breakpoint", |lua| lua.push(false)),
    Native("debug", |_| Ok(())),
];

pub(super) fn set_constants(lua: &Lua) -> Result<()> {
    for (name, number) in [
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
    ] {
        lua.set_field(name, f64::from(number))?;
    }
    lua.set_field("REDIS_VERSION", "7.4.0")
}

fn error_reply(lua: &Lua) -> Result<()> {
    let (1, Value::String(_)) = (lua.argument_count(), lua.argument(1)) else {
        return lua.push_tagged("err", WRONG_ARGUMENTS);
    };
    let text = lua.check_string(1)?;
    let text = String::from_utf8_lossy(&text);
    let text = text.strip_prefix('-').unwrap_or(&text);
    let (code, sentence) = text.split_once(' ').unwrap_or(("ERR", text));
    lua.push_tagged("err", format!("{code} {}", sentence.trim_matches(['\r', '\n'])).as_str())
}

fn status_reply(lua: &Lua) -> Result<()> {
    match (lua.argument_count(), lua.argument(1)) {
        (1, Value::String(_)) => lua.push_tagged("ok", &*lua.check_string(1)?),
        _ => lua.push_tagged("err", WRONG_ARGUMENTS),
    }
}

fn sha1hex(lua: &Lua) -> Result<()> {
    if lua.argument_count() != 1 {
        return Err(errors::reply("ERR wrong number of arguments"));
    }
    let text = lua.coerce_string(lua.argument(1))?.unwrap_or_default();
    lua.push(Digest::of(&text).as_str())
}

fn log(lua: &Lua) -> Result<()> {
    if lua.argument_count() < 2 {
        return Err(errors::reply("ERR redis.log() requires two arguments or more."));
    }

    let mut line = Vec::new();
    for word in (2..=lua.argument_count()).filter_map(|position| lua.check_string(position).ok()) {
        line.extend(word.iter().chain(b" ").take(LOG_BYTES_MAX - line.len()));
    }
    let text = String::from_utf8_lossy(line.trim_ascii_end());

    match lua.check_integer(1) {
        Ok(0 | 1) => debug!(?text, "message from a script"),
        Ok(2) => info!(?text, "message from a script"),
        Ok(3) => warn!(?text, "message from a script"),
        Ok(_) => return Err(errors::reply("ERR Invalid debug level.")),
        Err(_) => return Err(errors::reply("ERR First argument must be a number (log level).")),
    }
    Ok(())
}

/// Validates its argument but has no effect, because every write is always replicated.
fn set_repl(lua: &Lua) -> Result<()> {
    match (lua.argument_count(), lua.check_integer(1).unwrap_or(0)) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(errors::reply(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(errors::reply("ERR redis.set_repl() requires one argument.")),
    }
}
