//! Computes the rows of committed entries that another executor created, and compares the result
//! with the leader's.
//!
//! Many entries are applied in one run, so a key that they all change is written only once. A run
//! always ends on an entry boundary, because the engine must never receive part of an entry.

use std::collections::BTreeMap;

use flin_data::apply::Apply;
use flin_data::command::{Committed, Content};
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::Write;
use flin_storage::blocking::Blocking;
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, PartitionId, Timestamp};
use flin_storage::log::Entry;
use flin_storage::membership::Configuration;

use super::change_feed::ChangeFeeds;
use super::decoding::{EntryDecoder, Logged};
use super::effects::{Effects, FeedRecord, write_rows};
use crate::clock::Clock;
use crate::error::{Fatal, Result};
use crate::prefetch::Prefetch;
use crate::read::partitions::Partitions;

/// The number of log bytes after which a run ends. The entry that reaches the limit is still
/// included.
const RUN_LOG_BYTES: usize = 2 << 20;
/// The approximate size in the log of a short write to one key.
const WRITE_BYTES: usize = 128;

/// The context for applying a group's entries.
pub(super) struct Follower<'a> {
    pub engine: &'a dyn Engine,
    pub blocking: Blocking,
    pub readers: &'a Partitions,
    pub feeds: (&'a ChangeFeeds, &'a dyn Clock),
    pub group: GroupId,
    pub state: &'a mut GroupState,
    pub partitions: &'a mut BTreeMap<PartitionId, PartitionState>,
    pub effects: &'a mut Effects,
}

impl Follower<'_> {
    /// Applies `entries`, which must not include a handover step, and returns the resulting
    /// configurations. The rows of the last run are left in the effects, unless that run is full.
    pub fn apply(mut self, entries: Vec<Entry>) -> Result<Vec<(LogIndex, Configuration)>> {
        let mut decoder = EntryDecoder::new(self.group, &self.state.configuration);
        let log_bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
        let mut entries = entries.into_iter().peekable();

        while entries.peek().is_some() {
            let mut run = Apply::new(self.engine);
            let mut bytes = 0;
            run.reserve(log_bytes.min(RUN_LOG_BYTES) / WRITE_BYTES);
            while let Some(entry) = entries.next_if(|_| bytes < RUN_LOG_BYTES && !run.is_full()) {
                bytes += entry.data.len();
                self.apply_entry(&mut run, decoder.decode(entry, Logged::decode)?)?;
            }
            self.finish(run, entries.peek().is_none())?;
        }
        Ok(decoder.configurations)
    }

    fn finish(&mut self, run: Apply<'_>, is_last: bool) -> Result<()> {
        // Write the rows now if another run follows, because it reads them from the engine. This is
        // safe because the rows include their own applied index and no reply has been sent yet.
        let writes_now = !is_last || run.is_full();

        let mut batch = WriteBatch::default();
        run.finish(&mut batch, |partition, state| {
            if writes_now {
                self.readers.of(partition).announce(&state);
            }
            // Only a leader's sweep finds out again when the next key expires.
            self.readers.of(partition).key_counts().first_expiry = Timestamp(0);
            self.effects.changed.push((self.group, partition));
            self.partitions.insert(partition, state);
        })?;
        self.state.save(self.group, &mut batch);

        match writes_now {
            true => write_rows(self.engine, batch, self.blocking)?,
            false => self.effects.add_rows(batch),
        }
        Ok(())
    }

    fn apply_entry(&mut self, run: &mut Apply<'_>, entry: Committed<Logged>) -> Result<()> {
        let Committed { index, term, content } = entry;
        self.state.applied = index;
        self.state.applied_term = term;
        let content = match content {
            Content::Command(Logged::Envelope(envelope)) => {
                return self.apply_sections(run, &envelope);
            }
            Content::Command(Logged::Bare(command)) => Content::Command(command),
            Content::Nothing => Content::Nothing,
            Content::Configuration(configuration) => {
                self.state.configuration.clone_from(&configuration);
                Content::Configuration(configuration)
            }
        };

        // Below feature level 3, the whole entry belongs to the group's only partition.
        let partition = self.group.first_partition().filter(|_| !self.state.is_separate);
        let (partition, writes) = match (partition, &content) {
            (Some(partition), Content::Command(command)) => (partition, &command.writes[..]),
            (Some(partition), _) => (partition, &[][..]),
            (None, Content::Command(_)) => {
                return Err(self.unreadable_entry_error("it names no partition"));
            }
            (None, _) => return Ok(()),
        };

        let record = self.prepare(run, partition, index, writes)?;
        run.entry(partition, FeatureLevel::FIRST, Committed { index, term, content })?;
        let command = run.take_effects(partition);
        self.effects.add_command(partition, index, command, record);
        Ok(())
    }

    fn apply_sections(&mut self, run: &mut Apply<'_>, envelope: &Envelope) -> Result<()> {
        self.state.is_separate |= !envelope.sections.is_empty();
        let mut sections = envelope.sections.iter();
        let mut decoded = Vec::new();

        while sections.len() > 0 {
            // Decode a few sections ahead, so that their records can be prefetched together.
            let mut prefetch = Prefetch::new();
            while !prefetch.is_large_enough()
                && let Some(section) = sections.next()
            {
                let writes =
                    section.writes().map_err(|error| self.unreadable_entry_error(error))?;
                prefetch.add_writes(section.partition, &writes);
                decoded.push((section, writes));
            }
            prefetch.run(self.engine);

            for (section, writes) in decoded.drain(..) {
                let Section { partition, index, digest, .. } = *section;
                let record = self.prepare(run, partition, index, &writes)?;
                run.section(section, envelope.level, envelope.stamp, writes)?;
                if run.digest(partition) != digest {
                    self.effects.mismatches.push((partition, index));
                }
                let command = run.take_effects(partition);
                self.effects.add_command(partition, index, command, record);
            }
        }
        Ok(())
    }

    /// Prepares `run` for the `writes` at `index` in `partition`. `index` must be the partition's
    /// next index.
    fn prepare(
        &self,
        run: &mut Apply<'_>,
        partition: PartitionId,
        index: LogIndex,
        writes: &[Write],
    ) -> Result<Option<FeedRecord>> {
        let Some(state) = run.state(partition).or_else(|| self.partitions.get(&partition)) else {
            return Err(self.unreadable_entry_error(format!(
                "it has a section of partition {partition}, which its group does not own"
            )));
        };

        let applied = state.applied;
        if applied.next() != index {
            return Err(self.unreadable_entry_error(format!(
                "it has section {index} of partition {partition}, but that partition is at \
                 {applied}"
            )));
        }

        if run.state(partition).is_none() {
            run.add(partition, state.clone());
        }

        let feed = self.feeds.0.get(partition, self.feeds.1);
        run.event_log.is_enabled = feed.is_some();
        run.event_log.events.clear();
        Ok(feed.map(|feed| FeedRecord { feed, written: Write::written_keys(writes) }))
    }

    /// Returns the fatal error for the entry that is being applied.
    fn unreadable_entry_error(&self, what: impl ToString) -> Fatal {
        Fatal::Entry { group: self.group, index: self.state.applied, what: what.to_string() }
    }
}
