//! Computes the rows of committed entries that another executor has made, and compares the result with the leader's.
//!
//! Partitions do not depend on each other, so a chunk of entries is applied [partition by partition](super::by_partition). One small
//! write buffer is then in use at a time, and stays in the processor's cache.
//!
//! The engine gets only whole entries. So if a chunk turns out to need a write to the engine in its middle, for lack of memory or
//! after the rows of a restore, its result is dropped, and half as many entries are tried.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::apply::{Apply, RUN_BYTES_MAX};
use flin_data::event::KeyEvent;
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::Write;
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, PartitionId};
use flin_storage::log::Entry;
use flin_storage::membership::Configuration;

use super::by_partition::{ByPartition, PartitionEntry, Payload};
use super::change_feed::{ChangeFeed, ChangeFeeds};
use super::decoding::AppliedConfigurations;
use super::effects::Effects;
use crate::clock::Clock;
use crate::error::Fatal;
use crate::read::partitions::Partitions;
use crate::wait::queue::AddedItems;

/// A chunk ends with the entry that brings it to this size. The rows of so many short writes usually fit into [`RUN_BYTES_MAX`].
const CHUNK_BYTES: usize = 2 << 20;

/// A group while its entries are applied.
pub(super) struct Follower<'a> {
    pub engine: &'a dyn Engine,
    pub readers: &'a Partitions,
    pub feeds: (&'a ChangeFeeds, &'a dyn Clock),
    pub group: GroupId,
    pub state: &'a mut GroupState,
    pub partitions: &'a mut BTreeMap<PartitionId, PartitionState>,
}

/// The result of a chunk of entries. Nothing of it has taken effect.
#[derive(Default)]
struct AppliedChunk {
    state: GroupState,
    partitions: Vec<(PartitionId, PartitionState)>,
    configurations: Vec<(LogIndex, Configuration)>,
    feed_records: Vec<FeedRecord>,
    mismatches: Vec<(PartitionId, LogIndex)>,
    added: Vec<AddedItems>,
    batch: WriteBatch,
    memory_bytes: usize,
}

/// See [`ChangeFeed::record`].
struct FeedRecord {
    feed: Arc<ChangeFeed>,
    index: LogIndex,
    written: Option<Vec<Bytes>>,
    installed: Vec<Bytes>,
    events: Vec<KeyEvent>,
}

