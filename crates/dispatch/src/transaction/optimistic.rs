//! Runs a node's optimistic transactions, which are the transactions that no leader's executor can
//! handle, and commits many of them together.
//!
//! Job queues and rate limiters send a steady stream of scripts to the same few keys. Committing
//! each script separately would limit throughput to one script per round trip. Instead, all waiting
//! transactions run one after another in a single optimistic transaction, and commit together
//! in a *shared commit*, a technique that is also known as group commit.
//!
//! The [shortcuts](crate::batch) of long pipelines have a [`Lane`] of their own, so that they delay
//! no script.
//!
//! A transaction blocks its thread while it computes or fetches rows, so shared commits run on
//! blocking threads.

use std::collections::BTreeSet;
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::Scheduling;
use flin_data::database::Database;
use flin_data::operation::Reply;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::clock::{Clock, with_timeout};
use flin_groups::routing::requests::{RequestError, Requests};
use flin_groups::transaction::{Coordinator, Plan};
use flin_storage::mutex::lock;
use futures::future::{BoxFuture, join};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::submission::Submission;
use crate::client_memory::WAIT_TIMEOUT;
use crate::working_memory::{Allowance, WaitTime, WorkingMemory};

/// The maximum number of transactions that can wait for a shared commit.
const WAITING_MAX: usize = 4_096;

/// The maximum number of transactions in one shared commit.
const SHARED_COMMIT_TXNS_MAX: usize = 256;
/// The size of the replies at which a shared commit takes no further transactions.
const SHARED_COMMIT_REPLY_BYTES_MAX: usize = 8 << 20;
/// The maximum number of concurrent shared commits in each lane. The same limit applies separately
/// to dedicated threads.
const THREADS_MAX: usize = 16;

/// The time after which a shared commit of shortcuts starts no further pipeline. Fetching elements
/// one by one is slower than letting many pipelines go run by run.
const SHORTCUTS_TIME_US: u64 = 25_000;

/// A queue of transactions that share their commits only with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Requests that must be atomic. They are retried until they commit.
    Atomic,
    /// Requests that only need to stay in order. They get one attempt, because they can also run
    /// one after another.
    Shortcut,
}

impl Lane {
    /// Returns how long a shared commit waits for the previous one to finish. Overlapping commits
    /// may conflict with each other, but a commit that takes longer than this is probably waiting
    /// for an election or fetching many elements.
    fn patience(self) -> Duration {
        match self {
            Lane::Atomic => Duration::from_secs(1),
            Lane::Shortcut => Duration::from_millis(50),
        }
    }
}

/// A key that a transaction names.
pub(crate) struct NamedKey {
    pub(crate) key: Bytes,
    /// Whether the transaction only overwrites or deletes the key.
    pub(crate) ignores_value: bool,
}

/// A handle to the transaction runner. It is cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    atomic: mpsc::Sender<QueuedTxn>,
    shortcuts: mpsc::Sender<QueuedTxn>,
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

    /// Returns how long the first request has waited for working memory.
    fn memory_wait(&mut self) -> WaitTime;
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
    keys: Vec<NamedKey>,
    submission: Arc<Submission>,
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

    /// Returns the transaction to its caller without committing any of its requests.
    fn give_back(self) {
        let _ = self.sender.send(Ok(0));
    }

    fn working_memory(&self) -> &WorkingMemory {
        &self.submission.services.working_memory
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
        let (transactions, runner, [atomic, shortcuts]) =
            Self::new(Coordinator::new(requests, clock.clone(), rand::random()), clock);
        tokio::spawn(runner.clone().dispatch(Lane::Atomic, atomic));
        tokio::spawn(runner.dispatch(Lane::Shortcut, shortcuts));
        transactions
    }

    /// Creates a runner without threads, for use in simulations. The runner makes progress while
    /// the returned future is polled. Its transaction ids start at `seed`.
    pub fn without_threads(
        requests: impl Requests,
        clock: Arc<dyn Clock>,
        seed: u64,
    ) -> (Self, impl Future<Output = ()>) {
        let (transactions, runner, [atomic, shortcuts]) =
            Self::new(Coordinator::new(requests, clock.clone(), seed).without_blocking(), clock);

        let work = async move {
            let atomic = runner.dispatch_without_threads(Lane::Atomic, atomic);
            join(atomic, runner.dispatch_without_threads(Lane::Shortcut, shortcuts)).await;
        };
        (transactions, work)
    }

    fn new<R: Requests>(
        coordinator: Coordinator<R>,
        clock: Arc<dyn Clock>,
    ) -> (Self, Arc<Runner<R>>, [mpsc::Receiver<QueuedTxn>; 2]) {
        let (atomic, waiting_atomic) = mpsc::channel(WAITING_MAX);
        let (shortcuts, waiting_shortcuts) = mpsc::channel(WAITING_MAX);
        let tasks = TaskTracker::new();
        tasks.close();

        let dedicated_threads = Semaphore::new(THREADS_MAX);
        let runner =
            Arc::new(Runner { coordinator, clock, dedicated_threads, tasks: tasks.clone() });
        let transactions = Transactions { atomic, shortcuts, coordinator: runner.clone(), tasks };
        (transactions, runner, [waiting_atomic, waiting_shortcuts])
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
        lane: Lane,
        keys: Vec<NamedKey>,
        submission: Arc<Submission>,
        requests: Arc<Mutex<dyn OptimisticBatch>>,
    ) -> Result<usize, RequestError> {
        let queue = if lane == Lane::Atomic { &self.atomic } else { &self.shortcuts };
        let (sender, outcome) = oneshot::channel();
        if queue.send(QueuedTxn { keys, submission, requests, done: 0, sender }).await.is_err() {
            return Err(RequestError::TryLater("the node is stopping".into()));
        }

        outcome.await.unwrap_or_else(|_| {
            Err(RequestError::Unknown("the transaction was interrupted".into()))
        })
    }
}

