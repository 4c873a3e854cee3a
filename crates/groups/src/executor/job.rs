//! A [job](crate::Job) on its way through an executor.

use std::sync::OnceLock;

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::transaction::{Abort, Fetch, Rows, Source};
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use crate::job::{JobProgress, SharedJob};
use crate::read::partitions::Partitions;
use crate::routing::requests::RequestError;

/// A job, and who waits for it.
pub(crate) struct SubmittedJob {
    pub(crate) job: SharedJob,
    /// The partition of its first request.
    pub(crate) partition: PartitionId,
    /// See [`Job::request_bytes`](crate::Job::request_bytes).
    pub(crate) request_bytes: usize,
    /// The replies to reads of other groups that its first request has needed.
    pub(crate) fetched: Vec<(PartitionId, Read, Reply)>,
    pub(crate) answer: oneshot::Sender<Result<JobOutcome, RequestError>>,
}

/// How a job has left the executor.
#[derive(Debug, Default)]
pub(crate) struct JobOutcome {
    pub(crate) progress: JobProgress,
    /// The next request needs the reply to this read of another group.
    pub(crate) needed: Option<Box<(PartitionId, Read)>>,
    /// The keys at which blocked clients may take what the job has pushed, before it replies.
    pub(crate) awaited: Vec<(PartitionId, Bytes)>,
}

/// The partitions of other groups as a job reads them, without waiting.
pub(super) struct OtherPartitions<'a> {
    pub(super) fetched: &'a [(PartitionId, Read, Reply)],
    pub(super) partitions: &'a Partitions,
    /// The read for which it would have had to wait.
    pub(super) needed: OnceLock<(PartitionId, Read)>,
}

impl SubmittedJob {
    pub(crate) fn end(self, result: Result<JobOutcome, RequestError>) {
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
