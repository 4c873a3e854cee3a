//! The log entry that a leader builds while it executes requests. The entry gets one section for
//! each partition that the requests write to.
//!
//! Each write is encoded for the log and then takes the same code path as on a follower that
//! applies the entry, so the leader and its followers compute the same rows. Reads change nothing
//! and are not logged.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::slice;

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::{ApplyContext, CommandEffects};
use crate::apply::meter::{MeteredReader, STEP_BYTES};
use crate::apply::{Apply, RUN_BYTES_MAX, is_locked};
use crate::codec::{Wire, decode_to_end, put_varint};
use crate::envelope::{Envelope, Section};
use crate::event::EventLog;
use crate::keys::PartitionState;
use crate::operation::{Read, Write};
use crate::read::{ReadOutcome, read_buffered, read_partition};
use crate::receipt::{Ticket, Verdict};
use crate::refusal::{Refusal, check_level};
use crate::reply::Reply;
use flin_storage::engine::{Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, PartitionId, Timestamp};

/// The number of [steps](MeteredReader) after which an entry is full. With this limit, a reply
/// waits for at most a millisecond of the entry's other work.
const ENTRY_STEPS_MAX: usize = 2_000;
/// An entry is also full once its writes or its rows reach these total sizes. A request is never
/// split across entries.
const WRITE_BYTES_MAX: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 4 << 20;
/// The initial capacity for the encoded writes, which is enough for a typical entry. Growing the
/// buffer would cost more than the extra memory.
const INITIAL_ENCODED_CAPACITY: usize = 2 << 10;

/// A function that returns a partition's state before the entry, or `None` if the entry's Raft
/// group does not serve that partition.
pub type PartitionStates<'a> = &'a dyn Fn(PartitionId) -> Option<&'a PartitionState>;

/// The next entry of a Raft group's log while it is being built. Its methods panic if given a
/// partition that the group does not [serve](OpenEntry::has).
pub struct OpenEntry<'a> {
    pub(crate) reader: &'a MeteredReader<'a>,
    before: PartitionStates<'a>,
    /// The most recent result of `before`. It is cached because `before` performs a search and each
    /// request needs the result several times.
    last_before: Cell<Option<(PartitionId, &'a PartitionState)>>,
    level: FeatureLevel,
    stamp: Timestamp,
    /// The apply state of the partitions that have a section in this entry. The clocks of all other
    /// partitions do not advance.
    apply: Apply<'a>,
    /// The writes to all partitions, in execution order.
    writes: Vec<LoggedWrite>,
    encoded: Vec<u8>,
    /// Whether the entry accepts no more requests. For example, an entry is closed after its writes
    /// have been replayed, because a replay costs as much as executing all of them.
    is_closed: bool,
}

struct LoggedWrite {
    partition: PartitionId,
    /// The write's byte range within the encoded writes.
    bytes: Range<usize>,
    /// Whether the write's transaction also wrote to another partition.
    is_linked: bool,
}

/// A point between two requests, identified by the number of writes before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Savepoint(usize);

/// An entry that is ready to be proposed.
pub struct ExecutedEntry {
    /// The content of the log entry.
    pub data: Bytes,
    /// The rows that the entry writes, excluding the partitions' state records.
    pub batch: WriteBatch,
    /// The sections, in ascending partition order.
    pub sections: Vec<ExecutedSection>,
}

/// An entry's effects on one partition, apart from its rows.
pub struct ExecutedSection {
    /// The partition that the section belongs to.
    pub partition: PartitionId,
    /// The partition's state after the entry.
    pub state: PartitionState,
    /// The effects that blocked clients and client-side caches must be told about when the entry
    /// commits.
    pub effects: CommandEffects,
}

impl<'a> OpenEntry<'a> {
    /// Opens an entry with feature level `level` and timestamp `stamp` on top of the data in
    /// `reader`. `before` returns the partition states that match that data.
    pub fn new(
        reader: &'a MeteredReader<'a>,
        before: PartitionStates<'a>,
        level: FeatureLevel,
        stamp: Timestamp,
    ) -> Self {
        OpenEntry {
            reader,
            before,
            last_before: Cell::new(None),
            level,
            stamp,
            apply: Apply::new(reader),
            writes: Vec::new(),
            encoded: Vec::with_capacity(INITIAL_ENCODED_CAPACITY),
            is_closed: false,
        }
    }

