//! Runs the optimistic transactions of a node, many in one commit: those that no leader's executor
//! takes.
//!
//! Job queues and rate limiters send one script after the other to the same few keys. One commit
//! each would allow one script for each round trip. So all transactions that wait run one after the
//! other in one workspace, and commit together (group commit).
//!
//! Transactions block their thread while they compute or fetch rows, so batches run on threads of
//! their own.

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

/// The most transactions that wait for a batch, and the most in one.
const WAITING_MAX: usize = 4_096;
const BATCH_MAX: usize = 256;
/// The next batch does not wait longer for the one before, which probably waits for an election.
/// Batches that overlap conflict.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The most batches at a time, and the most transactions that run alone.
const THREADS_MAX: usize = 16;

/// The handle to the runner: cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    jobs: mpsc::Sender<Job>,
    pub(crate) coordinator: Arc<dyn AnyCoordinator>,
    tasks: TaskTracker,
}

/// Requests of one client that can run as an optimistic transaction.
pub(crate) trait WorkspaceJob: flin_groups::Job {
    /// Runs the first requests, and returns how many. It may be called several times, so their
    /// other effects belong in [`flin_groups::Job::committed`].
    fn run_in_workspace(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt>;
}

/// A transaction of one client.
struct Job {
    keys: Vec<Bytes>,
    requests: Arc<Mutex<dyn WorkspaceJob>>,
    /// The result of the last run.
    done: usize,
    sender: oneshot::Sender<Result<usize, RequestError>>,
}

impl Job {
    fn reply(self, outcome: Result<(), RequestError>) {
        // Not in the caller: the node that has forwarded the requests may leave, which drops that
        // future.
        if outcome.is_ok() {
            lock(&self.requests).committed(self.done);
        }
        let _ = self.sender.send(outcome.map(|()| self.done));
    }
}

/// The runner's coordinator, without the type of its requests.
pub(crate) trait AnyCoordinator: Send + Sync {
    /// Empties `database`, or all those of clients, as a transaction outside of the batches.
    ///
    /// # Errors
    /// Those of [`Coordinator::flush`].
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
    /// Starts a runner, which ends after its last handle.
    pub fn start(requests: impl Requests, clock: Arc<dyn Clock>) -> Self {
        let (transactions, runner, waiting) =
            Self::new(Coordinator::new(requests, clock, rand::random()));
        tokio::spawn(runner.dispatch(waiting));
        transactions
    }

    /// For a simulation: a runner without threads, which works while the returned future is polled.
    /// Its ids begin at `seed`.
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

    /// Resolves when no transaction runs, and all have released their locks.
    pub async fn idle(&self) {
        self.tasks.wait().await;
    }

    /// Runs `requests` as a transaction that will probably use `keys`, and returns how many have
    /// committed. Their effects follow the commit, even if the caller has stopped waiting.
    ///
    /// # Errors
    /// Those of [`Coordinator::run`].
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
            let _ = timeout(BATCH_TIME, running).await;
        }
    }

    fn run_alone(self: &Arc<Self>, job: Job) {
        let runner = self.clone();
        self.tasks.spawn(async move {
            let _permit = runner.alone.acquire().await;
            let runner = runner.clone();
            let run = move || pollster::block_on(runner.run(vec![job], Scheduling::Alone, drop));
            let _ = spawn_blocking(run).await;
        });
    }

    /// Commits `jobs` together. Those that cannot be a part of that go to `run_alone`.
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
            // Nothing was done, and the cause may concern only one of them.
            Err(_) => jobs.into_iter().for_each(run_alone),
        }
    }
}
