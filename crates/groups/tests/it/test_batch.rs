//! A request batch for tests. Each request is a list of operations, and the batch records their
//! replies.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Slice, Transaction};
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::routing::router::{Attempt, Router};
use flin_groups::{BatchProgress, RequestBatch, SharedBatch};
use flin_storage::ids::PartitionId;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use crate::test_cluster::node::poll;

/// One request of a [`TestBatch`].
pub struct Request {
    /// The operations, of which there is at least one.
    pub operations: Vec<Write>,
    /// Whether the request runs in a time slice.
    pub is_sliced: bool,
    /// The number of computation steps that the request spends after its operations.
    pub steps: usize,
    /// Whether the request declares that it may run for seconds.
    pub is_bulk: bool,
}

impl Request {
    /// Creates a write request without a time slice.
    pub fn write(write: Write) -> Self {
        Request { operations: vec![write], is_sliced: false, steps: 0, is_bulk: false }
    }

    /// Creates a read request without a time slice.
    pub fn read(read: Read) -> Self {
        Request::write(Write::Ask(read))
    }

    /// Creates a request whose operations run in a time slice.
    pub fn script(operations: Vec<Write>) -> Self {
        Request { operations, is_sliced: true, steps: 0, is_bulk: false }
    }
}

pub struct TestBatch {
    partitions: u16,
    requests: Vec<Request>,
    /// The result of each request that has run to completion, whether or not it has been committed.
    pub results: Vec<Option<BatchResult>>,
}

impl TestBatch {
    /// Creates a batch for a cluster with the given number of `partitions`.
    pub fn new(partitions: u16, requests: Vec<Request>) -> Self {
        TestBatch { partitions, results: vec![None; requests.len()], requests }
    }
}

impl RequestBatch for TestBatch {
    fn count(&self) -> usize {
        self.requests.len()
    }

    fn partitioner(&self) -> Partitioner {
        Partitioner::new(self.partitions)
    }

    fn partition(&self, position: usize) -> PartitionId {
        Partitioner::new(self.partitions)
            .partition_of(&self.requests[position].operations[0].keys()[0])
    }

    /// Visits only the keys of the first operation, like a script that declares only those keys.
    fn each_key(&self, position: usize, visit: &mut dyn FnMut(PartitionId, &Bytes)) {
        let operation = &self.requests[position].operations[0];
        operation
            .each_key(&mut |key| visit(Partitioner::new(self.partitions).partition_of(key), key));
    }

    fn run(&mut self, position: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        let request = &self.requests[position];
        if request.is_sliced {
            transaction.begin_slice(Slice::Short);
        }

        let replies = request.operations.iter().map(|write| transaction.write(write.clone()));
        let replies = replies.collect::<Result<Vec<_>, _>>()?;
        transaction.spend(request.steps)?;

        let bytes = replies.iter().map(Reply::value_bytes).sum();
        self.results[position] = Some(Ok(replies));
        Ok(bytes)
    }

    fn refuse(&mut self, position: usize, error: RequestError) {
        self.results[position] = Some(Err(error));
    }

    fn is_bulk(&self) -> bool {
        self.requests[0].is_bulk
    }

    fn request_bytes(&self) -> usize {
        self.requests.iter().flat_map(|request| &request.operations).map(Write::size_bytes).sum()
    }
}

/// A batch that has been queued in an executor.
pub struct SubmittedBatch {
    batch: Arc<Mutex<TestBatch>>,
    /// A future that resolves when the executor has finished with the batch.
    pub progress: LocalBoxFuture<'static, BatchProgress>,
}

impl SubmittedBatch {
    /// Submits `requests` to the node of `router`, which must lead the first request's group.
    pub fn new(router: &Router, requests: Vec<Request>) -> Self {
        let partitions = router.topology().cluster.as_ref().expect("it is known").partitions;
        let batch = Arc::new(Mutex::new(TestBatch::new(partitions, requests)));
        let shared: SharedBatch = batch.clone();
        let router = router.clone();

        let execute = async move {
            match router.execute_batch(&shared).await {
                Attempt::Done(result) => result.expect("the leader has a majority"),
                Attempt::Retry(reason) => panic!("the batch has found no leader: {reason}"),
            }
        };
        let mut progress = execute.boxed_local();
        assert_eq!(poll(&mut progress), None, "a batch waits for the executor");
        SubmittedBatch { batch, progress }
    }

    /// See [`TestBatch::results`].
    pub fn results(&self) -> Vec<Option<BatchResult>> {
        self.batch.lock().expect("no test panics while holding the lock").results.clone()
    }
}

/// Returns the progress of a batch in which `done` requests have finished and the next one, if any,
/// can be resubmitted.
pub fn done(done: usize) -> BatchProgress {
    BatchProgress { done, is_declined: false }
}

/// Returns the progress of a batch in which `done` requests have finished and the next one has to
/// run elsewhere.
pub fn declined_after(done: usize) -> BatchProgress {
    BatchProgress { done, is_declined: true }
}

/// Returns the result of a request with a single operation.
pub fn replied(reply: Reply) -> Option<BatchResult> {
    Some(Ok(vec![reply]))
}
