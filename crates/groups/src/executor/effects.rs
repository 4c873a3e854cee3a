//! What applying committed entries leads to.

use flin_storage::engine::WriteBatch;
use flin_storage::ids::{GroupId, LogIndex, PartitionId};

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
