//! The context in which the operations of every data type apply a write.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::apply::buffered_key::{KeyEntry, KeyEntryWithoutValue};
use crate::apply::collection::Collection;
use crate::apply::ledger::{DeletedStreams, Ledger};
use crate::apply::unique_ids::UniqueIds;
use crate::apply::write_buffer::{PartitionBuffer, PartitionKeys, WriteBuffer};
use crate::digest::Digest;
use crate::event::{EventLog, KeyEvent};
use crate::keys::removals::{Removals, Since};
use crate::keys::{Kind, PartitionState, Record};
use crate::queue::state::has_several_shards;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::transaction::intents::Intents;
use flin_storage::engine::{EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

/// The reason why a write was not applied.
#[derive(derive_more::From)]
pub(crate) enum WriteError {
    /// Every replica rejects the write, and the rejection becomes its reply.
    Refused(Refusal),
    /// The engine failed. There is no deterministic reply, so the node stops.
    Engine(EngineError),
}

pub(crate) type WriteResult<T = Reply> = std::result::Result<T, WriteError>;

/// Converts a write's result to its reply, which may be a rejection. Collections use this instead
/// of `?` because they must be finished even after a rejection: expired elements or the first items
/// of the write may already have changed them.
pub(crate) fn result_to_reply(result: WriteResult) -> Result<Reply> {
    match result {
        Ok(reply) => Ok(reply),
        Err(WriteError::Refused(refusal)) => Ok(refusal.into()),
        Err(WriteError::Engine(error)) => Err(error),
    }
}

/// One partition of a run while a write is being applied to it.
pub(crate) struct ApplyContext<'a> {
    pub partition: PartitionId,
    pub state: &'a mut PartitionState,
    pub buffer: PartitionBuffer<'a>,
    pub intents: &'a mut Intents,
    pub command: &'a mut CommandState,
}

/// The state that a run keeps for each partition, in addition to the write buffer that all
/// partitions share.
pub(crate) struct PartitionRun {
    pub partition: PartitionId,
    pub state: PartitionState,
    pub command: CommandState,
    keys: PartitionKeys,
    ledger: Ledger,
    intents: Intents,
}

/// The per-partition state that is reset for each command.
#[derive(Default)]
pub(crate) struct CommandState {
    /// The command's timestamp, which may be behind the partition's time.
    stamp: Timestamp,
    /// The number of value bytes that the command keeps in memory, in addition to the size of the
    /// command itself.
    pub value_bytes: usize,
    /// The sizes of the values in `value_bytes` that are counted only once per key.
    replaced_bytes: BTreeMap<Bytes, usize>,
    /// The counter for the command's [ids](UniqueIds).
    pub ids_given: u64,
    /// Whether one of the command's writes has hit a lock.
    pub has_hit_lock: bool,
    /// Whether the command stopped at its limit while it removed expired keys, or while it fired
    /// queue or stream timers.
    pub has_more_due: bool,
    /// The digest of the command's replies.
    pub replies: Digest,
    pub effects: CommandEffects,
}

/// A command's effects on its partition, as far as they concern blocked clients and client-side
/// caches.
#[derive(Default)]
pub struct CommandEffects {
    /// The keys that may have data for blocked clients, each with the number of clients that can be
    /// served.
    pub filled: Vec<(Bytes, usize)>,
    /// The keys that transactions or timers have changed.
    pub installed: Vec<Bytes>,
    /// Whether a transaction has removed keys that are not listed in `installed`.
    pub has_flushed: bool,
    /// The streams that no longer exist, although their keys may hold new ones.
    pub deleted_streams: DeletedStreams,
    /// The expiration events, if events are being recorded.
    pub expirations: Vec<KeyEvent>,
    /// The number of keys that expired.
    pub expired_keys: u64,
}

impl PartitionRun {
    pub fn new(partition: PartitionId, state: PartitionState) -> Self {
        PartitionRun {
            partition,
            command: CommandState::default(),
            keys: PartitionKeys::new(partition, &state),
            ledger: Ledger::new(state.size),
            intents: Intents::new(partition),
            state,
        }
    }

