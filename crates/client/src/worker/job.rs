//! Runs one job, and defines what a job and its worker can tell each other.

use std::any::Any;
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{oneshot, watch};
use tracing::warn;

use super::stop::{Stop, wait_for_value};
use crate::POISON;
use crate::queue::Message;

/// The maximum number of characters of an error message that are stored with a dead letter.
const REASON_CHARS_MAX: usize = 1_000;
/// The shortest delay that a job can ask for. Without a delay, the job would starve the jobs behind
/// it.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);

/// The reason why a worker has dropped a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cancellation {
    /// The job has exceeded its time limit.
    TimedOut,
    /// The lease has expired or the message was cancelled. Another worker may be running the job.
    LeaseLost,
    /// The worker's shutdown timeout has run out, or the worker's future was dropped.
    Shutdown,
}

/// An error that tells the worker how to treat a failed job. [`Message::retry_after`] and
/// [`Message::permanent`] create it.
///
/// A job can return this error directly, or inside any other error such as a `Box<dyn Error>`, an
/// `anyhow::Error` or its own enum. The error has no effect once it has been dropped, for example
/// by converting it to a string.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
#[must_use = "return this error from the job"]
pub struct JobError(Arc<Verdict>);

#[derive(Debug, thiserror::Error)]
enum Verdict {
    #[error("the job asked to be retried in {0:?}")]
    RetryAfter(Duration),
    #[error("{0}")]
    Permanent(String),
}

/// The state that the clones of a message share with its worker.
#[derive(Debug, Default)]
pub(crate) struct JobState {
    stop: Stop,
    cancellation: watch::Sender<Option<Cancellation>>,
    /// The job's `JobError`s. A job's error type only has to implement `Display`, so the worker
    /// cannot look inside an error. It checks instead which `JobError` has outlived the job.
    verdicts: Mutex<Vec<Weak<Verdict>>>,
    /// Whether the job has ended the lease itself, for example with [`Message::ack`].
    is_settled: AtomicBool,
}

/// A supervisor's request to run the job for a message.
pub(super) struct Start {
    pub(super) message: Message,
    pub(super) ending: oneshot::Sender<Ending>,
}

/// How a job ended.
#[derive(Debug)]
pub(super) enum Ending {
    Succeeded,
    Failed { reason: String },
    Postponed { delay: Duration, reason: String },
    Rejected { reason: String },
    Cancelled(Cancellation),
}

/// These methods are for jobs that a [`Worker`](super::Worker) runs. A message from
/// [`Queue::take`](crate::Queue::take) is never stopped or cancelled.
impl Message {
    /// Returns an error that makes the worker retry the job after `delay`, without counting this
    /// delivery as an attempt. The delay is at least 100 ms. If the message would expire during the
    /// delay, it becomes a dead letter.
    pub fn retry_after(&self, delay: Duration) -> JobError {
        self.job.register(Verdict::RetryAfter(delay.max(RETRY_AFTER_MIN)))
    }

    /// Returns an error that makes the worker turn the message into a dead letter immediately.
    pub fn permanent(&self, reason: impl Display) -> JobError {
        self.job.register(Verdict::Permanent(reason.to_string()))
    }

    /// Returns whether the worker is shutting down. The job may still finish.
    pub fn is_stopping(&self) -> bool {
        self.job.stop.is_requested()
    }

    /// Waits until the worker starts to shut down, so that a long job can save its progress.
    pub async fn stopping(&self) {
        self.job.stop.requested().await;
    }

    /// Returns why the worker has dropped the job, if it has. Call this from a destructor, or from
    /// work that outlives the job's future, such as a blocking thread.
    pub fn cancellation(&self) -> Option<Cancellation> {
        *self.job.cancellation.borrow()
    }

    /// Waits until the worker drops the job. Call this from a task that the job has spawned,
    /// because the job itself is not polled again. It never returns if the job finishes.
    pub async fn cancelled(&self) -> Cancellation {
        wait_for_value(&self.job.cancellation).await
    }
}

impl JobState {
    pub(super) fn new(stop: Stop) -> JobState {
        JobState { stop, ..JobState::default() }
    }

    /// Cancels the job. If it is cancelled several times, the first reason counts.
    pub(super) fn cancel(&self, cancellation: Cancellation) {
        self.cancellation.send_modify(|first| *first = first.or(Some(cancellation)));
    }

    pub(crate) fn mark_settled(&self) {
        self.is_settled.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Relaxed)
    }

    fn register(&self, verdict: Verdict) -> JobError {
        let verdict = Arc::new(verdict);
        let mut verdicts = self.verdicts.lock().expect(POISON);
        verdicts.retain(|earlier| earlier.strong_count() > 0);
        verdicts.push(Arc::downgrade(&verdict));
        JobError(verdict)
    }

    /// Returns the newest verdict whose `JobError` still exists.
    fn verdict(&self) -> Option<Arc<Verdict>> {
        self.verdicts.lock().expect(POISON).iter().rev().find_map(Weak::upgrade)
    }
}

impl Start {
    /// Runs `work` until it ends or is cancelled, and reports its ending to the supervisor.
    pub(super) async fn run<E: Display>(self, work: impl Future<Output = Result<(), E>>) {
        let Start { message, ending } = self;
        let work = work.map(|result| match result {
            Ok(()) => Ending::Succeeded,
            Err(error) => Ending::from_error(&message, &error),
        });
        let work = pin!(AssertUnwindSafe(work).catch_unwind());
        // This is dropped before `work`, so the job's destructors see the cancellation.
        let mut guard = CancelOnDrop(Some(&message));

        tokio::select! {
            biased;
            _ = message.cancelled() => {}
            result = work => {
                let ended = result.unwrap_or_else(|panic| Ending::from_panic(&message, &*panic));
                // The supervisor no longer listens if it has cancelled the job in the meantime.
                let _ = ending.send(ended);
            }
        }
        guard.0 = None;
    }
}

/// Marks an unfinished job as cancelled if the worker's future is dropped.
struct CancelOnDrop<'a>(Option<&'a Message>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(message) = self.0 {
            message.job.cancel(Cancellation::Shutdown);
        }
    }
}

impl Ending {
    fn from_error(message: &Message, error: &impl Display) -> Ending {
        let reason = error.to_string().chars().take(REASON_CHARS_MAX).collect();
        let ending = match message.job.verdict().as_deref() {
            Some(&Verdict::RetryAfter(delay)) => return Ending::Postponed { delay, reason },
            Some(Verdict::Permanent(_)) => Ending::Rejected { reason },
            None => Ending::Failed { reason },
        };

        // Errors such as `anyhow::Error` only show their causes in the alternate format.
        let error = format!("{error:#}");
        warn!(id = message.id, deliveries = message.deliveries, error, "a job failed");
        ending
    }

    fn from_panic(message: &Message, panic: &(dyn Any + Send)) -> Ending {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let text = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        let error = format!("the job panicked: {}", text.unwrap_or("no message"));
        Ending::from_error(message, &error)
    }
}
