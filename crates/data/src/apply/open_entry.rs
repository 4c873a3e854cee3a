//! The log entry that a leader fills while it executes requests.
//!
//! Each write is encoded into the entry, and then takes the way that it takes on a follower which applies the entry. So both
//! compute the same rows. Reads change nothing and are not logged.

use std::mem;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};

use crate::apply::Apply;
use crate::apply::context::ApplyContext;
use crate::apply::meter::{MeteredReader, STEP_BYTES};
use crate::command::{CommandEncoder, EncoderPosition};
use crate::envelope::{Envelope, Section};
use crate::event::EventLog;
use crate::keys::GroupState;
use crate::operation::{Read, Write};
use crate::read::{ReadOutcome, read_partition};
use crate::reply::Reply;
use flin_storage::engine::{Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, GroupId, Term, Timestamp};

/// An entry is full after so many [steps](MeteredReader), so that its replies do not wait for more than a millisecond of other work.
const STEPS_MAX: usize = 2_000;
/// It is also full with so many bytes of writes, or of rows. A request is never split.
const WRITE_BYTES_MAX: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 4 << 20;

/// The entry after the last one of a partition's log.
pub struct OpenEntry<'a> {
    pub(crate) apply: Apply<'a>,
    pub(crate) reader: &'a MeteredReader<'a>,
    /// The partition's record before the entry.
    before: &'a GroupState,
    stamp: Timestamp,
    level: FeatureLevel,
    command: CommandEncoder,
    /// Whether the entry has to be logged. Until then the partition has the time of the entry before.
    is_required: bool,
    /// Whether it was replayed, which costs as much as all its writes.
    was_undone: bool,
    filled: Vec<(Bytes, usize)>,
}

/// A moment between two requests of an entry.
#[derive(Clone, Copy)]
pub(crate) struct Savepoint {
    command: EncoderPosition,
    filled: usize,
}

/// An entry that is ready to be proposed.
pub struct ExecutedEntry {
    /// The content of the log entry.
    pub data: Bytes,
    /// Its rows, without the partition's record.
    pub batch: WriteBatch,
    /// The keys at which blocked clients may find something, see [`Write::each_filled`].
    pub filled: Vec<(Bytes, usize)>,
    /// See [`Apply::take_installed`].
    pub installed: Vec<Bytes>,
    /// See [`Apply::take_flushed`].
    pub has_flushed: bool,
}

impl<'a> OpenEntry<'a> {
    /// Opens an entry at the time `stamp`, on what `reader` holds, of which `before` is the record. `after` begins as its copy,
    /// and becomes the record after the entry. `level` is that of the cluster, and decides how the entry is encoded.
    pub fn new(
        reader: &'a MeteredReader<'a>,
        group: GroupId,
        before: &'a GroupState,
        after: &'a mut GroupState,
        stamp: Timestamp,
        level: FeatureLevel,
    ) -> Self {
        OpenEntry {
            apply: Apply::begin(reader, group, after),
            reader,
            before,
            stamp,
            level,
            command: CommandEncoder::default(),
            is_required: false,
            was_undone: false,
            filled: Vec::new(),
        }
    }

    /// Whether the next request belongs into another entry.
    pub fn is_full(&self) -> bool {
        self.reader.steps() >= STEPS_MAX
            || self.command.size_bytes() >= WRITE_BYTES_MAX
            || self.apply.context.buffer.memory_bytes() >= ROW_BYTES_MAX
            || self.apply.is_full()
            || self.apply.context.has_met_lock
            || self.was_undone
    }

    /// Whether one of `writes` has to wait for a transaction.
    pub fn has_locked_write(&self, writes: &[Write]) -> bool {
        writes.iter().any(|write| self.apply.is_locked(write))
    }

