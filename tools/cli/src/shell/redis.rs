//! Redis commands in the shell. They are sent to the RESP port, and their replies are printed as in
//! `redis-cli`.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use clap::CommandFactory as _;
use flin_commands::Command;
use flin_resp::{Limits, RequestDecoder, Value};
use flin_resp_client::{self as client, Connection};
use flin_tls::Connector;
use serde::{Serialize, Serializer};

use super::ShellLine;
use crate::connection::Target;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, print, write};

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Splits `line` into words if it is a Redis command. Both `flin` and Redis have a `cluster`
/// command, so in that case the second word decides.
///
/// # Errors
/// Returns [`Failure::Invalid`] for an unclosed quote, and for commands that stream replies
/// indefinitely.
pub(super) fn words(line: &str) -> Result<Option<Vec<Bytes>>> {
    let mut plain = line.split_whitespace();
    let first = plain.next().unwrap_or_default();
    let second = plain.next().unwrap_or_default();

    let Some(command) = Command::find(first.as_bytes()) else { return Ok(None) };
    if let Some(own) = ShellLine::command().find_subcommand(first)
        && (own.find_subcommand(second).is_some()
            || command.subcommand(second.as_bytes()).is_none())
    {
        return Ok(None);
    }

    if matches!(command.name, "monitor" | "subscribe" | "psubscribe" | "ssubscribe") {
        let name = command.name.to_uppercase();
        return Err(Failure::Invalid(format!("{name} streams its replies: use redis-cli for it")));
    }

    let mut input = BytesMut::from(line.trim());
    input.extend_from_slice(b"\r\n");
    let words = RequestDecoder::new(Limits::default()).decode(&mut input);
    words.map_err(|error| Failure::Invalid(error.to_string()))
}

/// A client for a node's RESP port. It connects when the first command is run.
pub(super) struct Redis {
    address: String,
    connector: Connector,
    user: Option<Bytes>,
    password: Option<Bytes>,
    connection: Option<Connection>,
    /// The commands that chose the user, the protocol and the database. They are repeated on a new
    /// connection, so that later commands keep their meaning.
    setup: Vec<Vec<Bytes>>,
}

impl Redis {
    pub(super) fn new(address: String, target: &Target) -> Result<Redis> {
        let user = target.user().map(|user| Bytes::from(user.to_owned()));
        let password = target.password()?.map(Bytes::from);
        let connector = target.connector()?;
        Ok(Redis { address, connector, user, password, connection: None, setup: Vec::new() })
    }

    /// Sends a command and prints the reply.
    ///
    /// # Errors
    /// Returns [`Failure::ConnectResp`] or [`Failure::Password`] if connecting fails,
    /// [`Failure::Unclear`] if the connection breaks, or [`Failure::Reply`] if the reply is an
    /// error.
    pub(super) async fn run(&mut self, words: Vec<Bytes>, format: Format) -> Result<()> {
        // Take the connection out of `self`, so that it is dropped if the command is interrupted.
        // Otherwise, the next command would read the interrupted command's reply.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.resume().await?,
        };
        let reply =
            connection.call(&words).await.map_err(|error| self.broken_connection_error(&error))?;
        if !connection.is_closed() {
            self.connection = Some(connection);
        }

        if !reply.is_error() && reply != Value::Simple("QUEUED".into()) {
            match words[0].to_ascii_lowercase().as_slice() {
                b"auth" | b"hello" | b"select" => self.setup.push(words),
                b"reset" => self.setup = vec![words],
                _ => {}
            }
        }

        match reply {
            Value::Error(message) => Err(Failure::Reply(message.into_owned())),
            reply if format == Format::Table && !io::stdout().is_terminal() => {
                write(&[&raw(&reply)[..], b"\n"].concat())
            }
            reply => print(&Reply(reply), format),
        }
    }

    /// Connects and repeats the setup. If the node rejects the setup, it is forgotten.
    async fn resume(&mut self) -> Result<Connection> {
        let mut connection = self.connect().await?;
        let replies = connection.pipeline(&self.setup).await;
        for reply in replies.map_err(|error| self.broken_connection_error(&error))? {
            if let Value::Error(message) = reply {
                self.setup.clear();
                return Err(Failure::Reply(message.into_owned()));
            }
        }
        Ok(connection)
    }

    async fn connect(&self) -> Result<Connection> {
        // Disable the I/O timeout, because a blocking command may wait forever.
        let options = client::Options {
            connect_timeout: CONNECT_TIMEOUT,
            io_timeout: Duration::MAX,
            limits: Limits::default(),
        };
        let connection = Connection::open(&self.connector, &self.address, options).await;
        let address = self.address.clone();
        let mut connection = match connection {
            Ok(connection) => connection,
            Err(error) => return Err(Failure::ConnectResp { address, reason: error.to_string() }),
        };

        let Some(password) = self.password.clone() else { return Ok(connection) };
        match connection.log_in(self.user.clone(), password).await {
            Ok(Value::Error(words)) => Err(Failure::Password { address, words: words.into() }),
            Ok(_) => Ok(connection),
            Err(error) => Err(self.broken_connection_error(&error)),
        }
    }

    fn broken_connection_error(&self, error: &client::Error) -> Failure {
        Failure::Unclear { address: self.address.clone(), words: error.to_string() }
    }
}

/// A reply that can be printed for a terminal or serialized.
struct Reply(Value);

impl Printable for Reply {
    fn table(&self) -> String {
        let mut text = String::new();
        describe(&self.0, "", &mut text);
        text
    }
}

impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Value::Null | Value::NullArray => serializer.serialize_none(),
            Value::Integer(number) => serializer.serialize_i64(*number),
            Value::Boolean(is_true) => serializer.serialize_bool(*is_true),
            Value::Double(number) => serializer.serialize_f64(*number),
            Value::Simple(text) | Value::Error(text) => serializer.serialize_str(text),
            Value::Bulk(bytes) | Value::Verbatim(bytes) => {
                Data(bytes.clone()).serialize(serializer)
            }
            value => serializer.collect_seq(items(value).into_iter().map(Reply)),
        }
    }
}

/// Returns the elements of an array, or of a value that RESP2 represents as an array.
fn items(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(items) | Value::Set(items) | Value::Push(items) => items.clone(),
        Value::Map(pairs) | Value::Pairs(pairs) | Value::Named(pairs) => {
            pairs.iter().cloned().flat_map(|(name, value)| [name, value]).collect()
        }
        _ => Vec::new(),
    }
}

/// Appends a reply to `out`, formatted as `redis-cli` shows it on a terminal. Every line after the
/// first starts with `indent`.
fn describe(value: &Value, indent: &str, out: &mut String) {
    // Writing to a string cannot fail.
    let _ = match value {
        Value::Simple(text) => writeln!(out, "{text}"),
        Value::Error(text) => writeln!(out, "(error) {text}"),
        Value::Integer(number) => writeln!(out, "(integer) {number}"),
        Value::Double(number) => writeln!(out, "(double) {number}"),
        Value::Boolean(is_true) => writeln!(out, "({is_true})"),
        Value::Null | Value::NullArray => writeln!(out, "(nil)"),
        Value::Bulk(bytes) => writeln!(out, "{}", quoted(bytes)),
        Value::Verbatim(bytes) => writeln!(out, "{}", String::from_utf8_lossy(bytes)),
        value => {
            let items = items(value);
            if items.is_empty() {
                out.push_str("(empty array)\n");
            }

            let width = items.len().to_string().len();
            let deeper = format!("{indent}{:1$}", "", width + 2);
            for (item, number) in items.iter().zip(1..) {
                let indent = if number == 1 { "" } else { indent };
                let _ = write!(out, "{indent}{number:width$}) ");
                describe(item, &deeper, out);
            }
            Ok(())
        }
    };
}

/// Formats bytes as a double-quoted string with `redis-cli` escapes, which differ from Rust's
/// escapes for three byte values.
fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for byte in bytes {
        match byte {
            b'\'' => text.push('\''),
            7 => text.push_str("\\a"),
            8 => text.push_str("\\b"),
            _ => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    text.push('"');
    text
}

/// Formats a reply as `redis-cli` does when it writes to a file or a pipe, with raw bytes and one
/// element per line.
fn raw(value: &Value) -> Vec<u8> {
    match value {
        Value::Simple(text) | Value::Error(text) => text.as_bytes().to_vec(),
        Value::Integer(number) => number.to_string().into(),
        Value::Double(number) => number.to_string().into(),
        Value::Boolean(is_true) => is_true.to_string().into(),
        Value::Null | Value::NullArray => Vec::new(),
        Value::Bulk(bytes) | Value::Verbatim(bytes) => bytes.to_vec(),
        value => items(value).iter().map(raw).collect::<Vec<_>>().join(&b'\n'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted(value: Value) -> String {
        Reply(value).table()
    }

    #[test]
    fn replies_are_formatted_as_in_redis_cli() {
        assert_eq!(formatted(Value::OK), "OK\n");
        assert_eq!(formatted(Value::Integer(3)), "(integer) 3\n");
        assert_eq!(formatted(Value::Null), "(nil)\n");
        assert_eq!(formatted(Value::Array(Vec::new())), "(empty array)\n");
        assert_eq!(formatted(Value::text("a \"b\"\n\u{e9}")), "\"a \\\"b\\\"\\n\\xc3\\xa9\"\n");
        let pair = |id| Value::Array(vec![Value::text(id), Value::Array(vec![Value::text("f")])]);
        let nested = Value::Array(vec![pair("1-0"), pair("2-0")]);
        let expected = "1) 1) \"1-0\"\n   2) 1) \"f\"\n2) 1) \"2-0\"\n   2) 1) \"f\"\n";
        assert_eq!(formatted(nested), expected);
        let ten = Value::Array((1..=10).map(Value::Integer).collect());
        assert!(formatted(ten).starts_with(" 1) (integer) 1\n 2) (integer) 2\n"));
    }

    #[test]
    fn machine_readable_output_is_raw_bytes_or_json() {
        let reply = Value::Array(vec![Value::text("a"), Value::Null, Value::Integer(7)]);
        assert_eq!(raw(&reply), b"a\n\n7");
        assert_eq!(serde_json::to_string(&Reply(reply)).unwrap(), r#"["a",null,7]"#);
    }

    #[test]
    fn redis_and_flin_commands_are_distinguished() {
        let words = |line| words(line).unwrap().map(|words| words.len());
        assert_eq!(words("set greeting \"hello world\" EX 60"), Some(5));
        assert_eq!(words("Q.PUSH mails a"), Some(3));
        assert_eq!(words("cluster info"), Some(2));
        assert_eq!(words("CLUSTER SLOTS"), Some(2));
        for line in ["cluster status", "cluster", "kv get a", "queue status q", "help", "nonsense"]
        {
            assert_eq!(words(line), None, "{line}");
        }
        for line in ["set a \"b", "monitor", "SUBSCRIBE news"] {
            assert!(super::words(line).is_err(), "{line}");
        }
    }
}
