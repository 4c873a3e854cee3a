//! The steps of a complete run: probe, connect, fill, warm up and measure.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::error::LoadError;
use crate::measurements::{Outcome, add_errors};
use crate::null_server::NullServer;
use crate::plan::{End, Plan, Stage};
use crate::probe::probe;
use crate::versions::KeyVersions;
use crate::worker::{StageProgress, Worker};
use crate::workload::Workload;

/// How often progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long [`ceiling`] warms up, and how long it measures.
const CEILING_DURATIONS: (Duration, Duration) =
    (Duration::from_millis(500), Duration::from_secs(2));

/// The progress of a stage.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// The current stage.
    pub stage: Stage,
    /// The time since the stage started.
    pub elapsed: Duration,
    /// The number of responses so far.
    pub answered: u64,
    /// The number of responses that took 100 ms or more.
    pub slow: u64,
    /// The number of errors so far.
    pub failed: u64,
}

/// Runs a workload, and reports its progress to `watch` twice per second.
///
/// # Errors
/// Returns [`LoadError`] if the run cannot start. Errors during the run are counted instead.
pub fn run(plan: &Plan, mut watch: impl FnMut(Progress)) -> Result<Outcome, LoadError> {
    plan.check().map_err(LoadError::Plan)?;
    let topology = probe(plan)?;

    // Use the start time as the run id, which distinguishes this run's values from those written by
    // other runs.
    let id = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
    let versions = plan.verify.then(|| KeyVersions::new(id, plan.keys));
    let progress = StageProgress::default();

    let mut workers = (0..plan.threads)
        .map(|thread| Workload::new(plan, thread, topology.clone(), versions.as_ref()))
        .map(|workload| Worker::new(workload, &progress))
        .collect::<io::Result<Vec<_>>>()
        .map_err(LoadError::system("watch connections"))?;
    for connected in run_parallel(&mut workers, |worker| worker.connect(), || {}) {
        connected?;
    }

    let mut run_stage = |stage: Stage| {
        progress.iter().for_each(|counter| counter.store(0, Relaxed));
        let started = Instant::now();
        let report = || {
            let [answered, slow, failed] = progress.each_ref().map(|counter| counter.load(Relaxed));
            watch(Progress { stage, elapsed: started.elapsed(), answered, slow, failed });
        };

        let mut outcome = Outcome::default();
        for part in run_parallel(&mut workers, |worker| worker.run(stage), report) {
            outcome.measurements.add(&part.measurements);
            outcome.seconds = outcome.seconds.max(part.seconds);
            outcome.cpu_seconds += part.cpu_seconds;
        }
        outcome
    };
    let fill = plan.fill.then(|| run_stage(Stage::Fill));
    let warm_up = (!plan.warm_up.is_zero()).then(|| run_stage(Stage::WarmUp));
    let mut outcome = run_stage(Stage::Measure);

    // The earlier stages contribute no latencies, but their errors still count.
    for Outcome { measurements, .. } in fill.iter().chain(&warm_up) {
        outcome.answered_before += measurements.reads.answered + measurements.writes.answered;
        add_errors(&mut outcome.measurements.errors, &measurements.errors);
        add_errors(&mut outcome.measurements.wrong, &measurements.wrong);
    }
    Ok(outcome)
}

/// Measures the generator's own maximum throughput, by running the same workload against an
/// in-process server that stores no data. No real server on this host can score higher.
///
/// # Errors
/// Fails if a system call fails, or with [`LoadError::Plan`] if the plan is inconsistent.
pub fn ceiling(plan: &Plan) -> Result<Outcome, LoadError> {
    let null_server = NullServer::start(plan.value_bytes);
    let null_server = null_server.map_err(LoadError::system("listen on loopback"))?;

    let (warm_up, time) = CEILING_DURATIONS;
    let plan = Plan {
        servers: vec![null_server.address.to_string()],
        cluster: false,
        unordered: false,
        connector: flin_tls::Connector::plain(),
        password: None,
        rate: None,
        fill: false,
        verify: false,
        warm_up,
        end: End::After(time),
        ..plan.clone()
    };
    run(&plan, |_| {})
}

/// Runs `task` for each worker on its own thread, and calls `watch` periodically until all of them
/// finish.
fn run_parallel<T: Send>(
    workers: &mut [Worker<'_>],
    task: impl Fn(&mut Worker<'_>) -> T + Sync,
    mut watch: impl FnMut(),
) -> Vec<T> {
    thread::scope(|scope| {
        // The channel closes when the last thread exits, even if it panics.
        let (working, done) = channel::<()>();
        let start = |worker| {
            let task = &task;
            let working = working.clone();
            scope.spawn(move || {
                let _working = working;
                task(worker)
            })
        };
        let threads: Vec<_> = workers.iter_mut().map(start).collect();
        drop(working);

        while done.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            watch();
        }

        let join = |thread: thread::ScopedJoinHandle<'_, T>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}
