//! Sorts what some committed entries have for their partitions: by partition, and then in the order of the log.

use std::vec;

use flin_data::command::{Command, Committed, Content};
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::GroupState;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Timestamp};
use flin_storage::log::Entry;

use super::decoding::{AppliedConfigurations, Logged, decode_entry};
use super::prefetch::Prefetch;
use crate::error::Fatal;

/// At least so many writes are decoded at a time, and their records prefetched.
const READ_AHEAD_WRITES: usize = 64;

pub(super) struct ByPartition {
    group: GroupId,
    entries: vec::IntoIter<PartitionEntry>,
    /// How many of the next entries have their writes.
    decoded: usize,
    prefetch: Prefetch,
}

/// What a log entry has for one partition.
pub(super) struct PartitionEntry {
    pub partition: PartitionId,
    log_index: LogIndex,
    pub payload: Payload,
}

pub(super) enum Payload {
    Section {
        section: Section,
        stamp: Timestamp,
        writes: Vec<Write>,
    },
    /// Below feature level 3 the whole entry belongs to the only partition of its group.
    Bare(Box<Committed<Command>>),
}

impl ByPartition {
    /// Decodes `entries`, and applies what they have for the group itself to `state` and `configurations`.
    pub fn of(
        group: GroupId,
        entries: &[Entry],
        state: &mut GroupState,
        configurations: &mut AppliedConfigurations,
    ) -> Result<Self, Fatal> {
        let decode =
            |data| Logged::decode(data).map(Content::Command).map_err(|error| error.to_string());
        let mut sorted = Vec::new();
        for entry in entries {
            let entry = decode_entry(group, entry.clone(), configurations, decode)?;
            distribute(group, entry, state, &mut sorted)?;
        }
        // This sort is stable, and moves each entry once.
        sorted.sort_by_cached_key(|entry| entry.partition);
        Ok(ByPartition {
            group,
            entries: sorted.into_iter(),
            decoded: 0,
            prefetch: Prefetch::default(),
        })
    }

    /// The next entry, perhaps without its writes.
    pub fn peek(&self) -> Option<&PartitionEntry> {
        self.entries.as_slice().first()
    }

    /// Takes the next entry if it is of `partition`.
    pub fn next_of(
        &mut self,
        partition: PartitionId,
        engine: &dyn Engine,
    ) -> Result<Option<PartitionEntry>, Fatal> {
        if self.peek().is_none_or(|entry| entry.partition != partition) {
            return Ok(None);
        }
        if self.decoded == 0 {
            self.read_ahead(engine)?;
        }
        self.decoded -= 1;
        Ok(self.entries.next())
    }

    fn read_ahead(&mut self, engine: &dyn Engine) -> Result<(), Fatal> {
        let (mut entries, mut count) = (self.entries.as_mut_slice().iter_mut(), 0);
        while count < READ_AHEAD_WRITES
            && let Some(entry) = entries.next()
        {
            if let Payload::Section { section, writes, .. } = &mut entry.payload {
                match section.writes() {
                    Ok(decoded) => *writes = decoded,
                    Err(error) => return Err(entry.unreadable(self.group, error.to_string())),
                }
            }
            entry.writes().iter().for_each(|write| self.prefetch.add_write(entry.partition, write));
            count += entry.writes().len();
            self.decoded += 1;
        }
        self.prefetch.run(engine);
        Ok(())
    }
}

impl PartitionEntry {
    /// The index of the partition after it.
    pub fn index(&self) -> LogIndex {
        match &self.payload {
            Payload::Section { section, .. } => section.index,
            Payload::Bare(_) => self.log_index,
        }
    }

    pub fn writes(&self) -> &[Write] {
        match &self.payload {
            Payload::Section { writes, .. } => writes,
            Payload::Bare(entry) => match &entry.content {
                Content::Command(command) => &command.writes,
                Content::Nothing | Content::Configuration(_) => &[],
            },
        }
    }

    pub fn unreadable(&self, group: GroupId, what: String) -> Fatal {
        Fatal::Entry { group, index: self.log_index, what }
    }
}

/// Applies an entry to the record of its group, and adds what it has for partitions to `out`.
fn distribute(
    group: GroupId,
    Committed { index, term, content }: Committed<Logged>,
    state: &mut GroupState,
    out: &mut Vec<PartitionEntry>,
) -> Result<(), Fatal> {
    (state.applied, state.applied_term) = (index, term);
    let content = match content {
        Content::Command(Logged::Envelope(Envelope { stamp, sections, .. })) => {
            state.is_separate |= !sections.is_empty();
            out.extend(sections.into_iter().map(|section| PartitionEntry {
                partition: section.partition,
                log_index: index,
                payload: Payload::Section { section, stamp, writes: Vec::new() },
            }));
            return Ok(());
        }
        Content::Command(Logged::Bare(command)) => Content::Command(command),
        Content::Nothing => Content::Nothing,
        Content::Configuration(configuration) => {
            state.configuration.clone_from(&configuration);
            Content::Configuration(configuration)
        }
    };
    match (group.first_partition().filter(|_| !state.is_separate), &content) {
        (Some(partition), _) => {
            let payload = Payload::Bare(Box::new(Committed { index, term, content }));
            out.push(PartitionEntry { partition, log_index: index, payload });
            Ok(())
        }
        (None, Content::Command(_)) => {
            Err(Fatal::Entry { group, index, what: "it names no partition".into() })
        }
        (None, _) => Ok(()),
    }
}
