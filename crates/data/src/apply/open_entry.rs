//! The log entry that a leader fills while it executes requests. It gets a section for each partition that they write.

use std::mem;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};

use crate::apply::RUN_BYTES_MAX;
use crate::apply::context::ApplyContext;
use crate::apply::meter::{MeteredReader, STEP_BYTES};
use crate::apply::open_section::{OpenSection, Savepoint};
use crate::envelope::{Envelope, Section};
use crate::event::{EventLog, KeyEvent};
use crate::keys::PartitionState;
use crate::operation::{Read, Write};
use crate::partition_map::PartitionMap;
use crate::reply::Reply;
use flin_storage::engine::{Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, PartitionId, Timestamp};

/// An entry is full after so many [steps](MeteredReader), so that its replies do not wait for more than a millisecond of other work.
const STEPS_MAX: usize = 2_000;
/// It is also full with so many bytes of writes, or of rows. A request is never split.
const WRITE_BYTES_MAX: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 4 << 20;

/// The record of a partition before an entry; `None` unless the entry's group serves it.
pub type PartitionStates<'a> = &'a dyn Fn(PartitionId) -> Option<&'a PartitionState>;

/// The entry after the last one of a group's log. Its methods panic for a partition that it does not [have](OpenEntry::has).
pub struct OpenEntry<'a> {
    pub(crate) reader: &'a MeteredReader<'a>,
    before: PartitionStates<'a>,
    stamp: Timestamp,
    sections: PartitionMap<OpenSection<'a>>,
    event_log: EventLog,
    /// Those of the last transaction, whose memory the next one uses.
    pub(crate) savepoints: Savepoints,
    write_bytes: usize,
    row_bytes: usize,
    /// Whether it takes no further request, for example because it was replayed, which costs as much as all its writes.
    is_closed: bool,
}

/// The partitions that a request has written, each with the moment before that.
#[derive(Default)]
pub(crate) struct Savepoints(Vec<(PartitionId, Savepoint)>);

/// An entry that is ready to be proposed.
pub struct ExecutedEntry {
    /// The content of the log entry.
    pub data: Bytes,
    /// Its rows, without the records of the partitions.
    pub batch: WriteBatch,
    /// By ascending partition.
    pub sections: Vec<ExecutedSection>,
}

/// What an entry does in one partition besides its rows.
pub struct ExecutedSection {
    /// The partition.
    pub partition: PartitionId,
    /// Its record after the entry.
    pub state: PartitionState,
    /// The keys at which blocked clients may find something, see [`Write::each_filled`].
    pub filled: Vec<(Bytes, usize)>,
    /// See [`Apply::take_installed`](super::Apply::take_installed).
    pub installed: Vec<Bytes>,
    /// See [`Apply::take_flushed`](super::Apply::take_flushed).
    pub has_flushed: bool,
    /// What has expired, if events were recorded.
    pub expirations: Vec<KeyEvent>,
    /// How many keys have expired.
    pub expired_keys: u64,
}

impl<'a> OpenEntry<'a> {
    /// Opens an entry at the time `stamp`, on what `reader` holds, of which `before` has the records.
    pub fn new(
        reader: &'a MeteredReader<'a>,
        before: PartitionStates<'a>,
        stamp: Timestamp,
    ) -> Self {
        OpenEntry {
            reader,
            before,
            stamp,
            sections: PartitionMap::default(),
            event_log: EventLog::default(),
            savepoints: Savepoints::default(),
            write_bytes: 0,
            row_bytes: 0,
            is_closed: false,
        }
    }

    /// Whether its group serves `partition`.
    pub fn has(&self, partition: PartitionId) -> bool {
        self.state(partition).is_some()
    }

    /// Whether the next request belongs into another entry.
    pub fn is_full(&self) -> bool {
        self.reader.steps() >= STEPS_MAX
            || self.write_bytes >= WRITE_BYTES_MAX
            || self.row_bytes >= ROW_BYTES_MAX
            || self.is_closed
    }

    /// Whether the next request belongs into another entry even if its client has others in this
    /// one, and has to wait for their commit then.
    pub fn is_exhausted(&self) -> bool {
        self.reader.steps() >= 8 * STEPS_MAX
            || self.write_bytes >= 2 * WRITE_BYTES_MAX
            || self.row_bytes >= 4 * ROW_BYTES_MAX
            || self.is_closed
    }

    /// Whether not even the running request may go on.
    pub(crate) fn is_overfull(&self) -> bool {
        self.reader.is_exceeded() || self.row_bytes > RUN_BYTES_MAX
    }

    /// Whether its group serves `partition`, and `write` need not wait for a transaction there.
    pub fn admits(&mut self, partition: PartitionId, write: &Write) -> bool {
        self.has(partition) && !self.section(partition).0.apply.is_locked(write)
    }

    /// Whether a transaction has locked one of `keys`.
    pub fn has_locked_key(&self, partition: PartitionId, keys: &[Bytes]) -> bool {
        self.state(partition).is_some_and(|PartitionState { transactions, .. }| {
            transactions.has_locks()
                && keys.iter().any(|key| transactions.is_locked(key))
                && !is_active(Bug::ExecuteThroughLocks)
        })
    }

    /// The keyspace events of the writes.
    pub fn event_log(&mut self) -> &mut EventLog {
        &mut self.event_log
    }

