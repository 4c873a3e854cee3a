//! Measures the gain from adding nodes. Each workload runs in turn on fresh clusters of several
//! sizes, and on three nodes of the last release.
//!
//! When nodes share the same cores, adding nodes cannot make the cluster faster, so those rows show
//! that scaling out does no harm. The rows with a per-node CPU quota show the gain.

mod clients;
mod cluster;
mod generator;
mod report;
mod rows;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use flin_bench::bullmq::BullMq;
use flin_bench::report::{Host, Results as _, publish};

use self::clients::Clients;
use self::cluster::MeasuredCluster;
use self::report::{ClusterReport, Report, RowReport, table};
use self::rows::{BASELINE, ROWS, Row};
use super::nodes::version;

/// Options of `flin-bench scale-out`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run only these rows, separated by commas. The page and the JSON file are then left
    /// unchanged.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The measured duration of each round.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// How many times each cluster is measured.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// The directory that contains the binaries of the last release.
    #[arg(long)]
    released: PathBuf,
    /// The data directory for the nodes. Their logs are kept there after the run.
    #[arg(long)]
    data: PathBuf,
    #[command(flatten)]
    bullmq: BullMq,
    /// The JSON file to write the results to.
    #[arg(long)]
    out: Option<PathBuf>,
    /// The Markdown page whose marked section shows the results. Skipped if the file does not
    /// exist.
    #[arg(long, default_value = "docs/reference/benchmarks.md")]
    page: PathBuf,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a measurement fails.
pub(crate) async fn run(options: Options) -> Result<()> {
    tokio::task::spawn_blocking(move || run_all(&options)).await?
}

fn run_all(options: &Options) -> Result<()> {
    let names = ROWS.map(|row| row.name);
    for name in &options.only {
        ensure!(
            names.contains(&name.as_str()),
            "unknown workload {name}; valid workloads are {}",
            names.join(", ")
        );
    }

    let released = options.released.join("flin-node");
    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        released: version(&released)?,
        seconds: options.seconds,
        rounds: options.rounds,
        rows: Vec::new(),
    };

    let is_wanted =
        |row: &&Row| options.only.is_empty() || options.only.iter().any(|name| name == row.name);
    for row in ROWS.iter().filter(is_wanted) {
        let measured = measure(row, &released, options).context(row.name)?;
        println!("{}", table(&[&measured]));
        report.rows.push(measured);
    }

    if !options.only.is_empty() {
        println!("\n{}", report.section());
        return Ok(());
    }
    publish(&report, options.out.as_deref(), &options.page)
}

fn measure(row: &Row, released: &Path, options: &Options) -> Result<RowReport> {
    let clients = Clients::new(row, options);
    let mut clusters = Vec::new();
    for (number, shape) in [BASELINE].iter().chain(row.clusters).enumerate() {
        let directory = options.data.join(format!("scale-out/{}-{number}", row.name));
        let cluster = MeasuredCluster::start(*shape, &directory, released, &clients);
        let mut cluster = cluster.with_context(|| format!("prepare the nodes: {}", shape.title))?;
        if row.has_quota {
            cluster.limit()?;
        }
        clusters.push((cluster, Vec::new()));
    }

    // Each round starts with a different cluster.
    let count = clusters.len();
    for round in 0..options.rounds {
        for turn in 0..count {
            let (cluster, samples) = &mut clusters[(usize::from(round) + turn) % count];
            samples.push(cluster.measure(&clients, round, options.seconds)?);
        }
    }

    let report = |(cluster, samples): (MeasuredCluster, _)| ClusterReport {
        title: cluster.shape.title.to_owned(),
        gather_seconds: cluster.gather_seconds,
        samples,
    };
    Ok(RowReport {
        name: row.name.to_owned(),
        title: row.title.to_owned(),
        has_quota: row.has_quota,
        clusters: clusters.into_iter().map(report).collect(),
    })
}
