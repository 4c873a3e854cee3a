//! Applies committed commands to a partition, alike on every replica.
//!
//! A run of entries is applied to a write buffer over the engine: later writes see what earlier ones did, and
//! at the end each key that changed is written once, in the same batch as the [`PartitionState`]. Nothing
//! depends on where a run begins or ends, on the engine or on the machine: the same entries give the same
//! state and the same replies everywhere. If the engine fails there is no deterministic reply; the node stops.
//!
//! Time is data: a command is applied at its timestamp, or at that of the command before it if that is
//! later. An expired key is absent, and whoever finds it removes it.

pub(crate) mod buffered_key;
pub(crate) mod collection;
pub(crate) mod context;
mod digest;
pub(crate) mod element_changes;
pub(crate) mod expiry;
mod install;
mod keys;
mod ledger;
pub(crate) mod meter;
mod open_entry;
mod open_section;
mod record_edits;
mod removal_size;
pub(crate) mod unique_ids;
pub(crate) mod write_buffer;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::command::{Command, Committed, Content};
use crate::database::operation::DatabaseWrite;
use crate::envelope::Section;
use crate::event::{EventLog, of_write};
use crate::keys::{Owner, PartitionState};
use crate::operation::{Read, Write};
use crate::read::{ReadOutcome, read_partition};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::restore;
use crate::{list, members, queue, sorted_set, stream, string, topic, transaction};
use flin_storage::engine::{Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Term, Timestamp};

pub use digest::Digest;
pub use meter::MeteredReader;
pub(crate) use open_entry::Savepoints;
pub use open_entry::{ExecutedEntry, ExecutedSection, OpenEntry, PartitionStates};

/// A run that keeps more than this in memory is full: finish it and begin another.
pub const RUN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most keys that one `ExpireDue` removes, whatever limit it has.
pub const EXPIRE_DUE_MAX: u32 = 10_000;

/// Applies all of `entries`, which follow [`PartitionState::applied`] without a gap, and adds what makes them
/// durable to `out`. Returns one reply per write for each entry, none for an entry without a command.
///
/// The memory it takes grows with the entries; [`Apply`] lets the caller stop when a run is full.
///
/// # Errors
/// Those of the engine. `state` and `out` are then of no use, and the node stops.
pub fn apply_partition(
    reader: &dyn Reader,
    partition: PartitionId,
    state: &mut PartitionState,
    entries: impl IntoIterator<Item = Committed<Command>>,
    out: &mut WriteBatch,
) -> Result<Vec<Vec<Reply>>> {
    let mut apply = Apply::begin(reader, partition, state.clone());
    let replies = entries.into_iter().map(|entry| apply.entry(entry)).collect();
    *state = apply.finish(out)?;
    replies
}

/// A run of entries being applied. Nothing is visible before the batch of [`Apply::finish`] is
/// written, and `reader` must not change until then.
pub struct Apply<'a> {
    pub(crate) context: ApplyContext<'a>,
}

impl<'a> Apply<'a> {
    /// Begins a run on what `reader` holds, of which `state` is the record.
    pub fn begin(reader: &'a dyn Reader, partition: PartitionId, state: PartitionState) -> Self {
        Apply { context: ApplyContext::new(reader, partition, state) }
    }

    /// Applies an entry without sections, the one after [`PartitionState::applied`], and returns one reply per write of it.
    ///
    /// # Errors
    /// Those of the engine; the run is then of no use.
    pub fn entry(&mut self, entry: Committed<Command>) -> Result<Vec<Reply>> {
        self.entry_at(FeatureLevel::FIRST, entry)
    }

    /// As [`Apply::entry`], for the partition's share of an entry of any `level`.
    ///
    /// # Errors
    /// Those of the engine; the run is then of no use.
    pub fn entry_at(
        &mut self,
        level: FeatureLevel,
        entry: Committed<Command>,
    ) -> Result<Vec<Reply>> {
        if level >= FeatureLevel::THIRD {
            self.context.state.separate();
        }
        let replies = match entry.content {
            Content::Nothing => Vec::new(),
            Content::Configuration(configuration) => {
                self.context.state.owner = Owner::FirstGroup(configuration);
                Vec::new()
            }
            Content::Command(command) => {
                self.context.begin_command(level, entry.index, command.stamp);
                command
                    .writes
                    .into_iter()
                    .map(|write| self.next_write(write))
                    .collect::<Result<_>>()?
            }
        };
        self.end_entry(entry.index, entry.term);
        Ok(replies)
    }

    /// Applies the partition's next section of an envelope with the time `stamp`.
    ///
    /// # Errors
    /// Those of the engine; the run is then of no use.
    pub fn section(
        &mut self,
        section: &Section,
        stamp: Timestamp,
        writes: Vec<Write>,
    ) -> Result<()> {
        self.context.begin_command(FeatureLevel::THIRD, section.index, stamp);
        writes.into_iter().try_for_each(|write| self.next_write(write).map(drop))?;
        self.end_section(section.link != 0);
        Ok(())
    }

