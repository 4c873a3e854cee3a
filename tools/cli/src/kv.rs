//! `flin kv`: keys and their values.

use std::io::{self, IsTerminal as _};

use bytes::Bytes;
use clap::{Args, Subcommand};
use flin_proto::keys::set_request::Condition;
use flin_proto::keys::{
    Consistency, DeleteRequest, GetRequest, IncrementRequest, ScanRequest, SetRequest,
};
use serde::Serialize;

use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::input::Source;
use crate::output::{Count, Format, Printable, print, print_item, write};
use crate::units::parse_ms;

/// The most pairs that are asked for at once.
const PAGE_PAIRS: u32 = 1_000;

/// What to do with keys.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Print the value of a key
    ///
    /// A terminal shows what cannot be printed escaped; a file or another program gets the value
    /// byte by byte.
    Get {
        /// Its name
        key: Data,
    },
    /// Set a key
    Set(Set),
    /// Delete keys
    Delete {
        /// Their names
        #[arg(required = true)]
        key: Vec<Data>,
    },
    /// Add to a number, and print the sum; a key that is not there counts from zero
    Increment {
        /// Its name
        key: Data,
        /// How much; less than zero subtracts
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// List keys with their values, in the order of their bytes
    Scan(Scan),
}

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// Its name
    key: Data,
    /// The value
    #[arg(allow_negative_numbers = true, required_unless_present = "file")]
    value: Option<Data>,
    /// Take the value from a file; - is the standard input
    #[arg(long, conflicts_with = "value")]
    pub(crate) file: Option<Source>,
    /// How long it lives, as in 10m; for ever unless said
    #[arg(long = "ttl", value_name = "TIME", value_parser = parse_ms)]
    ttl_ms: Option<u64>,
    /// Only if there is no such key
    #[arg(long, conflicts_with = "if_present")]
    if_absent: bool,
    /// Only if there is such a key
    #[arg(long)]
    if_present: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Scan {
    /// What the keys begin with
    prefix: Option<Data>,
    /// The most keys; all unless said
    #[arg(long)]
    count: Option<u64>,
}

/// Runs a command, and prints its result.
///
/// # Errors
/// [`Failure::Invalid`] for a key that is not there, [`Failure::Refused`] when a condition does not
/// hold, [`Failure::Input`], and those of the connection.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    let mut keys = connection.keys();
    match task {
        Task::Get { key } => {
            let request =
                GetRequest { key: key.0.clone(), consistency: Consistency::Linearizable.into() };
            let answer = connection.answer(keys.get(request).await)?;
            if !answer.found {
                return Err(Failure::Invalid(format!("there is no key `{key}`")));
            }
            let as_it_is = format == Format::Table && !io::stdout().is_terminal();
            if as_it_is {
                return write(&answer.value);
            }
            print(&Value { value: Data(answer.value), ttl_ms: answer.ttl_ms }, format)
        }
        Task::Set(set) => {
            let request = set.request()?;
            if connection.answer(keys.set(request).await)?.applied {
                return Ok(());
            }
            let known = if set.if_absent { "is there already" } else { "is not there" };
            Err(Failure::Refused(format!("key `{}` {known}", set.key)))
        }
        Task::Delete { key } => {
            let request = DeleteRequest { keys: key.into_iter().map(|key| key.0).collect() };
            let count = connection.answer(keys.delete(request).await)?.deleted;
            print(&Count { count, thing: "key", done: "deleted" }, format)
        }
        Task::Increment { key, by } => {
            let request = IncrementRequest { key: key.0, by };
            let value = connection.answer(keys.increment(request).await)?.value;
            print(&Sum { value }, format)
        }
        Task::Scan(scan) => scan.run(connection, format).await,
    }
}

impl Set {
    fn request(&self) -> Result<SetRequest> {
        let value = match (&self.value, &self.file) {
            (Some(value), _) => value.0.clone(),
            (None, Some(file)) => file.read_value()?,
            (None, None) => unreachable!("clap requires one of them"),
        };
        let condition = match (self.if_absent, self.if_present) {
            (true, _) => Condition::IfAbsent,
            (_, true) => Condition::IfPresent,
            _ => Condition::Always,
        };
        let key = self.key.0.clone();
        let ttl_ms = self.ttl_ms;
        Ok(SetRequest { key, value, ttl_ms, condition: condition.into() })
    }
}

impl Scan {
    /// Prints one page after the other.
    async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        let mut keys = connection.keys();
        let prefix = self.prefix.map(|prefix| prefix.0).unwrap_or_default();
        let to = end_of(&prefix);
        let mut from = Some(prefix);
        let mut left = self.count.unwrap_or(u64::MAX);
        while left > 0
            && let Some(first) = from.take()
        {
            let request = ScanRequest {
                from: first,
                to: to.clone(),
                limit: u32::try_from(left).unwrap_or(u32::MAX).min(PAGE_PAIRS),
                consistency: Consistency::Linearizable.into(),
            };
            let page = connection.answer(keys.scan(request).await)?;
            left -= page.pairs.len() as u64;
            for pair in page.pairs {
                print_item(&Pair { key: Data(pair.key), value: Data(pair.value) }, format)?;
            }
            from = page.next;
        }
        Ok(())
    }
}

/// The first key behind all that begin with `prefix`; empty when there is none.
fn end_of(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while end.pop_if(|last| *last == u8::MAX).is_some() {}
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Value {
    value: Data,
    ttl_ms: Option<u64>,
}

impl Printable for Value {
    fn table(&self) -> String {
        let lines = self.value.0.split(|byte| *byte == b'\n');
        lines.map(|line| format!("{}\n", Data(self.value.0.slice_ref(line)))).collect()
    }
}

#[derive(Debug, Serialize)]
struct Sum {
    value: i64,
}

impl Printable for Sum {
    fn table(&self) -> String {
        format!("{}\n", self.value)
    }
}

#[derive(Debug, Serialize)]
struct Pair {
    key: Data,
    value: Data,
}

impl Printable for Pair {
    fn table(&self) -> String {
        format!("{}\t{}\n", self.key, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_ends_behind_the_last_key_with_the_prefix() {
        let rows: [(&[u8], &[u8]); 4] =
            [(b"user:", b"user;"), (b"", b""), (b"a\xff\xff", b"b"), (b"\xff", b"")];
        for (prefix, end) in rows {
            assert_eq!(end_of(prefix), end);
        }
    }

    #[test]
    fn terminal_shows_lines_and_escapes_what_else_it_cannot_print() {
        let value = Value { value: Data(Bytes::from_static(b"a: 1\nb: \x1b")), ttl_ms: None };
        assert_eq!(value.table(), "a: 1\nb: \\u{1b}\n");
    }
}