    /// Whether the entry has to be logged.
    pub fn is_required(&self) -> bool {
        self.sections.values().any(|section| section.is_required)
    }

    /// Has the entry logged even without writes. Its commit proves the leadership, and moves the time of `partition` on.
    pub fn require(&mut self, partition: PartitionId) {
        self.section(partition).0.require();
    }

    /// Executes and logs `writes`, and returns one reply for each.
    ///
    /// # Errors
    /// Those of the engine; the entry is then of no use.
    pub fn write_all(&mut self, partition: PartitionId, writes: Vec<Write>) -> Result<Vec<Reply>> {
        self.reader.count(writes.len());
        writes.into_iter().map(|write| self.write(partition, write)).collect()
    }

    pub(crate) fn write(&mut self, partition: PartitionId, write: Write) -> Result<Reply> {
        self.change(partition, |section, event_log| {
            section.command.reserve(write.size_bytes());
            section.write(write, event_log)
        })
    }

    /// Executes a read that names its keys.
    pub(crate) fn read(&mut self, partition: PartitionId, read: &Read) -> Result<Reply> {
        let reply = self.section(partition).0.read(read)?;
        self.reader.count(reply.value_bytes() / STEP_BYTES);
        Ok(reply)
    }

    /// The time of the requests in `partition`.
    pub(crate) fn now(&self, partition: PartitionId) -> Timestamp {
        self.state(partition).map_or(self.stamp, |state| self.stamp.max(state.last_time))
    }

    /// Notes that a request is about to write `partition`.
    pub(crate) fn add_savepoint(&mut self, savepoints: &mut Savepoints, partition: PartitionId) {
        if savepoints.0.iter().all(|(other, _)| *other != partition) {
            savepoints.0.push((partition, self.section(partition).0.savepoint()));
        }
    }

    /// Notes that the writes since the savepoints are one transaction.
    pub(crate) fn link(&mut self) {
        if self.savepoints.0.len() > 1 {
            for (partition, _) in mem::take(&mut self.savepoints.0) {
                self.section(partition).0.is_linked = true;
            }
        }
        self.savepoints.0.clear();
    }

    /// Undoes the writes since the savepoints, and their events.
    pub(crate) fn undo(&mut self) -> Result<()> {
        self.event_log.events.clear();
        self.is_closed |= !self.savepoints.0.is_empty();
        let mut savepoints = mem::take(&mut self.savepoints.0).into_iter();
        savepoints.try_for_each(|(partition, before)| self.section(partition).0.undo(before))
    }

    /// Closes the entry, which the leader of `group` proposes at `index`; `None` if there is nothing to log.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn finish(self, group: GroupId, index: LogIndex) -> Result<Option<ExecutedEntry>> {
        let count = self.sections.len();
        let (mut logged, mut sections) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let mut batch = WriteBatch::default();
        batch.edits.reserve(self.sections.values().map(|it| it.command.count()).sum());
        for (partition, section) in self.sections.into_sorted().filter(|(_, it)| it.is_required) {
            let OpenSection { mut apply, command, is_linked, filled, expirations, .. } = *section;
            apply.end_section(is_linked);
            let link = if is_linked { index.0 << 16 | u64::from(group.0) } else { 0 };
            let (index, digest) = (apply.state().applied, apply.digest());
            logged.push(Section { partition, index, link, digest, writes: command.into_writes() });

            let ApplyContext { state, buffer, intents, installed, has_flushed, .. } = apply.context;
            let expired_keys = buffer.event_log.expired_keys;
            buffer.finish(&mut batch)?;
            intents.finish(&mut batch);
            sections.push(ExecutedSection {
                partition,
                state,
                filled,
                installed,
                has_flushed,
                expirations,
                expired_keys,
            });
        }

        let level = FeatureLevel::NEWEST_OF_DATA;
        let envelope = Envelope { level, stamp: self.stamp, sections: logged, step: None };
        Ok((!sections.is_empty()).then(|| ExecutedEntry {
            data: envelope.encode(),
            batch,
            sections,
        }))
    }

    fn state(&self, partition: PartitionId) -> Option<&PartitionState> {
        self.sections.get(partition).map(|it| it.apply.state()).or_else(|| (self.before)(partition))
    }

    fn section(&mut self, partition: PartitionId) -> (&mut OpenSection<'a>, &mut EventLog) {
        let section = self.sections.get_or_insert_with(partition, || {
            let before = (self.before)(partition).expect("the caller has checked the partition");
            OpenSection::new(self.reader, partition, before, self.stamp)
        });
        (section, &mut self.event_log)
    }

    /// Counts what `work` adds to a section.
    fn change<T>(
        &mut self,
        partition: PartitionId,
        work: impl FnOnce(&mut OpenSection<'a>, &mut EventLog) -> T,
    ) -> T {
        let (section, event_log) = self.section(partition);
        let sizes = |section: &OpenSection<'_>| {
            (section.command.size_bytes(), section.apply.memory_bytes())
        };
        let before = sizes(section);
        let result = work(section, event_log);
        let (after, is_full) =
            (sizes(section), section.apply.is_full() || section.apply.context.has_met_lock);
        self.write_bytes += after.0 - before.0;
        self.row_bytes += after.1.saturating_sub(before.1);
        self.is_closed |= is_full;
        result
    }
}