    /// Reserves capacity for `writes` writes that total `bytes`, unless the entry already contains
    /// writes. Growing the buffers would copy the writes several times.
    pub fn reserve(&mut self, writes: usize, bytes: usize) {
        if self.writes.is_empty() && bytes > 0 {
            self.writes.reserve(writes.min(ENTRY_STEPS_MAX));
            self.apply.reserve(writes.min(ENTRY_STEPS_MAX));
            self.encoded.reserve(bytes.min(WRITE_BYTES_MAX));
        }
    }

    /// Returns whether the entry's Raft group serves `partition`.
    pub fn has(&self, partition: PartitionId) -> bool {
        self.state(partition).is_some()
    }

    /// Returns whether the next request should go into a new entry.
    pub fn is_full(&self) -> bool {
        self.reader.steps() >= ENTRY_STEPS_MAX
            || self.encoded.len() >= WRITE_BYTES_MAX
            || self.apply.buffer.memory_bytes() >= ROW_BYTES_MAX
            || self.is_closed
    }

    /// Returns whether the next request must go into a new entry, even if its client has other
    /// requests in this entry and would then have to wait for them to commit.
    pub fn is_exhausted(&self) -> bool {
        self.reader.steps() >= 8 * ENTRY_STEPS_MAX
            || self.encoded.len() >= 2 * WRITE_BYTES_MAX
            || self.apply.buffer.memory_bytes() >= 4 * ROW_BYTES_MAX
            || self.is_closed
    }

    /// Returns whether the entry is so full that even the current request must stop.
    pub(crate) fn is_overfull(&self) -> bool {
        self.reader.is_exceeded() || self.apply.buffer.memory_bytes() > RUN_BYTES_MAX
    }

    /// Returns whether the entry's Raft group serves `partition` and `write` does not have to wait
    /// for a transaction in that partition.
    pub fn admits(&self, partition: PartitionId, write: &Write) -> bool {
        self.state(partition).is_some_and(|state| !is_locked(state, write))
    }

    /// Returns the reason why `partition` does not serve clients, or `None` if it does.
    pub(crate) fn refusal(&self, partition: PartitionId) -> Option<Refusal> {
        self.state(partition)?.role.refusal()
    }

    /// Returns whether a transaction has locked any of `keys`.
    pub fn has_locked_key(&self, partition: PartitionId, keys: &[Bytes]) -> bool {
        self.state(partition).is_some_and(|PartitionState { transactions, .. }| {
            transactions.has_locks()
                && keys.iter().any(|key| transactions.is_locked(key))
                && !is_active(Bug::ExecuteThroughLocks)
        })
    }

    /// Checks whether this entry may contain the writes of `ticket`, whose receipt is in
    /// `partition`. The inner error says why the entry cannot store any receipt there.
    ///
    /// # Errors
    /// Returns the engine's errors. After an error, the entry must be discarded.
    pub fn check_ticket(
        &mut self,
        partition: PartitionId,
        ticket: &Ticket,
    ) -> Result<std::result::Result<Verdict, Refusal>> {
        if let Err(refusal) = check_level(self.level, FeatureLevel::SIXTH) {
            return Ok(Err(refusal));
        }
        if self.has_locked_key(partition, slice::from_ref(&ticket.key)) {
            return Ok(Err(Refusal::Locked));
        }

        Ok(match self.read(partition, &Read::Get { key: ticket.key.clone() })? {
            Reply::Refused(refusal) => Err(refusal),
            Reply::Bytes(stored) => Ok(ticket.verdict(Some(&stored), self.now(partition))),
            _ => Ok(ticket.verdict(None, self.now(partition))),
        })
    }

    /// Returns the current number of keys in `partition` and their total
    /// [size](PartitionState::data_bytes).
    pub fn size_of(&mut self, partition: PartitionId) -> (u64, Option<u64>) {
        if self.apply.state(partition).is_none() {
            let before = self.state_before(partition);
            return (before.keys, before.data_bytes());
        }
        let buffer = self.apply.context(partition).buffer;
        (buffer.key_count(), buffer.ledger.size.total())
    }

