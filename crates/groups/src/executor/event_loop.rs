//! Runs an executor as a task on the event loop that serves the clients' sockets.
//!
//! Switching threads costs more than a write. On a shared loop, the ready connections submit their
//! requests one after another, the executor runs them all, and its replies do not need to wake a
//! thread. Only the Raft worker runs on another thread, and it receives whole entries.
//!
//! All clients on the loop wait while a turn runs. A turn that is likely to be slow therefore
//! *leaves the loop*: it keeps the current thread, and another thread takes over the sockets. This
//! costs two thread switches. The engine does the same when it has to wait for a flush. The
//! executor cannot predict a single slow command after a series of fast ones, or the first read
//! from a hung disk. These block the loop, just as they would block Redis.

use std::time::Duration;

use super::Executor;
use super::queue::Work;
use super::task::Task;
use crate::clock::{with_timeout, yield_now};
use crate::error::Result;

/// The maximum number of tasks whose entries are written in one batch.
const TASKS_PER_TURN: usize = 256;
/// How often an idle executor checks for requests that have waited too long.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The duration at which a turn counts as slow. Such a turn indicates a slow disk or a backlog, so
/// the turns during the following `SLOW_PHASE_US` are expected to be slow too.
const SLOW_TURN_US: u64 = 10_000;
const SLOW_PHASE_US: u64 = 100_000;
/// The number of entry bytes at which a turn is expected to be slow.
const SLOW_TURN_BYTES: usize = 1 << 20;

/// An executor that runs as a task. The task calls [`ExecutorLoop::turn`], followed by
/// [`ExecutorLoop::idle`] unless the executor [has more](ExecutorLoop::has_more) work to do.
pub struct ExecutorLoop {
    executor: Executor,
    has_more: bool,
    /// The time until which all turns leave the loop.
    slow_until_us: u64,
}

impl ExecutorLoop {
    pub(crate) fn new(executor: Executor) -> Self {
        ExecutorLoop { executor, has_more: false, slow_until_us: 0 }
    }

    /// Runs one turn. Returns false once the Raft worker has stopped and all its tasks are done.
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the node must stop.
    pub fn turn(&mut self) -> Result<bool> {
        let executor = &mut self.executor;
        let work = executor.queue.take(TASKS_PER_TURN);
        let began_us = executor.clock.monotonic_us();
        self.has_more = match began_us < self.slow_until_us || may_be_slow(&work) {
            true => executor.blocking.run(|| executor.turn(work))?,
            false => executor.turn(work)?,
        };

        let ended_us = executor.clock.monotonic_us();
        if ended_us >= began_us + SLOW_TURN_US {
            self.slow_until_us = ended_us + SLOW_PHASE_US;
        }
        Ok(!executor.queue.is_finished())
    }

    /// Returns whether the last turn left work to do.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// Waits until there may be something to do.
    pub async fn idle(&mut self) {
        let Executor { queue, clock, busy, .. } = &self.executor;
        // A timer costs as much as a request, so set one only if requests are waiting.
        match busy.is_empty() {
            true => queue.woken().await,
            false => _ = with_timeout(&**clock, IDLE_CHECK_INTERVAL, queue.woken()).await,
        }

        // The first request woke the executor. Yield so that other ready connections can submit
        // their requests before the turn starts.
        yield_now().await;
    }
}

/// Returns whether `work` contains many bytes of entries, or a task that is likely to read from
/// disk.
fn may_be_slow(work: &Work) -> bool {
    let mut bytes = 0;
    work.tasks.iter().any(|task| match task {
        Task::Commit { entries, .. } => {
            bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
            bytes >= SLOW_TURN_BYTES
        }
        Task::Read { batches, .. } => batches
            .iter()
            .flat_map(|batch| &batch.reads)
            .any(|read| !read.accesses_only_named_keys()),
        Task::Permit { .. } | Task::Revoke { .. } => false,
        _ => true,
    })
}
