//! The state of a [request batch](crate::RequestBatch) as it passes through an executor.

use std::sync::OnceLock;

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::transaction::{Abort, Fetch, Rows, Source};
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use crate::batch::{BatchProgress, SharedBatch};
use crate::read::partitions::Partitions;
use crate::routing::requests::RequestError;

/// A request batch and the channel for its outcome.
pub(crate) struct SubmittedBatch {
    pub(crate) batch: SharedBatch,
    /// The partition of the batch's first request.
    pub(crate) partition: PartitionId,
    /// See [`RequestBatch::request_bytes`](crate::RequestBatch::request_bytes).
    pub(crate) request_bytes: usize,
    /// The replies to reads from other Raft groups that the first request needed in earlier
    /// attempts.
    pub(crate) fetched: Vec<(PartitionId, Read, Reply)>,
    pub(crate) answer: oneshot::Sender<Result<BatchOutcome, RequestError>>,
}

/// The outcome of a batch's pass through the executor.
#[derive(Debug, Default)]
pub(crate) struct BatchOutcome {
    pub(crate) progress: BatchProgress,
    /// A read from another Raft group that the next request needs before it can run.
    pub(crate) needed: Option<Box<(PartitionId, Read)>>,
    /// The keys that the batch pushed to and that have blocked clients. Those clients get a chance
    /// to take the pushed items before the batch replies.
    pub(crate) awaited: Vec<(PartitionId, Bytes)>,
}

/// A batch's non-blocking view of the partitions in other Raft groups.
pub(super) struct OtherPartitions<'a> {
    pub(super) fetched: &'a [(PartitionId, Read, Reply)],
    pub(super) partitions: &'a Partitions,
    /// The read that could not be served without waiting.
    pub(super) needed: OnceLock<(PartitionId, Read)>,
}

impl SubmittedBatch {
    pub(crate) fn end(self, result: Result<BatchOutcome, RequestError>) {
        drop(self.answer.send(result));
    }
}

impl Source for OtherPartitions<'_> {
    fn fetch(&self, _: &Bytes, _: Fetch) -> Result<Rows, Abort> {
        Err(Abort::Declined)
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        let mut fetched = self.fetched.iter();
        if let Some((.., reply)) = fetched.find(|known| (known.0, &known.1) == (partition, &read)) {
            return Ok(reply.clone());
        }

        let under_lease = self.partitions.read_under_lease(partition, std::slice::from_ref(&read));
        under_lease.and_then(|replies| replies.ok()?.pop()).ok_or_else(|| {
            let _ = self.needed.set((partition, read));
            Abort::Unavailable
        })
    }
}
