//! A job whose requests are lists of operations, and which keeps their replies.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Slice, Transaction};
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::routing::router::{Attempt, Router};
use flin_groups::{Job, JobProgress, SharedJob};
use flin_storage::ids::PartitionId;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use crate::test_cluster::node::poll;

/// One request of a [`TestJob`].
pub struct Request {
    /// At least one.
    pub operations: Vec<Write>,
    /// Whether it has a time slice.
    pub is_sliced: bool,
    /// For so many steps it computes after its operations.
    pub steps: usize,
    /// Whether it says that it may run for seconds.
    pub is_bulk: bool,
}

impl Request {
    /// A write without a time slice.
    pub fn write(write: Write) -> Self {
        Request { operations: vec![write], is_sliced: false, steps: 0, is_bulk: false }
    }

    /// A read without a time slice.
    pub fn read(read: Read) -> Self {
        Request::write(Write::Ask(read))
    }

    /// Operations in a time slice.
    pub fn script(operations: Vec<Write>) -> Self {
        Request { operations, is_sliced: true, steps: 0, is_bulk: false }
    }
}

pub struct TestJob {
    partitions: u16,
    requests: Vec<Request>,
    /// The result of each request that has run to its end, committed or not.
    pub results: Vec<Option<BatchResult>>,
}

impl TestJob {
    /// A job for a cluster of so many `partitions`.
    pub fn new(partitions: u16, requests: Vec<Request>) -> Self {
        TestJob { partitions, results: vec![None; requests.len()], requests }
    }
}

impl Job for TestJob {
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

    /// Like a script that names only the keys of its first operation.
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
}

/// A job that is in the queue of an executor.
pub struct SubmittedJob {
    job: Arc<Mutex<TestJob>>,
    /// Resolves when the job has left the executor.
    pub progress: LocalBoxFuture<'static, JobProgress>,
}

impl SubmittedJob {
    /// Submits `requests` to the node of `router`, which leads the group of the first one.
    pub fn new(router: &Router, requests: Vec<Request>) -> Self {
        let partitions = router.topology().cluster.as_ref().expect("it is known").partitions;
        let job = Arc::new(Mutex::new(TestJob::new(partitions, requests)));
        let shared: SharedJob = job.clone();
        let router = router.clone();

        let execute = async move {
            match router.execute_job(&shared).await {
                Attempt::Done(result) => result.expect("the leader has a majority"),
                Attempt::Retry(reason) => panic!("the job has found no leader: {reason}"),
            }
        };
        let mut progress = execute.boxed_local();
        assert_eq!(poll(&mut progress), None, "a job waits for the executor");
        SubmittedJob { job, progress }
    }

    /// See [`TestJob::results`].
    pub fn results(&self) -> Vec<Option<BatchResult>> {
        self.job.lock().expect("no test panics with it").results.clone()
    }
}

/// So many requests are done, and the next one, if there is one, can be submitted again.
pub fn done(done: usize) -> JobProgress {
    JobProgress { done, is_declined: false }
}

/// So many requests are done, and the next one has to run elsewhere.
pub fn declined_after(done: usize) -> JobProgress {
    JobProgress { done, is_declined: true }
}

/// The result of a request of one operation.
pub fn replied(reply: Reply) -> Option<BatchResult> {
    Some(Ok(vec![reply]))
}
