//! Follows a message from its delivery to the end of its lease: starts the job, renews the lease,
//! enforces the time limits, and reports the result to the queue.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::warn;

use super::batcher::{Acknowledger, Renewer};
use super::job::{Cancellation, Ending, Start};
use super::stop::Stop;
use super::taker::Lease;
use super::{RETRY_DELAY, STOP_GRACE};
use crate::error::Result;
use crate::queue::{Message, Queue, Settlement};
use crate::request::Effect;

/// How long a job that was dropped at the shutdown timeout waits before it runs again, so that this
/// process has time to exit.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(1);

/// How often a lease is renewed within its duration.
const RENEWALS_PER_LEASE: u32 = 3;

/// What the tasks that supervise a worker's jobs have in common.
pub(super) struct Supervisor {
    pub(super) queue: Queue,
    pub(super) acknowledger: Acknowledger,
    pub(super) renewer: Renewer,
    pub(super) starts: mpsc::Sender<Start>,
    pub(super) stop: Stop,
    pub(super) shutdown_timeout: Option<Duration>,
}

impl Supervisor {
    pub(super) async fn supervise(self: Arc<Self>, message: Message, lease: Lease) {
        let (sender, mut ended) = oneshot::channel();
        let start = Start { message: message.clone(), ending: sender };
        let ending = self.run(&message, lease, start, &mut ended).await;
        if let Ending::Cancelled(cancellation) = ending {
            message.job.cancel(cancellation);
            warn!(id = message.id, reason = describe(cancellation), "a job was cancelled");
        }
        if message.job.is_settled() {
            return;
        }

        let is_lost = matches!(ending, Ending::Cancelled(Cancellation::LeaseLost));
        let report = async {
            // A cancelled message blocks its FIFO group until it is returned. The next job of the
            // group must not start before this one has been dropped, which closes the channel.
            if is_lost {
                let _ = ended.await;
            }
            self.report(&message, &ending).await
        };

        let ended_at = Instant::now();
        let stopped =
            async { sleep_until(self.stop.requested().await.max(ended_at) + STOP_GRACE).await };
        let error = tokio::select! {
            result = report => match result {
                Ok(()) => return,
                Err(error) => error.to_string(),
            },
            () = sleep(lease.duration) => "no reply before the lease ended".into(),
            () = stopped => "no reply before the worker stopped".into(),
        };
        if !is_lost {
            warn!(id = message.id, error, "could not settle a job, so it may run again");
        }
    }

    async fn run(
        &self,
        message: &Message,
        lease: Lease,
        start: Start,
        ended: &mut oneshot::Receiver<Ending>,
    ) -> Ending {
        let Some(renewed_at) = self.confirm(message, lease).await else {
            return if self.stop.is_requested() { not_started() } else { lost(lease) };
        };

        let job = async {
            if self.stop.is_requested() {
                return not_started();
            }
            let _ = self.starts.send(start).await;
            let dropped = |_| message.cancellation().map_or_else(not_started, Ending::Cancelled);
            ended.await.unwrap_or_else(dropped)
        };
        let timed_out = async {
            let Some(timeout) = lease.timeout else { return pending().await };
            sleep_until(lease.received_at + timeout).await;
        };
        let shut_down = async {
            let Some(timeout) = self.shutdown_timeout else { return pending().await };
            self.stop.overdue(timeout).await;
        };

        tokio::select! {
            biased;
            ending = job => ending,
            () = timed_out => Ending::Cancelled(Cancellation::TimedOut),
            () = self.keep_lease(message, lease.duration, renewed_at) => lost(lease),
            () = shut_down => Ending::Cancelled(Cancellation::Shutdown),
        }
    }

    /// Makes sure that the message is still leased, and returns the time from which the lease
    /// counts. Returns `None` if the lease has ended, or if the worker stops in the meantime.
    ///
    /// The worker cannot tell whether a slow take waited for a message, in which case the lease is
    /// fresh, or whether its reply was delayed. It renews the lease to find out.
    async fn confirm(&self, message: &Message, lease: Lease) -> Option<Instant> {
        let shortest = lease.timeout.map_or(lease.duration, |timeout| timeout.min(lease.duration));
        if lease.requested_at.elapsed() < shortest / 3 {
            return Some(lease.requested_at);
        }

        let deadline = lease.received_at + lease.duration;
        tokio::select! {
            renewed = timeout_at(deadline, self.renew(message, lease.duration)) => renewed.ok()?,
            _ = self.stop.requested() => None,
        }
    }

