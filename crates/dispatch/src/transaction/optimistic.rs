//! Runs a node's optimistic transactions, which are the transactions that no leader's executor can
//! handle, and commits many of them together.
//!
//! Job queues and rate limiters send a steady stream of scripts to the same few keys. Committing
//! each script separately would limit throughput to one script per round trip. Instead, all waiting
//! transactions run one after another in a single optimistic transaction, and commit together
//! (group commit). In this module, such a set of transactions is called a batch.
//!
//! A transaction blocks its thread while it computes or fetches rows, so batches run on dedicated
//! threads.

use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Interrupt, Scheduling};
use flin_data::database::Database;
use flin_data::operation::Reply;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::clock::Clock;
use flin_groups::routing::requests::{RequestError, Requests};
use flin_groups::transaction::Coordinator;
use flin_storage::mutex::lock;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// The maximum number of transactions that can wait for a batch.
const WAITING_MAX: usize = 4_096;

/// The maximum number of transactions in one batch.
const BATCH_MAX: usize = 256;
/// How long a batch waits for the previous batch to finish. Batches wait because they conflict if
/// they overlap. The wait is limited because a batch that takes longer than this is probably
/// waiting for an election.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The maximum number of concurrent batches. The same limit applies separately to transactions that
/// run alone.
const THREADS_MAX: usize = 16;

/// A handle to the transaction runner. It is cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    jobs: mpsc::Sender<Job>,
    pub(crate) coordinator: Arc<dyn AnyCoordinator>,
    tasks: TaskTracker,
}

/// Requests from one client that can run as an optimistic transaction.
pub(crate) trait WorkspaceJob: flin_groups::Job {
    /// Runs a prefix of the requests and returns its length. This method may be called several
    /// times, so side effects belong in [`flin_groups::Job::committed`].
    fn run_in_workspace(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt>;
}

/// One client's transaction, as submitted to the runner.
struct Job {
    keys: Vec<Bytes>,
    requests: Arc<Mutex<dyn WorkspaceJob>>,
    /// The number of requests that the latest run completed.
    done: usize,
    sender: oneshot::Sender<Result<usize, RequestError>>,
}

impl Job {
    fn reply(self, outcome: Result<(), RequestError>) {
        // Apply the effects here instead of in the caller. The caller's future is dropped if the
        // node that forwarded the requests disconnects.
        if outcome.is_ok() {
            lock(&self.requests).committed(self.done);
        }
        let _ = self.sender.send(outcome.map(|()| self.done));
    }
}

/// The runner's coordinator, with its `Requests` type parameter erased.
pub(crate) trait AnyCoordinator: Send + Sync {
    /// Empties `database`, or all client databases if it is `None`. The flush runs as its own
    /// transaction, outside of any batch.
    ///
    /// # Errors
    /// Returns the same errors as [`Coordinator::flush`].
    fn flush(&self, database: Option<Database>) -> BoxFuture<'_, Result<Reply, RequestError>>;

    /// See [`Coordinator::is_contended`].
    fn is_contended(&self) -> bool;
}

impl<R: Requests> AnyCoordinator for Runner<R> {
    fn flush(&self, database: Option<Database>) -> BoxFuture<'_, Result<Reply, RequestError>> {
        Box::pin(self.coordinator.flush(database))
    }

    fn is_contended(&self) -> bool {
        self.coordinator.is_contended()
    }
}

impl Transactions {
    /// Starts a runner, which stops when its last handle is dropped.
    pub fn start(requests: impl Requests, clock: Arc<dyn Clock>) -> Self {
        let (transactions, runner, waiting) =
            Self::new(Coordinator::new(requests, clock, rand::random()));
        tokio::spawn(runner.dispatch(waiting));
        transactions
    }

    /// Creates a runner without threads, for use in simulations. The runner makes progress while
    /// the returned future is polled. Its transaction ids start at `seed`.
    pub fn without_threads(
        requests: impl Requests,
        clock: Arc<dyn Clock>,
        seed: u64,
    ) -> (Self, impl Future<Output = ()>) {
        let (transactions, runner, mut waiting) =
            Self::new(Coordinator::new(requests, clock, seed).without_blocking());

        let work = async move {
            let mut batch = Vec::new();
            let mut alone = Vec::new();
            while waiting.recv_many(&mut batch, BATCH_MAX).await > 0 {
                runner.run(mem::take(&mut batch), Scheduling::Batched, |job| alone.push(job)).await;
                for job in alone.drain(..) {
                    runner.run(vec![job], Scheduling::Alone, drop).await;
                }
            }
        };

        (transactions, work)
    }

