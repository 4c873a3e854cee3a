//! Errors on their way from Rust through Lua to the client.
//!
//! Lua receives an error of Rust as an opaque object. Scripts expect a string or a table, so [`caught`] converts it first.

use mlua::{Error, Lua, Result, Value};

use crate::limits::{self, Stopped};

/// The chunk name of `sandbox.lua`, whose lines mean nothing to users.
pub(crate) const SANDBOX: &str = "=sandbox";

#[derive(Debug, thiserror::Error)]
enum Raised {
    #[error("{0}")]
    Reply(String),
    #[error("{0}")]
    Message(String),
}

/// An error that scripts see as `{err = text}`. `text` begins with the code word.
pub(crate) fn reply(text: impl Into<String>) -> Error {
    Error::external(Raised::Reply(text.into()))
}

/// An error that scripts see as a string, after [`with_position`].
pub(crate) fn message(text: impl Into<String>) -> Error {
    Error::external(Raised::Message(text.into()))
}

/// Puts the position of the calling line before a [`message`], as Lua's own functions do.
pub(crate) fn with_position(lua: &Lua, error: Error) -> Error {
    match (error.downcast_ref(), Position::at(lua, 1)) {
        (Some(Raised::Message(text)), Some(position)) => Error::runtime(position.before(text)),
        _ => error,
    }
}

/// The table `{err = text}`.
pub(crate) fn table(lua: &Lua, text: &str) -> Result<Value> {
    lua.create_table_from([("err", text)]).map(Value::Table)
}

/// What a script sees of an `error` that it has caught. Fails if the script has to stop, or if its stack has overflowed.
pub(crate) fn caught(lua: &Lua, error: Value) -> Result<Value> {
    match convert(lua, error)? {
        Value::String(text) if limits::has_overflowed(lua) => Err(Error::runtime(text.display())),
        error => Ok(error),
    }
}

/// Makes a string or a table of an error. Fails if the script has to stop.
fn convert(lua: &Lua, error: Value) -> Result<Value> {
    limits::check(lua)?;
    match &error {
        Value::String(text) => limits::note_error(lua, &text.as_bytes()),
        Value::Error(error) => limits::note_error(lua, describe(error).as_bytes()),
        _ => {}
    }
    let text = match &error {
        Value::String(text) if *text == "not enough memory" => {
            return Err(limits::stop(lua, Stopped::OutOfMemory));
        }
        Value::String(text) if text.as_bytes().starts_with(b"sandbox:") => {
            let text = text.to_string_lossy();
            let text = text.split_once(' ').map_or("", |(_, rest)| rest);
            Position::nearest(lua).map_or_else(|| text.to_owned(), |position| position.before(text))
        }
        Value::Error(error) => match cause(error) {
            Error::MemoryError(_) => return Err(limits::stop(lua, Stopped::OutOfMemory)),
            error => match error.downcast_ref() {
                Some(Raised::Reply(text)) => return table(lua, text),
                _ => describe(error),
            },
        },
        _ => return Ok(error),
    };
    lua.create_string(text).map(Value::String)
}

/// The text of the error reply for an `error` that a script has not caught.
pub(crate) fn uncaught(lua: &Lua, error: Value) -> Result<String> {
    Ok(match convert(lua, error)? {
        Value::Table(table) => match table.raw_get("err")? {
            Value::String(text) => text.to_string_lossy(),
            _ => "ERR unknown error".to_owned(),
        },
        Value::String(text) => format!("ERR {}", text.display()),
        other => format!("ERR {}", other.to_string()?),
    })
}

/// The text of `error` without the additions of mlua.
pub(crate) fn describe(error: &Error) -> String {
    match cause(error) {
        Error::RuntimeError(text) | Error::SyntaxError { message: text, .. } => {
            text.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        error => error.to_string(),
    }
}

fn cause(error: &Error) -> &Error {
    match error {
        Error::CallbackError { cause: inner, .. } => cause(inner),
        error => error,
    }
}

/// A line of a user's code.
pub(crate) struct Position {
    chunk: String,
    line: usize,
}

impl Position {
    /// The innermost such line on the call stack.
    pub(crate) fn nearest(lua: &Lua) -> Option<Position> {
        const LEVELS_MAX: usize = 16;
        (1..LEVELS_MAX).find_map(|level| Position::at(lua, level))
    }

    fn at(lua: &Lua, level: usize) -> Option<Position> {
        lua.inspect_stack(level, |frame| {
            let line = frame.current_line()?;
            let chunk = frame.source().short_src.filter(|chunk| *chunk != SANDBOX[1..])?;
            Some(Position { chunk: chunk.into_owned(), line })
        })?
    }

    fn before(&self, text: &str) -> String {
        format!("{self}: {text}")
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}", self.chunk, self.line)
    }
}
