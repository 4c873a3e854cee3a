//! Runs the optimistic transactions of a node, many in one commit: those that no leader's executor takes.
//!
//! Job queues and rate limiters send one script after the other to the same few keys. One commit each would allow one script for
//! each round trip. So all transactions that wait run one after the other in one workspace, and commit together (group commit).
//!
//! Transactions block their thread while they compute or fetch rows, so batches run on threads of their own.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Interrupt, Scheduling};
use flin_data::database::Database;
use flin_data::operation::Reply;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::clock::Clock;
use flin_groups::routing::requests::{RequestError, Requests};
use flin_groups::transaction::Coordinator;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// The most transactions that wait for a batch, and the most in one.
const WAITING_MAX: usize = 4_096;
const BATCH_MAX: usize = 256;
/// The next batch does not wait longer for the one before, which probably waits for an election. Batches that overlap conflict.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The most batches at a time, and the most transactions that run alone.
const THREADS_MAX: usize = 16;

/// The handle to the runner: cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    jobs: mpsc::Sender<Box<dyn Job>>,
    coordinator: Arc<dyn AnyCoordinator>,
    tasks: TaskTracker,
}

/// A transaction of one client.
trait Job: Send {
    fn keys(&self) -> &[Bytes];
    fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<(), Interrupt>;
    fn reply(self: Box<Self>, outcome: Result<(), RequestError>);
}

struct Submitted<T, F, N> {
    keys: Vec<Bytes>,
    body: F,
    notify: N,
    /// The result of the last run.
    output: Option<T>,
    sender: oneshot::Sender<Result<T, RequestError>>,
}

impl<T: Send, F, N: FnOnce(&T) + Send> Job for Submitted<T, F, N>
where
    F: FnMut(&mut Transaction<'_>, Scheduling) -> Result<T, Interrupt> + Send,
{
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<(), Interrupt> {
        self.output = Some((self.body)(transaction, scheduling)?);
        Ok(())
    }

    fn reply(self: Box<Self>, outcome: Result<(), RequestError>) {
        let Submitted { sender, output, notify, .. } = *self;
        let _ = sender
            .send(outcome.map(|()| output.expect("what has committed has run")).inspect(notify));
    }
}

/// The runner's coordinator, without the type of its requests.
trait AnyCoordinator: Send + Sync {
    fn flush(&self, database: Option<Database>) -> BoxFuture<'_, Result<Reply, RequestError>>;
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

    /// For a simulation: a runner without threads, which works while the returned future is polled. Its ids begin at `seed`.
    pub fn without_threads(
        requests: impl Requests,
        clock: Arc<dyn Clock>,
        seed: u64,
    ) -> (Self, impl Future<Output = ()>) {
        let (transactions, runner, mut waiting) =
            Self::new(Coordinator::new(requests, clock, seed).without_blocking());
        let work = async move {
            let (mut batch, mut alone) = (Vec::new(), Vec::new());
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
    ) -> (Self, Arc<Runner<R>>, mpsc::Receiver<Box<dyn Job>>) {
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

    /// See [`Coordinator::is_contended`].
    pub(crate) fn is_contended(&self) -> bool {
        self.coordinator.is_contended()
    }

    /// Resolves when no transaction runs, and all have released their locks.
    pub async fn idle(&self) {
        self.tasks.wait().await;
    }

    /// Runs `body` as a transaction that will probably use `keys`. It may run several times, so it
    /// must have no other effects. `notify` follows the commit, even if the caller has stopped waiting.
    ///
    /// # Errors
    /// Those of [`Coordinator::run`].
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        keys: Vec<Bytes>,
        body: impl FnMut(&mut Transaction<'_>, Scheduling) -> Result<T, Interrupt> + Send + 'static,
        notify: impl FnOnce(&T) + Send + 'static,
    ) -> Result<T, RequestError> {
        let (sender, outcome) = oneshot::channel();
        if self
            .jobs
            .send(Box::new(Submitted { keys, body, notify, output: None, sender }))
            .await
            .is_err()
        {
            return Err(RequestError::TryLater("the node is stopping".into()));
        }
        outcome.await.unwrap_or_else(|_| {
            Err(RequestError::Unknown("the transaction was interrupted".into()))
        })
    }

    /// Empties `database`, or all those of clients, as a transaction outside of the batches.
    ///
    /// # Errors
    /// Those of [`Coordinator::flush`].
    pub(crate) async fn flush(&self, database: Option<Database>) -> Result<Reply, RequestError> {
        self.coordinator.flush(database).await
    }
}

struct Runner<R> {
    coordinator: Coordinator<R>,
    batches: Arc<Semaphore>,
    alone: Semaphore,
    tasks: TaskTracker,
}

impl<R: Requests> Runner<R> {
    async fn dispatch(self: Arc<Self>, mut waiting: mpsc::Receiver<Box<dyn Job>>) {
        loop {
            let permit = self.batches.clone().acquire_owned().await;
            let mut batch = Vec::new();
            if waiting.recv_many(&mut batch, BATCH_MAX).await == 0 {
                return;
            }
            let runner = self.clone();
            let running = self.tasks.spawn_blocking(move || {
                pollster::block_on(
                    runner.run(batch, Scheduling::Batched, |job| runner.run_alone(job)),
                );
                drop(permit);
            });
            let _ = timeout(BATCH_TIME, running).await;
        }
    }

    fn run_alone(self: &Arc<Self>, job: Box<dyn Job>) {
        let runner = self.clone();
        self.tasks.spawn(async move {
            let _permit = runner.alone.acquire().await;
            let runner = runner.clone();
            let _ = spawn_blocking(move || {
                pollster::block_on(runner.run(vec![job], Scheduling::Alone, drop))
            })
            .await;
        });
    }

    /// Commits `jobs` together. Those that cannot be a part of that go to `run_alone`.
    async fn run(
        &self,
        mut jobs: Vec<Box<dyn Job>>,
        scheduling: Scheduling,
        mut run_alone: impl FnMut(Box<dyn Job>),
    ) {
        let keys = jobs.iter().flat_map(|job| job.keys()).cloned().collect();
        let body = |transaction: &mut Transaction<'_>| {
            for position in 0..jobs.len() {
                match jobs[position].run(transaction, scheduling) {
                    Ok(()) => {}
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
