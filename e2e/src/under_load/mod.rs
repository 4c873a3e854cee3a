//! A cluster under load: clients read and write without a pause and check what they read, a watcher
//! checks the status, and meanwhile the scenario changes or breaks something.

mod minimum_moves;
mod rollout;
mod scale;
mod snapshot_traffic;

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

pub(crate) use scale::{Impact, ScaleResult, mib};

use crate::harness::{
    FlinCluster, Job, Observation, Observer, Output, Poll, StatusWatcher, WatchOptions,
    await_condition,
};
use crate::load::report::{DurabilityResult, Second};
use crate::traffic::{Note, OutputLine};

/// How long the load may run, its beginning and its end included.
const LOAD_MAX: Duration = Duration::from_secs(2_400);
/// How long the load's report may lag behind.
const REPORT_LAG: Duration = Duration::from_secs(30);

/// Options of the load and of the watcher.
#[derive(Debug, Clone)]
pub(crate) struct LoadOptions {
    pub(crate) keys: u32,
    pub(crate) value_bytes: u32,
    /// Connections, half of them of each kind.
    pub(crate) connections: u32,
    /// The pause of each between two requests, milliseconds.
    pub(crate) think_ms: u32,
    /// How many partitions the cluster has.
    pub(crate) partitions: u32,
    /// How often each partition is probed, milliseconds.
    pub(crate) probe_ms: u64,
    /// The machine that the clients run on; any when absent.
    pub(crate) machine: Option<String>,
}

impl LoadOptions {
    /// A load that leaves processor time for the scenario.
    pub(crate) fn modest(keys: u32, partitions: u32) -> Self {
        Self {
            keys,
            value_bytes: 1_024,
            connections: 16,
            think_ms: 40,
            partitions,
            probe_ms: 1_000,
            machine: None,
        }
    }
}

/// A cluster under load, watched.
pub(crate) struct LoadedCluster {
    pub(crate) cluster: FlinCluster,
    pub(crate) observer: Observer,
    seconds: RefCell<Vec<Second>>,
    load_pod: String,
    partitions: u32,
}

/// Runs `body` while the cluster is under load and watched; then ends the load, which reads
/// everything back.
///
/// # Errors
/// Those of `body`; leftover objects or replicas; the first wrong status; a read of a wrong value;
/// an acknowledged write that was missing at the end.
pub(crate) async fn with_load<T>(
    cluster: &FlinCluster,
    options: &LoadOptions,
    body: impl AsyncFnOnce(&LoadedCluster) -> Result<T>,
) -> Result<(T, DurabilityResult)> {
    let mut load = start_load(cluster, options).await.context("start the load")?;
    let steady = |note: &Note| matches!(note, Note::Steady { .. });
    load.until(&mut Output::default(), steady).await.context("write every key once")?;
    let watching = WatchOptions {
        partitions: options.partitions,
        probe_ms: options.probe_ms,
        machine: options.machine.clone(),
    };
    let watch = StatusWatcher::start(cluster, &watching).await?;
    let loaded = LoadedCluster {
        cluster: cluster.clone(),
        observer: Observer::new(),
        seconds: RefCell::default(),
        load_pod: load.pod.clone(),
        partitions: options.partitions,
    };
    let work = async {
        let first = |observation: &Observation| {
            observation.cluster().is_some() && !observation.object.is_null()
        };
        loaded.observer.until("the cluster is observed", REPORT_LAG, first).await?;
        let value = body(&loaded).await?;
        loaded.await_clean().await?;
        let load = cluster.pod(&loaded.load_pod).await?;
        cluster.namespace.terminate(&load).await?;
        Ok(value)
    };
    let work = async {
        let done = futures::try_join!(work, collect(load, &loaded.seconds));
        done.map_err(|error| {
            error.context(format!("at that moment: {}", loaded.observer.now().summary()))
        })
    };
    let watched = async {
        let ended: Result<Infallible> = watch.run(&loaded.observer).await;
        ended.map(|never| match never {})
    };
    let (value, settled) = tokio::select! {
        done = work => done?,
        wrong = watched => return wrong,
    };
    ensure!(settled.lost == 0, "{}", settled.verdict);
    Ok((value, settled))
}

async fn start_load(cluster: &FlinCluster, options: &LoadOptions) -> Result<Job> {
    let mut args = vec!["load".to_owned(), "sustain".to_owned()];
    args.extend(["--target".to_owned(), cluster.address()]);
    for (name, value) in [
        ("--keys", options.keys),
        ("--value-bytes", options.value_bytes),
        ("--connections", options.connections),
        ("--think-ms", options.think_ms),
    ] {
        args.extend([name.to_owned(), value.to_string()]);
    }
    let mut job = cluster.job("load", args);
    job.machine.clone_from(&options.machine);
    cluster.namespace.start_job(job, LOAD_MAX).await
}

/// Follows the load to its end.
async fn collect(mut load: Job, seconds: &RefCell<Vec<Second>>) -> Result<DurabilityResult> {
    let mut settled = None;
    while let Some(line) = load.next().await? {
        match line {
            OutputLine::Note(Note::Second(second)) => seconds.borrow_mut().push(second),
            OutputLine::Note(Note::DurabilityResult(verdict)) => settled = Some(verdict),
            OutputLine::Note(Note::Finished {}) => {
                return settled.context("the load reported no result");
            }
            OutputLine::Note(Note::Problem { text }) => bail!("the load: {text}"),
            OutputLine::Other(text) => eprintln!("    load: {text}"),
            OutputLine::Note(_) | OutputLine::Record(_) => {}
        }
    }
    bail!("the load ended without finishing")
}

impl LoadedCluster {
    /// What clients noticed between two moments, in microseconds since 1970. Waits until the load
    /// has reported them.
    ///
    /// # Errors
    /// When the load stops reporting.
    pub(crate) async fn impact(&self, from_us: u64, to_us: u64) -> Result<Impact> {
        await_condition("the load has reported", REPORT_LAG, async || {
            let last = self.seconds.borrow().last().map_or(0, |second| second.at_us);
            Ok(Poll::when(
                last >= to_us,
                format!("{} s are missing", to_us.saturating_sub(last) / 1_000_000),
            ))
        })
        .await?;
        Ok(Impact::of(&self.seconds.borrow(), from_us, to_us))
    }
}

/// The result of a load in one line.
pub(crate) fn summarize(settled: &DurabilityResult) -> String {
    let DurabilityResult { acknowledged, maybe, lost, .. } = settled;
    format!("{acknowledged} writes acknowledged, {maybe} unknown, {lost} lost")
}
