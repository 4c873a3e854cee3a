//! Transactions that a leader's executor runs: scripts, `EXEC`, and commands of several steps.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::transaction::{Abort, Fetch, Rows, Source};
use flin_storage::ids::PartitionId;

use crate::read::partitions::Partitions;
use crate::routing::completion::ReplySender;
use crate::routing::requests::{Job, RequestError};

/// A job on its way through an executor.
pub(crate) struct SubmittedJob {
    pub(crate) job: Arc<dyn Job>,
    pub(crate) answer: ReplySender<JobOutcome>,
}

/// How a job has left the executor.
#[derive(Debug)]
pub(crate) enum JobOutcome {
    Committed,
    /// Not done: it cannot run in an executor, or follows one of the same client that cannot run now.
    Declined,
    /// Not done: it needs the reply to this read of another partition.
    Needs(PartitionId, Read),
    Failed(RequestError),
}

/// What the jobs of a request share.
#[derive(Clone)]
pub(crate) struct JobContext {
    pub(crate) partition: PartitionId,
    /// The number of partitions of the cluster.
    pub(crate) partitions: u16,
    /// The replies to reads that they have needed before.
    pub(crate) fetched: Vec<(PartitionId, Read, Reply)>,
}

/// The partitions of other groups as a job reads them, without waiting.
pub(super) struct OtherPartitions<'a> {
    pub(super) context: &'a JobContext,
    pub(super) partitions: &'a Partitions,
    /// The read for which it would have had to wait.
    pub(super) needed: OnceLock<(PartitionId, Read)>,
}

impl SubmittedJob {
    pub(crate) fn end(self, outcome: JobOutcome) {
        drop(self.answer.send(outcome));
    }
}

impl Source for OtherPartitions<'_> {
    fn fetch(&self, _: &Bytes, _: Fetch) -> Result<Rows, Abort> {
        Err(Abort::Declined)
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        let mut fetched = self.context.fetched.iter();
        if let Some((.., reply)) = fetched.find(|known| (known.0, &known.1) == (partition, &read)) {
            return Ok(reply.clone());
        }
        let under_lease = self.partitions.read(partition, std::slice::from_ref(&read));
        under_lease.and_then(|replies| replies.ok()?.pop()).ok_or_else(|| {
            let _ = self.needed.set((partition, read));
            Abort::Unavailable
        })
    }
}
