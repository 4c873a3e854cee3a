//! Applies commands to partitions, identically on every replica.
//!
//! A *run* of entries is applied to a single write buffer on top of the engine. Later writes see
//! the effects of earlier writes. At the end of the run, each changed key is written once, in the
//! same batch as each partition's [`PartitionState`]. A leader's [`OpenEntry`] is a run of one
//! entry, whereas a follower's run has many. The outcome does not depend on where a run begins or
//! ends, on the engine or on the host: the same entries produce the same state and the same replies
//! everywhere. If the engine fails, there is no deterministic reply, so the node stops.
//!
//! A partition also does not depend on the other partitions in its run. A leader interleaves their
//! writes, a follower applies one section at a time, and a restore applies a single partition in
//! isolation. Versions, namespaces, ids, counts, limits and digests are therefore tracked per
//! partition.
//!
//! Time comes from the log: a command is applied at its own timestamp, or at the previous command's
//! timestamp if that is later. An expired key is treated as absent, and the first write that
//! encounters it removes it.

pub(crate) mod buffered_key;
pub(crate) mod collection;
pub(crate) mod context;
pub(crate) mod element_changes;
mod element_map;
pub(crate) mod expiry;
mod install;
mod keys;
mod ledger;
pub(crate) mod meter;
mod open_entry;
pub(crate) mod receipts;
mod record_edits;
mod removal_size;
mod replace;
mod standby;
mod unchanged;
pub(crate) mod unique_ids;
pub(crate) mod write_buffer;

use std::mem;

use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::{ApplyContext, PartitionRun, WriteResult, result_to_reply};
use crate::apply::write_buffer::WriteBuffer;
use crate::command::{Command, Committed, Content};
use crate::database::operation::DatabaseWrite;
use crate::digest::Digest;
use crate::envelope::Section;
use crate::event::{EventLog, of_write};
use crate::keys::{Owner, PartitionState};
use crate::limits::COMMAND_BYTES_MAX;
use crate::operation::Write;
use crate::read::read_buffered;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::restore::{self, RestoreWrite};
use crate::standby::StandbyWrite;
use crate::{json, list, members, queue, sorted_set, stream, string, timers, topic, transaction};
use flin_storage::engine::{Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Term, Timestamp};

pub use context::CommandEffects;
pub use expiry::resolve_expiry;
pub use ledger::DeletedStreams;
pub use meter::MeteredReader;
pub use open_entry::{ExecutedEntry, ExecutedSection, OpenEntry, PartitionStates};
pub use replace::{begin_replacing, record_version, replace_record};
pub use standby::replay::finishing_writes;
pub use standby::staged::{append_staged_entry, cursor_key};

/// The memory usage above which a run is full. The caller must then finish it and begin a new run.
pub const RUN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The maximum number of keys that one `ExpireDue` removes, regardless of its own limit.
pub const EXPIRE_DUE_MAX: u32 = 10_000;

/// A run of entries that is being applied. No change is visible until the batch from
/// [`Apply::finish`] is written, and `reader` must not change before then. The methods panic if
/// given a partition that was not [added](Apply::add).
pub struct Apply<'a> {
    reader: &'a dyn Reader,
    buffer: WriteBuffer,
    /// The per-partition state, indexed by partition id so that a lookup is a single load.
    partitions: Vec<Option<Box<PartitionRun>>>,
    /// The keyspace events that the run has produced.
    pub event_log: EventLog,
}

impl<'a> Apply<'a> {
    /// Begins a run on top of the data in `reader`.
    pub fn new(reader: &'a dyn Reader) -> Self {
        let (buffer, partitions, event_log) = Default::default();
        Apply { reader, buffer, partitions, event_log }
    }

    /// Begins a run with a single partition whose current state is `state`.
    pub fn begin(reader: &'a dyn Reader, partition: PartitionId, state: PartitionState) -> Self {
        let mut run = Apply::new(reader);
        run.add(partition, state);
        run
    }

    /// Reserves capacity for `keys` keys, because growing a large buffer is expensive.
    pub fn reserve(&mut self, keys: usize) {
        self.buffer.reserve(keys);
    }

    /// Adds a partition whose current state is `state`. The run must not contain the partition yet.
    pub fn add(&mut self, partition: PartitionId, state: PartitionState) {
        let position = usize::from(partition.0);
        if position >= self.partitions.len() {
            self.partitions.resize_with((position + 1).next_multiple_of(64), || None);
        }
        assert!(self.partitions[position].is_none(), "a run must not lose a partition's changes");
        self.partitions[position] = Some(Box::new(PartitionRun::new(partition, state)));
    }