    /// The partition's record after the entries so far.
    pub fn state(&self) -> &PartitionState {
        &self.context.state
    }

    /// About the memory that the run takes.
    pub fn memory_bytes(&self) -> usize {
        self.context.buffer.memory_bytes()
    }

    /// The digest of the last command.
    pub fn digest(&self) -> Digest {
        let ApplyContext { buffer, replies, .. } = &self.context;
        let records = buffer.changed_by_entry().map(|(key, record)| Digest::of_record(key, record));
        replies.with_rows(records, buffer.key_count())
    }

    /// The keys that transactions have changed since the last call.
    pub fn take_installed(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.context.installed)
    }

    /// Whether a transaction has emptied a database, or a part of one, since the last call.
    pub fn take_flushed(&mut self) -> bool {
        std::mem::take(&mut self.context.has_flushed)
    }

    /// The keyspace events of the run.
    pub fn event_log(&mut self) -> &mut EventLog {
        &mut self.context.buffer.event_log
    }

    /// Whether the run has to be finished before the next entry: it keeps more than [`RUN_BYTES_MAX`] in memory, or has restored
    /// rows, which later entries find only in the engine.
    pub fn is_full(&self) -> bool {
        self.context.buffer.memory_bytes() > RUN_BYTES_MAX || self.context.buffer.ends_run
    }

    /// Adds every effect of the run and the partition's record to `out`, and returns that record.
    ///
    /// # Errors
    /// Those of the engine; `out` is then of no use.
    pub fn finish(self, out: &mut WriteBatch) -> Result<PartitionState> {
        let ApplyContext { partition, state, buffer, intents, .. } = self.context;
        buffer.finish(out)?;
        intents.finish(out);
        if !(is_active(Bug::LoseAppliedIndex) && state.applied.0.is_multiple_of(2)) {
            state.save(partition, out);
        }
        Ok(state)
    }

    fn end_section(&mut self, is_linked: bool) {
        let state = &mut self.context.state;
        state.separate();
        // A reader of several partitions learns from this count that it may have seen half of a transaction.
        state.transactions.commits += u64::from(is_linked && !is_active(Bug::HideLinkedSections));
        let (index, term) = (state.applied.next(), state.applied_term);
        self.end_entry(index, term);
    }

    fn end_entry(&mut self, index: LogIndex, term: Term) {
        let ApplyContext { state, buffer, .. } = &mut self.context;
        (state.applied, state.applied_term) = (index, term);
        buffer.save_key_counts(state);
    }

    /// Applies the next write of a command. After one that meets a lock the others are refused too: they may be of the same
    /// client, and must not overtake it. Only leaders of 0.2.0 log such writes.
    fn next_write(&mut self, write: Write) -> Result<Reply> {
        if obeys_locks(&write) {
            self.context.has_met_lock = self.context.has_met_lock || self.is_locked(&write);
            if self.context.has_met_lock {
                return Ok(Refusal::Locked.into());
            }
        }
        self.write(write)
    }

    fn is_locked(&self, write: &Write) -> bool {
        let table = &self.context.state.transactions;
        if !table.has_locks() || !obeys_locks(write) || is_active(Bug::WriteThroughLocks) {
            return false;
        }
        let keys = write.keys();
        keys.is_empty() || keys.iter().any(|key| table.is_locked(key))
    }

    pub(crate) fn write(&mut self, write: Write) -> Result<Reply> {
        match write {
            Write::Transaction { id, write } => {
                self.context.buffer.ledger.begin_write();
                let reply = transaction::apply::apply(&mut self.context, id, write)?;
                Ok(self.digested(reply))
            }
            Write::Atomic(writes) => self.batch(writes),
            Write::IfUnchanged { marks, writes } => {
                for (key, mark) in marks {
                    if self.context.mark(&key)? != mark {
                        return Ok(Reply::Nil);
                    }
                }
                self.batch(writes)
            }
            write => self.single(write),
        }
    }

    fn batch(&mut self, writes: Vec<Write>) -> Result<Reply> {
        let replies = writes.into_iter().map(|write| match write.is_batch() {
            true => Ok(Refusal::NestedBatch.into()),
            false => self.single(write),
        });
        Ok(Reply::Array(replies.collect::<Result<_>>()?))
    }

    /// Applies any write but a batch.
    fn single(&mut self, write: Write) -> Result<Reply> {
        self.context.buffer.ledger.begin_write();
        let is_read = matches!(write, Write::Ask(_));
        let reply = self.execute_with_events(write)?;
        Ok(if is_read { reply } else { self.digested(reply) })
    }

    fn digested(&mut self, reply: Reply) -> Reply {
        self.context.replies = self.context.replies.with_reply(&reply);
        reply
    }

    fn execute_with_events(&mut self, write: Write) -> Result<Reply> {
        if !self.event_log().is_enabled {
            return self.execute(write);
        }
        let keys_before = self.context.buffer.key_count();
        let reply = self.execute(write.clone())?;
        let buffer = &mut self.context.buffer;
        let is_absent = write.keys().first().is_some_and(|key| buffer.is_absent(key));
        // An `Ok` for a key that was absent all along, as from LTRIM, is no event.
        if !(is_absent && reply == Reply::Ok && buffer.key_count() == keys_before) {
            of_write::record(&mut buffer.event_log, &write, &reply, is_absent);
        }
        Ok(reply)
    }

    fn execute(&mut self, write: Write) -> Result<Reply> {
        let context = &mut self.context;
        if let Err(refusal) = write.check() {
            return Ok(refusal.into());
        }
        if !restore::apply::admit(context, &write) {
            return Ok(Refusal::Restoring.into());
        }
        if context.is_command_too_large() {
            return Ok(Refusal::BatchTooLarge.into());
        }
        if let Some(key) = write.string_key() {
            let entry = context.buffer.entry(key, context.state.last_time)?;
            if let Some(record) = entry.record()
                && let Some(refusal) =
                    string::apply::refusal(&write, record, context.state.last_time)?
            {
                return Ok(refusal.into());
            }
        }
        match write {
            Write::Set { key, value, expiry, condition, return_old } => {
                string::apply::set(context, &key, value, expiry, condition, return_old)
            }
            Write::SetMany { pairs } => string::apply::set_many(context, pairs),
            Write::String { key, write } => string::update::apply(context, &key, write),
            Write::GetDel { key } => string::apply::get_del(context, &key),
            Write::GetEx { key, expiry } => string::apply::get_ex(context, &key, expiry),
            Write::Increment { key, by } => string::apply::increment(context, &key, by),
            Write::Append { key, value } => string::apply::append(context, &key, &value),
            Write::SetRange { key, offset, value } => {
                string::apply::set_range(context, &key, offset, &value)
            }
            Write::CompareAndSet { key, expected, value } => {
                string::apply::compare_and_set(context, &key, expected.as_ref(), value)
            }
            Write::Members { key, kind, write } => {
                members::apply::apply(context, &key, kind, write)
            }
            Write::List { key, write } => list::apply::apply(context, &key, write),
            Write::SortedSet { key, write } => sorted_set::apply::apply(context, &key, write),
            Write::Queue { key, write } => queue::apply::apply(context, &key, write),
            Write::Stream { key, write } => stream::apply::apply(context, &key, write),
            Write::Topic { key, write } => topic::apply::apply(context, &key, write),
            Write::Delete { keys } => keys::delete(context, &keys),
            Write::Expire { key, at, condition } => keys::expire(context, &key, at, condition),
            Write::Rename { key, to } => keys::rename(context, &key, &to),
            Write::Persist { key } => keys::persist(context, &key),
            Write::Ask(read) => read_in_transaction(context, &read),
            Write::Atomic(_) | Write::IfUnchanged { .. } | Write::Transaction { .. } => {
                Ok(Refusal::NestedBatch.into())
            }
            Write::Restore { id, write } => restore::apply::apply(context, id, write),
            Write::Database(write) => keys::change_databases(context, write),
            Write::Flush => {
                context.buffer.flush();
                Ok(Reply::Ok)
            }
            Write::ExpireDue { limit } => {
                let limit = limit.min(EXPIRE_DUE_MAX) as usize;
                let (from, now) = (context.state.due_from, context.now());
                let (removed, due_from) =
                    context.buffer.remove_due(from, now, limit, &context.state.transactions)?;
                context.state.due_from =
                    due_from.min(members::expiry::apply::remove_due(context, limit)?);
                Ok(Reply::of_size(removed))
            }
        }
    }
}

fn obeys_locks(write: &Write) -> bool {
    !matches!(
        write,
        Write::Transaction { .. }
            | Write::ExpireDue { .. }
            | Write::Database(DatabaseWrite::CountBytes | DatabaseWrite::ResetTime { .. })
    )
}

fn read_in_transaction(context: &mut ApplyContext<'_>, read: &Read) -> Result<Reply> {
    let now = context.now();
    match read_partition(&context.buffer, context.partition, &context.state, now, read)? {
        ReadOutcome::Reply(reply) => {
            context.count_value_bytes(reply.value_bytes());
            Ok(reply)
        }
        // A key that has expired by the partition's own time is absent, so there is never one to expire first.
        ReadOutcome::ExpireFirst => Ok(Reply::Nil),
    }
}
