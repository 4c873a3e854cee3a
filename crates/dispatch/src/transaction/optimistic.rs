//! Runs a node's optimistic transactions, which are the transactions that no leader's executor can
//! handle, and commits many of them together.
//!
//! Job queues and rate limiters send a steady stream of scripts to the same few keys. Committing
//! each script separately would limit throughput to one script per round trip. Instead, all waiting
//! transactions run one after another in a single optimistic transaction, and commit together
//! in a *shared commit*, a technique that is also known as group commit.
//!
//! A transaction blocks its thread while it computes or fetches rows, so shared commits run on
//! blocking threads.

use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::Scheduling;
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

/// The maximum number of transactions that can wait for a shared commit.
const WAITING_MAX: usize = 4_096;

/// The maximum number of transactions in one shared commit.
const SHARED_COMMIT_TXNS_MAX: usize = 256;
/// How long a shared commit waits for the previous one to finish. Overlapping commits conflict with
/// each other, but a commit that takes longer than this is probably waiting for an election.
const SHARED_COMMIT_TIME: Duration = Duration::from_secs(1);
/// The maximum number of concurrent shared commits. The same limit applies separately to dedicated
/// threads.
const THREADS_MAX: usize = 16;

/// A handle to the transaction runner. It is cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    txns: mpsc::Sender<QueuedTxn>,
    pub(crate) coordinator: Arc<dyn AnyCoordinator>,
    tasks: TaskTracker,
}

/// Requests from one client that can run as an optimistic transaction.
pub(crate) trait OptimisticBatch: flin_groups::RequestBatch {
    /// Runs a prefix of the requests and returns its length. This method may be called several
    /// times, so side effects belong in [`flin_groups::RequestBatch::committed`].
    fn run_in_optimistic_txn(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt>;
}

/// The reason why a run of a request stopped without a reply.
#[derive(derive_more::From)]
pub(crate) enum Interrupt {
    /// The transaction was aborted.
    Aborted(Abort),
    /// The request has to leave the shared commit, because it would delay the other requests.
    NeedsDedicatedThread,
}

/// One client's transaction, as submitted to the runner.
struct QueuedTxn {
    keys: Vec<Bytes>,
    requests: Arc<Mutex<dyn OptimisticBatch>>,
    /// The number of requests that the latest run completed.
    done: usize,
    sender: oneshot::Sender<Result<usize, RequestError>>,
}

impl QueuedTxn {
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
    /// transaction, outside of any shared commit.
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
            let mut queued = Vec::new();
            let mut alone = Vec::new();
            while waiting.recv_many(&mut queued, SHARED_COMMIT_TXNS_MAX).await > 0 {
                runner
                    .run(mem::take(&mut queued), Scheduling::SharedCommit, |txn| alone.push(txn))
                    .await;
                for txn in alone.drain(..) {
                    runner.run(vec![txn], Scheduling::DedicatedThread, drop).await;
                }
            }
        };

        (transactions, work)
    }

    fn new<R: Requests>(
        coordinator: Coordinator<R>,
    ) -> (Self, Arc<Runner<R>>, mpsc::Receiver<QueuedTxn>) {
        let (txns, waiting) = mpsc::channel(WAITING_MAX);
        let tasks = TaskTracker::new();
        tasks.close();

        let runner = Arc::new(Runner {
            coordinator,
            shared_commits: Arc::new(Semaphore::new(THREADS_MAX)),
            dedicated_threads: Semaphore::new(THREADS_MAX),
            tasks: tasks.clone(),
        });
        (Transactions { txns, coordinator: runner.clone(), tasks }, runner, waiting)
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
        requests: Arc<Mutex<dyn OptimisticBatch>>,
    ) -> Result<usize, RequestError> {
        let (sender, outcome) = oneshot::channel();
        if self.txns.send(QueuedTxn { keys, requests, done: 0, sender }).await.is_err() {
            return Err(RequestError::TryLater("the node is stopping".into()));
        }

        outcome.await.unwrap_or_else(|_| {
            Err(RequestError::Unknown("the transaction was interrupted".into()))
        })
    }
}

struct Runner<R> {
    coordinator: Coordinator<R>,
    shared_commits: Arc<Semaphore>,
    dedicated_threads: Semaphore,
    tasks: TaskTracker,
}

impl<R: Requests> Runner<R> {
    /// Collects the waiting transactions into shared commits and runs each of them on a blocking
    /// thread, until all handles are dropped.
    async fn dispatch(self: Arc<Self>, mut waiting: mpsc::Receiver<QueuedTxn>) {
        loop {
            let permit = self.shared_commits.clone().acquire_owned().await;
            let mut queued = Vec::new();
            if waiting.recv_many(&mut queued, SHARED_COMMIT_TXNS_MAX).await == 0 {
                return;
            }

            let runner = self.clone();
            let running = self.tasks.spawn_blocking(move || {
                let run_dedicated = |txn| runner.run_on_dedicated_thread(txn);
                pollster::block_on(runner.run(queued, Scheduling::SharedCommit, run_dedicated));
                drop(permit);
            });

            // Overlapping commits would conflict, so give this commit time to finish.
            let _ = timeout(SHARED_COMMIT_TIME, running).await;
        }
    }

    /// Runs `txn` on a dedicated thread, with its own commit.
    fn run_on_dedicated_thread(self: &Arc<Self>, txn: QueuedTxn) {
        let runner = self.clone();
        self.tasks.spawn(async move {
            let _permit = runner.dedicated_threads.acquire().await;
            let runner = runner.clone();
            let run = move || {
                pollster::block_on(runner.run(vec![txn], Scheduling::DedicatedThread, drop))
            };
            let _ = spawn_blocking(run).await;
        });
    }

    /// Runs `txns` and commits them together. A transaction that cannot share the commit is passed
    /// to `run_dedicated`.
    async fn run(
        &self,
        mut txns: Vec<QueuedTxn>,
        scheduling: Scheduling,
        mut run_dedicated: impl FnMut(QueuedTxn),
    ) {
        let keys = txns.iter().flat_map(|txn| &txn.keys).cloned().collect();
        let body = |transaction: &mut Transaction<'_>| {
            transaction.is_shared = txns.len() > 1;
            for position in 0..txns.len() {
                let run =
                    lock(&txns[position].requests).run_in_optimistic_txn(transaction, scheduling);
                match run {
                    Ok(done) => txns[position].done = done,
                    Err(Interrupt::Aborted(abort)) => return Err(abort),
                    Err(Interrupt::NeedsDedicatedThread) => {
                        // Move the slow transaction out of the shared commit, and restart to
                        // discard its writes.
                        run_dedicated(txns.remove(position));
                        return Err(Abort::Restart);
                    }
                }
            }
            Ok(())
        };

        match self.coordinator.run(keys, body).await {
            Ok(((), committed)) => {
                txns.into_iter().for_each(|txn| txn.reply(Ok(())));
                self.coordinator.release(committed).await;
            }
            Err(error) if txns.len() == 1 || matches!(error, RequestError::Unknown(_)) => {
                txns.into_iter().for_each(|txn| txn.reply(Err(error.clone())));
            }
            // Nothing was committed, and only one transaction may be at fault, so retry each alone.
            Err(_) => txns.into_iter().for_each(run_dedicated),
        }
    }
}
