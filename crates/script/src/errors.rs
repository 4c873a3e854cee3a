//! The errors of Rust code that works for a script. Lua raises one after its function has returned.

/// The chunk name of `sandbox.lua`, whose lines mean nothing to users.
pub(crate) const SANDBOX: &str = "=sandbox";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Scripts see the table `{err = text}`. The text begins with the code word.
    #[error("{0}")]
    Reply(String),
    /// Scripts see the text after the position of the calling line, as from Lua's own functions.
    #[error("{0}")]
    Message(String),
    /// Scripts see the text alone.
    #[error("{0}")]
    Text(String),
    /// Source text does not compile.
    #[error("{0}")]
    Syntax(String),
    /// Lua code has raised a value, which waits in Lua to be raised again.
    #[error("unknown error")]
    Raised,
    /// The script has to stop, and its limits hold the reason. Only a compilation shows this text,
    /// and nothing but memory stops that.
    #[error("memory error: not enough memory")]
    Stopped,
}

pub(crate) fn reply(text: impl Into<String>) -> Error {
    Error::Reply(text.into())
}

pub(crate) fn message(text: impl Into<String>) -> Error {
    Error::Message(text.into())
}