struct Runner<R> {
    coordinator: Coordinator<R>,
    clock: Arc<dyn Clock>,
    dedicated_threads: Semaphore,
    tasks: TaskTracker,
}

impl<R: Requests> Runner<R> {
    /// Collects the waiting transactions into shared commits and runs each of them on a blocking
    /// thread, until all handles are dropped.
    async fn dispatch(self: Arc<Self>, lane: Lane, mut waiting: mpsc::Receiver<QueuedTxn>) {
        let shared_commits = Arc::new(Semaphore::new(THREADS_MAX));
        loop {
            let mut queued = Vec::new();
            if waiting.recv_many(&mut queued, SHARED_COMMIT_TXNS_MAX).await == 0 {
                return;
            }

            // The running commits may be waiting for a group that these pipelines do not use.
            if lane == Lane::Shortcut && shared_commits.available_permits() == 0 {
                queued.into_iter().for_each(QueuedTxn::give_back);
                continue;
            }
            let permit = shared_commits.clone().acquire_owned().await;

            let runner = self.clone();
            let running = self.tasks.spawn_blocking(move || {
                let run_dedicated = |txn| runner.run_on_dedicated_thread(txn);
                pollster::block_on(runner.run_shared(lane, queued, run_dedicated));
                drop(permit);
            });

            // Overlapping commits would conflict, so give this commit time to finish.
            let _ = timeout(lane.patience(), running).await;
        }
    }

    /// Works like [`Runner::dispatch`], but runs one commit at a time on the current thread.
    async fn dispatch_without_threads(&self, lane: Lane, mut waiting: mpsc::Receiver<QueuedTxn>) {
        let mut queued = Vec::new();
        let mut alone = Vec::new();
        while waiting.recv_many(&mut queued, SHARED_COMMIT_TXNS_MAX).await > 0 {
            self.run_shared(lane, mem::take(&mut queued), |txn| alone.push(txn)).await;
            for txn in alone.drain(..) {
                let allowance = txn.working_memory().allowance();
                let refused = self.run_alone(txn, &allowance).await;
                assert!(refused.is_none(), "a runner without threads needs unlimited memory");
            }
        }
    }

    /// Runs `txns` in one shared commit, or in several if their replies are large. An atomic
    /// transaction that cannot share a commit is passed to `run_dedicated`.
    async fn run_shared(
        &self,
        lane: Lane,
        mut txns: Vec<QueuedTxn>,
        mut run_dedicated: impl FnMut(QueuedTxn),
    ) {
        let mut leave = |txn: QueuedTxn| match lane {
            Lane::Atomic => run_dedicated(txn),
            Lane::Shortcut => txn.give_back(),
        };
        while let Some(first) = txns.first() {
            let allowance = first.working_memory().shared_allowance();
            txns = self.run(lane, txns, Scheduling::SharedCommit, &allowance, &mut leave).await;
        }
    }

    /// Runs `txn` with its own commit. Returns it if it has been refused memory.
    async fn run_alone(&self, txn: QueuedTxn, allowance: &Arc<Allowance>) -> Option<QueuedTxn> {
        let mut refused = None;
        let leave = |txn| refused = Some(txn);
        self.run(Lane::Atomic, vec![txn], Scheduling::DedicatedThread, allowance, leave).await;
        refused
    }

