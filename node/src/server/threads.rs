//! The threads that run the replicas and serve the clients (docs/internals/execution.md).
//!
//! Raft and the snapshot installer each have their own thread. Redis client connections, the links
//! that carry forwarded requests, and the executors are tasks on one runtime, whose workers are the
//! *event loops*. With a single loop, a request only switches threads on its way through Raft. With
//! several loops, an idle loop steals tasks from a busy one, so a constantly busy executor ends up
//! with a loop to itself.
//!
//! Everything else runs on the general runtime, so that clients cannot delay probes or gRPC.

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

use crate::api::resp::bursts;
use crate::peer::transport::peers::Peers;

/// The number of CPUs per executor. Each executor needs about three additional CPUs for Raft,
/// sockets and the engine.
const CPUS_PER_EXECUTOR: usize = 4;
/// The maximum number of executors. All executors write to the same row cache, one at a time.
const EXECUTORS_MAX: usize = 4;

/// The environment variable that holds the pod's CPU request, rounded up. It is not a setting
/// because the operator passes it to nodes of all versions, and nodes reject settings that they do
/// not know.
const CPU_REQUEST_VARIABLE: &str = "POD_CPU_REQUEST";

/// How often an idle event loop is woken, in case no other loop is watching the sockets.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);

/// The threads and tasks that run a node's replicas.
pub(super) struct Threads {
    pub(super) loops: EventLoops,
    /// The errors that have stopped a thread or an executor.
    pub(super) fatal: mpsc::Receiver<Fatal>,
    threads: Vec<JoinHandle<()>>,
    executors: JoinSet<()>,
}

/// The runtime whose workers are the event loops. Dropping it stops its tasks.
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
        let waker = (count > 1).then(|| tokio::spawn(wake_periodically(handle.clone())));
        Ok(EventLoops { handle, runtime: Some(runtime), _waker: waker.map(AbortOnDropHandle::new) })
    }
}

/// Periodically wakes an idle loop. Only one idle loop watches the sockets, and if it starts a slow
/// disk read, tokio does not wake another loop to take over. Spawning an empty task from outside
/// the runtime wakes a loop, which then watches the sockets.
async fn wake_periodically(loops: Handle) {
    loop {
        tokio::time::sleep(WAKE_INTERVAL).await;
        loops.spawn(async {});
    }
}

/// Shuts the runtime down in the background. Dropping it normally would block until its threads
/// exit, which is not allowed inside a task.
impl Drop for EventLoops {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Returns the number of event loops for the given value of the `event_loops` setting.
pub(super) fn loop_count(setting: usize) -> usize {
    let available = thread::available_parallelism().map_or(1, usize::from);
    let requested = std::env::var(CPU_REQUEST_VARIABLE).ok().and_then(|text| text.parse().ok());
    if setting > 0 { setting } else { default_loop_count(available, requested) }
}

/// Returns the default number of event loops. A pod without a CPU limit sees all of the host's
/// CPUs, but can only rely on the CPUs that it has requested. There are at least two loops where
/// possible, because the second loop serves clients during a slow command and has no measured cost.
fn default_loop_count(available: usize, requested: Option<usize>) -> usize {
    requested.filter(|count| *count > 0).unwrap_or(available).max(2).min(available)
}

/// Returns the number of executors that is useful with this many `loops`.
pub(super) fn executor_count(loops: usize) -> usize {
    (loops / CPUS_PER_EXECUTOR).clamp(1, EXECUTORS_MAX)
}

impl Threads {
    /// Starts the threads. The Raft thread has its own runtime, which serves the links to `peers`
    /// between turns.
    pub(super) fn spawn(store: RaftStore, peers: &Peers, loops: EventLoops) -> io::Result<Threads> {
        let (failed, fatal) = mpsc::channel(2 + EXECUTORS_MAX);
        let mut all = Threads { loops, fatal, threads: Vec::new(), executors: JoinSet::new() };

        let Workers { raft, executors, installer } = store.workers();
        for executor in executors {
            let failed = failed.clone();
            let outcome = AssertUnwindSafe(run_executor(executor)).catch_unwind();
            let task = outcome.map(move |outcome| report_fatal_error("executor", outcome, &failed));
            all.executors.spawn_on(task, &all.loops.handle);
        }

        let runtime = Builder::new_current_thread().enable_all().build()?;
        peers.links.raft_runtime.get_or_init(|| runtime.handle().clone());
        let run_raft = move || {
            // Run Raft as a task so that other tasks can wake it without a system call.
            let outcome = runtime.block_on(runtime.spawn(run_raft(raft)));
            outcome.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
        };
        all.threads.push(start("raft", run_raft, failed.clone())?);
        all.threads.push(start("installer", installer, failed)?);
        Ok(all)
    }

    /// Waits for all threads and executors to exit, which they do after the Raft worker has been
    /// told to stop.
    pub(super) async fn join(mut self) {
        let threads = std::mem::take(&mut self.threads);
        let join = move || threads.into_iter().filter_map(|thread| thread.join().err()).count();
        if !matches!(spawn_blocking(join).await, Ok(0)) {
            error!("a replica thread panicked");
        }
        while self.executors.join_next().await.is_some() {}
    }
}

async fn run_raft(mut raft: RaftLoop) -> Result<(), Fatal> {
    while raft.turn()? {
        raft.idle().await;
        // Yield so that the sockets are read even if the worker is never idle.
        yield_now().await;
    }
    Ok(())
}

async fn run_executor(mut executor: ExecutorLoop) -> Result<(), Fatal> {
    while executor.turn()? {
        match executor.has_more() {
            // Yield so that the event loop reads its sockets even if the executor is never idle.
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
    let body = move || report_fatal_error(name, catch_unwind(AssertUnwindSafe(work)), &failed);
    thread::Builder::new().name(name.to_owned()).spawn(body)
}

fn report_fatal_error(
    name: &'static str,
    outcome: thread::Result<Result<(), Fatal>>,
    failed: &mpsc::Sender<Fatal>,
) {
    if let Err(error) = outcome.unwrap_or(Err(Fatal::Panicked(name))) {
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
    fn event_loop_count_follows_the_lower_of_the_cpu_limit_and_request() {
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
