//! What the operations of every data type get to apply a write.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::apply::buffered_key::{KeyEntry, KeyEntryWithoutValue};
use crate::apply::collection::Collection;
use crate::apply::digest::Digest;
use crate::apply::ledger::Ledger;
use crate::apply::unique_ids::UniqueIds;
use crate::apply::write_buffer::{PartitionBuffer, PartitionKeys, WriteBuffer};
use crate::event::{EventLog, KeyEvent};
use crate::keys::removals::absent_mark;
use crate::keys::{Kind, PartitionState, Record};
use crate::queue::state::has_several_shards;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::transaction::intents::Intents;
use flin_storage::engine::{EngineError, Reader, Result, WriteBatch};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

/// Why a write was not done.
#[derive(derive_more::From)]
pub(crate) enum WriteError {
    /// Every replica refuses it, and the refusal is its reply.
    Refused(Refusal),
    /// There is no deterministic reply, and the node stops.
    Engine(EngineError),
}

pub(crate) type WriteResult<T = Reply> = std::result::Result<T, WriteError>;

/// The reply of a write, which may be a refusal. A collection needs this instead of `?`, because it
/// has to be finished also after a refusal: expired elements or the first entries of the write may
/// have changed it.
pub(crate) fn reply_of(result: WriteResult) -> Result<Reply> {
    match result {
        Ok(reply) => Ok(reply),
        Err(WriteError::Refused(refusal)) => Ok(refusal.into()),
        Err(WriteError::Engine(error)) => Err(error),
    }
}

/// One partition of a run, while a write is applied to it.
pub(crate) struct ApplyContext<'a> {
    pub partition: PartitionId,
    pub state: &'a mut PartitionState,
    pub buffer: PartitionBuffer<'a>,
    pub intents: &'a mut Intents,
    pub command: &'a mut CommandState,
}

/// What a run keeps for each of its partitions, beside the write buffer that they share.
pub(crate) struct PartitionRun {
    pub partition: PartitionId,
    pub state: PartitionState,
    pub command: CommandState,
    keys: PartitionKeys,
    ledger: Ledger,
    intents: Intents,
}

/// What a partition counts anew in each command.
#[derive(Default)]
pub(crate) struct CommandState {
    /// The command's timestamp, which may be behind the partition's time.
    stamp: Timestamp,
    /// Bytes of values that it keeps in memory beyond its own size.
    pub value_bytes: usize,
    /// The values among them that are counted once for each key.
    replaced_bytes: BTreeMap<Bytes, usize>,
    /// The counter of its [ids](UniqueIds).
    pub ids_given: u64,
    /// Whether one of its writes has met a lock.
    pub has_met_lock: bool,
    /// Whether it has fired timers of queues or streams, and has left others that are due.
    pub has_more_timers: bool,
    /// The digest of its replies.
    pub replies: Digest,
    pub effects: CommandEffects,
}

/// What a command does in its partition that blocked clients and client caches have to learn.
#[derive(Default)]
pub struct CommandEffects {
    /// The keys at which blocked clients may find something, with how many can be served.
    pub filled: Vec<(Bytes, usize)>,
    /// The keys that transactions or timers have changed.
    pub installed: Vec<Bytes>,
    /// Whether a transaction has removed keys that `installed` does not name.
    pub has_flushed: bool,
    /// What has expired, if events were recorded.
    pub expirations: Vec<KeyEvent>,
    /// How many keys have expired.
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

    /// The partition with its keys in `shared`, on top of what `reader` holds.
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

    /// Adds the edits that belong to no key of the write buffer, without the partition's record.
    pub fn finish(&mut self, out: &mut WriteBatch) {
        self.keys.finish(out);
        self.ledger.finish(self.partition, out);
        self.intents.finish(out);
    }
}

