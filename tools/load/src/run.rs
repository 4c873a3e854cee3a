//! A whole run: probe, connect, fill, warm up, measure.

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
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// How long [`ceiling`] warms up, and how long it measures.
const CEILING_TIME: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

/// The progress of a stage.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// The stage.
    pub stage: Stage,
    /// The time since it started.
    pub elapsed: Duration,
    /// Responses so far.
    pub answered: u64,
    /// Those of them that took 100 ms or more.
    pub slow: u64,
    /// Errors so far.
    pub failed: u64,
}

/// Runs a workload, and reports its progress to `watch` twice a second.
///
/// # Errors
/// [`LoadError`] if the run cannot start. Later errors are counted.
pub fn run(plan: &Plan, mut watch: impl FnMut(Progress)) -> Result<Outcome, LoadError> {
    plan.check().map_err(LoadError::Plan)?;
    let topology = probe(plan)?;
    // The start time distinguishes the values of this run from those of others.
    let id = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
    let versions = plan.verify.then(|| KeyVersions::new(id, plan.keys));
    let progress = StageProgress::default();
    let mut workers = (0..plan.threads)
        .map(|thread| Workload::new(plan, thread, topology.clone(), versions.as_ref()))
        .map(|workload| Worker::new(workload, &progress))
        .collect::<io::Result<Vec<_>>>()
        .map_err(LoadError::machine("watch connections"))?;
    for connected in run_parallel(&mut workers, |worker| worker.connect(), || {}) {
        connected?;
    }

    let mut run_stage = |stage: Stage| {
        progress.iter().for_each(|counter| counter.store(0, Relaxed));
        let began = Instant::now();
        let report = || {
            let [answered, slow, failed] = progress.each_ref().map(|counter| counter.load(Relaxed));
            watch(Progress { stage, elapsed: began.elapsed(), answered, slow, failed });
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

    for Outcome { measurements, .. } in fill.iter().chain(&warm_up) {
        outcome.answered_before += measurements.reads.answered + measurements.writes.answered;
        add_errors(&mut outcome.measurements.errors, &measurements.errors);
        add_errors(&mut outcome.measurements.wrong, &measurements.wrong);
    }
    Ok(outcome)
}

/// Measures the generator itself: runs the same workload against a server in this process that
/// keeps no data. No real server on this machine can be measured to be faster.
///
/// # Errors
/// Those of the machine, and [`LoadError::Plan`].
pub fn ceiling(plan: &Plan) -> Result<Outcome, LoadError> {
    let null_server = NullServer::start(plan.value_bytes);
    let null_server = null_server.map_err(LoadError::machine("listen on loopback"))?;
    let (warm_up, time) = CEILING_TIME;
    let plan = Plan {
        servers: vec![null_server.address.to_string()],
        cluster: false,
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

/// Runs `task` for all workers, each in its own thread, and calls `watch` until they are done.
fn run_parallel<T: Send>(
    workers: &mut [Worker<'_>],
    task: impl Fn(&mut Worker<'_>) -> T + Sync,
    mut watch: impl FnMut(),
) -> Vec<T> {
    thread::scope(|scope| {
        // Closed when the last thread has ended, even by a panic.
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
        while done.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            watch();
        }
        let join = |thread: thread::ScopedJoinHandle<'_, T>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}
