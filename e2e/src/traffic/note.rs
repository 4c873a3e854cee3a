//! The lines that a test pod prints for the harness. Each line is a history record or a note about
//! the run.

use std::io::Write as _;

use flin_check::Record;
use serde::{Deserialize, Serialize};

use super::results::{ProbeResult, QueueResult, TopicResult};
use crate::load::report::{DurabilityResult, Outage, Run, Second};

/// A line of pod output that is not part of the history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "note", rename_all = "snake_case")]
pub(crate) enum Note {
    /// The progress of a writer or reader.
    Progress { done: u64 },
    /// A human-readable result from a topology-aware client.
    Routed { text: String },
    /// A process that was sent a signal.
    Signalled { pid: i32, program: String },
    /// The measurements from `traffic watch`.
    ProbeResult(ProbeResult),
    /// The result of `traffic work`, printed once all queues are drained and the history is
    /// verified.
    QueueResult(QueueResult),
    /// The result of `traffic share`, printed once all entries are processed.
    TopicResult(TopicResult),
    /// The result of `traffic transact`.
    Transactions { acknowledged: u64 },
    /// One measured run of the benchmark.
    Run(Run),
    /// The statistics for one second of sustained load.
    Second(Second),
    /// The result of checking that all acknowledged writes were still present at the end.
    DurabilityResult(DurabilityResult),
    /// A signal that every partition is receiving writes, so faults may be injected. It includes
    /// the leader's name if the harness can only learn that name from the store.
    Steady { leader: Option<String> },
    /// The measurements of how long writes were unavailable.
    Outage(Outage),
    /// The reason why the run could not be completed.
    Problem { text: String },
    /// The last line of a complete run.
    Finished {},
}

/// One line of a pod's output.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum OutputLine {
    Record(Record),
    Note(Note),
    /// Any other output, such as a panic message.
    Other(String),
}

impl OutputLine {
    /// Parses a line. Anything that is neither a record nor a note becomes [`OutputLine::Other`].
    pub(crate) fn parse(line: &str) -> Self {
        if line.starts_with("{\"note\"") {
            if let Ok(note) = serde_json::from_str(line) {
                return Self::Note(note);
            }
        } else if let Ok(record) = Record::parse(line) {
            return Self::Record(record);
        }
        Self::Other(line.to_owned())
    }
}

/// Prints a note.
pub(crate) fn print(note: &Note) {
    let line = serde_json::to_string(note).expect("strings and numbers always serialize");
    print_line(&line);
}

/// Prints one line. Write errors are ignored, because stopping when the reader goes away would lose
/// the history.
pub(crate) fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_parsed_by_their_kind() {
        let note = serde_json::to_string(&Note::Progress { done: 3 }).expect("serializes");
        assert_eq!(OutputLine::parse(&note), OutputLine::Note(Note::Progress { done: 3 }));
        let record = "{\"read\":\"k\",\"value\":null,\"from\":1,\"to\":2}";
        assert!(matches!(OutputLine::parse(record), OutputLine::Record(_)));
        assert!(matches!(OutputLine::parse("thread 'main' panicked"), OutputLine::Other(_)));
    }
}
