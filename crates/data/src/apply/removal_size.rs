//! Detects writes that would remove more rows than a node can hold in memory, before they are
//! logged.
//!
//! Most writes either name the rows that they change or have a limit. However, a few kinds of write
//! are small but can delete any number of rows, one by one, in a single write batch. Once such a
//! write is committed, every replica has to apply it, even after a restart, so only the leader can
//! reject it.

use bytes::Bytes;

use crate::apply::OpenEntry;
use crate::apply::element_changes::ElementChanges;
use crate::operation::{
    ConsumerGroupWrite, Read, Reply, SortedRange, SortedSetRead, SortedSetWrite, StreamRead,
    StreamWrite, Trim, Write,
};
use crate::read::view::{PartitionView, ReadError};
use crate::stream::read::Stream;
use flin_storage::engine::Result;
use flin_storage::ids::PartitionId;

/// A pending entry is indexed under both its consumer group and its consumer.
const ROWS_PER_PENDING_ENTRY: u64 = 2;
/// A compaction key is indexed under both its name and its entry's id.
const ROWS_PER_COMPACTION_KEY: u64 = 2;

impl OpenEntry<'_> {
    /// Estimates how many rows `write` would remove individually without naming them. This covers a
    /// range of a sorted set, a stream's pending entries and compaction keys, and the elements of
    /// small collections that this log entry has already accessed. No key is changed.
    ///
    /// # Errors
    /// Returns the engine's errors.
    pub fn estimate_removed_rows(&mut self, partition: PartitionId, write: &Write) -> Result<u64> {
        match write {
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().map(|write| self.estimate_removed_rows(partition, write)).sum()
            }
            Write::Delete { keys } => {
                let buffer = self.context(partition).buffer;
                let changes = keys.iter().filter_map(|key| buffer.element_changes(key));
                Ok(changes.map(ElementChanges::rows_to_clear).sum())
            }
            Write::SortedSet { key, write: SortedSetWrite::RemoveRange { range } } => {
                let removed = self.count_members(partition, key, range.clone())?;
                // A sorted set that loses all its members is deleted as one range.
                let is_cleared = removed == 0
                    || removed == self.count_members(partition, key, SortedRange::ALL)?;
                Ok(if is_cleared { 0 } else { removed })
            }
            Write::Stream { key, write: StreamWrite::Group { name, write } } => {
                let consumer = match write {
                    ConsumerGroupWrite::Delete => None,
                    ConsumerGroupWrite::DeleteConsumer { consumer } => Some(consumer),
                    _ => return Ok(0),
                };
                let read = StreamRead::Pending { group: name.clone() };
                let summary = self.read(partition, &Read::Stream { key: key.clone(), read })?;
                Ok(ROWS_PER_PENDING_ENTRY * pending_entries(summary, consumer).unwrap_or(0))
            }
            Write::Stream {
                key,
                write: StreamWrite::Trim(trim) | StreamWrite::Add { trim: Some(trim), .. },
            } => Ok(ROWS_PER_COMPACTION_KEY * self.count_trimmed_keys(partition, key, *trim)?),
            _ => Ok(0),
        }
    }

    fn count_trimmed_keys(
        &mut self,
        partition: PartitionId,
        key: &Bytes,
        trim: Trim,
    ) -> Result<u64> {
        let context = self.context(partition);
        if !context.allows_format_6() {
            return Ok(0);
        }

        let now = context.now();
        let stored = PartitionView::new(context.buffer.reader, partition, context.state, now);
        let view = PartitionView { buffer: Some(&context.buffer), ..stored };
        match Stream::open(&view, key) {
            Ok(stream) => stream.trimmed_keys(trim),
            Err(ReadError::Engine(error)) => Err(error),
            Err(ReadError::Refused(_) | ReadError::ExpireFirst) => Ok(0),
        }
    }

    fn count_members(
        &mut self,
        partition: PartitionId,
        key: &Bytes,
        range: SortedRange,
    ) -> Result<u64> {
        let read = Read::SortedSet { key: key.clone(), read: SortedSetRead::Count { range } };
        Ok(self.read(partition, &read)?.to_integer().map_or(0, i64::unsigned_abs))
    }
}

/// Extracts the number of pending entries from the reply to [`StreamRead::Pending`], either for one
/// `consumer` or for all consumers. Returns `None` if the reply has no such count.
fn pending_entries(summary: Reply, consumer: Option<&Bytes>) -> Option<u64> {
    let [all, _, _, by_consumer] = summary.into_parts().ok()?;
    let Some(consumer) = consumer else { return all.to_integer().ok().map(i64::unsigned_abs) };
    by_consumer.into_array().ok()?.into_iter().find_map(|row| match row.into_parts() {
        Ok([Reply::Bytes(name), Reply::Bytes(count)]) if name == *consumer => {
            str::from_utf8(&count).ok()?.parse().ok()
        }
        _ => None,
    })
}
