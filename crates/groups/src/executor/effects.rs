//! The effects of applying committed entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::apply::{CommandEffects, DeletedStreams};
use flin_data::keys::{PartitionState, RecordHeader, partition_of_row};
use flin_storage::blocking::Blocking;
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Timestamp};

use super::change_feed::ChangeFeed;
use super::leader::ExecutedRequest;
use super::task::ChangeSender;
use crate::error::Result;
use crate::routing::requests::RequestError;
use crate::wait::table::AddedItems;

/// The effects of a sequence of entries. The fields are in the order in which the effects are
/// carried out.
#[derive(Default)]
pub(super) struct Effects {
    /// The sections whose result on this node differed from the leader's result.
    pub mismatches: Vec<(PartitionId, LogIndex)>,
    pub batch: WriteBatch,
    /// The partitions whose records are in the batch.
    pub changed: Vec<(GroupId, PartitionId)>,
    /// The deleted streams that clients may be waiting on.
    pub deleted: Vec<(PartitionId, DeletedStreams)>,
    /// The keys that blocked clients may be waiting on.
    pub added: Vec<AddedItems>,
    pub requests: Vec<ExecutedRequest>,
    pub changes: Vec<(ChangeSender, Result<(), RequestError>)>,
}

/// A partition's change feed and the keys that a command names. See [`ChangeFeed::record`].
pub(super) struct FeedRecord {
    pub feed: Arc<ChangeFeed>,
    pub written: Option<Vec<Bytes>>,
}

impl Effects {
    /// Appends rows to the batch. If the batch is still empty, the rows are moved rather than
    /// copied.
    pub(super) fn add_rows(&mut self, batch: WriteBatch) {
        match self.batch.edits.is_empty() {
            true => self.batch = batch,
            false => self.batch.edits.extend(batch.edits),
        }
    }

    /// Passes the effects of the command at `index` in `partition` on to blocked clients, and to
    /// the partition's change feed if it has one.
    pub(super) fn add_command(
        &mut self,
        partition: PartitionId,
        index: LogIndex,
        command: CommandEffects,
        record: Option<FeedRecord>,
    ) {
        if let Some(FeedRecord { feed, written }) = record {
            let written = written.filter(|_| !command.has_flushed);
            feed.record(index, written, &command.installed, &command.expirations);
        }

        if command.deleted_streams != DeletedStreams::default() {
            self.deleted.push((partition, command.deleted_streams));
        }

        let installed = command.installed.into_iter().map(|key| (key, usize::MAX));
        for (key, count) in command.filled.into_iter().chain(installed) {
            self.added.push(AddedItems { partition, key, count });
        }
    }
}

/// Returns the earliest expiry time of the records in `batch`.
pub(super) fn first_expiry(batch: &WriteBatch) -> Timestamp {
    let mut first = Timestamp(u64::MAX);
    for edit in &batch.edits {
        if let Edit::Record { value: Some(record), .. } = edit
            && let Some(expires) =
                RecordHeader::parse(record).and_then(|(header, _)| header.expires)
        {
            first = first.min(expires);
        }
    }
    first
}

/// Writes the rows of committed entries to the engine.
pub(super) fn write_rows(engine: &dyn Engine, batch: WriteBatch, blocking: Blocking) -> Result<()> {
    debug_assert!(
        has_applied_indexes(&batch),
        "an entry's effects must be written in the same batch as its index"
    );
    Ok(engine.write_on_loop(batch, blocking)?)
}

/// Returns whether `batch` saves the record of every partition whose rows it changes. That record
/// contains the partition's applied index.
fn has_applied_indexes(batch: &WriteBatch) -> bool {
    // A partition's record follows its rows, so the last edit of each partition must save it.
    let mut last_edits = BTreeMap::new();
    for edit in &batch.edits {
        if let Some(partition) = partition_of_row(edit.key()) {
            last_edits.insert(partition, edit);
        }
    }

    last_edits.into_iter().all(|(partition, edit)| {
        matches!(edit, Edit::Put { key, .. } if *key == PartitionState::key(partition))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_lacks_an_index_unless_each_partitions_record_follows_its_rows() {
        let mut batch = WriteBatch::default();
        let [first, second] = [0, 1].map(PartitionId);
        PartitionState::initial().save(first, &mut batch);
        assert!(has_applied_indexes(&batch));

        batch.edits.push(Edit::delete_range(flin_data::keys::partition_range(second)));
        assert!(!has_applied_indexes(&batch));

        PartitionState::initial().save(second, &mut batch);
        assert!(has_applied_indexes(&batch));
    }
}