    /// Whether a transaction has locked one of `keys`.
    pub fn has_locked_key(&self, keys: &[Bytes]) -> bool {
        let table = &self.apply.context.state.transactions;
        table.has_locks()
            && keys.iter().any(|key| table.is_locked(key))
            && !is_active(Bug::ExecuteThroughLocks)
    }

    /// The keyspace events of the writes.
    pub fn event_log(&mut self) -> &mut EventLog {
        self.apply.event_log()
    }

    /// Whether the entry has to be logged.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Has the entry logged even without writes. Its commit proves the leadership, and moves the partition's time on.
    pub fn require(&mut self) {
        if !mem::replace(&mut self.is_required, true) {
            self.apply.context.begin_command(self.before.applied.next(), self.stamp);
        }
    }

    /// Executes and logs `writes`, and returns one reply for each.
    ///
    /// # Errors
    /// Those of the engine; the entry is then of no use.
    pub fn write_all(&mut self, writes: Vec<Write>) -> Result<Vec<Reply>> {
        self.command.reserve(writes.iter().map(Write::size_bytes).sum());
        self.reader.count(writes.len());
        writes.into_iter().map(|write| self.write(write)).collect()
    }

    pub(crate) fn write(&mut self, write: Write) -> Result<Reply> {
        self.require();
        self.command.push(&write);
        write.each_filled(&mut |key, count| self.filled.push((key.clone(), count)));
        self.apply.next_write(write)
    }

    /// Executes a read that names its keys.
    pub(crate) fn read(&mut self, read: &Read) -> Result<Reply> {
        loop {
            let ApplyContext { buffer, group, state, .. } = &self.apply.context;
            match read_partition(buffer, *group, state, self.stamp, read)? {
                ReadOutcome::Reply(reply) => {
                    self.reader.count(reply.value_bytes() / STEP_BYTES);
                    return Ok(reply);
                }
                // After that the key has expired by the partition's own time, and is absent.
                ReadOutcome::ExpireFirst => self.require(),
            }
        }
    }

    /// The time of all its requests.
    pub(crate) fn now(&self) -> Timestamp {
        self.stamp.max(self.before.last_time)
    }

    pub(crate) fn savepoint(&self) -> Savepoint {
        Savepoint { command: self.command.position(), filled: self.filled.len() }
    }

    /// Undoes the writes after `savepoint`, by applying those before it again. Events are lost.
    pub(crate) fn undo(&mut self, savepoint: Savepoint) -> Result<()> {
        if self.command.position() == savepoint.command {
            return Ok(());
        }
        self.was_undone = true;
        self.filled.truncate(savepoint.filled);
        let kept = self.command.writes_before(savepoint.command);
        if !is_active(Bug::LogUndoneWrites) {
            self.command.truncate(savepoint.command);
        }

        self.apply.context.reset(self.before);
        self.apply.context.begin_command(self.before.applied.next(), self.stamp);
        kept.into_iter().try_for_each(|write| self.apply.next_write(write).map(drop))
    }

    /// Closes the entry, which a leader of `term` proposes; `None` if there is nothing to log.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn finish(mut self, term: Term) -> Result<Option<ExecutedEntry>> {
        if !self.is_required {
            return Ok(None);
        }
        self.apply.end_entry(self.before.applied.next(), term);
        let data = if self.level >= FeatureLevel::THIRD {
            let partition = self.apply.context.group.partition().expect("it is not the meta group");
            let (digest, writes) = (self.apply.digest(), self.command.into_writes());
            let sections = vec![Section { partition, digest, writes }];
            Envelope { level: self.level, stamp: self.stamp, sections }.encode()
        } else {
            self.command.into_entry(self.stamp)
        };

        let ApplyContext { buffer, intents, installed, has_flushed, .. } = self.apply.context;
        let mut batch = WriteBatch::default();
        buffer.finish(&mut batch)?;
        intents.finish(&mut batch);
        Ok(Some(ExecutedEntry { data, batch, filled: self.filled, installed, has_flushed }))
    }
}
