//! The requests of one client for one Raft group, as this crate sees them: functions that it runs
//! in their order.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Transaction};
use flin_storage::ids::PartitionId;

use crate::routing::requests::RequestError;

/// A step of a job takes no further request once it has so many bytes of arguments, or of replies.
pub const STEP_BYTES_MAX: usize = 1 << 20;

/// Requests that run in their order, each as a transaction. Each names at least one key. Others
/// wait meanwhile, so no method may block.
pub trait Job: Send {
    /// The number of requests.
    fn count(&self) -> usize;

    /// How the cluster assigns keys to partitions.
    fn partitioner(&self) -> Partitioner;

    /// The partition of the first key of the request at `position`.
    fn partition(&self, position: usize) -> PartitionId;

    /// Visits the keys that the request names, each with its partition.
    fn each_key(&self, position: usize, visit: &mut dyn FnMut(PartitionId, &Bytes));

    /// Runs the request, and returns about the bytes of its reply. That may happen several times,
    /// so it must have no effect outside of `transaction`.
    ///
    /// # Errors
    /// Those of `transaction`; [`Abort::Restart`] to be undone and run again, [`Abort::Declined`]
    /// if it has to run elsewhere.
    fn run(&mut self, position: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort>;

    /// Ends the request in `error`, without an effect. The next ones go on.
    fn refuse(&mut self, position: usize, error: RequestError);

    /// The last runs of so many first requests are committed. The jobs of a group hear of that in
    /// the order of its log, also if their senders have stopped waiting.
    fn committed(&mut self, _count: usize) {}

    /// Whether the first request is a bulk script, which may run for seconds (ADR 62). The executor
    /// then leaves its event loop.
    fn is_bulk(&self) -> bool {
        false
    }

    /// About the bytes of the arguments of all requests that write.
    fn request_bytes(&self) -> usize {
        0
    }
}

/// A job that its sender shares with an executor.
pub type SharedJob = Arc<Mutex<dyn Job>>;

/// How far a job has got. The other requests are not done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobProgress {
    /// So many of the first requests have their replies.
    pub done: usize,
    /// Whether the next one cannot run in an executor: it takes too long, or needs another group.
    pub is_declined: bool,
}
