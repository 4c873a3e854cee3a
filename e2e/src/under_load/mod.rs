//! Runs a scenario against a cluster under load. Clients continuously read and write and check what
//! they read, and a watcher checks the status, while the scenario changes or breaks something.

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

/// How long the load may run, including its setup and final check.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2_400);
/// How far the load's reports may lag behind.
const REPORT_LAG: Duration = Duration::from_secs(30);

/// The options for the load and the watcher.
#[derive(Debug, Clone)]
pub(crate) struct LoadOptions {
    pub(crate) keys: u32,
    pub(crate) value_bytes: u32,
    /// The number of connections. Half are routed and half are proxied.
    pub(crate) connections: u32,
    /// How long each connection pauses between requests, in milliseconds.
    pub(crate) think_ms: u32,
    /// The number of partitions in the cluster.
    pub(crate) partitions: u32,
    /// The interval between probes of each partition, in milliseconds.
    pub(crate) probe_ms: u64,
    /// The Kubernetes node that the clients run on, or `None` for any node.
    pub(crate) machine: Option<String>,
}

impl LoadOptions {
    /// Returns a load that leaves enough CPU time for the scenario.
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

/// A cluster that is under load and being watched.
pub(crate) struct LoadedCluster {
    pub(crate) cluster: FlinCluster,
    pub(crate) observer: Observer,
    seconds: RefCell<Vec<Second>>,
    load_pod: String,
    partitions: u32,
}

/// Runs `body` while the cluster is under load and being watched. Then stops the load, which reads
/// all keys back.
///
/// # Errors
/// Fails if `body` fails, objects or replicas are left over, the status is incorrect, a read
/// returns a wrong value, or an acknowledged write is missing at the end.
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
        let is_observed = |observation: &Observation| {
            observation.cluster().is_some() && !observation.object.is_null()
        };
        loaded.observer.until("the cluster is observed", REPORT_LAG, is_observed).await?;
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
    cluster.namespace.start_job(job, LOAD_TIMEOUT).await
}

/// Collects the load's output until the load finishes.
async fn collect(mut load: Job, seconds: &RefCell<Vec<Second>>) -> Result<DurabilityResult> {
    let mut durability = None;
    while let Some(line) = load.next().await? {
        match line {
            OutputLine::Note(Note::Second(second)) => seconds.borrow_mut().push(second),
            OutputLine::Note(Note::DurabilityResult(verdict)) => durability = Some(verdict),
            OutputLine::Note(Note::Finished {}) => {
                return durability.context("the load reported no result");
            }
            OutputLine::Note(Note::Problem { text }) => {
                bail!("the load generator reported: {text}")
            }
            OutputLine::Other(text) => eprintln!("    load: {text}"),
            OutputLine::Note(_) | OutputLine::Record(_) => {}
        }
    }
    bail!("the load ended without finishing")
}

impl LoadedCluster {
    /// Returns the impact on clients between two times (in microseconds since the Unix epoch),
    /// waiting until the load has reported that period.
    ///
    /// # Errors
    /// Fails if the load stops reporting.
    pub(crate) async fn impact(&self, from_us: u64, to_us: u64) -> Result<Impact> {
        await_condition("the load has reported", REPORT_LAG, async || {
            let last = self.seconds.borrow().last().map_or(0, |second| second.at_us);
            Ok(Poll::when(
                last >= to_us,
                format!("{} s have not been reported yet", to_us.saturating_sub(last) / 1_000_000),
            ))
        })
        .await?;
        Ok(Impact::from_seconds(&self.seconds.borrow(), from_us, to_us))
    }
}

/// Summarizes the result of a load in one line.
pub(crate) fn summarize(settled: &DurabilityResult) -> String {
    let DurabilityResult { acknowledged, maybe, lost, .. } = settled;
    format!("{acknowledged} writes acknowledged, {maybe} unknown, {lost} lost")
}
