//! Checks that the recordings cover every kind of write at each feature level, apart from the
//! exceptions listed here.
//!
//! A new variant causes a compile error until it is listed in [`Coverage`]. After that, the tests
//! fail until the variant is either recorded or listed as an exception. The variants of a nested
//! enum are only checked if their parent variant occurs.

use std::collections::BTreeSet;

use flin_data::command::Content;
use flin_data::envelope::Envelope;
use flin_data::handover::HandoverStep;
use flin_data::operation::{
    ConsumerGroupWrite, DatabaseWrite, ListWrite, MembersWrite, QueueWrite, SortedSetWrite,
    StreamWrite, StringWrite, TopicGroupWrite, TopicWrite, Write,
};
use flin_data::restore::RestoreWrite;
use flin_data::transaction::TransactionWrite;

use super::recording::{Recording, content};

#[test]
fn recording_of_level_1_has_every_write_of_that_level() {
    Coverage::from_bare_entries(&Recording::read(1)).assert_unseen_variants(&[
        // Added in level 2.
        "Write::Database",
        "Write::Restore",
        "Write::SortedSet",
        "Write::String",
        "Write::Transaction",
        "MembersWrite::Expire",
        "MembersWrite::IncrementFloat",
        "MembersWrite::Persist",
        "QueueWrite::RedriveOne",
        "QueueWrite::RemoveDead",
        "StreamWrite::SetLastId",
        // Added in level 3.
        "Write::Rename",
        "ConsumerGroupWrite::ClaimAndDeliver",
        "ConsumerGroupWrite::SetEntriesRead",
        // Added in level 4.
        "Write::IndexTimers",
        "QueueWrite::Remove",
        // Added in level 5.
        "Write::Json",
        "QueueWrite::Add",
        "QueueWrite::Cancel",
        "QueueWrite::Postpone",
        "QueueWrite::Reject",
        "TopicGroupWrite::Drain",
        // Added in level 6.
        "Write::PutRecord",
        "Write::Receipt",
        "QueueWrite::CancelOne",
        "TopicWrite::Delete",
    ]);
}

#[test]
fn recording_of_level_2_has_every_write_of_that_level() {
    Coverage::from_bare_entries(&Recording::read(2)).assert_unseen_variants(&[
        // Nodes send `DatabaseWrite::Flush` instead.
        "Write::Flush",
        // Added in level 3.
        "Write::Rename",
        "ConsumerGroupWrite::ClaimAndDeliver",
        "ConsumerGroupWrite::SetEntriesRead",
        "DatabaseWrite::CountBytes",
        "DatabaseWrite::Evict",
        "RestoreWrite::InquireFormat3",
        "TransactionWrite::PrepareFlush",
        "TransactionWrite::Stage",
        // Added in level 4.
        "Write::IndexTimers",
        "DatabaseWrite::ResetTime",
        "QueueWrite::Remove",
        "RestoreWrite::InquireFormat4",
        "RestoreWrite::Standby",
        // Added in level 5.
        "Write::Json",
        "QueueWrite::Add",
        "QueueWrite::Cancel",
        "QueueWrite::Postpone",
        "QueueWrite::Reject",
        "RestoreWrite::InquireFormat5",
        "TopicGroupWrite::Drain",
        // Added in level 6.
        "Write::PutRecord",
        "Write::Receipt",
        "QueueWrite::CancelOne",
        "RestoreWrite::InquireFormat6",
        "TopicWrite::Delete",
    ]);
}

#[test]
fn recordings_have_every_write_of_level_3() {
    let mut coverage = Coverage::default();
    for envelope in Recording::all().iter().flat_map(Recording::envelopes) {
        coverage.add_envelope(&envelope);
    }
    coverage.assert_unseen_variants(&[
        // A flush is a transaction at this level.
        "Write::Flush",
        "DatabaseWrite::Flush",
        "DatabaseWrite::Remove",
        // This step only occurs when a node fails in the middle of a handover, and it changes no
        // rows.
        "HandoverStep::CallOff",
        // Added in level 4.
        "Write::IndexTimers",
        "DatabaseWrite::ResetTime",
        "QueueWrite::Remove",
        "RestoreWrite::InquireFormat4",
        "RestoreWrite::Standby",
        // Added in level 5.
        "Write::Json",
        "QueueWrite::Add",
        "QueueWrite::Cancel",
        "QueueWrite::Postpone",
        "QueueWrite::Reject",
        "RestoreWrite::InquireFormat5",
        "TopicGroupWrite::Drain",
        // Added in level 6.
        "Write::PutRecord",
        "Write::Receipt",
        "QueueWrite::CancelOne",
        "RestoreWrite::InquireFormat6",
        "TopicWrite::Delete",
    ]);
}