    /// Returns the state of `partition` after the entries applied so far, or `None` if the
    /// partition was not added.
    pub fn state(&self, partition: PartitionId) -> Option<&PartitionState> {
        Some(&self.partitions.get(usize::from(partition.0))?.as_ref()?.state)
    }

    /// Applies `partition`'s share of an entry at feature level `level`. The entry must directly
    /// follow [`PartitionState::applied`]. Returns one reply per write.
    ///
    /// # Errors
    /// Returns the engine's errors. After an error, the run must be discarded.
    pub fn entry(
        &mut self,
        partition: PartitionId,
        level: FeatureLevel,
        entry: Committed<Command>,
    ) -> Result<Vec<Reply>> {
        let mut context = self.context(partition);
        if level >= FeatureLevel::THIRD {
            context.state.separate();
        }

        let mut replies = Vec::new();
        match entry.content {
            Content::Nothing => {}
            Content::Configuration(members) => context.state.owner = Owner::FirstGroup(members),
            Content::Command(Command { stamp, writes }) => {
                context.begin_command(level, entry.index, stamp);
                for write in writes {
                    replies.push(context.apply_next_write(write)?);
                }
            }
        }

        context.end_entry(entry.index, entry.term);
        Ok(replies)
    }

    /// Works like [`Apply::entry`] for an entry of an embedded database, which differs from a
    /// node's entry of the same level in two ways (docs/internals/embedded.md):
    ///
    /// - It maintains neither the partition's size nor its removals.
    /// - Its queues keep the behaviour that the library documents for failed messages.
    ///
    /// Entries of the first level predate these rules.
    ///
    /// # Errors
    /// Returns the same errors as [`Apply::entry`].
    pub fn embedded_entry(
        &mut self,
        partition: PartitionId,
        level: FeatureLevel,
        entry: Committed<Command>,
    ) -> Result<Vec<Reply>> {
        self.context(partition).buffer.ledger.is_embedded = level > FeatureLevel::FIRST;
        self.entry(partition, level, entry)
    }

    /// Applies a partition's next section, taken from an envelope with feature level `level` and
    /// timestamp `stamp`.
    ///
    /// # Errors
    /// Returns the engine's errors. After an error, the run must be discarded.
    pub fn section(
        &mut self,
        section: &Section,
        level: FeatureLevel,
        stamp: Timestamp,
        writes: Vec<Write>,
    ) -> Result<()> {
        let mut context = self.context(section.partition);
        context.begin_command(level, section.index, stamp);
        writes.into_iter().try_for_each(|write| context.apply_next_write(write).map(drop))?;
        context.end_section(section.link != 0);
        Ok(())
    }

    /// Returns the digest of the last command applied to `partition`.
    pub fn digest(&mut self, partition: PartitionId) -> Digest {
        self.context(partition).digest()
    }

    /// Takes the effects of the last command applied to `partition`.
    pub fn take_effects(&mut self, partition: PartitionId) -> CommandEffects {
        mem::take(&mut self.context(partition).command.effects)
    }

    /// Returns whether the run must be finished before the next entry. That is the case if it holds
    /// more than [`RUN_BYTES_MAX`] in memory, or if it has written rows from a restore, because
    /// later entries can only find those rows in the engine.
    pub fn is_full(&self) -> bool {
        self.buffer.memory_bytes() > RUN_BYTES_MAX || self.buffer.has_restored
    }

    /// Adds the run's rows and the state of its partitions to `out`, and passes each partition's
    /// state to `keep`.
    ///
    /// # Errors
    /// Returns the engine's errors. After an error, `out` must be discarded.
    pub fn finish(
        self,
        out: &mut WriteBatch,
        mut keep: impl FnMut(PartitionId, PartitionState),
    ) -> Result<()> {
        for run in self.finish_rows(out)?.into_iter().flatten() {
            if !(is_active(Bug::LoseAppliedIndex) && run.state.applied.0.is_multiple_of(2)) {
                run.state.save(run.partition, out);
            }
            keep(run.partition, run.state);
        }
        Ok(())
    }

    /// Adds the run's rows to `out`, and returns the run's partitions.
    fn finish_rows(mut self, out: &mut WriteBatch) -> Result<Vec<Option<Box<PartitionRun>>>> {
        for run in self.partitions.iter_mut().flatten() {
            run.finish(self.reader, out)?;
        }
        self.buffer.finish(self.reader, out)?;
        Ok(self.partitions)
    }