    /// Returns the context for this partition, whose keys are buffered in `shared` on top of the
    /// data in `reader`.
    pub fn context<'a>(
        &'a mut self,
        reader: &'a dyn Reader,
        shared: &'a mut WriteBuffer,
        event_log: &'a mut EventLog,
    ) -> ApplyContext<'a> {
        let PartitionRun { partition, state, command, keys, ledger, intents } = self;
        let buffer = PartitionBuffer { reader, shared, own: keys, ledger, event_log };
        ApplyContext { partition: *partition, state, buffer, intents, command }
    }

    /// Adds the edits that do not belong to any key in the write buffer, except for the partition's
    /// own record.
    pub fn finish(&mut self, reader: &dyn Reader, out: &mut WriteBatch) -> Result<()> {
        // The removals come first, because a standby may replace them with its source's rows.
        let pending = &self.ledger.removals;
        Removals { reader, partition: self.partition, pending }.store(out)?;
        self.keys.finish(out);
        self.intents.finish(out);
        Ok(())
    }
}

impl ApplyContext<'_> {
    /// Discards all changes to the partition and starts again from `state`.
    pub fn reset(&mut self, state: &PartitionState) {
        self.state.clone_from(state);
        self.buffer.reset(state);
        *self.intents = Intents::new(self.partition);
    }

    /// Begins the command for the log entry at `index`, which has feature level `level` and was
    /// proposed at `stamp`.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, stamp: Timestamp) {
        *self.command = CommandState { stamp, ..CommandState::default() };
        self.state.last_time = self.state.last_time.max(stamp);
        self.buffer.begin_command(level, index, self.state);
        if !self.allows_format_4() {
            self.state.timers_indexed_until = 0;
        } else if self.buffer.key_count() == 0 {
            self.state.timers_indexed_until = u64::MAX;
        }
    }

    /// Returns whether the command's feature level is 4 or later.
    pub fn allows_format_4(&self) -> bool {
        self.buffer.ledger.level >= FeatureLevel::FOURTH
    }

    /// Returns whether the command's feature level is 5 or later.
    pub fn allows_format_5(&self) -> bool {
        self.buffer.ledger.level >= FeatureLevel::FIFTH
    }

    /// Returns whether the command's feature level is 6 or later.
    pub fn allows_format_6(&self) -> bool {
        self.buffer.ledger.level >= FeatureLevel::SIXTH
    }

    /// Returns whether a write may store a value's elements anew in order to save work. An
    /// optimistic transaction would have to stage those elements, which a full disk rejects.
    pub(crate) fn may_rebuild_values(&self) -> bool {
        self.allows_format_6() && !self.buffer.ledger.is_optimistic
    }

    /// Returns the digest of the last command.
    pub fn digest(&self) -> Digest {
        let changed = self.buffer.changed_by_entry();
        let records = changed.map(|(key, record)| Digest::from_record(key, record));
        let digest = self.command.replies.with_rows(records, self.buffer.key_count());
        digest.with_removals(self.buffer.ledger.logged_removals())
    }

    /// Resets the partition's time to the current command's timestamp if it is more than
    /// `tolerance_ms` ahead. Returns the number of milliseconds by which the time moved back.
    pub fn reset_time(&mut self, tolerance_ms: u64) -> u64 {
        let ahead_ms = self.state.last_time.0.saturating_sub(self.command.stamp.0);
        if ahead_ms <= tolerance_ms {
            return 0;
        }
        self.state.last_time = self.command.stamp;
        self.state.due_from = self.state.due_from.min(self.command.stamp);
        self.buffer.ledger.reset_time(self.command.stamp);
        ahead_ms
    }

    /// Returns the [version](crate::operation::Read::Version) of `key`.
    pub fn mark(&mut self, key: &Bytes) -> Result<u64> {
        let mark = self.entry(key)?.record().map(Record::mark);
        mark.map_or_else(|| self.removals().absent_mark(key, None), Ok)
    }

    /// Returns whether `key` is known to be unchanged since it had the version `mark`.
    pub fn is_unchanged(&mut self, key: &Bytes, mark: u64) -> Result<bool> {
        match self.entry(key)?.record().map(Record::mark) {
            Some(current) => Ok(current == mark),
            None => Ok(self.removals().since(key, None, mark)? == Since::Unchanged),
        }
    }

    fn removals(&self) -> Removals<'_> {
        let pending = &self.buffer.ledger.removals;
        Removals { reader: self.buffer.reader, partition: self.partition, pending }
    }

    /// Returns the partition's time, which is the latest timestamp of any command.
    pub fn now(&self) -> Timestamp {
        self.state.last_time
    }

    /// Accounts for a value of size `bytes` that stays in memory until the run is finished or its
    /// replies are sent.
    pub fn count_value_bytes(&mut self, bytes: usize) {
        self.command.value_bytes = self.command.value_bytes.saturating_add(bytes);
    }

    /// Accounts for the new value of `key` in place of its previous value, so that a command can
    /// change one large value many times.
    pub fn count_replaced_value(&mut self, key: &Bytes, bytes: usize) {
        let before = self.command.replaced_bytes.insert(key.clone(), bytes).unwrap_or(0);
        self.count_value_bytes(bytes.saturating_sub(before));
    }

    /// Accounts for `bytes` that were rewritten in the value of `key`. The sum for that key is
    /// capped at the value's `total_bytes`.
    pub fn count_replaced_part(&mut self, key: &Bytes, bytes: usize, total_bytes: usize) {
        let before = self.command.replaced_bytes.get(key).copied().unwrap_or(0);
        self.count_replaced_value(key, total_bytes.min(before + bytes));
    }

    /// Returns the entry for `key`, first removing its record if it has expired.
    pub fn entry(&mut self, key: &Bytes) -> Result<KeyEntry<'_>> {
        self.buffer.entry(key, self.state.last_time)
    }

    /// Works like [`ApplyContext::entry`], but does not read the value.
    pub fn entry_without_value(&mut self, key: &Bytes) -> Result<KeyEntryWithoutValue<'_>> {
        self.buffer.entry_without_value(key, self.state.last_time)
    }

    /// Returns the collection at `key`, which is empty if the key does not exist. Returns `None` if
    /// the key holds another data type.
    pub fn collection(&mut self, key: &Bytes, kind: Kind) -> Result<Option<Collection<'_>>> {
        self.buffer.collection(key, kind, self.state.last_time)
    }

    /// Works like [`ApplyContext::collection`], but also returns an id generator for the
    /// collection's elements.
    pub fn collection_with_ids(
        &mut self,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Option<(Collection<'_>, UniqueIds<'_>)>> {
        let first =
            if self.allows_format_4() { UniqueIds::initial_counter(self.partition) } else { 0 };
        let ids =
            UniqueIds::new(self.buffer.index_with_offset(), first, &mut self.command.ids_given);
        let collection = self.buffer.collection(key, kind, self.state.last_time)?;
        Ok(collection.map(|collection| (collection, ids)))
    }

    /// Ensures that `ExpireDue` and `IndexTimers` find a record that was computed elsewhere.
    pub fn note_record(&mut self, record: &Record) {
        self.note_timer(record.first_timer());
        if record.has_unindexed_timers() {
            self.state.timers_indexed_until = 0;
        }
    }

    /// Ensures that `ExpireDue` finds an expiry or a [timer](Record::first_timer), which may
    /// already be due.
    pub fn note_timer(&mut self, timer: Option<Timestamp>) {
        self.state.due_from = timer.map_or(self.state.due_from, |at| at.min(self.state.due_from));
    }

    /// Rejects `key` if it is a topic or a queue with several shards. Only `TopicWrite::Delete` and
    /// `QueueWrite::Delete` may remove these, because any other write would leave shards behind.
    pub fn check_removable(&mut self, key: &Bytes) -> WriteResult<()> {
        // The library has no topics, so it must be able to delete one that came with a backup.
        let protects_topics = self.allows_format_6() && !self.buffer.ledger.is_embedded;
        let kind = self.entry_without_value(key)?.kind();
        if kind == Some(Kind::Topic) && protects_topics {
            return Err(Refusal::TopicHasShards.into());
        }

        let is_sharded = kind == Some(Kind::Queue)
            && self.entry(key)?.record().map_or(Ok(false), has_several_shards)?;
        if is_sharded { Err(Refusal::SpreadQueue.into()) } else { Ok(()) }
    }
}
