//! Reads the files of a recording.

use std::fs;
use std::path::Path;

use bytes::{Buf, Bytes};
use flin_data::command::{Command, Content};
use flin_data::envelope::{Envelope, Section};
use flin_storage::ids::{GroupId, PartitionId, Timestamp};

/// A node's log, and the rows that the node had stored at several points in time.
pub struct Recording {
    /// The feature level at which the recording starts.
    pub level: u32,
    /// The log entries, ordered by Raft group and then by log index.
    pub entries: Vec<(GroupId, Bytes)>,
    rows: String,
}

/// The data that the node had stored when it was stopped.
pub struct Stop<'a> {
    pub title: &'a str,
    /// One line per partition.
    pub partitions: Vec<&'a str>,
}

/// The portion of a log entry that applies to one partition.
pub enum PartitionEntry {
    /// An entry written below feature level 3. At those levels, every entry of a Raft group counts
    /// towards the group's only partition, even if the entry is empty.
    Bare(Content<Command>),
    Section(Section, Timestamp),
}

impl Recording {
    pub fn all() -> [Recording; 3] {
        [1, 2, 3].map(Recording::read)
    }

    pub fn read(level: u32) -> Recording {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded-logs");
        let rows = fs::read_to_string(directory.join(format!("level-{level}.rows")));
        let log = fs::read(directory.join(format!("level-{level}.log.zst"))).expect("it has a log");
        let mut log = Bytes::from(zstd::decode_all(&log[..]).expect("the log is compressed"));

        let mut entries = Vec::new();
        while !log.is_empty() {
            let group = GroupId(log.get_u16());
            let length = log.get_u32() as usize;
            entries.push((group, log.split_to(length)));
        }
        Recording { level, entries, rows: rows.expect("it has rows") }
    }

    pub fn stops(&self) -> Vec<Stop<'_>> {
        let paragraphs = self.rows.split("\n\n");
        let stops = paragraphs.map(|paragraph| {
            let (title, lines) = paragraph.split_once('\n').expect("a stop has a title");
            Stop { title, partitions: lines.lines().collect() }
        });
        stops.collect()
    }

    /// Returns the level 3 entries, decoded as envelopes.
    pub fn envelopes(&self) -> Vec<Envelope> {
        let entries = self.entries.iter().filter(|(_, entry)| Envelope::is_envelope(entry));
        entries.map(|(_, entry)| Envelope::decode(entry.clone()).expect("it is valid")).collect()
    }

    /// Returns the entries of `partition` in order, regardless of which Raft groups logged them.
    pub fn entries_of(&self, partition: PartitionId) -> Vec<PartitionEntry> {
        let first = self.entries.iter().filter(|(group, _)| *group == partition.first_group());
        let bare = first.take_while(|(_, entry)| !Envelope::is_envelope(entry));
        let bare = bare.map(|(_, entry)| PartitionEntry::Bare(content(entry)));

        let mut sections = Vec::new();
        for envelope in self.envelopes() {
            sections.extend(
                envelope.section(partition).map(|section| (section.clone(), envelope.stamp)),
            );
        }
        sections.sort_by_key(|(section, _)| section.index);

        let sections =
            sections.into_iter().map(|(section, stamp)| PartitionEntry::Section(section, stamp));
        bare.chain(sections).collect()
    }
}

/// Decodes an entry that is not an envelope.
pub fn content(entry: &Bytes) -> Content<Command> {
    if entry.is_empty() {
        return Content::Nothing;
    }
    Content::Command(Command::decode(entry.clone()).expect("it is valid"))
}