/// Records all variants of an enum as known, and the variant of `$value` as seen.
macro_rules! note {
    ($coverage:ident, $value:ident, $name:ident: $($variant:ident)+) => {{
        let seen = match $value {
            $($name::$variant { .. } => stringify!($variant),)+
        };
        $coverage.note(stringify!($name), &[$(stringify!($variant)),+], seen);
    }};
}

/// The known and the seen variants, identified by paths such as `ListWrite::Push`.
#[derive(Default)]
struct Coverage {
    known: BTreeSet<String>,
    seen: BTreeSet<String>,
}

impl Coverage {
    fn from_bare_entries(recording: &Recording) -> Coverage {
        let mut coverage = Coverage::default();
        for (_, entry) in &recording.entries {
            if !Envelope::is_envelope(entry)
                && let Content::Command(command) = content(entry)
            {
                coverage.add_all(&command.writes);
            }
        }
        coverage
    }

    fn assert_unseen_variants(&self, expected: &[&str]) {
        let lacking: BTreeSet<&str> =
            self.known.difference(&self.seen).map(String::as_str).collect();
        assert_eq!(lacking, expected.iter().copied().collect::<BTreeSet<&str>>());
    }

    fn add_envelope(&mut self, envelope: &Envelope) {
        for section in &envelope.sections {
            self.add_all(&section.writes().expect("the writes can be decoded"));
        }
        if let Some(step) = &envelope.step {
            note! { self, step, HandoverStep: Freeze TakeOver CallOff Resolve }
        }
    }

    fn add_all(&mut self, writes: &[Write]) {
        for write in writes {
            note! { self, write, Write:
                Set SetMany GetDel GetEx Delete Increment Append SetRange Expire Persist Rename
                PutRecord Receipt
                CompareAndSet Atomic IfUnchanged Ask String Members List SortedSet Json Queue
                Stream Topic Transaction Restore Database Flush ExpireDue IndexTimers
            }
            self.add_nested(write);
        }
    }

    fn add_nested(&mut self, write: &Write) {
        match write {
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => self.add_all(writes),
            Write::String { write, .. } => note! { self, write, StringWrite:
                SetIfEqual IncrementFloat BitFields AddToHyperLogLog
            },
            Write::Members { write, .. } => note! { self, write, MembersWrite:
                Put Remove Increment IncrementFloat Expire Persist Pop
            },
            Write::List { write, .. } => note! { self, write, ListWrite:
                Push Pop Move Remove Set Insert Trim
            },
            Write::SortedSet { write, .. } => note! { self, write, SortedSetWrite:
                Add Increment Remove RemoveRange Pop
            },
            Write::Queue { write, .. } => note! { self, write, QueueWrite:
                Push Lease Acknowledge Return Extend Redrive RedriveOne RemoveDead Remove Purge
                Delete Configure Add Cancel CancelOne Postpone Reject
            },
            Write::Stream { write, .. } => self.add_stream_write(write),
            Write::Topic { write, .. } => self.add_topic_write(write),
            Write::Transaction { write, .. } => note! { self, write, TransactionWrite:
                Lock Unlock Stage Prepare PrepareFlush Inquire Finish Forget
            },
            Write::Restore { write, .. } => note! { self, write, RestoreWrite:
                Inquire InquireFormat3 InquireFormat4 InquireFormat5 InquireFormat6 Begin Rows
                Finish Standby
            },
            Write::Database(write) => note! { self, write, DatabaseWrite:
                Flush Remove CountBytes Evict ResetTime
            },
            _ => {}
        }
    }

    fn add_stream_write(&mut self, write: &StreamWrite) {
        note! { self, write, StreamWrite: Add Append AppendBatch Limit Trim Delete SetLastId Group }
        if let StreamWrite::Group { write, .. } = write {
            note! { self, write, ConsumerGroupWrite:
                Create Set SetEntriesRead Delete CreateConsumer DeleteConsumer Deliver
                ClaimAndDeliver Redeliver Acknowledge Claim ClaimAll
            }
        }
    }

    fn add_topic_write(&mut self, write: &TopicWrite) {
        note! { self, write, TopicWrite: Create Group Delete }
        if let TopicWrite::Group { write, .. } = write {
            note! { self, write, TopicGroupWrite: Join Leave Commit Seek Delete Drain }
        }
    }

    fn note(&mut self, name: &str, variants: &[&str], seen: &str) {
        if self.seen.insert(format!("{name}::{seen}")) {
            self.known.extend(variants.iter().map(|variant| format!("{name}::{variant}")));
        }
    }
}
