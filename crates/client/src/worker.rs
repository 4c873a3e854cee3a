//! A worker: takes messages, runs several jobs at once, renews their leases, and ends cleanly.

use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::queue::{Message, Queue, Take};

/// How long one request waits for messages. A worker that is stopped waits for its reply, so that
/// no lease is left behind.
const WAIT: Duration = Duration::from_secs(1);
/// The pause after a request that has failed.
const PAUSE: Duration = Duration::from_millis(200);
/// The most characters of an error that a dead message keeps.
const REASON_CHARS_MAX: usize = 1_000;

/// Runs a function for each message of a queue. [`Queue::worker`] makes one.
#[derive(Clone, Debug)]
#[must_use]
pub struct Worker {
    queue: Queue,
    concurrency: usize,
    lease: Duration,
}

impl Queue {
    /// A worker that runs one job at a time, with leases of 30 seconds.
    pub fn worker(&self) -> Worker {
        Worker { queue: self.clone(), concurrency: 1, lease: Duration::from_secs(30) }
    }
}

impl Worker {
    /// Runs up to so many `jobs` at once, and at least one.
    pub fn concurrency(self, jobs: usize) -> Worker {
        Worker { concurrency: jobs.max(1), ..self }
    }

    /// After this time, at least a second, other workers get the jobs of one that has died. Jobs
    /// may take longer.
    pub fn lease(self, lease: Duration) -> Worker {
        Worker { lease: lease.max(Duration::from_secs(1)), ..self }
    }

    /// Works until the process gets SIGTERM or SIGINT, and then finishes the jobs that it has
    /// begun.
    ///
    /// A message is acknowledged if its `job` returns `Ok`. After an error or a panic it is given
    /// back, and waits for the retry delay of the queue. If its lease is lost, the job is dropped,
    /// because another worker may have the message.
    ///
    /// # Errors
    /// Only those that waiting cannot mend, such as a wrong password. The worker outlives
    /// failovers.
    pub async fn run<F, E>(self, job: impl Fn(Message) -> F) -> Result<()>
    where
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Display + 'static,
    {
        let signals =
            signals().map_err(|why| Error::Refused(format!("wait for signals: {why}")))?;
        self.run_until(signals, job).await
    }

    /// As [`Worker::run`], but until `stop` resolves.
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
        let take = Take { lease: Some(self.lease), wait: WAIT };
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
                    let work = job(message.clone()).map(|it| it.map_err(|why| why.to_string()));
                    running.spawn(settle(message, self.lease, work));
                }),
                Err(Error::TryLater(_) | Error::Unknown(_)) => sleep(PAUSE).await,
                Err(error) => break Err(error),
            }
        };
        running.join_all().await;
        result
    }
}

/// Does the `work` for `message`, and tells the queue how it has ended.
async fn settle(
    message: Message,
    lease: Duration,
    work: impl Future<Output = std::result::Result<(), String>> + Send + 'static,
) {
    // In a task of its own, so that a job which keeps its thread busy does not delay the renewals.
    let mut job = JoinSet::new();
    job.spawn(work);
    let outcome = tokio::select! {
        Some(joined) = job.join_next() => joined.unwrap_or_else(|panic| Err(panic.to_string())),
        () = renew(&message, lease) => return tracing::warn!(id = message.id, "the lease of a job is lost"),
    };

    let reason = outcome.err().map(|why| why.chars().take(REASON_CHARS_MAX).collect::<String>());
    let tell = async {
        loop {
            let told = match &reason {
                None => message.ack().await,
                Some(reason) => message.nack(Duration::ZERO, reason).await,
            };
            match told {
                Err(Error::TryLater(_) | Error::Unknown(_)) => sleep(PAUSE).await,
                told => return told.map(drop).map_err(|error| error.to_string()),
            }
        }
    };
    if let Err(error) =
        tokio::time::timeout(lease, tell).await.unwrap_or_else(|it| Err(it.to_string()))
    {
        tracing::warn!(id = message.id, error, "a job could not be settled, and will run again");
    }
}

/// Renews the lease of `message`, and returns once it is lost.
async fn renew(message: &Message, lease: Duration) {
    let mut pause = lease / 3;
    loop {
        sleep(pause).await;
        pause = match message.extend(lease).await {
            Ok(true) => lease / 3,
            Ok(false) => return,
            Err(_) => PAUSE,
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
