//! Benchmarks the TypeScript package on three Flin nodes. Its worker is compared with BullMQ on a
//! Redis that syncs every write, and its concurrent publications with its concurrent pushes.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use flin_bench::bullmq::{Backend, BullMq, CONCURRENCY, Jobs};
use flin_bench::output;
use flin_bench::report::{Host, Results, Section, Spread, Table, latency, or_dash, publish};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::disk;
use super::store::Store;
use super::system::System;

/// The number of jobs that have been added but not completed at any time.
const UNFINISHED: u32 = 1_000;
/// The number of concurrent calls in a burst.
const BURST_CALLS: u32 = 10_000;

/// Options of `flin-bench workers`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    #[command(flatten)]
    bullmq: BullMq,
    /// The benchmark script for the TypeScript package, which must be in `NODE_PATH`.
    #[arg(long, default_value = "bench/scripts/workers.js")]
    script: PathBuf,
}

/// The complete results of one run, as written to the `--out` JSON file. Each list has one figure
/// per round.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    redis: String,
    /// The time to write and sync one page on this disk.
    sync_us: u64,
    seconds: u32,
    flin_jobs_per_second: Vec<f64>,
    bullmq_jobs_per_second: Vec<f64>,
    push_burst_ms: Vec<f64>,
    publish_burst_ms: Vec<f64>,
}

#[derive(Debug, Clone, Copy)]
enum Workload {
    FlinJobs,
    BullMqJobs,
    Pushes,
    Publications,
}

/// The result that the script prints for a burst.
#[derive(Deserialize)]
struct Burst {
    ms: f64,
}

/// Runs the benchmark, prints the tables and writes the result files.
///
/// # Errors
/// Fails if a measurement fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    let local = &options.local;
    local.prepare()?;
    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: local.programs.versions()?.remove("Redis").unwrap_or_default(),
        sync_us: disk::sync_us(&local.data)?,
        seconds: local.seconds,
        flin_jobs_per_second: Vec::new(),
        bullmq_jobs_per_second: Vec::new(),
        push_burst_ms: Vec::new(),
        publish_burst_ms: Vec::new(),
    };

    let flin = Store::start(System::FlinThree, &local.data, &local.programs)?;
    let redis = Store::start(System::RedisAlways, &local.data, &local.programs)?;
    let mut workloads =
        [Workload::FlinJobs, Workload::BullMqJobs, Workload::Pushes, Workload::Publications];

    for round in 1..=local.rounds {
        for workload in workloads {
            // Let the servers finish the previous workload's background work.
            flin.await_idle()?;
            redis.await_idle()?;

            let figure = measure(workload, &flin, &redis, options)
                .with_context(|| format!("round {round} of {workload:?}"))?;
            println!("round {round} of {workload:?}: {figure:.0}");
            report.figures(workload).push(figure);
        }

        // Alternate which workload of each comparison runs first.
        workloads.reverse();
    }

    flin.stop()?;
    redis.stop()?;
    publish(&report, local.out.as_deref(), &local.page)
}

/// Returns the jobs per second, or the duration of a burst in milliseconds.
fn measure(workload: Workload, flin: &Store, redis: &Store, options: &Options) -> Result<f64> {
    let seconds = options.local.seconds;
    Ok(match workload {
        Workload::FlinJobs => {
            let numbers = [seconds, CONCURRENCY, UNFINISHED];
            run_script::<Jobs>(options, "jobs", flin, &numbers)?.per_second
        }
        Workload::BullMqJobs => {
            let port = redis.leader_port()?;
            options.bullmq.run(port, Backend::Redis(None), seconds.into(), UNFINISHED)?.per_second
        }
        Workload::Pushes => run_script::<Burst>(options, "push", flin, &[BURST_CALLS])?.ms,
        Workload::Publications => run_script::<Burst>(options, "publish", flin, &[BURST_CALLS])?.ms,
    })
}

fn run_script<T: DeserializeOwned>(
    options: &Options,
    mode: &str,
    flin: &Store,
    numbers: &[u32],
) -> Result<T> {
    let mut node = Command::new("node");
    node.arg(&options.script).args([mode, &flin.leader_port()?.to_string()]);
    node.args(numbers.iter().map(u32::to_string));
    serde_json::from_str(&output(&mut node)?).context("parse the script's results")
}

impl Report {
    fn figures(&mut self, workload: Workload) -> &mut Vec<f64> {
        match workload {
            Workload::FlinJobs => &mut self.flin_jobs_per_second,
            Workload::BullMqJobs => &mut self.bullmq_jobs_per_second,
            Workload::Pushes => &mut self.push_burst_ms,
            Workload::Publications => &mut self.publish_burst_ms,
        }
    }
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --workers";

    fn section(&self) -> Section {
        let Report { host, flin, redis, sync_us, seconds, .. } = self;
        let mut section = Section::new(host.describe(&format!("Flin {flin}, Redis {redis}")));
        section.push(format!(
            "The figures are medians of {} rounds, and the workers ran for {seconds} s in each. \
             Writing and syncing one page takes {}.",
            self.flin_jobs_per_second.len(),
            latency(*sync_us),
        ));

        section.push(comparison(
            [&format!("{CONCURRENCY} handlers, {UNFINISHED} unfinished jobs"), "jobs per second"],
            [
                ("BullMQ on one Redis", &self.bullmq_jobs_per_second),
                ("`flin-client` on three Flin nodes", &self.flin_jobs_per_second),
            ],
        ));
        section.push(comparison(
            [&format!("{BURST_CALLS} concurrent calls"), "total time in ms"],
            [("`queue.push`", &self.push_burst_ms), ("`topic.publish`", &self.publish_burst_ms)],
        ));
        section
    }
}

/// Returns a table whose ratios are relative to its first row.
fn comparison([label, unit]: [&str; 2], rows: [(&str, &[f64]); 2]) -> Table {
    let mut table = Table::new(&[label], &[unit, "range", "ratio"]);
    let baseline = Spread::of(rows[0].1.iter().copied());

    for (title, figures) in rows {
        let spread = Spread::of(figures.iter().copied());
        let cells = [
            spread.map(|spread| format!("{:.0}", spread.median)),
            spread.map(|spread| format!("{:.0} to {:.0}", spread.low, spread.high)),
            spread.zip(baseline).map(|(own, base)| format!("{:.2}x", own.median / base.median)),
        ];
        table.row(&[title], cells.map(or_dash));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_results() {
        flin_bench::report::assert_page_shows::<Report>("workers.json");
    }

    #[test]
    fn ratio_is_the_quotient_of_the_medians() {
        let table = comparison(["", ""], [("a", &[10.0, 90.0, 20.0]), ("b", &[50.0, 40.0, 70.0])]);
        assert!(table.to_string().ends_with("| b | 50 | 40 to 70 | 2.50x |\n"), "{table}");
    }
}
