//! Processes the errors that a script catches or fails with.

use std::borrow::Cow;

use crate::errors::{Error, Result};
use crate::lua::{self, Lua, Value};

/// The maximum number of stack levels to search for a line of user code.
const LEVELS_MAX: u8 = 16;

/// Returns the value that a script sees for an error that it has caught. Fails if the script has to
/// stop or its stack has overflowed.
pub(super) fn push_caught_error(lua: &Lua) -> Result<()> {
    lua.limits().check()?;
    let is_own_error = lua.limits().is_own_error.take();
    let Value::String(text) = lua.argument(1) else { return lua.push(lua.argument(1)) };

    if !is_own_error {
        record_overflow(lua, text);
    }
    let text = with_user_position(lua, text);
    if lua.limits().has_overflowed.get() {
        return Err(Error::Text(String::from_utf8_lossy(&text).into_owned()));
    }
    lua.push(&*text)
}

/// Returns the position of the innermost line of user code. This is called by the error handler, so
/// it must not fail again if the script has been stopped.
pub(super) fn position(lua: &Lua) -> Result<()> {
    match nearest_position(lua) {
        Some(position) if lua.limits().ensure_running().is_ok() => lua.push(position.as_str()),
        _ => Ok(()),
    }
}

/// Returns the text of the error reply for an uncaught `error`.
pub(crate) fn uncaught_error_text(lua: &Lua, error: Value) -> Result<String> {
    lua.limits().check()?;
    Ok(match error {
        Value::Table(table) => match table.get("err")?.value() {
            Value::String(text) => String::from_utf8_lossy(text).into_owned(),
            _ => "ERR unknown error".to_owned(),
        },
        Value::String(text) => {
            // The error handler does not see an overflow that it causes itself.
            record_overflow(lua, text);
            format!("ERR {}", String::from_utf8_lossy(&with_user_position(lua, text)))
        }
        Value::Number(number) => match lua::integer(number) {
            Some(integer) => format!("ERR {integer}"),
            None => format!("ERR {number}"),
        },
        Value::Boolean(truth) => format!("ERR {truth}"),
        Value::Null => "ERR null".to_owned(),
        other => format!("ERR {}", other.type_name()),
    })
}

/// Records a stack overflow if `text` is one of Lua's messages for it. Running out of memory needs
/// no such check, because the allocator has already stopped the script.
fn record_overflow(lua: &Lua, text: &[u8]) {
    if text.ends_with(b"stack overflow") || text == b"error in error handling" {
        lua.limits().has_overflowed.set(true);
    }
}

/// If an error's `text` starts with a position in the sandbox, replaces it with a position in user
/// code.
fn with_user_position<'a>(lua: &Lua, text: &'a [u8]) -> Cow<'a, [u8]> {
    if !text.starts_with(b"sandbox:") {
        return text.into();
    }

    let text = String::from_utf8_lossy(text);
    let text = text.split_once(' ').map_or("", |(_, rest)| rest);
    let text = match nearest_position(lua) {
        Some(position) => format!("{position}: {text}"),
        None => text.to_owned(),
    };
    text.into_bytes().into()
}

fn nearest_position(lua: &Lua) -> Option<String> {
    (1..LEVELS_MAX).find_map(|level| lua.position(level))
}