    /// Returns whether the last `ExpireDue` in `partition` stopped at its limit, and clears that
    /// flag.
    pub fn take_has_more_due(&mut self, partition: PartitionId) -> bool {
        std::mem::take(&mut self.context(partition).command.has_more_due)
    }

    /// Returns the keyspace events that the writes have produced.
    pub fn event_log(&mut self) -> &mut EventLog {
        &mut self.apply.event_log
    }

    /// Returns whether the entry has to be logged.
    pub fn is_required(&self) -> bool {
        !self.apply.partitions.is_empty()
    }

    /// Forces the entry to be logged even if it has no writes. Committing it confirms leadership
    /// and advances the time of `partition`.
    pub fn require(&mut self, partition: PartitionId) {
        if self.apply.state(partition).is_none() {
            let before = self.state_before(partition).clone();
            self.apply.add(partition, before);
            self.begin_section(partition);
        }
    }

    /// Executes and logs `writes`, and returns one reply per write.
    ///
    /// # Errors
    /// Returns the engine's errors. After an error, the entry must be discarded.
    pub fn write_all(&mut self, partition: PartitionId, writes: Vec<Write>) -> Result<Vec<Reply>> {
        self.reader.count(writes.len());
        writes.into_iter().map(|write| self.write(partition, write)).collect()
    }