    fn context(&mut self, partition: PartitionId) -> ApplyContext<'_> {
        let run = self.partitions[usize::from(partition.0)].as_mut().expect("it was added");
        run.context(self.reader, &mut self.buffer, &mut self.event_log)
    }
}

impl ApplyContext<'_> {
    fn end_section(&mut self, is_linked: bool) {
        self.state.separate();
        // This counter lets a node of 0.5.0 that reads several partitions detect that it may have
        // seen only part of a transaction.
        self.state.transactions.commits += u64::from(is_linked);
        self.end_entry(self.state.applied.next(), self.state.applied_term);
    }

    fn end_entry(&mut self, index: LogIndex, term: Term) {
        self.state.applied = index;
        self.state.applied_term = term;
        self.buffer.save_key_counts(self.state);
    }

    /// Applies the next write of a command. Once a write hits a lock, the later writes are rejected
    /// too, because they may come from the same client and must not overtake it. Only leaders
    /// running 0.2.0 log such writes.
    fn apply_next_write(&mut self, write: Write) -> Result<Reply> {
        if obeys_locks(&write) {
            self.command.has_hit_lock = self.command.has_hit_lock || is_locked(self.state, &write);
            if self.command.has_hit_lock {
                return Ok(Refusal::Locked.into());
            }
        }

        let filled = &mut self.command.effects.filled;
        write.for_each_ready_key(&mut |key, count| filled.push((key.clone(), count)));
        let earlier = self.buffer.event_log.events.len();
        let reply = self.write(write)?;

        let log = &mut *self.buffer.event_log;
        let effects = &mut self.command.effects;
        let expirations = log.events[earlier..].iter().filter(|event| event.is_expiration());
        effects.expirations.extend(expirations.cloned());
        effects.expired_keys += mem::take(&mut log.expired_keys);

        let deleted = &mut self.buffer.ledger.deleted_streams;
        effects.deleted_streams.keys.append(&mut deleted.keys);
        effects.deleted_streams.all |= deleted.all;
        Ok(reply)
    }

    pub(crate) fn write(&mut self, write: Write) -> Result<Reply> {
        match write {
            Write::Transaction { id, write } => {
                self.buffer.ledger.begin_write();
                let reply = transaction::apply::apply(self, id, write)?;
                Ok(self.add_to_digest(reply))
            }
            Write::Atomic(writes) => self.apply_batch(writes),
            Write::IfUnchanged { marks, writes } => self.apply_if_unchanged(marks, writes),
            write => self.apply_single(write),
        }
    }

    pub(crate) fn apply_batch(&mut self, writes: Vec<Write>) -> Result<Reply> {
        let replies = writes.into_iter().map(|write| match write.is_batch() {
            true => Ok(Refusal::NestedBatch.into()),
            false => self.apply_single(write),
        });
        Ok(Reply::Array(replies.collect::<Result<_>>()?))
    }

    /// Applies a single write that is not a batch.
    fn apply_single(&mut self, write: Write) -> Result<Reply> {
        self.buffer.ledger.begin_write();
        // A standby's cursor is not included in backups, so replaying a standby's `Inquire`
        // produces a different reply. Like a read, `Inquire` is therefore left out of the digest.
        let is_read = matches!(
            write,
            Write::Ask(_)
                | Write::Restore { write: RestoreWrite::Standby(StandbyWrite::Inquire), .. }
        );
        let reply = self.execute_with_events(write)?;
        Ok(if is_read { reply } else { self.add_to_digest(reply) })
    }

    fn add_to_digest(&mut self, reply: Reply) -> Reply {
        self.command.replies = self.command.replies.with_reply(&reply);
        reply
    }

    fn execute_with_events(&mut self, write: Write) -> Result<Reply> {
        if !self.buffer.event_log.is_enabled {
            return result_to_reply(self.execute(write));
        }

        let keys_before = self.buffer.key_count();
        let reply = result_to_reply(self.execute(write.clone()))?;

        let buffer = &mut self.buffer;
        let is_absent = write.keys().first().is_some_and(|key| buffer.is_absent(key));
        // An `Ok` reply for a key that was absent throughout, as with `LTRIM`, produces no event.
        if !(is_absent && reply == Reply::Ok && buffer.key_count() == keys_before) {
            of_write::record(buffer.event_log, &write, &reply, is_absent);
        }
        Ok(reply)
    }

    /// Rejects `write` if the partition, the command's size or the key's contents do not allow it.
    fn admit(&mut self, write: &Write) -> WriteResult<()> {
        restore::apply::admit(self, write)?;
        if self.command.value_bytes > COMMAND_BYTES_MAX {
            return Err(Refusal::BatchTooLarge.into());
        }
        string::apply::admit(self, write)
    }

    fn execute(&mut self, write: Write) -> WriteResult {
        write.check()?;
        if !matches!(write, Write::Receipt { .. }) {
            self.admit(&write)?;
        }

        let reply = match write {
            Write::Set { key, value, expiry, condition, return_old } => {
                string::apply::set(self, &key, value, expiry, condition, return_old)?
            }
            Write::SetMany { pairs } => string::apply::set_many(self, pairs)?,
            Write::String { key, write } => string::update::apply(self, &key, write)?,
            Write::GetDel { key } => string::apply::get_del(self, &key)?,
            Write::GetEx { key, expiry } => string::apply::get_ex(self, &key, expiry)?,
            Write::Increment { key, by } => string::apply::increment(self, &key, by)?,
            Write::Append { key, value } => string::apply::append(self, &key, &value)?,
            Write::SetRange { key, offset, value } => {
                string::apply::set_range(self, &key, offset, &value)?
            }
            Write::CompareAndSet { key, expected, value } => {
                string::apply::compare_and_set(self, &key, expected.as_ref(), value)?
            }
            Write::Members { key, kind, write } => members::apply::apply(self, &key, kind, write)?,
            Write::List { key, write } => list::apply::apply(self, &key, write)?,
            Write::SortedSet { key, write } => sorted_set::apply::apply(self, &key, write)?,
            Write::Json { key, write } => json::apply::apply(self, &key, &write)?,
            Write::Queue { key, write } => queue::apply::apply(self, &key, write)?,
            Write::Stream { key, write } => stream::apply::apply(self, &key, write)?,
            Write::Topic { key, write } => topic::apply::apply(self, &key, write)?,
            Write::Delete { keys } => self.delete(&keys)?,
            Write::Expire { key, at, condition } => self.expire(&key, at, condition)?,
            Write::Rename { key, to } => self.rename(&key, &to)?,
            Write::PutRecord { key, record } => self.put_record(key, *record)?,
            Write::Persist { key } => self.persist(&key)?,
            Write::Ask(read) => read_buffered(&self.buffer, self.state, &read)?,
            Write::Atomic(_) | Write::IfUnchanged { .. } | Write::Transaction { .. } => {
                return Err(Refusal::NestedBatch.into());
            }
            // A standby's status reply does not count towards the command's size limit.
            Write::Restore { id, write: RestoreWrite::Standby(write) } => {
                return Ok(standby::apply(self, id, write)?);
            }
            Write::Restore { id, write } => restore::apply::apply(self, id, write)?,
            Write::Receipt { ticket, write } => receipts::apply(self, &ticket, write)?,
            Write::IndexTimers => self.backfill_timers().map(|()| Reply::Ok)?,
            Write::Database(write) => self.change_databases(write)?,
            Write::Flush => {
                self.buffer.flush();
                Reply::Ok
            }
            Write::ExpireDue { limit } => {
                let limit = limit.min(EXPIRE_DUE_MAX) as usize;
                let (removed, due_from) = self.buffer.remove_due(self.state, limit)?;
                self.command.has_more_due = removed == limit;
                self.state.due_from = due_from.min(timers::apply::fire_due(self, limit)?);
                Reply::from_size(removed)
            }
        };

        self.count_value_bytes(reply.value_bytes());
        Ok(reply)
    }
}

fn obeys_locks(write: &Write) -> bool {
    !matches!(
        write,
        Write::Transaction { .. }
            | Write::ExpireDue { .. }
            | Write::IndexTimers
            | Write::Restore { write: RestoreWrite::Standby(_), .. }
            | Write::Database(DatabaseWrite::CountBytes | DatabaseWrite::ResetTime { .. })
    )
}

/// Returns whether `write` has to wait for a transaction in the partition that `state` belongs to.
fn is_locked(state: &PartitionState, write: &Write) -> bool {
    let table = &state.transactions;
    if !table.has_locks() || !obeys_locks(write) || is_active(Bug::WriteThroughLocks) {
        return false;
    }
    let keys = write.keys();
    keys.is_empty() || keys.iter().any(|key| table.is_locked(key))
}
