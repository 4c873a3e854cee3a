//! The error replies that commands return.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bytes::Bytes;
use flin_data::operation::Refusal;
use flin_resp::{ProtocolError, Value};

use crate::Command;

/// The maximum number of bytes that an error quotes from an unknown command, as in Redis.
const QUOTED_BYTES_MAX: usize = 128;

/// The error for a client that has not authenticated.
pub const NOAUTH: Value = static_error("NOAUTH Authentication required.");
/// The error that a node returns while it is starting.
pub const LOADING: Value = static_error("LOADING this node does not know its cluster yet");
/// The error for arguments that do not match the command's syntax.
pub const SYNTAX: Value = static_error("ERR syntax error");
/// The error for an argument that must be an integer but is not.
pub const NOT_AN_INTEGER: Value = static_error("ERR value is not an integer or out of range");
pub(crate) const NOT_POSITIVE: Value = static_error("ERR value is out of range, must be positive");
/// The error for a request on port 6384 whose keys are in different hash slots.
pub const CROSSSLOT: Value = static_error("CROSSSLOT Keys in request don't hash to the same slot");
/// The error for a failed authentication.
pub const WRONGPASS: Value =
    static_error("WRONGPASS invalid username-password pair or user is disabled.");

/// Creates an error reply from a constant string, which must start with the error code.
pub const fn static_error(words: &'static str) -> Value {
    Value::Error(Cow::Borrowed(words))
}

/// Returns the error reply for input that is not a valid RESP request.
pub fn protocol(error: &ProtocolError) -> Value {
    Value::error(format!("ERR Protocol error: {error}"))
}

/// Returns the error reply for a request whose first argument is not a known command.
pub fn unknown_command(arguments: &[Bytes]) -> Value {
    let mut preview = String::new();
    for argument in &arguments[1..] {
        if preview.len() >= QUOTED_BYTES_MAX {
            break;
        }
        preview += &format!("{} ", quoted(argument));
    }

    let name = quoted(&arguments[0]);
    Value::error(format!("ERR unknown command {name}, with args beginning with: {preview}"))
}

/// Returns the error reply for a wrong number of arguments. If `command` is a subcommand,
/// `container` is its parent command.
pub fn wrong_arity(command: &Command, container: Option<&Command>) -> Value {
    let container = container.map_or(String::new(), |container| format!("{}|", container.name));
    Value::error(format!("ERR wrong number of arguments for '{container}{}' command", command.name))
}

/// Returns the error reply for a `name` that is not a subcommand of `container`.
pub fn unknown_subcommand(container: &Command, name: &Bytes) -> Value {
    let name = quoted(name);
    let container = container.name.to_uppercase();
    Value::error(format!("ERR unknown subcommand {name}. Try {container} HELP."))
}

/// Quotes the beginning of a client's argument for an error message.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    format!("'{}'", String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES_MAX)]))
}

/// Returns the error reply for arguments that the subcommand `name` of `container` does not accept.
pub fn subcommand_syntax(container: &str, name: &Bytes) -> Value {
    let name = String::from_utf8_lossy(name);
    let container = container.to_uppercase();
    Value::error(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."
    ))
}

/// Returns the error reply for a rejected operation, in cases where the message does not include
/// the command name.
pub(crate) fn refused(refusal: Refusal) -> Value {
    Value::error(refusal.error_for(""))
}

/// Returns a message, without an error code, that states which numbers `name` accepts. `unit` may
/// be empty.
pub fn out_of_range(name: &str, unit: &str, allowed: &RangeInclusive<u64>) -> String {
    let unit = if unit.is_empty() { String::new() } else { format!(" of {unit}") };
    let range = match (*allowed.start(), *allowed.end()) {
        (min, u64::MAX) => format!(", {min} or more"),
        (min, max) => format!(" from {min} to {max}"),
    };
    format!("{name} must be a number{unit}{range}")
}

pub(crate) fn invalid_expire(command: &str) -> Value {
    Value::error(format!("ERR invalid expire time in '{command}' command"))
}

/// Returns the error reply for a command that is not allowed inside a transaction.
pub fn not_in_transaction(name: &str) -> Value {
    let name = name.to_uppercase();
    Value::error(format!("ERR {name} like this is not possible inside a transaction"))
}
