//! Takes messages while the worker has free capacity, and starts a supervisor for each of them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::batcher::{Acknowledger, Renewer};
use super::job::{JobState, Start};
use super::stop::Stop;
use super::supervisor::Supervisor;
use super::taker::Taker;
use super::{RETRY_DELAY, STOP_GRACE, Worker};
use crate::error::Result;
use crate::queue::Message;

/// How long a take waits after the previous take returned messages. A long wait on a busy sharded
/// queue can miss a wake-up, so the wait starts short, and doubles after each empty take.
const TAKE_WAIT_MIN: Duration = Duration::from_millis(20);
/// How long an idle worker's take waits for messages. A stopping worker waits for the pending
/// reply, so that it does not abandon any leases.
const TAKE_WAIT_MAX: Duration = Duration::from_secs(1);

struct Dispatcher {
    worker: Worker,
    stop: Stop,
    taker: Taker,
    supervisor: Arc<Supervisor>,
    running: JoinSet<()>,
}

/// Runs until `stop` is requested or the queue returns a permanent error, and then waits for the
/// running jobs.
pub(super) async fn run(worker: Worker, stop: Stop, starts: mpsc::Sender<Start>) -> Result<()> {
    let queue = worker.queue.with_own_connections();
    queue.client.find_leaders().await;

    let mut batchers = JoinSet::new();
    let supervisor = Arc::new(Supervisor {
        acknowledger: Acknowledger::start(queue.clone(), &mut batchers),
        renewer: Renewer::start(queue.clone(), &mut batchers),
        queue: queue.clone(),
        starts,
        stop: stop.clone(),
        shutdown_timeout: worker.shutdown_timeout,
    });
    let taker = Taker::new(queue, worker.lease, worker.timeout);
    let mut dispatcher =
        Dispatcher { worker, stop: stop.clone(), taker, supervisor, running: JoinSet::new() };

    let result = tokio::select! {
        result = dispatcher.dispatch() => result,
        () = stop.overdue(STOP_GRACE) => Ok(()),
    };
    stop.request();
    dispatcher.running.join_all().await;
    result
}

impl Dispatcher {
    async fn dispatch(&mut self) -> Result<()> {
        let mut next_wait = TAKE_WAIT_MAX;
        loop {
            while self.running.try_join_next().is_some() {}
            let capacity = self.worker.concurrency.saturating_sub(self.running.len());

            // After a lost reply, even a stopping worker repeats its request, so that it can give
            // the messages back instead of leaving them leased.
            let is_stopping = self.stop.is_requested();
            if is_stopping && (capacity == 0 || !self.taker.has_lost_reply()) {
                return Ok(());
            }
            if capacity == 0 {
                tokio::select! {
                    _ = self.running.join_next() => {}
                    _ = self.stop.requested() => {}
                }
                continue;
            }

            let wait = if is_stopping { Duration::ZERO } else { next_wait };
            match self.taker.take(capacity, wait).await {
                Ok(taken) if taken.is_empty() => next_wait = (next_wait * 2).min(TAKE_WAIT_MAX),
                Ok(taken) => {
                    next_wait = TAKE_WAIT_MIN;
                    for (fields, lease) in taken {
                        // A message can outlive this thread, so it uses the application's client.
                        let job = Arc::new(JobState::new(self.stop.clone()));
                        let message = Message::new(self.worker.queue.clone(), fields, job);
                        self.running.spawn(self.supervisor.clone().supervise(message, lease));
                    }
                }
                Err(error) if error.is_transient() => {
                    warn!(%error, "cannot take messages; retrying");
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
