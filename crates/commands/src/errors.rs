//! The error replies of commands.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bytes::Bytes;
use flin_data::operation::Refusal;
use flin_resp::{ProtocolError, Value};

use crate::Command;

/// How many bytes of an unknown command the error quotes, as in Redis.
const QUOTED_BYTES_MAX: usize = 128;

/// The client has not logged in.
pub const NOAUTH: Value = constant("NOAUTH Authentication required.");
/// The node is starting.
pub const LOADING: Value = constant("LOADING this node does not know its cluster yet");
/// The arguments do not fit the command.
pub const SYNTAX: Value = constant("ERR syntax error");
/// An argument has to be an integer.
pub const NOT_AN_INTEGER: Value = constant("ERR value is not an integer or out of range");
pub(crate) const NOT_POSITIVE: Value = constant("ERR value is out of range, must be positive");
/// The keys of a request on port 6384 are in several slots.
pub const CROSSSLOT: Value = constant("CROSSSLOT Keys in request don't hash to the same slot");
/// A login is refused.
pub const WRONGPASS: Value =
    constant("WRONGPASS invalid username-password pair or user is disabled.");

/// An error reply of constant text, which begins with the error code.
pub const fn constant(words: &'static str) -> Value {
    Value::Error(Cow::Borrowed(words))
}

/// The error reply to bytes that are no request.
pub fn protocol(error: &ProtocolError) -> Value {
    Value::error(format!("ERR Protocol error: {error}"))
}

/// The error reply to a request whose first argument names no command.
pub fn unknown_command(arguments: &[Bytes]) -> Value {
    let mut words = String::new();
    for argument in &arguments[1..] {
        if words.len() >= QUOTED_BYTES_MAX {
            break;
        }
        words += &format!("{} ", quoted(argument));
    }
    let name = quoted(&arguments[0]);
    Value::error(format!("ERR unknown command {name}, with args beginning with: {words}"))
}

/// The error reply to a wrong number of arguments; `container` is the command of a subcommand.
pub fn wrong_arity(command: &Command, container: Option<&Command>) -> Value {
    let container = container.map_or(String::new(), |container| format!("{}|", container.name));
    Value::error(format!("ERR wrong number of arguments for '{container}{}' command", command.name))
}

/// The error reply to a `name` that is no subcommand of `container`.
pub fn unknown_subcommand(container: &Command, name: &Bytes) -> Value {
    let name = quoted(name);
    let container = container.name.to_uppercase();
    Value::error(format!("ERR unknown subcommand {name}. Try {container} HELP."))
}

fn quoted(bytes: &[u8]) -> String {
    format!("'{}'", String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES_MAX)]))
}

/// The error reply to arguments that the subcommand `name` of `container` does not take.
pub fn subcommand_syntax(container: &str, name: &Bytes) -> Value {
    let name = String::from_utf8_lossy(name);
    let container = container.to_uppercase();
    Value::error(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."
    ))
}

/// The error reply to a refused operation, where the name of its command does not matter.
pub(crate) fn refused(refusal: Refusal) -> Value {
    Value::error(refusal.error_for(""))
}

/// Says which numbers `name` takes, without an error code. `unit` may be empty.
pub fn out_of_range(name: &str, unit: &str, allowed: &RangeInclusive<u64>) -> String {
    let unit = if unit.is_empty() { String::new() } else { format!(" of {unit}") };
    let range = match (*allowed.start(), *allowed.end()) {
        (least, u64::MAX) => format!(", {least} or more"),
        (least, most) => format!(" from {least} to {most}"),
    };
    format!("{name} must be a number{unit}{range}")
}

pub(crate) fn invalid_expire(command: &str) -> Value {
    Value::error(format!("ERR invalid expire time in '{command}' command"))
}

/// The error reply to a command that cannot be a part of a transaction.
pub fn not_in_transaction(name: &str) -> Value {
    let name = name.to_uppercase();
    Value::error(format!("ERR {name} like this is not possible inside a transaction"))
}