    /// Runs `txn` on a dedicated thread, with its own commit. It gives up the thread while it waits
    /// for memory.
    fn run_on_dedicated_thread(self: &Arc<Self>, mut txn: QueuedTxn) {
        let runner = self.clone();
        self.tasks.spawn(async move {
            let acquire = runner.dedicated_threads.acquire();
            let mut permit = with_timeout(&*runner.clock, WAIT_TIMEOUT, acquire).await;
            if permit.is_none() {
                let message = "this node is overloaded: too many slow requests are running";
                return txn.reply(Err(RequestError::TryLater(message.into())));
            }

            let allowance = txn.working_memory().allowance();
            loop {
                let on_thread = runner.clone();
                let budget = allowance.clone();
                let run = move || pollster::block_on(on_thread.run_alone(txn, &budget));
                let Ok(Some(refused)) = spawn_blocking(run).await else { return };

                // The next run holds memory, so it must not wait for a thread. The size of the pool
                // limits the number of such runs.
                permit.take();

                let waited = lock(&refused.requests).memory_wait();
                match refused.submission.wait_for_memory(&allowance, &waited).await {
                    Err(error) => return refused.reply(Err(error)),
                    Ok(()) if refused.submission.is_returned_to_origin() => {
                        return refused.give_back();
                    }
                    Ok(()) => txn = refused,
                }
            }
        });
    }

    /// Runs `txns` and commits them together. A transaction that cannot share the commit, or that
    /// has to wait for memory, is passed to `leave`. Returns the transactions that were left for
    /// the next commit.
    async fn run(
        &self,
        lane: Lane,
        mut txns: Vec<QueuedTxn>,
        scheduling: Scheduling,
        allowance: &Arc<Allowance>,
        mut leave: impl FnMut(QueuedTxn),
    ) -> Vec<QueuedTxn> {
        let is_shortcut = lane == Lane::Shortcut;
        let plan = Plan {
            yields_to_conflicts: is_shortcut,
            budget: Some(allowance.clone()),
            ..plan_of(&txns)
        };
        let mut later = Vec::new();
        let body = |transaction: &mut Transaction<'_>| {
            transaction.is_shared = txns.len() > 1;
            let deadline_us = self.clock.monotonic_us() + SHORTCUTS_TIME_US;

            for position in 0..txns.len() {
                if is_shortcut && self.clock.monotonic_us() > deadline_us {
                    txns.drain(position..).for_each(QueuedTxn::give_back);
                    break;
                }
                if transaction.held_bytes() >= SHARED_COMMIT_REPLY_BYTES_MAX {
                    later.splice(..0, txns.drain(position..));
                    break;
                }

                let run =
                    lock(&txns[position].requests).run_in_optimistic_txn(transaction, scheduling);
                match run {
                    Ok(done) => txns[position].done = done,
                    Err(Interrupt::Aborted(abort)) => return Err(abort),
                    Err(Interrupt::NeedsDedicatedThread) => {
                        // Move the slow transaction out of the shared commit, and restart to
                        // discard its writes.
                        leave(txns.remove(position));
                        return Err(Abort::Restart);
                    }
                }
            }
            Ok(transaction.has_messages)
        };

        match self.coordinator.run(plan, body).await {
            Ok((has_messages, committed)) => {
                let services = txns.first().map(|txn| txn.submission.services.clone());
                txns.into_iter().for_each(|txn| txn.reply(Ok(())));

                // The next user of the keys may publish on another node.
                if has_messages && let Some(services) = services {
                    services.messages.delivered().await;
                }
                self.coordinator.release(committed).await;
            }
            Err(RequestError::TryLater(_)) if allowance.was_refused() => {
                split_up(txns, scheduling, leave);
            }
            Err(error) if txns.len() == 1 || matches!(error, RequestError::Unknown(_)) => {
                txns.into_iter().for_each(|txn| txn.reply(Err(error.clone())));
            }
            // Nothing was committed, and only one transaction may be at fault, so retry each alone.
            Err(_) => split_up(txns, scheduling, leave),
        }
        later
    }
}

/// Passes the transactions of a failed commit to `leave`, so that each runs alone.
///
/// A forwarded transaction returns from a shared commit to its origin instead. It may be slow and
/// have no time limit, which only a shared commit would notice. Its sender would then time out and
/// send it again, while the first run continues.
fn split_up(txns: Vec<QueuedTxn>, scheduling: Scheduling, mut leave: impl FnMut(QueuedTxn)) {
    for txn in txns {
        if scheduling == Scheduling::SharedCommit && txn.submission.is_forwarded() {
            txn.submission.return_to_origin();
            txn.give_back();
        } else {
            leave(txn);
        }
    }
}

/// Combines the keys of transactions that commit together.
fn plan_of(txns: &[QueuedTxn]) -> Plan {
    let mut plan = Plan::default();
    let mut read = BTreeSet::new();
    for NamedKey { key, ignores_value } in txns.iter().flat_map(|txn| &txn.keys) {
        plan.keys.insert(key.clone());
        if !ignores_value {
            read.insert(key.clone());
        }
    }

    plan.overwritten = &plan.keys - &read;
    plan
}
