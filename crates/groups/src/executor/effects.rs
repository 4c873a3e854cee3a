//! What applying committed entries leads to.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::apply::CommandEffects;
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{GroupId, LogIndex, PartitionId};

use super::change_feed::ChangeFeed;
use super::leader::ExecutedRequest;
use super::task::ChangeSender;
use crate::routing::requests::RequestError;
use crate::wait::queue::AddedItems;

/// The effects of some entries, in the order in which they are carried out.
#[derive(Default)]
pub(super) struct Effects {
    /// The sections that had another result here than on their leader.
    pub mismatches: Vec<(PartitionId, LogIndex)>,
    pub batch: WriteBatch,
    /// The partitions whose records are in the batch.
    pub changed: Vec<(GroupId, PartitionId)>,
    /// Keys that blocked clients may wait for.
    pub added: Vec<AddedItems>,
    pub requests: Vec<ExecutedRequest>,
    pub changes: Vec<(ChangeSender, Result<(), RequestError>)>,
}

/// The change feed of a partition, and the keys that a command names, see [`ChangeFeed::record`].
pub(super) struct FeedRecord {
    pub feed: Arc<ChangeFeed>,
    pub written: Option<Vec<Bytes>>,
}

impl Effects {
    /// Adds rows behind the others, without a copy if they are the first.
    pub(super) fn add_rows(&mut self, batch: WriteBatch) {
        match self.batch.edits.is_empty() {
            true => self.batch = batch,
            false => self.batch.edits.extend(batch.edits),
        }
    }

    /// Passes on what the command at `index` of `partition` has done: to blocked clients, and to
    /// its change feed if it has one.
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

        let installed = command.installed.into_iter().map(|key| (key, usize::MAX));
        for (key, count) in command.filled.into_iter().chain(installed) {
            self.added.push(AddedItems { partition, key, count });
        }
    }
}
