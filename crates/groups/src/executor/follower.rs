//! Computes the rows of committed entries that another executor has made, and compares the result with the leader's.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::apply::{Apply, RUN_BYTES_MAX};
use flin_data::command::{Committed, Content};
use flin_data::envelope::Envelope;
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::Write;
use flin_data::partition_map::PartitionMap;
use flin_storage::engine::{Engine, Result as EngineResult};
use flin_storage::ids::{GroupId, LogIndex, PartitionId};
use flin_storage::log::Entry;

use super::change_feed::ChangeFeeds;
use super::decoding::{AppliedConfigurations, Logged, decode_entry};
use super::effects::Effects;
use super::prefetch::Prefetch;
use crate::clock::Clock;
use crate::error::Fatal;
use crate::read::partitions::Partitions;
use crate::wait::key_notifier::AddedItems;

/// Some entries of a group while they are applied.
pub(super) struct Follower<'a> {
    pub engine: &'a dyn Engine,
    pub readers: &'a Partitions,
    pub feeds: (&'a ChangeFeeds, &'a dyn Clock),
    pub group: GroupId,
    pub state: &'a mut GroupState,
    pub partitions: &'a mut BTreeMap<PartitionId, PartitionState>,
    pub effects: &'a mut Effects,
    pub runs: PartitionMap<Apply<'a>>,
    /// The memory of the runs; the most if one of them is full.
    pub run_bytes: usize,
}

impl<'a> Follower<'a> {
    /// Applies `entries`, none of which is a step of a hand-over.
    pub fn apply(mut self, entries: Vec<Entry>) -> Result<AppliedConfigurations, Fatal> {
        let mut configurations = AppliedConfigurations::after(&self.state.configuration);
        let decode =
            |data| Logged::decode(data).map(Content::Command).map_err(|error| error.to_string());
        for entry in entries {
            self.apply_entry(decode_entry(self.group, entry, &mut configurations, decode)?)?;
            if self.run_bytes > RUN_BYTES_MAX {
                // Each part of a large batch has its own applied index, and no reply was sent yet.
                let earlier = self.effects.changed.len();
                self.finish()?;
                for (_, partition) in &self.effects.changed[earlier..] {
                    self.readers.of(*partition).announce(&self.partitions[partition]);
                }
                self.engine.write(mem::take(&mut self.effects.batch))?;
            }
        }
        self.finish()?;
        Ok(configurations)
    }

    fn apply_entry(
        &mut self,
        Committed { index, term, content }: Committed<Logged>,
    ) -> Result<(), Fatal> {
        (self.state.applied, self.state.applied_term) = (index, term);
        let content = match content {
            Content::Command(Logged::Envelope(envelope)) => return self.apply_sections(&envelope),
            Content::Command(Logged::Bare(command)) => Content::Command(command),
            Content::Nothing => Content::Nothing,
            Content::Configuration(configuration) => {
                self.state.configuration.clone_from(&configuration);
                Content::Configuration(configuration)
            }
        };
        match (self.group.first_partition().filter(|_| !self.state.is_separate), &content) {
            (Some(partition), _) => {
                let writes = if let Content::Command(command) = &content {
                    &command.writes[..]
                } else {
                    &[]
                };
                let written = self.note_writes(partition, writes);
                self.run(partition, index, written, |run| {
                    run.entry(Committed { index, term, content }).map(drop)
                })
            }
            (None, Content::Command(_)) => Err(self.unreadable("it names no partition".into())),
            (None, _) => Ok(()),
        }
    }

    fn apply_sections(&mut self, envelope: &Envelope) -> Result<(), Fatal> {
        let decoded = envelope.sections.iter().map(|section| Ok((section, section.writes()?)));
        let decoded: Result<Vec<_>, Malformed> = decoded.collect();
        let decoded = decoded.map_err(|error| self.unreadable(error.to_string()))?;
        let mut prefetch = Prefetch::default();
        for (section, writes) in &decoded {
            writes.iter().for_each(|write| prefetch.add_write(section.partition, write));
        }
        prefetch.run(self.engine);

        for (section, writes) in decoded {
            let partition = section.partition;
            let written = self.note_writes(partition, &writes);
            let mut is_same = true;
            self.run(partition, section.index, written, |run| {
                run.section(section, envelope.stamp, writes)?;
                is_same = run.digest() == section.digest;
                Ok(())
            })?;
            self.state.is_separate = true;
            self.effects.mismatches.extend((!is_same).then_some((partition, section.index)));
        }
        Ok(())
    }

    /// Notes what blocked clients may find after `writes`, and returns their keys if a change feed may want them.
    fn note_writes(&mut self, partition: PartitionId, writes: &[Write]) -> Option<Vec<Bytes>> {
        let mut note = |key: &Bytes, count| {
            self.effects.added.push(AddedItems { partition, key: key.clone(), count })
        };
        writes.iter().for_each(|write| write.each_filled(&mut note));
        self.feeds.0.is_used().then(|| Write::written_keys(writes))?
    }

    /// Lets `apply` bring `partition` to its next index, which has to be `index`.
    fn run(
        &mut self,
        partition: PartitionId,
        index: LogIndex,
        written: Option<Vec<Bytes>>,
        apply: impl FnOnce(&mut Apply<'a>) -> EngineResult<()>,
    ) -> Result<(), Fatal> {
        let Some(state) = self.partitions.get(&partition) else {
            return Err(self.unreadable(format!(
                "it has a section of partition {partition}, which its group does not own"
            )));
        };
        let begin = || Apply::begin(self.engine, partition, state.clone());
        let run = self.runs.get_or_insert_with(partition, begin);
        let (applied, bytes) = (run.state().applied, run.memory_bytes());
        if applied.next() != index {
            return Err(self.unreadable(format!(
                "it has section {index} of partition {partition}, which is at {applied}"
            )));
        }
        let feed = self.feeds.0.get(partition, self.feeds.1);
        run.event_log().is_enabled = feed.is_some();
        apply(run)?;

        self.run_bytes += if run.is_full() {
            RUN_BYTES_MAX + 1
        } else {
            run.memory_bytes().saturating_sub(bytes)
        };
        let (events, installed) = (mem::take(&mut run.event_log().events), run.take_installed());
        let has_flushed = run.take_flushed();
        if let Some(feed) = feed {
            feed.record(index, written.filter(|_| !has_flushed), &installed, &events);
        }
        self.effects.added.extend(installed.into_iter().map(|key| AddedItems {
            partition,
            key,
            count: usize::MAX,
        }));
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Fatal> {
        for (partition, run) in mem::take(&mut self.runs).into_sorted() {
            self.partitions.insert(partition, run.finish(&mut self.effects.batch)?);
            self.effects.changed.push((self.group, partition));
        }
        self.run_bytes = 0;
        self.state.save(self.group, &mut self.effects.batch);
        Ok(())
    }

    fn unreadable(&self, what: String) -> Fatal {
        Fatal::Entry { group: self.group, index: self.state.applied, what }
    }
}
