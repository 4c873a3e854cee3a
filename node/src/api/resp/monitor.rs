//! Implements MONITOR, which streams the requests of all nodes to a connection, one line per
//! request.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flin_commands::{Command, Flag};
use flin_data::database::Database;
use flin_proto::peer::BrokerRequest;
use tokio_util::task::AbortOnDropHandle;

use super::RespOptions;
use crate::api::auth::Login;
use crate::api::pubsub::Broker;
use crate::api::pubsub::inbox::Inbox;
use crate::api::pubsub::monitors::RENEWAL_INTERVAL;

/// A request is truncated after this many bytes of arguments. Otherwise a few large values would
/// disconnect every monitor.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// A guard that keeps a connection registered as a monitor until it is dropped.
pub(super) struct Monitor {
    id: u64,
    broker: Arc<Broker>,
    pub(super) inbox: Arc<Inbox>,
    _renewal: AbortOnDropHandle<()>,
}

impl Monitor {
    /// Registers a monitor. It starts receiving requests once the nodes have executed
    /// [`lease_renewal_request`].
    pub(super) fn new(id: u64, options: &RespOptions) -> Self {
        let broker = options.broker.clone();
        let inbox = Arc::new(Inbox::new(&options.memory));
        broker.monitors.insert(id, inbox.clone());
        let renewing = broker.clone();
        let task = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                renewing.send(&lease_renewal_request());
            }
        });
        Monitor { id, broker, inbox, _renewal: AbortOnDropHandle::new(task) }
    }

    /// Returns whether the user may run MONITOR. Unlike in Redis, this also requires permission to
    /// read every key, because MONITOR reveals values.
    pub(super) fn is_allowed(login: &Login) -> bool {
        login.allows(&["monitor".into()]) && login.user().reads_all_under(b"")
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.broker.monitors.remove(self.id);
    }
}

/// Returns the request that asks a node to report its requests for one lease period.
pub(super) fn lease_renewal_request() -> BrokerRequest {
    BrokerRequest { renews_monitor: true, ..BrokerRequest::default() }
}

/// Returns the monitor line for a request from `source`. Returns `None` if there are no monitors
/// and, as in Redis, for administrative commands, whose arguments may contain secrets.
pub(crate) fn report(
    broker: &Broker,
    (database, source): (Database, impl Display),
    command: &Command,
    arguments: &[Bytes],
) -> Option<Bytes> {
    if !broker.monitors.is_active() {
        return None;
    }
    if command.innermost(arguments)?.has(Flag::Admin) {
        return None;
    }
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Some(line(now, (database, source), command, arguments).into())
}

fn line(
    now: Duration,
    (database, source): (Database, impl Display),
    command: &Command,
    arguments: &[Bytes],
) -> Vec<u8> {
    let seconds = now.as_secs();
    let micros = now.subsec_micros();
    let database = database.number();
    let mut line = format!("{seconds}.{micros:06} [{database} {source}]").into_bytes();

    // In HELLO, the command name and protocol version come before the credentials.
    let public = match command.name {
        "auth" => 1,
        "hello" => 2,
        _ => arguments.len(),
    };

    let mut room = REQUEST_BYTES_MAX;
    for (position, argument) in arguments.iter().enumerate() {
        let argument = if position < public { &argument[..] } else { b"(redacted)" };
        push_quoted(&mut line, &argument[..argument.len().min(room)]);
        let Some(left) = room.checked_sub(argument.len() + 1) else {
            push_quoted(&mut line, b"... (truncated)");
            break;
        };
        room = left;
    }

    line.extend(b"\r\n");
    line
}

/// Appends a space and `bytes` as a quoted string. The escapes match Redis because clients parse
/// them.
fn push_quoted(line: &mut Vec<u8>, bytes: &[u8]) {
    line.extend(b" \"");
    for byte in bytes {
        let _ = match byte {
            0x07 => line.write_all(b"\\a"),
            0x08 => line.write_all(b"\\b"),
            b'\'' => line.write_all(b"'"),
            _ => write!(line, "{}", byte.escape_ascii()),
        };
    }
    line.push(b'"');
}

#[cfg(test)]
mod tests {
    use flin_commands::Command;

    use super::*;

    fn format_line(words: &[&str]) -> String {
        let request: Vec<Bytes> = words.iter().map(|word| word.to_string().into()).collect();
        let command = Command::find(&request[0]).unwrap();
        let line =
            line(Duration::from_micros(1_000_042), (Database::DEFAULT, "lua"), command, &request);
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn credentials_are_redacted() {
        assert_eq!(
            format_line(&["AUTH", "hunter2"]),
            "1.000042 [0 lua] \"AUTH\" \"(redacted)\"\r\n"
        );
        assert!(
            !format_line(&["hello", "3", "SETNAME", "a", "AUTH", "me", "hunter2"])
                .contains("hunter2")
        );
    }

    #[test]
    fn large_values_and_long_argument_lists_are_truncated() {
        let value = "x".repeat(1 << 20);
        for request in [vec!["SET", "k", &value], [vec!["DEL"], vec![""; 1 << 20]].concat()] {
            let line = format_line(&request);
            assert!(line.len() < 4 * REQUEST_BYTES_MAX && line.ends_with("(truncated)\"\r\n"));
        }
    }
}
