//! Benchmarks scaling and repair with gigabytes of data. Three loopback nodes are filled, one is
//! replaced, and the cluster grows to five nodes and shrinks back to three. Clients write
//! throughout, and at the end every value is read back from the replaced node.
//!
//! The steps run on their own blocking thread. The runtime's thread is left to the clients, so that
//! nothing else adds to their latency.

mod data;
mod report;
mod steps;
mod writers;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum as _, value_parser};
use flin_bench::client::Mode;
use flin_bench::load::bulk::{Bulk, Failures, Series};
use flin_bench::report::{Host, latency, publish};
use tokio::runtime::Handle;

use self::data::Data;
use self::report::{Report, Run, Step, steps_table};
use self::steps::{Steps, WatchedCluster, print_elections};
use self::writers::{Writes, target};
use super::nodes::{Nodes, version};
use super::sibling_binary;

/// The data sizes that the JSON file records, in percent.
const RECORDED_PERCENTS: [u32; 2] = [100, 10];

/// Options of `flin-bench scaling`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Use only these kinds of data, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Data>,
    /// The data size, in percent of the full size. Only runs with 100 or 10 are written to the JSON
    /// file, and the page shows only the full size.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..=1_000))]
    percent: u32,
    /// The directory that contains the binaries of the last release. If set, that release is
    /// measured instead, without waiting for its nodes to free disk space.
    #[arg(long)]
    released: Option<PathBuf>,
    /// How long a step may take. If a step takes longer, it is reported and the remaining steps are
    /// skipped.
    #[arg(long, default_value_t = 600)]
    step_seconds: u64,
    /// The number of clients that write during the steps.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=256))]
    connections: u32,
    /// The data directory for the nodes, which need up to 40 GiB. Their logs are kept there after
    /// the run.
    #[arg(long)]
    data: PathBuf,
    /// The JSON file to add the results to. If not set, the results are only printed.
    #[arg(long)]
    out: Option<PathBuf>,
    /// The Markdown page whose marked section shows the JSON file's results. Skipped if the page
    /// does not exist.
    #[arg(long, default_value = "docs/reference/benchmarks.md")]
    page: PathBuf,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a value is lost or wrong, if a node exits, or if a step does not finish on the current
/// build.
pub(crate) async fn run(options: Options) -> Result<()> {
    tokio::task::spawn_blocking(move || run_all(&options)).await?
}

fn run_all(options: &Options) -> Result<()> {
    let program = match &options.released {
        Some(folder) => folder.join("flin-node"),
        None => sibling_binary("flin-node")?,
    };

    let kinds = if options.only.is_empty() { Data::value_variants() } else { &options.only };
    let mut unfinished = Vec::new();
    for data in kinds {
        let run = measure(&program, *data, options).with_context(|| data.name())?;
        if !run.is_release && !all_ended(&run.steps) {
            unfinished.push(data.name());
        }
        record(run, options)?;
    }
    ensure!(
        unfinished.is_empty(),
        "a step timed out for these data sets: {}",
        unfinished.join(", ")
    );
    Ok(())
}

fn measure(program: &Path, data: Data, options: &Options) -> Result<Run> {
    let Options { percent, connections, step_seconds, .. } = *options;
    let flin = version(program)?;
    let is_release = options.released.is_some();
    let logs = options.data.join(format!("scaling-logs/{}-{percent}-{flin}", data.name()));
    println!("{}, {percent}%, Flin {flin}; the logs are in {}", data.name(), logs.display());
    let nodes = Nodes::form(program, &options.data.join("scaling"), &logs)?;
    let mut cluster = WatchedCluster::new(nodes)?;

    let mut series = data.series(percent);
    let (load_seconds, load_failures) = fill(&mut cluster, &series)?;
    let mut steps =
        Steps::new(cluster, connections, Duration::from_secs(step_seconds), !is_release)?;
    let rest_on_three = rest(&mut steps)?;
    let nodes = &mut steps.cluster.nodes;
    let elections = print_elections(nodes)?;
    let peak_mib = nodes.take_peak_mib()?;
    println!("  so far: {elections} unplanned elections, peak memory {peak_mib} MiB");

    let mut measured = Vec::new();
    let mut rest_on_five = None;
    let mut record_step = |step: Step| {
        println!("{}", step.line(&rest_on_three));
        measured.push(step);
        all_ended(&measured)
    };
    if record_step(steps.replace()?) && record_step(steps.grow()?) {
        rest_on_five = Some(rest(&mut steps)?);
        if record_step(steps.shrink()?) {
            steps.lead_on_replaced_node()?;
        }
    }

    let address = steps.entry_address();
    let written = steps.writers.acknowledged();
    let acknowledged = written.iter().map(|series| series.count).sum();
    series.extend(written);
    verify(&address, &series, &load_failures)?;
    Ok(Run {
        host: Host::read()?,
        flin,
        is_release,
        data,
        percent,
        connections,
        load_seconds,
        rest_on_three,
        rest_on_five,
        steps: measured,
        acknowledged,
    })
}

/// Loads the data. Returns the time taken in seconds, and the failed attempts.
fn fill(cluster: &mut WatchedCluster, series: &[Series]) -> Result<(f64, Failures)> {
    cluster.await_settled()?;
    // Discard the elections that followed the nodes' startup.
    cluster.nodes.take_elections()?;

    let began = Instant::now();
    let progress = |percent| println!("    {:.0?}: {percent}% loaded", began.elapsed());
    let bulk = Bulk::new(target(&cluster.nodes.resp_address(0), Mode::Cluster), series, &progress);
    let failures = Handle::current().block_on(bulk.fill()).context("load the data")?;
    if let Some(error) = &failures.example {
        println!("  {} requests were retried, for example after: {error}", failures.count);
    }
    Ok((began.elapsed().as_secs_f64(), failures))
}

fn rest(steps: &mut Steps) -> Result<Writes> {
    let writes = steps.rest()?;
    let p99 = latency(writes.p99_us);
    let longest = latency(writes.longest_us);
    println!(
        "  with no replica moves: {:.0} writes/s, p99 {p99}, longest wait {longest}",
        writes.per_second
    );
    Ok(writes)
}

fn verify(address: &str, series: &[Series], load_failures: &Failures) -> Result<()> {
    let began = Instant::now();
    let progress = |percent| println!("    {:.0?}: {percent}% verified", began.elapsed());
    let bulk = Bulk::new(target(address, Mode::Cluster), series, &progress);
    Handle::current().block_on(bulk.verify(load_failures.unknown)).context("verify the data")
}

/// Prints a run, and adds it to the earlier runs in the JSON file and on the page.
fn record(run: Run, options: &Options) -> Result<()> {
    println!("\n{}", steps_table(&[&run]));
    let Some(out) = options.out.as_deref().filter(|_| RECORDED_PERCENTS.contains(&run.percent))
    else {
        return Ok(());
    };

    let mut report = Report::default();
    if out.exists() {
        report = serde_json::from_slice(&std::fs::read(out)?)
            .with_context(|| format!("parse {}", out.display()))?;
    }
    report.insert(run);
    publish(&report, Some(out), &options.page)
}

fn all_ended(steps: &[Step]) -> bool {
    steps.iter().all(|step| step.time.has_ended)
}
