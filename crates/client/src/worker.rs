//! A queue worker that takes messages, runs jobs concurrently, renews their leases and shuts down
//! cleanly.

use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::queue::{Message, Queue, Take};

/// How long each request waits for messages. A stopping worker waits for the pending reply, so that
/// it does not abandon any leases.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The maximum number of characters of an error message that are stored with a dead letter.
const REASON_CHARS_MAX: usize = 1_000;

/// A worker that runs a function for each message in a queue. Create one with [`Queue::worker`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Worker {
    queue: Queue,
    concurrency: usize,
    lease: Duration,
}

impl Queue {
    /// Creates a worker that runs one job at a time, with 30-second leases.
    pub fn worker(&self) -> Worker {
        Worker { queue: self.clone(), concurrency: 1, lease: Duration::from_secs(30) }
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
    pub fn lease(self, lease: Duration) -> Worker {
        Worker { lease: lease.max(Duration::from_secs(1)), ..self }
    }

    /// Runs until the process receives SIGTERM or SIGINT, then finishes the jobs that have already
    /// started.
    ///
    /// A message is acknowledged if its `job` returns `Ok`. If the job fails or panics, the message
    /// is returned to the queue and redelivered after the queue's retry delay. If the lease is
    /// lost, the job is dropped, because another worker may have received the message.
    ///
    /// # Errors
    /// Returns only errors that retrying cannot fix, such as a wrong password. The worker survives
    /// failovers.
    pub async fn run<F, E>(self, job: impl Fn(Message) -> F) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
    {
        let signals =
            signals().map_err(|error| Error::Refused(format!("wait for signals: {error}")))?;
        self.run_until(signals, job).await
    }

    /// Runs like [`Worker::run`], but stops when `stop` resolves.
    pub async fn run_until<F, E>(
        self,
        stop: impl Future<Output = ()>,
        job: impl Fn(Message) -> F,
    ) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
    {
        let mut stop = pin!(stop);
        let mut running = JoinSet::new();
        let take = Take { lease: Some(self.lease), wait: POLL_TIMEOUT };

        let result = loop {
            while running.try_join_next().is_some() {}
            if stop.as_mut().now_or_never().is_some() {
                break Ok(());
            }
            if running.len() == self.concurrency {
                running.join_next().await;
                continue;
            }

            match self.queue.take_some(self.concurrency - running.len(), take).await {
                Ok(messages) => messages.into_iter().for_each(|message| {
                    let work = job(message.clone())
                        .map(|result| result.map_err(|error| error.to_string()));
                    running.spawn(run_job(message, self.lease, work));
                }),
                Err(Error::TryLater(_) | Error::Unknown(_)) => sleep(RETRY_DELAY).await,
                Err(error) => break Err(error),
            }
        };

        running.join_all().await;
        result
    }
}

/// Runs `work` for `message`, then acknowledges the message or returns it to the queue.
async fn run_job(
    message: Message,
    lease: Duration,
    work: impl Future<Output = std::result::Result<(), String>> + Send + 'static,
) {
    // Run the job in its own task, so that a job that keeps its thread busy does not delay lease
    // renewals.
    let mut job = JoinSet::new();
    job.spawn(work);
    let outcome = tokio::select! {
        Some(joined) = job.join_next() => joined.unwrap_or_else(|panic| Err(panic.to_string())),
        () = renew(&message, lease) => {
            return tracing::warn!(id = message.id, "the lease of a job is lost");
        }
    };

    let reason =
        outcome.err().map(|error| error.chars().take(REASON_CHARS_MAX).collect::<String>());
    let report = async {
        loop {
            let result = match &reason {
                None => message.ack().await,
                Some(reason) => message.nack(Duration::ZERO, reason).await,
            };
            match result {
                Err(Error::TryLater(_) | Error::Unknown(_)) => sleep(RETRY_DELAY).await,
                result => return result.map(drop).map_err(|error| error.to_string()),
            }
        }
    };
    if let Err(error) =
        tokio::time::timeout(lease, report).await.unwrap_or_else(|elapsed| Err(elapsed.to_string()))
    {
        tracing::warn!(id = message.id, error, "could not settle a job, so it will run again");
    }
}

/// Renews the lease on `message` periodically. Returns when the lease is lost.
async fn renew(message: &Message, lease: Duration) {
    let mut pause = lease / 3;
    loop {
        sleep(pause).await;
        pause = match message.extend(lease).await {
            Ok(true) => lease / 3,
            Ok(false) => return,
            Err(_) => RETRY_DELAY,
        };
    }
}

#[cfg(unix)]
fn signals() -> std::io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(not(unix))]
fn signals() -> std::io::Result<impl Future<Output = ()>> {
    Ok(tokio::signal::ctrl_c().map(drop))
}
