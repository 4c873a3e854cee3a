//! Where the replicas and the clients run (ADR 8).
//!
//! Raft and the installer of snapshots have a thread each. The connections of Redis clients, those
//! that forward requests to leaders, and the executors are tasks of one runtime, whose workers are
//! the *event loops*. With one loop a request changes its thread only on its way through Raft. With
//! more, an idle loop takes tasks from a busy one, so an executor that is always busy ends up with
//! a loop for itself.
//!
//! Everything else is on the general runtime, so that no client can delay a probe or a handshake.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use flin_groups::{ExecutorLoop, Fatal, RaftLoop, RaftStore, Workers};
use futures::FutureExt as _;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking, yield_now};
use tokio_util::task::AbortOnDropHandle;
use tracing::error;

use crate::resp::bursts;
use crate::transport::peers::Peers;

/// An executor needs about three more processors for raft, sockets and the engine.
const PROCESSORS_PER_EXECUTOR: usize = 4;
/// All executors write to one table in memory, one at a time.
const EXECUTORS_MAX: usize = 4;

/// The processors that the pod has requested, rounded up. It is no setting, because the operator
/// gives it to nodes of all versions, and those refuse a setting that they do not know.
const CPU_REQUEST_VARIABLE: &str = "POD_CPU_REQUEST";

/// How often an idle event loop is woken, in case no other loop is watching the sockets.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);

/// What runs the replicas of a node.
pub(super) struct Threads {
    pub(super) loops: EventLoops,
    /// The errors that have ended a thread or an executor.
    pub(super) fatal: mpsc::Receiver<Fatal>,
    threads: Vec<JoinHandle<()>>,
    executors: JoinSet<()>,
}

/// The runtime of the event loops. Its tasks end when it is dropped.
pub(super) struct EventLoops {
    pub(super) handle: Handle,
    runtime: Option<Runtime>,
    _waker: Option<AbortOnDropHandle<()>>,
}

impl EventLoops {
    pub(super) fn start(count: usize) -> io::Result<EventLoops> {
        let mut builder = Builder::new_multi_thread();
        builder.on_thread_park(bursts::note_idle);
        let runtime = builder.worker_threads(count).thread_name("loop").enable_all().build()?;
        let handle = runtime.handle().clone();
        let waker = (count > 1).then(|| tokio::spawn(keep_waking(handle.clone())));
        Ok(EventLoops { handle, runtime: Some(runtime), _waker: waker.map(AbortOnDropHandle::new) })
    }
}

/// Only one idle loop watches the sockets. If that loop begins a slow disk read, tokio wakes no
/// other to take over. An empty task from outside wakes one, which then watches the sockets.
async fn keep_waking(loops: Handle) {
    loop {
        tokio::time::sleep(WAKE_INTERVAL).await;
        loops.spawn(async {});
    }
}

/// A runtime that is simply dropped waits for its threads, which a task must not do.
impl Drop for EventLoops {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The number of event loops, for the value of the setting `event_loops`.
pub(super) fn loop_count(setting: usize) -> usize {
    let available = thread::available_parallelism().map_or(1, usize::from);
    let requested = std::env::var(CPU_REQUEST_VARIABLE).ok().and_then(|text| text.parse().ok());
    if setting > 0 { setting } else { default_loop_count(available, requested) }
}

/// A pod without a limit sees all processors of its machine, but can count only on those that it
/// has requested. A second loop serves the clients during a slow command, and was not measured to
/// cost anything.
fn default_loop_count(available: usize, requested: Option<usize>) -> usize {
    requested.filter(|count| *count > 0).unwrap_or(available).max(2).min(available)
}

/// How many executors so many `loops` have use for.
pub(super) fn executor_count(loops: usize) -> usize {
    (loops / PROCESSORS_PER_EXECUTOR).clamp(1, EXECUTORS_MAX)
}

impl Threads {
    /// Starts the threads. That of raft has a runtime of its own, which serves the links to `peers`
    /// between two turns.
    pub(super) fn spawn(store: RaftStore, peers: &Peers, loops: EventLoops) -> io::Result<Threads> {
        let (failed, fatal) = mpsc::channel(2 + EXECUTORS_MAX);
        let mut all = Threads { loops, fatal, threads: Vec::new(), executors: JoinSet::new() };

        let Workers { raft, executors, installer } = store.workers();
        for executor in executors {
            let failed = failed.clone();
            let ended = AssertUnwindSafe(run_executor(executor)).catch_unwind();
            let task = ended.map(move |ended| report("executor", ended, &failed));
            all.executors.spawn_on(task, &all.loops.handle);
        }

        let runtime = Builder::new_current_thread().enable_all().build()?;
        peers.links.runtime.get_or_init(|| runtime.handle().clone());
        let run_raft = move || {
            // As a task it is woken by other tasks without a system call.
            let ended = runtime.block_on(runtime.spawn(run_raft(raft)));
            ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
        };
        all.threads.push(start("raft", run_raft, failed.clone())?);
        all.threads.push(start("installer", installer, failed)?);
        Ok(all)
    }

    /// Waits until all have ended, which they do after the raft worker was told to stop.
    pub(super) async fn join(mut self) {
        let threads = std::mem::take(&mut self.threads);
        let join = move || threads.into_iter().filter_map(|thread| thread.join().err()).count();
        if !matches!(spawn_blocking(join).await, Ok(0)) {
            error!("a thread of the replicas panicked");
        }
        while self.executors.join_next().await.is_some() {}
    }
}

async fn run_raft(mut raft: RaftLoop) -> Result<(), Fatal> {
    while raft.turn()? {
        raft.idle().await;
        // Also a worker that is never idle reads its sockets.
        yield_now().await;
    }
    Ok(())
}

async fn run_executor(mut executor: ExecutorLoop) -> Result<(), Fatal> {
    while executor.turn()? {
        match executor.has_more() {
            // Also the loop of an executor that is never idle reads its sockets.
            true => yield_now().await,
            false => executor.idle().await,
        }
    }
    Ok(())
}

fn start(
    name: &'static str,
    work: impl FnOnce() -> Result<(), Fatal> + Send + 'static,
    failed: mpsc::Sender<Fatal>,
) -> io::Result<JoinHandle<()>> {
    let body = move || report(name, catch_unwind(AssertUnwindSafe(work)), &failed);
    thread::Builder::new().name(name.to_owned()).spawn(body)
}

fn report(
    name: &'static str,
    ended: thread::Result<Result<(), Fatal>>,
    failed: &mpsc::Sender<Fatal>,
) {
    if let Err(error) = ended.unwrap_or(Err(Fatal::Panicked(name))) {
        let _ = failed.try_send(error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_that_panics_stops_the_node() {
        let (failed, mut fatal) = mpsc::channel(1);
        start("raft", || panic!("a bug"), failed).unwrap().join().unwrap();
        assert_eq!(fatal.try_recv().unwrap().to_string(), "the raft thread panicked");
    }

    #[test]
    fn loops_follow_the_lower_of_the_limit_and_the_request() {
        for (available, requested, loops) in [
            (1, None, 1),
            (2, None, 2),
            (32, None, 32),
            (64, Some(1), 2),
            (64, Some(4), 4),
            (4, Some(8), 4),
            (8, Some(0), 8),
        ] {
            assert_eq!(
                default_loop_count(available, requested),
                loops,
                "{available} {requested:?}"
            );
        }
        assert_eq!([1, 4, 8, 32].map(executor_count), [1, 1, 2, 4]);
    }
}
