//! A queue worker that takes messages, runs jobs concurrently, renews their leases and shuts down
//! cleanly. docs/internals/worker.md specifies its behaviour and its constants.
//!
//! Jobs run on the application's runtime. Everything that has a deadline runs on the worker's own
//! thread, with its own connections. Otherwise, a few jobs that compute without yielding would
//! occupy the runtime, their leases would expire, and they would run again and again.
//!
//! ```text
//! application's runtime        worker's thread
//!
//!                              dispatcher <-- taker <----------------- Q.TAKE
//!                                  | one task per message
//! job <------- start ---------     v
//!     -------- ending -------> supervisor --> batchers --------------> Q.ACK, Q.EXTEND
//!     <--- cancellation ------            ---------------------------> Q.NACK
//! ```

mod batcher;
mod dispatcher;
mod job;
mod signals;
mod stop;
mod supervisor;
mod taker;

use std::fmt::Display;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;
use std::{io, thread};

use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tracing::Dispatch;

pub(crate) use self::job::JobState;
pub use self::job::{Cancellation, JobError};
use self::stop::Stop;
use crate::error::{Error, Result};
use crate::queue::{MESSAGES_MAX, Message, Queue};
use crate::request::DURATION_MAX;

/// The lower limit of [`Worker::lease`].
const LEASE_MIN: Duration = Duration::from_secs(1);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a stopping worker waits for the cluster to reply.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// A worker that runs a function for each message in a queue. Create one with [`Queue::worker`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Worker {
    queue: Queue,
    concurrency: usize,
    lease: Option<Duration>,
    timeout: Option<Duration>,
    shutdown_timeout: Option<Duration>,
}

impl Queue {
    /// Creates a worker that runs one job at a time, with the queue's lease duration.
    pub fn worker(&self) -> Worker {
        Worker {
            queue: self.clone(),
            concurrency: 1,
            lease: None,
            timeout: None,
            shutdown_timeout: None,
        }
    }
}

impl Worker {
    /// Sets the maximum number of jobs that run concurrently. The minimum is 1.
    pub fn concurrency(self, jobs: usize) -> Worker {
        Worker { concurrency: jobs.max(1), ..self }
    }

    /// Sets the lease duration, which is at least one second. If this worker dies, other workers
    /// receive its jobs after this time. A job may run for longer, because the worker renews its
    /// lease.
    ///
    /// The default is the queue's setting.
    pub fn lease(self, lease: Duration) -> Worker {
        Worker { lease: Some(lease.max(LEASE_MIN)), ..self }
    }

    /// Sets the time limit for jobs that get none from their message or their queue. A job that
    /// exceeds its limit is dropped, and counts as a failed attempt. Zero means no limit, which is
    /// the default.
    pub fn timeout(self, timeout: Duration) -> Worker {
        Worker { timeout: (!timeout.is_zero()).then_some(timeout.min(DURATION_MAX)), ..self }
    }

    /// Sets how long a stopping worker waits for its jobs. The remaining jobs are then dropped, and
    /// return to the queue without using an attempt. By default, the worker waits indefinitely.
    pub fn shutdown_timeout(self, timeout: Duration) -> Worker {
        Worker { shutdown_timeout: Some(timeout.min(DURATION_MAX)), ..self }
    }

    /// Runs until the process receives SIGTERM or SIGINT, then finishes the jobs that have already
    /// started. A second signal ends the process immediately.
    ///
    /// A message is acknowledged if its `job` returns `Ok`. If the job fails or panics, the message
    /// is returned to the queue and redelivered after the queue's retry delay, unless the error
    /// comes from [`Message::retry_after`] or [`Message::permanent`]. The job is dropped if it
    /// loses its lease or runs out of time, and [`Message::cancellation`] then says why.
    ///
    /// Tokio cannot uninstall a signal handler, so these signals no longer end the process after
    /// this method has returned. In a program that does anything else, use [`Worker::run_until`].
    ///
    /// # Errors
    /// Returns only errors that retrying cannot fix, such as a wrong password. The worker survives
    /// failovers.
    pub async fn run<F, E>(self, job: impl Fn(Message) -> F) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
    {
        self.run_jobs(signals::watch, pending(), job).await
    }

    /// Runs like [`Worker::run`], but stops when `stop` resolves, and does not handle signals.
    pub async fn run_until<F, E>(
        self,
        stop: impl Future<Output = ()>,
        job: impl Fn(Message) -> F,
    ) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
    {
        self.run_jobs(|_| pending(), stop, job).await
    }

    /// Runs the jobs that the worker's thread hands over. `watch_signals` runs on that thread, and
    /// only returns if it fails.
    async fn run_jobs<F, E, S>(
        self,
        watch_signals: fn(Stop) -> S,
        stop_requested: impl Future<Output = ()>,
        job: impl Fn(Message) -> F,
    ) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
        S: Future<Output = io::Error> + Send + 'static,
    {
        let mut stop_requested = pin!(stop_requested);
        if stop_requested.as_mut().now_or_never().is_some() {
            return Ok(());
        }

        let stop = Stop::default();
        let (starts, mut to_start) = mpsc::channel(MESSAGES_MAX);
        let signals = watch_signals(stop.clone());
        let dispatch = dispatcher::run(self, stop.clone(), starts);
        let mut dispatcher = pin!(on_own_thread(async {
            tokio::select! {
                biased;
                error = signals => Err(Error::Refused(format!("wait for signals: {error}"))),
                result = dispatch => result,
            }
        }));

        let mut running = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                () = &mut stop_requested, if !stop.is_requested() => stop.request(),
                result = &mut dispatcher => return result,
                Some(_) = running.join_next() => {}
                Some(start) = to_start.recv() => {
                    // The supervisor gives the message back if `start` is dropped.
                    if !stop.is_requested() && start.message.cancellation().is_none() {
                        let work = job(start.message.clone());
                        running.spawn(start.run(work));
                    }
                }
            }
        }
    }
}

/// Runs `task` on a new thread with its own runtime. Dropping the returned future ends the thread.
async fn on_own_thread(task: impl Future<Output = Result<()>> + Send + 'static) -> Result<()> {
    let failed = |error: io::Error| Error::Refused(format!("start the worker's thread: {error}"));
    let (mut sender, receiver) = oneshot::channel();
    let subscriber = tracing::dispatcher::get_default(Dispatch::clone);

    let run = move || {
        let _subscriber = tracing::dispatcher::set_default(&subscriber);
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return drop(sender.send(Err(failed(error)))),
        };
        runtime.block_on(async {
            tokio::select! {
                result = task => drop(sender.send(result)),
                () = sender.closed() => {}
            }
        });
    };
    thread::Builder::new().name("flin-worker".into()).spawn(run).map_err(failed)?;
    receiver.await.expect("the worker's thread does not panic")
}
