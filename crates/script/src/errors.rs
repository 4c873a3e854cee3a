//! Errors from Rust functions that a script calls. An error is only raised in Lua after the Rust
//! function has returned.

/// The chunk name of `sandbox.lua`, whose line numbers are meaningless to users.
pub(crate) const SANDBOX: &str = "=sandbox";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An error that scripts see as the table `{err = text}`. The text begins with the error code.
    #[error("{0}")]
    Reply(String),
    /// An error that scripts see as the text prefixed with the caller's position, like the errors
    /// from Lua's built-in functions.
    #[error("{0}")]
    Message(String),
    /// An error that scripts see as just the text.
    #[error("{0}")]
    Text(String),
    /// The source text does not compile.
    #[error("{0}")]
    Syntax(String),
    /// Lua code has raised an error value, which is stored in the Lua state until it is raised
    /// again.
    #[error("unknown error")]
    Raised,
    /// The script has to stop, and its `Limits` record the reason. The message is only shown when a
    /// compilation is stopped, which can only happen for lack of memory.
    #[error("memory error: not enough memory")]
    Stopped,
}

pub(crate) fn reply(text: impl Into<String>) -> Error {
    Error::Reply(text.into())
}

pub(crate) fn message_error(text: impl Into<String>) -> Error {
    Error::Message(text.into())
}
