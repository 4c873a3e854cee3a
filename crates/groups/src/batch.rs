//! The interface to a request batch: one client's requests for one Raft group. This crate sees the
//! requests as functions that it runs in order.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::WaiterId;
use flin_data::partitioner::Partitioner;
use flin_data::receipt::{Ticket, Verdict};
use flin_data::transaction::{Abort, MemoryBudget, Slice, Transaction};
use flin_storage::ids::PartitionId;

use crate::read::confirmation::LeadershipProof;
use crate::routing::requests::RequestError;

/// The size limit for one step of a request batch. A step takes no more requests once its arguments
/// or its replies reach this many bytes.
pub const STEP_BYTES_MAX: usize = 1 << 20;

/// A batch of requests that run in order, each as its own transaction. Every request names at least
/// one key. No method may block, because other clients wait while the batch runs.
pub trait RequestBatch: Send {
    /// Returns the number of requests.
    fn count(&self) -> usize;

    /// Returns the partitioner with which the cluster assigns keys to partitions.
    fn partitioner(&self) -> Partitioner;

    /// Returns the partition of the first key in the request at `position`.
    fn partition(&self, position: usize) -> PartitionId;

    /// Calls `visit` with each key that the request names, along with the key's partition.
    fn each_key(&self, position: usize, visit: &mut dyn FnMut(PartitionId, &Bytes));

    /// Runs the request and returns the approximate size of its reply in bytes. A request may run
    /// several times, so it must have no side effects outside `transaction`.
    ///
    /// # Errors
    /// Returns any error from `transaction`. Returns [`Abort::Restart`] if the request must be
    /// rolled back and run again, and [`Abort::Declined`] if it must run elsewhere.
    fn run(&mut self, position: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort>;

    /// Returns the time slice with which a slow request can stay on a snapshot and
    /// [run on its own thread](RequestBatch::run_on_own_thread). Returns `None` unless the request
    /// only reads the keys that it names, and never waits for another node.
    fn slice_on_own_thread(&self, _position: usize) -> Option<Slice> {
        None
    }

    /// Works like [`RequestBatch::run`], but no other client waits for the request.
    ///
    /// # Errors
    /// Returns the same errors as [`RequestBatch::run`].
    fn run_on_own_thread(
        &mut self,
        position: usize,
        transaction: &mut Transaction<'_>,
    ) -> Result<usize, Abort> {
        self.run(position, transaction)
    }

    /// Returns the budget for reads that have left the event loop. If the budget refuses a read,
    /// the step ends before that read.
    fn memory_budget(&mut self) -> Option<Arc<dyn MemoryBudget>> {
        None
    }

    /// Returns whether the caller limits the memory of the request's reply. Otherwise, a read is
    /// refused while too many large values are on their way to clients.
    fn is_charged(&self, _position: usize) -> bool {
        false
    }

    /// Fails the request with `error`. The request has no effect.
    fn refuse(&mut self, position: usize, error: RequestError);

    /// Returns whether the step must end before the request at `position`, although the request
    /// before it has just run.
    fn ends_before(&self, _position: usize) -> bool {
        false
    }

    /// Returns whether the request may pop a value outside a script. Such a request must not
    /// overtake the clients that are blocked on its keys.
    fn may_pop(&self, _position: usize) -> bool {
        false
    }

    /// Returns the key and the id of the blocked client whose pop is the first request.
    fn waiter(&self) -> Option<(Bytes, WaiterId)> {
        None
    }

    /// Returns the ticket under which the batch's writes run, and the partition of its
    /// [receipt](flin_data::receipt).
    fn ticket(&self) -> Option<(PartitionId, &Ticket)> {
        None
    }

    /// Notifies the batch that no request may run, because of the `verdict` on its ticket.
    fn reject_ticket(&mut self, _verdict: Verdict) {}

    /// Returns the content of the receipt for the latest runs of the first `count` requests, or
    /// `None` if these requests can safely run again.
    fn receipt(&self, _count: usize) -> Option<Bytes> {
        None
    }

    /// Notifies the batch that the latest runs of its first `count` requests are committed. The
    /// batches of a Raft group are notified in log order, even if their senders have stopped
    /// waiting.
    fn committed(&mut self, _count: usize) {}

    /// Returns whether the first request is a bulk script, which may run for seconds
    /// (docs/internals/transactions.md). The executor leaves its event loop to run such a script.
    fn is_bulk(&self) -> bool {
        false
    }

    /// Returns the proof that covers the batch's reads, if the batch was forwarded with one.
    fn leadership_proof(&self) -> Option<LeadershipProof> {
        None
    }

    /// Returns the approximate total size in bytes of the arguments of all write requests.
    fn request_bytes(&self) -> usize {
        0
    }
}

/// A request batch that is shared between its sender and an executor.
pub type SharedBatch = Arc<Mutex<dyn RequestBatch>>;

/// The progress of a request batch. Requests after the first `done` have not been executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchProgress {
    /// The number of requests at the start of the batch that have their replies.
    pub done: usize,
    /// Whether the next request cannot run in an executor, because it takes too long or needs
    /// another Raft group.
    pub is_declined: bool,
}
