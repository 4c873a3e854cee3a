//! What the operations of every data type get to apply a write.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::apply::Digest;
use crate::apply::collection::Collection;
use crate::apply::unique_ids::UniqueIds;
use crate::apply::write_buffer::WriteBuffer;
use crate::keys::removals::absent_mark;
use crate::keys::{Kind, PartitionState, Record};
use crate::limits::COMMAND_BYTES_MAX;
use crate::queue::state::has_several_shards;
use crate::transaction::intents::Intents;
use flin_storage::engine::{Reader, Result};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

/// The partition while a run of entries is applied.
pub(crate) struct ApplyContext<'a> {
    pub partition: PartitionId,
    pub state: PartitionState,
    pub buffer: WriteBuffer<'a>,
    pub intents: Intents<'a>,
    /// The keys that transactions have changed.
    pub installed: Vec<Bytes>,
    /// Whether a transaction has removed keys that `installed` does not name.
    pub has_flushed: bool,
    /// The timestamp of the current command, which may be behind the partition's time.
    stamp: Timestamp,
    /// Bytes of values that the current command keeps in memory beyond its own size.
    command_bytes: usize,
    /// The values among them that are counted once for each key.
    replaced_bytes: BTreeMap<Bytes, usize>,
    /// How many ids the current command has given.
    pub ids_given: u64,
    /// Whether a write of the current command has met a lock.
    pub has_met_lock: bool,
    /// The digest of the replies of the current command.
    pub replies: Digest,
}

impl<'a> ApplyContext<'a> {
    pub fn new(reader: &'a dyn Reader, partition: PartitionId, state: PartitionState) -> Self {
        let buffer = WriteBuffer::new(reader, partition, &state);
        let (intents, installed) = (Intents::new(reader, partition), Vec::new());
        ApplyContext {
            partition,
            state,
            buffer,
            intents,
            installed,
            has_flushed: false,
            stamp: Timestamp(0),
            command_bytes: 0,
            replaced_bytes: BTreeMap::new(),
            ids_given: 0,
            has_met_lock: false,
            replies: Digest::default(),
        }
    }

    /// Drops all changes, and begins again from `state`.
    pub fn reset(&mut self, state: &PartitionState) {
        self.state.clone_from(state);
        let reader = self.buffer.reader();
        self.buffer = WriteBuffer::new(reader, self.partition, state);
        self.intents = Intents::new(reader, self.partition);
        self.installed.clear();
        self.has_flushed = false;
    }

    /// Begins a command: the entry of `level` at `index`, proposed at `timestamp`.
    pub fn begin_command(&mut self, level: FeatureLevel, index: LogIndex, timestamp: Timestamp) {
        (self.command_bytes, self.ids_given, self.has_met_lock) = (0, 0, false);
        self.replaced_bytes.clear();
        self.replies = Digest::default();
        self.stamp = timestamp;
        self.state.last_time = self.state.last_time.max(timestamp);
        self.buffer.begin_command(level, index, &self.state);
    }

    /// Sets the time back to that of the current command, if it is more than `tolerance_ms` ahead. Returns by how much.
    pub fn reset_time(&mut self, tolerance_ms: u64) -> u64 {
        let ahead_ms = self.state.last_time.0.saturating_sub(self.stamp.0);
        if ahead_ms <= tolerance_ms {
            return 0;
        }
        self.state.last_time = self.stamp;
        self.state.due_from = self.state.due_from.min(self.stamp);
        self.buffer.ledger.set_time(self.stamp);
        ahead_ms
    }

    /// The [mark](crate::operation::Read::Mark) of `key`.
    pub fn mark(&mut self, key: &Bytes) -> Result<u64> {
        let mark = self.buffer.entry(key, self.state.last_time)?.record().map(Record::mark);
        mark.map_or_else(|| absent_mark(&self.buffer, self.partition, key, None), Ok)
    }

    /// The partition's time: the latest timestamp of a command.
    pub fn now(&self) -> Timestamp {
        self.state.last_time
    }

    /// Counts a value of `bytes` bytes that stays in memory until the run is finished or its replies are sent.
    pub fn count_value_bytes(&mut self, bytes: usize) {
        self.command_bytes = self.command_bytes.saturating_add(bytes);
    }

    /// Counts the new value of `key` in place of the one before, so that a command may change one large value many times.
    pub fn count_replaced_value(&mut self, key: &Bytes, bytes: usize) {
        let before = self.replaced_bytes.insert(key.clone(), bytes).unwrap_or(0);
        self.count_value_bytes(bytes.saturating_sub(before));
    }

    /// Counts `bytes` that were rewritten in the value of `key`, but no more than its `total_bytes` in all.
    pub fn count_replaced_part(&mut self, key: &Bytes, bytes: usize, total_bytes: usize) {
        let before = self.replaced_bytes.get(key).copied().unwrap_or(0);
        self.count_replaced_value(key, total_bytes.min(before + bytes));
    }

    /// Whether the command keeps more than [`COMMAND_BYTES_MAX`] in memory.
    pub fn is_command_too_large(&self) -> bool {
        self.command_bytes > COMMAND_BYTES_MAX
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
        let ids = UniqueIds::new(self.buffer.offset_index(), &mut self.ids_given);
        let collection = self.buffer.collection(key, kind, self.state.last_time)?;
        Ok(collection.map(|collection| (collection, ids)))
    }

    /// Lets `ExpireDue` find the fields of a record that was computed elsewhere: they may have expired since.
    pub fn note_field_expiry(&mut self, record: &Record) {
        if let Some(first) = record.first_field_expiry() {
            self.state.due_from = self.state.due_from.min(first);
        }
    }

    /// Whether `key` is a queue with several shards. Only `QueueWrite::Delete` may remove one: the other shards would stay.
    pub fn is_sharded_queue(&mut self, key: &Bytes) -> Result<bool> {
        let now = self.now();
        if self.buffer.entry_without_value(key, now)?.kind() != Some(Kind::Queue) {
            return Ok(false);
        }
        self.buffer.entry(key, now)?.record().map_or(Ok(false), has_several_shards)
    }
}