impl ApplyContext<'_> {
    /// Drops all changes of the partition, and begins again from `state`.
    pub fn reset(&mut self, state: &PartitionState) {
        self.state.clone_from(state);
        self.buffer.reset(state);
        *self.intents = Intents::new(self.partition);
    }

    /// Begins a command: the entry of `level` at `index`, proposed at `stamp`.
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

    /// Whether the command is of feature level 4 or later.
    pub fn allows_format_4(&self) -> bool {
        self.buffer.ledger.level >= FeatureLevel::FOURTH
    }

    /// The digest of the last command.
    pub fn digest(&self) -> Digest {
        let changed = self.buffer.changed_by_entry();
        let records = changed.map(|(key, record)| Digest::of_record(key, record));
        self.command.replies.with_rows(records, self.buffer.key_count())
    }

    /// Sets the time back to that of the current command, if it is more than `tolerance_ms` ahead.
    /// Returns by how much.
    pub fn reset_time(&mut self, tolerance_ms: u64) -> u64 {
        let ahead_ms = self.state.last_time.0.saturating_sub(self.command.stamp.0);
        if ahead_ms <= tolerance_ms {
            return 0;
        }
        self.state.last_time = self.command.stamp;
        self.state.due_from = self.state.due_from.min(self.command.stamp);
        self.buffer.ledger.now = self.command.stamp;
        ahead_ms
    }

    /// The [mark](crate::operation::Read::Mark) of `key`.
    pub fn mark(&mut self, key: &Bytes) -> Result<u64> {
        let mark = self.entry(key)?.record().map(Record::mark);
        let reader = self.buffer.reader;
        let buffered = &self.buffer.ledger.removals;
        mark.map_or_else(|| absent_mark(reader, buffered, self.partition, key, None), Ok)
    }

    /// The partition's time: the latest timestamp of a command.
    pub fn now(&self) -> Timestamp {
        self.state.last_time
    }

    /// Counts a value of `bytes` bytes that stays in memory until the run is finished or its
    /// replies are sent.
    pub fn count_value_bytes(&mut self, bytes: usize) {
        self.command.value_bytes = self.command.value_bytes.saturating_add(bytes);
    }

    /// Counts the new value of `key` in place of the one before, so that a command may change one
    /// large value many times.
    pub fn count_replaced_value(&mut self, key: &Bytes, bytes: usize) {
        let before = self.command.replaced_bytes.insert(key.clone(), bytes).unwrap_or(0);
        self.count_value_bytes(bytes.saturating_sub(before));
    }

    /// Counts `bytes` that were rewritten in the value of `key`, but no more than its `total_bytes`
    /// in all.
    pub fn count_replaced_part(&mut self, key: &Bytes, bytes: usize, total_bytes: usize) {
        let before = self.command.replaced_bytes.get(key).copied().unwrap_or(0);
        self.count_replaced_value(key, total_bytes.min(before + bytes));
    }

    /// The entry of `key`. A record that has expired is removed first.
    pub fn entry(&mut self, key: &Bytes) -> Result<KeyEntry<'_>> {
        self.buffer.entry(key, self.state.last_time)
    }

    /// As [`ApplyContext::entry`], but does not read the value.
    pub fn entry_without_value(&mut self, key: &Bytes) -> Result<KeyEntryWithoutValue<'_>> {
        self.buffer.entry_without_value(key, self.state.last_time)
    }

    /// The collection at `key`, empty if there is none; `None` if the key holds another data type.
    pub fn collection(&mut self, key: &Bytes, kind: Kind) -> Result<Option<Collection<'_>>> {
        self.buffer.collection(key, kind, self.state.last_time)
    }

    /// As [`ApplyContext::collection`], with a source of ids for its elements.
    pub fn collection_with_ids(
        &mut self,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Option<(Collection<'_>, UniqueIds<'_>)>> {
        let first = if self.allows_format_4() { UniqueIds::first_of(self.partition) } else { 0 };
        let ids = UniqueIds::new(self.buffer.offset_index(), first, &mut self.command.ids_given);
        let collection = self.buffer.collection(key, kind, self.state.last_time)?;
        Ok(collection.map(|collection| (collection, ids)))
    }

    /// Lets `ExpireDue` and `IndexTimers` find a record that was computed elsewhere.
    pub fn note_record(&mut self, record: &Record) {
        self.note_timer(record.first_timer());
        if record.has_unindexed_timers() {
            self.state.timers_indexed_until = 0;
        }
    }

    /// Lets `ExpireDue` find an expiry or a [timer](Record::first_timer), which may be due already.
    pub fn note_timer(&mut self, timer: Option<Timestamp>) {
        self.state.due_from = timer.map_or(self.state.due_from, |at| at.min(self.state.due_from));
    }

    /// Refuses a `key` that is a queue with several shards. Only `QueueWrite::Delete` may remove
    /// one: the other shards would stay.
    pub fn check_removable(&mut self, key: &Bytes) -> WriteResult<()> {
        let is_sharded = self.entry_without_value(key)?.kind() == Some(Kind::Queue)
            && self.entry(key)?.record().map_or(Ok(false), has_several_shards)?;
        if is_sharded { Err(Refusal::SpreadQueue.into()) } else { Ok(()) }
    }
}
