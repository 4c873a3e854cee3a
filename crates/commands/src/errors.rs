//! Errors in RESP: the one place where a [`RequestError`] gets its error code.
//!
//! MOVED, TRYAGAIN and CLUSTERDOWN are only returned if the command was surely not executed, because clients send it again
//! on their own. UNKNOWNOUTCOME is returned if a write may still take effect.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bytes::Bytes;
use flin_data::operation::Refusal;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::commands::Command;
use flin_resp::{ProtocolError, Value};

use crate::Mode;
use crate::client_memory::Exhausted;
use crate::keyspace::OperationError;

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
pub(crate) const CROSSSLOT: Value =
    constant("CROSSSLOT Keys in request don't hash to the same slot");
/// A login is refused.
pub const WRONGPASS: Value =
    constant("WRONGPASS invalid username-password pair or user is disabled.");

/// An error reply of constant text, which begins with the error code.
pub const fn constant(words: &'static str) -> Value {
    Value::Error(Cow::Borrowed(words))
}

/// The error reply to a failed request: `slot` is the hash slot of its first key, if it has one, and `write` whether it would
/// have changed something.
pub fn failed(
    error: &RequestError,
    write: bool,
    slot: Option<u16>,
    mode: Mode,
    topology: &Topology,
) -> Value {
    match error {
        RequestError::NotLeader { leader: Some(leader) } if mode == Mode::Redirect => {
            let members = topology.cluster.as_ref().map(|cluster| &cluster.members);
            match (slot, members.and_then(|members| members.get(leader))) {
                // While the leadership moves, two nodes must not redirect a client to each other.
                _ if *leader == topology.node => {
                    constant("TRYAGAIN the partition's leadership is moving")
                }
                (Some(slot), Some(member)) => {
                    Value::error(format!("MOVED {slot} {}", member.client_address))
                }
                _ => constant("CLUSTERDOWN the partition's leader is not known here"),
            }
        }
        RequestError::NotLeader { .. } => {
            constant("CLUSTERDOWN Hash slot not served: it has no leader")
        }
        RequestError::TryLater(words) => Value::error(format!("TRYAGAIN {words}")),
        // The error code of Redis for a full memory, which clients know.
        RequestError::NoSpace(words) => Value::error(format!("OOM command not allowed: {words}")),
        RequestError::Unknown(words) if write => Value::error(format!(
            "UNKNOWNOUTCOME the write may or may not have been applied: {words}"
        )),
        RequestError::Unknown(words) => Value::error(format!("TRYAGAIN {words}")),
        RequestError::Refused(words) => Value::error(format!("ERR {words}")),
    }
}

/// The error reply to a command of which an operation failed.
pub fn operation(
    error: &OperationError,
    command: &Command,
    slot: Option<u16>,
    mode: Mode,
    topology: &Topology,
) -> Value {
    match error {
        OperationError::Refused(refusal) => refused(*refusal, command),
        OperationError::Failed { error, is_write } => {
            failed(error, *is_write, slot, mode, topology)
        }
    }
}

/// The error reply to a command that the state machine refused.
pub fn refused(refusal: Refusal, command: &Command) -> Value {
    Value::error(refusal.error_for(command.name))
}

/// The error reply to a request that there is no memory for.
pub fn exhausted(exhausted: Exhausted) -> Value {
    Value::error(format!("TRYAGAIN {exhausted}"))
}

/// The error reply to bytes that are no request.
pub fn protocol(error: &ProtocolError) -> Value {
    Value::error(format!("ERR Protocol error: {error}"))
}

/// The error reply to a request whose first argument names no command.
pub fn unknown_command(arguments: &[Bytes]) -> Value {
    let quoted = |bytes: &Bytes| {
        let shown = &bytes[..bytes.len().min(QUOTED_BYTES_MAX)];
        format!("'{}'", String::from_utf8_lossy(shown))
    };
    let mut words = String::new();
    for argument in &arguments[1..] {
        if words.len() >= QUOTED_BYTES_MAX {
            break;
        }
        words.push_str(&quoted(argument));
        words.push(' ');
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
    let shown = &name[..name.len().min(QUOTED_BYTES_MAX)];
    Value::error(format!(
        "ERR unknown subcommand '{}'. Try {} HELP.",
        String::from_utf8_lossy(shown),
        container.name.to_uppercase()
    ))
}

/// Arguments that a subcommand does not take.
pub fn subcommand_syntax(container: &Command, name: &Bytes) -> Value {
    Value::error(format!(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
        String::from_utf8_lossy(name),
        container.name.to_uppercase()
    ))
}

/// The error reply to a setting that is none of the `known` ones.
pub fn unknown_setting(name: &[u8], known: &[&str]) -> Value {
    let (name, known) = (String::from_utf8_lossy(name), known.join(", "));
    Value::error(format!("ERR unknown setting '{name}', there are {known}"))
}

/// Says which numbers `name` takes, without an error code. `unit` may be empty.
pub(crate) fn out_of_range(name: &str, unit: &str, allowed: &RangeInclusive<u64>) -> String {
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
pub fn not_in_transaction(command: &Command) -> Value {
    let name = command.name.to_uppercase();
    Value::error(format!("ERR {name} like this is not possible inside a transaction"))
}