impl Follower<'_> {
    /// Applies `entries`, none of which is a step of a hand-over, and returns the configurations that they lead to. The rows of the
    /// last chunk are left in `effects`, unless they are large.
    pub fn apply(
        self,
        mut entries: &[Entry],
        effects: &mut Effects,
    ) -> Result<Vec<(LogIndex, Configuration)>, Fatal> {
        let (mut configurations, mut count_max) = (Vec::new(), entries.len());
        while !entries.is_empty() {
            let count = chunk_len(entries, count_max);
            let Some(mut chunk) = self.apply_chunk(&entries[..count])? else {
                assert!(count > 1, "an entry has at most one section for each partition");
                count_max = count / 2;
                continue;
            };
            entries = &entries[count..];
            count_max = count_max.saturating_mul(2);

            for FeedRecord { feed, index, written, installed, events } in chunk.feed_records {
                feed.record(index, written, &installed, &events);
            }
            // The next chunk reads these rows from the engine. They have their own applied index, and no reply was sent yet.
            if !entries.is_empty() || chunk.memory_bytes > RUN_BYTES_MAX {
                for (partition, state) in &chunk.partitions {
                    self.readers.of(*partition).announce(state);
                }
                self.engine.write(mem::take(&mut chunk.batch))?;
            }
            match effects.batch.edits.is_empty() {
                true => effects.batch = chunk.batch,
                false => effects.batch.edits.extend(chunk.batch.edits),
            }
            effects.changed.extend(chunk.partitions.iter().map(|(it, _)| (self.group, *it)));
            effects.mismatches.extend(chunk.mismatches);
            effects.added.extend(chunk.added);
            *self.state = chunk.state;
            self.partitions.extend(chunk.partitions);
            configurations.append(&mut chunk.configurations);
        }
        Ok(configurations)
    }

    /// Returns `None` if `entries` cannot be one chunk. A single entry always can.
    fn apply_chunk(&self, entries: &[Entry]) -> Result<Option<AppliedChunk>, Fatal> {
        let bytes_max = if entries.len() == 1 { usize::MAX } else { RUN_BYTES_MAX };
        let mut state = self.state.clone();
        let mut configurations = AppliedConfigurations::after(&state.configuration);
        let mut entries = ByPartition::of(self.group, entries, &mut state, &mut configurations)?;
        let configurations = configurations.applied;
        let mut chunk = AppliedChunk { state, configurations, ..AppliedChunk::default() };

        while let Some(first) = entries.peek() {
            let (partition, mut run) = (first.partition, self.begin_run(first)?);
            while let Some(entry) = entries.next_of(partition, self.engine)? {
                if run.is_full() {
                    return Ok(None);
                }
                self.apply_entry(&mut run, entry, &mut chunk)?;
                if chunk.memory_bytes + run.memory_bytes() > bytes_max {
                    return Ok(None);
                }
            }
            chunk.memory_bytes += run.memory_bytes();
            chunk.partitions.push((partition, run.finish(&mut chunk.batch)?));
        }
        chunk.state.save(self.group, &mut chunk.batch);
        Ok(Some(chunk))
    }

    fn begin_run(&self, first: &PartitionEntry) -> Result<Apply<'_>, Fatal> {
        let partition = first.partition;
        let Some(state) = self.partitions.get(&partition) else {
            let what =
                format!("it has a section of partition {partition}, which its group does not own");
            return Err(first.unreadable(self.group, what));
        };
        Ok(Apply::begin(self.engine, partition, state.clone()))
    }

    fn apply_entry(
        &self,
        run: &mut Apply<'_>,
        entry: PartitionEntry,
        AppliedChunk { added, mismatches, feed_records, .. }: &mut AppliedChunk,
    ) -> Result<(), Fatal> {
        let (partition, index, applied) = (entry.partition, entry.index(), run.state().applied);
        if applied.next() != index {
            let what =
                format!("it has section {index} of partition {partition}, which is at {applied}");
            return Err(entry.unreadable(self.group, what));
        }
        let mut note_added = |key: &Bytes, count| {
            added.push(AddedItems { partition, key: key.clone(), count });
        };
        entry.writes().iter().for_each(|write| write.each_filled(&mut note_added));
        let feed = self.feeds.0.get(partition, self.feeds.1);
        let written = feed.as_ref().and_then(|_| Write::written_keys(entry.writes()));
        run.event_log().is_enabled = feed.is_some();

        match entry.payload {
            Payload::Section { section, stamp, writes } => {
                run.section(&section, stamp, writes)?;
                let differs = run.digest() != section.digest;
                mismatches.extend(differs.then_some((partition, index)));
            }
            Payload::Bare(entry) => drop(run.entry(*entry)?),
        }

        let (events, installed) = (mem::take(&mut run.event_log().events), run.take_installed());
        installed.iter().for_each(|key| note_added(key, usize::MAX));
        let written = if run.take_flushed() { None } else { written };
        feed_records.extend(feed.map(|feed| FeedRecord {
            feed,
            index,
            written,
            installed,
            events,
        }));
        Ok(())
    }
}

/// How many of `entries` are the next chunk.
fn chunk_len(entries: &[Entry], count_max: usize) -> usize {
    let mut bytes = 0;
    let has_room = |entry: &&Entry| {
        let before = bytes;
        bytes += entry.data.len();
        before < CHUNK_BYTES
    };
    entries.iter().take(count_max).take_while(has_room).count()
}