    /// Returns the state machine context for `partition`, adding a section for the partition if it
    /// has none. Anything that changes a row must go through [`OpenEntry::write`] instead, so that
    /// it is logged.
    pub(crate) fn context(&mut self, partition: PartitionId) -> ApplyContext<'_> {
        self.require(partition);
        self.apply.context(partition)
    }

    pub(crate) fn write(&mut self, partition: PartitionId, mut write: Write) -> Result<Reply> {
        // This cannot use `Self::context`, which would borrow the encoded writes too.
        self.require(partition);
        let mut context = self.apply.context(partition);
        if let Some(reply) = context.skip_if_unchanged(&mut write)? {
            return Ok(reply);
        }

        let start = self.encoded.len();
        self.encoded.reserve(write.size_bytes());
        write.append_to(&mut self.encoded);
        let bytes = start..self.encoded.len();
        self.writes.push(LoggedWrite { partition, bytes, is_linked: false });

        let reply = context.apply_next_write(write);
        self.is_closed |= context.command.has_hit_lock;
        self.is_closed |= self.apply.is_full();
        reply
    }

    /// Executes a read that names its keys.
    pub(crate) fn read(&mut self, partition: PartitionId, read: &Read) -> Result<Reply> {
        let before = self.apply.state(partition).is_none().then(|| self.state_before(partition));
        let outcome =
            before.map(|state| read_partition(self.reader, partition, state, self.stamp, read));
        let reply = match outcome.transpose()? {
            Some(ReadOutcome::Reply(reply)) => reply,
            // Adding a section advances the partition's time, after which an expired key reads as
            // absent.
            Some(ReadOutcome::ExpireFirst) | None => {
                let ApplyContext { buffer, state, .. } = self.context(partition);
                read_buffered(&buffer, state, read)?
            }
        };
        self.reader.count(reply.value_bytes() / STEP_BYTES);
        Ok(reply)
    }

    /// Returns the time at which requests execute in `partition`.
    pub(crate) fn now(&self, partition: PartitionId) -> Timestamp {
        self.state(partition).map_or(self.stamp, |state| self.stamp.max(state.last_time))
    }

    pub(crate) fn savepoint(&self) -> Savepoint {
        Savepoint(self.writes.len())
    }

    /// Records that the writes since the savepoint form one transaction.
    pub(crate) fn link(&mut self, Savepoint(first): Savepoint) {
        let writes = &mut self.writes[first..];
        if writes.iter().any(|write| write.partition != writes[0].partition) {
            writes.iter_mut().for_each(|write| write.is_linked = true);
        }
    }

    /// Rolls back the writes since the savepoint, along with their events. Each affected partition
    /// is reset, and its earlier writes are applied again.
    pub(crate) fn undo(&mut self, Savepoint(first): Savepoint) -> Result<()> {
        let undone: BTreeSet<_> =
            self.writes[first..].iter().map(|write| write.partition).collect();
        self.is_closed |= !undone.is_empty();
        self.apply.event_log.expired_keys = 0;

        for partition in undone {
            let before = self.state_before(partition);
            self.apply.context(partition).reset(before);
            self.begin_section(partition);

            let mut kept = Vec::new();
            for write in self.writes[..first].iter().filter(|write| write.partition == partition) {
                kept.extend_from_slice(&self.encoded[write.bytes.clone()]);
            }
            let mut context = self.apply.context(partition);
            for write in decode_to_end::<Write>(kept.into()).expect("we encoded these writes") {
                context.apply_next_write(write)?;
            }
        }

        if !is_active(Bug::LogUndoneWrites) {
            self.writes.truncate(first);
            self.encoded.truncate(self.writes.last().map_or(0, |write| write.bytes.end));
        }
        self.apply.event_log.events.clear();
        Ok(())
    }

    /// Closes the entry, which the leader of `group` will propose at `index`. Returns `None` if
    /// there is nothing to log.
    ///
    /// # Errors
    /// Returns the engine's errors.
    pub fn finish(mut self, group: GroupId, index: LogIndex) -> Result<Option<ExecutedEntry>> {
        if !self.is_required() {
            return Ok(None);
        }

        // The sort is stable, so the writes of each partition keep their order.
        self.writes.sort_by_key(|write| write.partition);
        let writes_of = |partition| {
            let start = self.writes.partition_point(|write| write.partition < partition);
            &self.writes[start..self.writes.partition_point(|write| write.partition <= partition)]
        };

        let Apply { reader, buffer, partitions, event_log } = &mut self.apply;
        let mut sections = Vec::with_capacity(partitions.iter().flatten().count());
        for run in partitions.iter_mut().flatten() {
            let partition = run.partition;
            let is_linked = writes_of(partition).iter().any(|write| write.is_linked);
            let mut context = run.context(*reader, buffer, event_log);
            context.end_section(is_linked);

            // Derive the link from the log index and the group, so that no other entry has the same
            // link.
            let link = if is_linked { index.0 << 16 | u64::from(group.0) } else { 0 };
            let index = context.state.applied;
            let digest = context.digest();
            sections.push(Section { partition, index, link, digest, writes: Bytes::new() });
        }

        let logged: usize = sections.iter().map(|section| writes_of(section.partition).len()).sum();
        assert_eq!(logged, self.writes.len(), "every write that ran must be in a section");

        let envelope = Envelope { level: self.level, stamp: self.stamp, sections, step: None };
        let data = envelope.encode_with(self.encoded.len(), |section, out| {
            let writes = writes_of(section.partition);
            put_varint(out, writes.iter().map(|write| write.bytes.len() as u64).sum());
            for write in writes {
                out.extend_from_slice(&self.encoded[write.bytes.clone()]);
            }
        });

        let mut batch = WriteBatch::default();
        let mut sections = Vec::with_capacity(envelope.sections.len());
        for run in self.apply.finish_rows(&mut batch)?.into_iter().flatten() {
            let partition = run.partition;
            let state = run.state;
            let effects = run.command.effects;
            sections.push(ExecutedSection { partition, state, effects });
        }
        Ok(Some(ExecutedEntry { data, batch, sections }))
    }

    fn state(&self, partition: PartitionId) -> Option<&PartitionState> {
        self.apply.state(partition).or_else(|| self.find_before(partition))
    }

    fn find_before(&self, partition: PartitionId) -> Option<&'a PartitionState> {
        if self.last_before.get().is_none_or(|(last, _)| last != partition) {
            self.last_before.set((self.before)(partition).map(|state| (partition, state)));
        }
        self.last_before.get().map(|(_, state)| state)
    }

    fn state_before(&self, partition: PartitionId) -> &'a PartitionState {
        self.find_before(partition).expect("the caller has checked the partition")
    }

    fn begin_section(&mut self, partition: PartitionId) {
        let mut context = self.apply.context(partition);
        let index = context.state.applied.next();
        context.begin_command(self.level, index, self.stamp);
    }
}