    fn new<R: Requests>(
        coordinator: Coordinator<R>,
    ) -> (Self, Arc<Runner<R>>, mpsc::Receiver<Job>) {
        let (jobs, waiting) = mpsc::channel(WAITING_MAX);
        let tasks = TaskTracker::new();
        tasks.close();

        let runner = Arc::new(Runner {
            coordinator,
            batches: Arc::new(Semaphore::new(THREADS_MAX)),
            alone: Semaphore::new(THREADS_MAX),
            tasks: tasks.clone(),
        });
        (Transactions { jobs, coordinator: runner.clone(), tasks }, runner, waiting)
    }

    /// Resolves when no transaction is running and all locks have been released.
    pub async fn idle(&self) {
        self.tasks.wait().await;
    }

    /// Runs `requests` as a transaction, and returns how many of them committed. `keys` are the
    /// keys that the transaction is expected to use. The requests' effects are applied after the
    /// commit, even if the caller has stopped waiting.
    ///
    /// # Errors
    /// Returns the same errors as [`Coordinator::run`].
    pub(crate) async fn run(
        &self,
        keys: Vec<Bytes>,
        requests: Arc<Mutex<dyn WorkspaceJob>>,
    ) -> Result<usize, RequestError> {
        let (sender, outcome) = oneshot::channel();
        if self.jobs.send(Job { keys, requests, done: 0, sender }).await.is_err() {
            return Err(RequestError::TryLater("the node is stopping".into()));
        }

        outcome.await.unwrap_or_else(|_| {
            Err(RequestError::Unknown("the transaction was interrupted".into()))
        })
    }
}

struct Runner<R> {
    coordinator: Coordinator<R>,
    batches: Arc<Semaphore>,
    alone: Semaphore,
    tasks: TaskTracker,
}

impl<R: Requests> Runner<R> {
    /// Collects the waiting transactions into batches and runs each batch on a blocking thread,
    /// until all handles are dropped.
    async fn dispatch(self: Arc<Self>, mut waiting: mpsc::Receiver<Job>) {
        loop {
            let permit = self.batches.clone().acquire_owned().await;
            let mut batch = Vec::new();
            if waiting.recv_many(&mut batch, BATCH_MAX).await == 0 {
                return;
            }

            let runner = self.clone();
            let running = self.tasks.spawn_blocking(move || {
                let run_alone = |job| runner.run_alone(job);
                pollster::block_on(runner.run(batch, Scheduling::Batched, run_alone));
                drop(permit);
            });

            // Overlapping batches would conflict, so give this batch time to finish.
            let _ = timeout(BATCH_TIME, running).await;
        }
    }

    /// Runs `job` on a dedicated thread, with its own commit.
    fn run_alone(self: &Arc<Self>, job: Job) {
        let runner = self.clone();
        self.tasks.spawn(async move {
            let _permit = runner.alone.acquire().await;
            let runner = runner.clone();
            let run = move || pollster::block_on(runner.run(vec![job], Scheduling::Alone, drop));
            let _ = spawn_blocking(run).await;
        });
    }

    /// Runs `jobs` and commits them together. A job that cannot share the commit is passed to
    /// `run_alone`.
    async fn run(
        &self,
        mut jobs: Vec<Job>,
        scheduling: Scheduling,
        mut run_alone: impl FnMut(Job),
    ) {
        let keys = jobs.iter().flat_map(|job| &job.keys).cloned().collect();
        let body = |transaction: &mut Transaction<'_>| {
            for position in 0..jobs.len() {
                let run = lock(&jobs[position].requests).run_in_workspace(transaction, scheduling);
                match run {
                    Ok(done) => jobs[position].done = done,
                    Err(Interrupt::Aborted(abort)) => return Err(abort),
                    Err(Interrupt::Slow) => {
                        // Move the slow job out of the batch, and restart to discard its writes.
                        run_alone(jobs.remove(position));
                        return Err(Abort::Restart);
                    }
                }
            }
            Ok(())
        };

        match self.coordinator.run(keys, body).await {
            Ok(((), committed)) => {
                jobs.into_iter().for_each(|job| job.reply(Ok(())));
                self.coordinator.release(committed).await;
            }
            Err(error) if jobs.len() == 1 || matches!(error, RequestError::Unknown(_)) => {
                jobs.into_iter().for_each(|job| job.reply(Err(error.clone())));
            }
            // Nothing was committed, and only one job may be at fault, so retry each job alone.
            Err(_) => jobs.into_iter().for_each(run_alone),
        }
    }
}
