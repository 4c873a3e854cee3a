//! Reads the files of a recording.

use std::fs;
use std::path::Path;

use bytes::{Buf, Bytes};
use flin_data::command::{Command, Content};
use flin_data::envelope::{Envelope, Section};
use flin_storage::ids::{GroupId, PartitionId, Timestamp};

/// The log of a node, and its rows at several times.
pub struct Recording {
    /// The feature level at which it begins.
    pub level: u32,
    /// Group by group, and then in the order of their log.
    pub entries: Vec<(GroupId, Bytes)>,
    rows: String,
}

/// What the node had stored when it was stopped.
pub struct Stop<'a> {
    pub title: &'a str,
    /// A line for each partition.
    pub partitions: Vec<&'a str>,
}

/// What an entry has for one partition.
pub enum PartitionEntry {
    /// Below level 3 every entry of a group counts for its only partition, also an empty one.
    Bare(Content<Command>),
    Section(Section, Timestamp),
}

impl Recording {
    pub fn all() -> [Recording; 3] {
        [1, 2, 3].map(Recording::read)
    }

    pub fn read(level: u32) -> Recording {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded-logs");
        let rows = fs::read_to_string(folder.join(format!("level-{level}.rows")));
        let log = fs::read(folder.join(format!("level-{level}.log.zst"))).expect("it has a log");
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

    /// The entries of level 3.
    pub fn envelopes(&self) -> Vec<Envelope> {
        let entries = self.entries.iter().filter(|(_, entry)| Envelope::is_envelope(entry));
        entries.map(|(_, entry)| Envelope::decode(entry.clone()).expect("it is valid")).collect()
    }

    /// The entries of `partition` in their order, whichever groups have logged them.
    pub fn entries_of(&self, partition: PartitionId) -> Vec<PartitionEntry> {
        let first = self.entries.iter().filter(|(group, _)| *group == partition.first_group());
        let bare = first.take_while(|(_, entry)| !Envelope::is_envelope(entry));
        let bare = bare.map(|(_, entry)| PartitionEntry::Bare(content(entry)));

        let mut sections = Vec::new();
        for envelope in self.envelopes() {
            sections.extend(envelope.section(partition).map(|own| (own.clone(), envelope.stamp)));
        }
        sections.sort_by_key(|(section, _)| section.index);

        let sections = sections.into_iter().map(|(own, stamp)| PartitionEntry::Section(own, stamp));
        bare.chain(sections).collect()
    }
}

/// The content of an entry that is not an envelope.
pub fn content(entry: &Bytes) -> Content<Command> {
    if entry.is_empty() {
        return Content::Nothing;
    }
    Content::Command(Command::decode(entry.clone()).expect("it is valid"))
}
