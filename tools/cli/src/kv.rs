//! The `flin kv` commands, which read and write keys.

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

/// The maximum number of key/value pairs requested per page.
const PAGE_PAIRS: u32 = 1_000;

/// The subcommands of `flin kv`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Print the value of a key
    ///
    /// On a terminal, unprintable bytes are escaped. When the output is a file or a pipe, the raw
    /// value is written.
    Get {
        /// The key
        key: Data,
    },
    /// Set a key
    Set(Set),
    /// Delete keys
    Delete {
        /// The keys to delete
        #[arg(required = true)]
        key: Vec<Data>,
    },
    /// Add to a number and print the result. A missing key counts as zero
    Increment {
        /// The key
        key: Data,
        /// The amount to add. Use a negative number to subtract
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
    },
    /// List keys and their values, in byte order
    Scan(Scan),
}

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// The key
    key: Data,
    /// The value
    #[arg(allow_negative_numbers = true, required_unless_present = "file")]
    value: Option<Data>,
    /// Read the value from a file, or from standard input if the file is -
    #[arg(long, conflicts_with = "value")]
    pub(crate) file: Option<Source>,
    /// The time to live, such as 10m. By default, the key does not expire
    #[arg(long = "ttl", value_name = "TIME", value_parser = parse_ms)]
    ttl_ms: Option<u64>,
    /// Set the key only if it does not exist
    #[arg(long, conflicts_with = "if_present")]
    if_absent: bool,
    /// Set the key only if it already exists
    #[arg(long)]
    if_present: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Scan {
    /// List only the keys that start with this prefix
    prefix: Option<Data>,
    /// The maximum number of keys to list. By default, all keys are listed
    #[arg(long)]
    count: Option<u64>,
}

/// Runs a command and prints its result.
///
/// # Errors
/// Returns [`Failure::Invalid`] if the key does not exist, [`Failure::Refused`] if a condition is
/// not met, [`Failure::Input`] if the value cannot be read, or a connection error.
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
            let is_raw = format == Format::Table && !io::stdout().is_terminal();
            if is_raw {
                return write(&answer.value);
            }
            print(&Value { value: Data(answer.value), ttl_ms: answer.ttl_ms }, format)
        }
        Task::Set(set) => {
            let request = set.request()?;
            if connection.answer(keys.set(request).await)?.applied {
                return Ok(());
            }
            let reason = if set.if_absent { "already exists" } else { "does not exist" };
            Err(Failure::Refused(format!("key `{}` {reason}", set.key)))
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
    /// Fetches and prints the keys one page at a time.
    async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        let mut keys = connection.keys();
        let prefix = self.prefix.map(|prefix| prefix.0).unwrap_or_default();
        let to = prefix_end(&prefix);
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

/// Returns the first key after all keys that start with `prefix`, or an empty key if there is no
/// such key.
fn prefix_end(prefix: &[u8]) -> Bytes {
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
    fn scan_ends_after_the_last_key_with_the_prefix() {
        let rows: [(&[u8], &[u8]); 4] =
            [(b"user:", b"user;"), (b"", b""), (b"a\xff\xff", b"b"), (b"\xff", b"")];
        for (prefix, end) in rows {
            assert_eq!(prefix_end(prefix), end);
        }
    }

    #[test]
    fn terminal_output_keeps_newlines_and_escapes_other_unprintable_bytes() {
        let value = Value { value: Data(Bytes::from_static(b"a: 1\nb: \x1b")), ttl_ms: None };
        assert_eq!(value.table(), "a: 1\nb: \\u{1b}\n");
    }
}
