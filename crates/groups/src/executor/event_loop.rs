//! Runs an executor as a task on the event loop of the clients' sockets.
//!
//! A change of thread costs more than a write. On a shared loop the connections that are ready
//! submit their requests one after the other, the executor runs them all, and its replies wake no
//! thread. Only the Raft worker is on another thread, and it hears of whole entries.
//!
//! All clients of the loop wait during a turn. So a turn that will probably take long *leaves the
//! loop*: it keeps its thread, and another thread goes on with the sockets. That costs two changes
//! of thread. The engine does the same when it has to wait for a drain. A single slow command after
//! quick ones is not foreseen, nor is the first read of a disk that hangs. They hold up the loop,
//! as they would hold up Redis.

use std::time::Duration;

use super::Executor;
use super::queue::Work;
use super::task::Task;
use crate::clock::{within, yield_now};
use crate::error::Result;

/// The most tasks whose entries are written in one batch.
const TASKS_PER_TURN: usize = 256;
/// How often an idle executor looks for requests that have waited too long.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// A turn of this length has met a slow disk or a backlog, and so will those of the next phase.
const SLOW_TURN_US: u64 = 10_000;
const SLOW_PHASE_US: u64 = 100_000;
/// A turn that applies so many bytes of entries is slow.
const SLOW_TURN_BYTES: usize = 1 << 20;

/// An executor as a task. That calls [`ExecutorLoop::turn`], and then [`ExecutorLoop::idle`] unless
/// the executor [has more](ExecutorLoop::has_more) to do.
pub struct ExecutorLoop {
    executor: Executor,
    has_more: bool,
    /// Until then all turns leave the loop.
    slow_until_us: u64,
}

impl ExecutorLoop {
    pub(crate) fn new(executor: Executor) -> Self {
        ExecutorLoop { executor, has_more: false, slow_until_us: 0 }
    }

    /// One turn. Returns false once the Raft worker has ended, and all its tasks are done.
    ///
    /// # Errors
    /// [`Fatal`](crate::Fatal): the node has to stop.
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

    /// Whether the last turn has left something to do.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// Waits until there may be something to do.
    pub async fn idle(&mut self) {
        let Executor { queue, clock, busy, .. } = &self.executor;
        // A timer costs as much as a request, so there is none unless requests wait.
        match busy.is_empty() {
            true => queue.woken().await,
            false => _ = within(&**clock, IDLE_TIME, queue.woken()).await,
        }

        // The first request has woken it. The other connections that are ready add theirs first.
        yield_now().await;
    }
}

/// Whether `work` has many entries, or a task that is likely to read the disk.
fn may_be_slow(work: &Work) -> bool {
    let mut bytes = 0;
    work.tasks.iter().any(|task| match task {
        Task::Commit { entries, .. } => {
            bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
            bytes >= SLOW_TURN_BYTES
        }
        Task::Read { batches, .. } => {
            batches.iter().flat_map(|batch| &batch.reads).any(|read| !read.names_its_keys())
        }
        Task::Permit { .. } | Task::Revoke { .. } => false,
        _ => true,
    })
}
