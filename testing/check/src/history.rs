//! Recorded histories of reads and writes, stored as JSON lines with one operation per line, in any
//! order.
//!
//! ```text
//! {"write":"k17","value":"17.0","from":120,"to":310,"outcome":"acknowledged"}
//! {"write":"k17","value":null,"from":400,"to":5400,"outcome":"maybe"}
//! {"read":"k17","value":"17.0","from":9000,"to":9100}
//! ```
//! `from` is when the client invoked the operation, and `to` is when the operation completed or
//! timed out. Both come from the same clock, in any unit. `value` is the value that was written or
//! read, and `null` stands for a delete or an absent key. Recorders may round times down. That only
//! makes operations overlap more, which can hide an anomaly but never create one.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The maximum length of a line that [`History::parse`] accepts, in bytes.
pub const LINE_BYTES_MAX: usize = 64 * 1024;

/// One operation of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Record {
    /// A write, regardless of its outcome.
    Write(Write),
    /// A completed read. Reads without a response carry no information and are not recorded.
    Read(Read),
}

/// A write to one key. Every write to a key uses a unique value, so that a read identifies the
/// write that it saw.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The key.
    #[serde(rename = "write")]
    pub key: String,
    /// The value written; `None` deletes the key.
    #[serde(deserialize_with = "present")]
    pub value: Option<String>,
    /// When the write was invoked.
    pub from: u64,
    /// When the write completed or the client timed out.
    pub to: u64,
    /// What the client knows about the outcome.
    pub outcome: Outcome,
}

/// The outcome of a write from the client's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The cluster acknowledged the write (`ok` in Jepsen).
    Acknowledged,
    /// The client got no response, or a response saying that the outcome is unknown (`info` in
    /// Jepsen). The write may take effect at any later time, or never.
    #[serde(rename = "maybe")]
    Unknown,
    /// The cluster guaranteed that the write had no effect (`fail` in Jepsen).
    Failed,
}

/// A completed read of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Read {
    /// The key.
    #[serde(rename = "read")]
    pub key: String,
    /// The value read; `None` when the key was absent.
    #[serde(deserialize_with = "present")]
    pub value: Option<String>,
    /// When the read was invoked.
    pub from: u64,
    /// When the read completed.
    pub to: u64,
}

/// All operations that were recorded in one run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The operations, in any order.
    pub records: Vec<Record>,
}

/// Why a history cannot be checked.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum HistoryError {
    /// A line that is not a valid record.
    #[error("line {line} is not a valid record: {reason}")]
    InvalidLine {
        /// The line number, starting at 1.
        line: usize,
        /// The JSON parser's error message.
        reason: String,
    },
    /// A line longer than [`LINE_BYTES_MAX`].
    #[error("line {line} has {bytes} bytes, more than {LINE_BYTES_MAX}")]
    LineTooLong {
        /// The line number, starting at 1.
        line: usize,
        /// The length of the line.
        bytes: usize,
    },
    /// An operation that completes before it is invoked.
    #[error("an operation on {key:?} completes at {to}, before its invocation at {from}")]
    Backwards {
        /// The key.
        key: String,
        /// When the operation was invoked.
        from: u64,
        /// When the operation completed.
        to: u64,
    },
    /// Two writes of the same value to the same key, which a read could not tell apart.
    #[error("two writes of the same value {value:?} to {key:?}")]
    Ambiguous {
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
}

impl History {
    /// Parses JSON lines, skipping empty lines.
    ///
    /// # Errors
    /// [`HistoryError::InvalidLine`] or [`HistoryError::LineTooLong`] for the first invalid line.
    pub fn parse(text: &str) -> Result<Self, HistoryError> {
        let mut history = Self::default();
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            history.records.push(Record::parse(line).map_err(|e| e.at_line(at + 1))?);
        }
        Ok(history)
    }

    /// Adds a record.
    pub fn push(&mut self, record: impl Into<Record>) {
        self.records.push(record.into());
    }

    /// Serializes the history as JSON lines. This is the inverse of [`History::parse`].
    pub fn to_lines(&self) -> String {
        self.records.iter().map(|record| record.to_line() + "\n").collect()
    }
}

impl Extend<Record> for History {
    fn extend<T: IntoIterator<Item = Record>>(&mut self, records: T) {
        self.records.extend(records);
    }
}

impl Record {
    /// Parses one line.
    ///
    /// # Errors
    /// [`HistoryError::InvalidLine`] or [`HistoryError::LineTooLong`], with line number 1.
    pub fn parse(line: &str) -> Result<Self, HistoryError> {
        if line.len() > LINE_BYTES_MAX {
            return Err(HistoryError::LineTooLong { line: 1, bytes: line.len() });
        }
        serde_json::from_str(line)
            .map_err(|source| HistoryError::InvalidLine { line: 1, reason: source.to_string() })
    }

    /// Serializes the record as one line, without a trailing newline.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("strings and numbers always serialize")
    }
}

impl HistoryError {
    fn at_line(self, number: usize) -> Self {
        match self {
            Self::InvalidLine { reason, .. } => Self::InvalidLine { line: number, reason },
            Self::LineTooLong { bytes, .. } => Self::LineTooLong { line: number, bytes },
            other => other,
        }
    }
}

impl From<Write> for Record {
    fn from(write: Write) -> Self {
        Self::Write(write)
    }
}

impl From<Read> for Record {
    fn from(read: Read) -> Self {
        Self::Read(read)
    }
}

/// Deserializes a field that may be `null` but must be present, because a missing value indicates a
/// bug in the recorder.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_lines_are_parsed() {
        let text = concat!(
            "{\"write\":\"k17\",\"value\":\"17.0\",\"from\":120,\"to\":310,\
             \"outcome\":\"acknowledged\"}\n",
            "\n",
            "{\"write\":\"k17\",\"value\":null,\"from\":400,\"to\":5400,\"outcome\":\"maybe\"}\n",
            "{\"read\":\"k17\",\"value\":\"17.0\",\"from\":9000,\"to\":9100}\n",
        );
        let history = History::parse(text).expect("the lines of the module documentation");
        assert_eq!(history.records.len(), 3);
        assert_eq!(history.to_lines(), text.replace("\n\n", "\n"));
    }

    #[test]
    fn invalid_line_is_rejected_with_its_number() {
        let text = "{\"read\":\"a\",\"value\":null,\"from\":1,\"to\":2}\nhello\n";
        assert!(matches!(History::parse(text), Err(HistoryError::InvalidLine { line: 2, .. })));
    }

    #[test]
    fn record_without_a_value_is_rejected() {
        assert!(Record::parse("{\"read\":\"a\",\"from\":1,\"to\":2}").is_err());
    }

    #[test]
    fn line_that_is_too_long_is_rejected() {
        let line = "x".repeat(LINE_BYTES_MAX + 1);
        let found = Record::parse(&line);
        assert_eq!(found, Err(HistoryError::LineTooLong { line: 1, bytes: LINE_BYTES_MAX + 1 }));
    }
}
