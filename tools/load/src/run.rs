//! A whole run: probe, connect, fill, warm up, measure.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::error::LoadError;
use crate::measurements::{Measurements, add_errors};
use crate::null_server::NullServer;
use crate::plan::{End, Plan};
use crate::probe::probe;
use crate::versions::KeyVersions;
use crate::worker::{PhaseProgress, Worker};
use crate::workload::{Phase, Thread};

/// How often progress is reported.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// How long [`ceiling`] warms up, and how long it measures.
const CEILING_TIME: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The measurements of the measured stage. Errors and wrong values are those of the whole run.
    pub measurements: Measurements,
    /// The duration of the measured stage.
    pub seconds: f64,
    /// Responses before the measured stage: the fill and the warm-up.
    pub answered_before: u64,
    /// The processor time of the generator's threads in the measured stage.
    pub cpu_seconds: f64,
}

impl Outcome {
    /// Responses per second. Those that arrived after the end of the measured time do not count.
    pub fn per_second(&self) -> f64 {
        let in_time = self.measurements.reads.in_time + self.measurements.writes.in_time;
        if self.seconds > 0.0 { in_time as f64 / self.seconds } else { 0.0 }
    }
}

/// The stages of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Writes every key once.
    Fill,
    /// Runs the workload without measuring it.
    WarmUp,
    /// Runs and measures the workload.
    Measure,
}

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
    plan.check()?;
    let topology = probe(plan)?;
    // The start time distinguishes the values of this run from those of others.
    let id = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
    let versions = plan.verify.then(|| KeyVersions::new(id, plan.keys));
    let progress = PhaseProgress::default();
    let threads = (0..plan.threads).map(|index| Thread { index, count: plan.threads });
    let mut workers = threads
        .map(|thread| Worker::new(plan, thread, topology.clone(), versions.as_ref(), &progress))
        .collect::<Result<Vec<_>, _>>()?;
    run_parallel(&mut workers, |_, worker| worker.connect(), || {})
        .into_iter()
        .collect::<Result<(), _>>()?;

    let mut stage = |stage: Stage, phase: &(dyn Fn(usize) -> Phase + Sync)| {
        let counters = [&progress.answered, &progress.slow, &progress.failed];
        counters.iter().for_each(|counter| counter.store(0, Relaxed));
        let began = Instant::now();
        let done = run_parallel(
            &mut workers,
            |at, worker| worker.run(phase(at)),
            || {
                let [answered, slow, failed] = counters.map(|counter| counter.load(Relaxed));
                watch(Progress { stage, elapsed: began.elapsed(), answered, slow, failed });
            },
        );
        let (mut measurements, mut seconds, mut cpu_seconds) =
            (Measurements::default(), 0.0_f64, 0.0);
        for part in &done {
            measurements.add(&part.measurements);
            seconds = seconds.max(part.seconds);
            cpu_seconds += part.cpu_seconds;
        }
        Outcome { measurements, seconds, answered_before: 0, cpu_seconds }
    };
    let mut before = Vec::new();
    if plan.fill {
        before.push(stage(Stage::Fill, &|_| Phase::Fill));
    }
    if !plan.warm_up.is_zero() {
        before.push(stage(Stage::WarmUp, &|_| Phase::Time(plan.warm_up)));
    }
    let threads = plan.threads as u64;
    let mut outcome = stage(Stage::Measure, &|at| match plan.end {
        End::After(time) => Phase::Time(time),
        End::Requests(count) => {
            Phase::Requests(count / threads + u64::from((at as u64) < count % threads))
        }
    });
    for Outcome { measurements, .. } in &before {
        outcome.answered_before += measurements.reads.answered + measurements.writes.answered;
        add_errors(&mut outcome.measurements.errors, &measurements.errors);
        add_errors(&mut outcome.measurements.wrong, &measurements.wrong);
    }
    Ok(outcome)
}

/// Measures the generator itself: runs the same workload against a server in this process that keeps no data.
/// No real server on this machine can be measured to be faster.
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
    task: impl Fn(usize, &mut Worker<'_>) -> T + Sync,
    mut watch: impl FnMut(),
) -> Vec<T> {
    thread::scope(|scope| {
        // Closed when the last thread has ended, even by a panic.
        let (working, done) = channel::<()>();
        let start = |(at, worker)| {
            let (task, working) = (&task, working.clone());
            scope.spawn(move || {
                let _working = working;
                task(at, worker)
            })
        };
        let threads: Vec<_> = workers.iter_mut().enumerate().map(start).collect();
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