    /// Renews the lease periodically. Returns when the queue reports that the lease has ended, or
    /// when it may have expired because no renewal was confirmed in time.
    async fn keep_lease(&self, message: &Message, duration: Duration, mut renewed_at: Instant) {
        loop {
            sleep_until(renewed_at + duration / RENEWALS_PER_LEASE).await;
            match timeout_at(renewed_at + duration, self.renew(message, duration)).await {
                Ok(Some(time)) => renewed_at = time,
                Ok(None) | Err(_) => return,
            }
        }
    }

    /// Retries a renewal until the queue replies. Returns the earliest time at which the renewal
    /// can have taken effect, or `None` if the lease has ended.
    async fn renew(&self, message: &Message, duration: Duration) -> Option<Instant> {
        loop {
            let requested_at = Instant::now();
            match self.renewer.renew(&message.receipt, duration).await {
                Ok(is_leased) => return is_leased.then_some(requested_at),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Tells the queue how the job ended.
    async fn report(&self, message: &Message, ending: &Ending) -> Result<()> {
        let nack = |reason| Settlement::Nack { delay: Duration::ZERO, reason };
        let postpone = |delay| Settlement::Postpone { delay };

        // The queue rejects any delay that exceeds the message's time to live. If a settlement is
        // rejected, the next one is tried, and an ordinary failure is the last resort.
        let settlements = match ending {
            Ending::Succeeded => vec![Settlement::Ack],
            Ending::Failed { reason } => vec![nack(reason)],
            Ending::Postponed { delay, reason } => vec![
                postpone(*delay),
                Settlement::Reject { reason: "the job would expire before its retry" },
                nack(reason),
            ],
            Ending::Rejected { reason } => vec![Settlement::Reject { reason }, nack(reason)],
            Ending::Cancelled(Cancellation::Shutdown) => {
                vec![postpone(SHUTDOWN_DELAY), nack(describe(Cancellation::Shutdown))]
            }
            Ending::Cancelled(cancellation) => vec![nack(describe(*cancellation))],
        };

        let mut result = Ok(false);
        for settlement in settlements {
            if let Err(error) = &result {
                warn!(id = message.id, %error, "the queue rejected a job's outcome; falling back");
            }
            result = self.settle(message, settlement).await;
            if result.is_ok() {
                break;
            }
        }
        let is_late = result?;

        // The lease of a cancelled job has usually ended already, and that has been logged.
        if is_late && !matches!(ending, Ending::Cancelled(_)) {
            warn!(id = message.id, "a job was returned after its lease had ended");
        }
        Ok(())
    }

    /// Ends the lease, retrying after transient errors. Returns true if the queue says that the
    /// lease had already ended. The acknowledger reports this itself for acknowledgements.
    async fn settle(&self, message: &Message, settlement: Settlement<'_>) -> Result<bool> {
        let mut is_retry = false;
        loop {
            let result = if let Settlement::Ack = settlement {
                self.acknowledger.acknowledge(&message.receipt, is_retry).await.map(|()| false)
            } else {
                let request = self.queue.settle_request(settlement, Effect::Idempotent);
                let request = request.arg(&message.receipt);
                let was_leased = self.queue.client.ask::<bool>(&request).await;
                was_leased.map(|was_leased| !was_leased && !is_retry && !request.was_unanswered())
            };

            match result {
                Err(error) if error.is_transient() => sleep(RETRY_DELAY).await,
                result => return result,
            }
            is_retry = true;
        }
    }
}

fn not_started() -> Ending {
    let reason = "the worker stopped before it started the job".into();
    Ending::Postponed { delay: Duration::ZERO, reason }
}

/// Returns the ending of a job whose lease has ended. The queue starts to count a time limit before
/// the worker does, so it can end the lease just before the worker's own timer fires.
fn lost(lease: Lease) -> Ending {
    let is_overdue = lease.timeout.is_some_and(|timeout| lease.requested_at.elapsed() >= timeout);
    Ending::Cancelled(if is_overdue { Cancellation::TimedOut } else { Cancellation::LeaseLost })
}

fn describe(cancellation: Cancellation) -> &'static str {
    match cancellation {
        Cancellation::TimedOut => "the job exceeded its time limit",
        Cancellation::LeaseLost => "the job lost its lease",
        Cancellation::Shutdown => "the worker shut down before the job finished",
    }
}
