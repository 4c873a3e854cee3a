//! The complete results of the request benchmark, as written to the `--out` JSON file.

use anyhow::{Result, ensure};
use flin_bench::load::store::System;
use flin_bench::report::{Results, Round, Section, Table, latency, throughput_table};
use serde::{Deserialize, Serialize};

use super::environment::Environment;
use super::memory::Memory;
use crate::load::report::{DurabilityResult, Outage, Run};

/// The results of one benchmark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    #[serde(rename = "facts")]
    pub(crate) environment: Environment,
    pub(crate) settings: Settings,
    pub(crate) runs: Vec<Run>,
    pub(crate) settled: Vec<DurabilityResult>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) memory: Memory,
}

/// The settings that the benchmark ran with.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) seconds: u64,
    pub(crate) rounds: u32,
    pub(crate) connections: u32,
    pub(crate) keys: u32,
    pub(crate) value_bytes: u32,
    pub(crate) partitions: u32,
    pub(crate) replicas: u32,
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --kind";

    fn section(&self) -> Section {
        let Settings { seconds, rounds, connections, keys, value_bytes, partitions, replicas } =
            self.settings;
        let mut section = Section::new(self.environment.describe());
        section.push(format!(
            "{connections} connections each have one request in flight. The data set has {keys} \
     keys with {value_bytes}-byte values, in {partitions} partitions with {replicas} \
     replicas.\nThe figures are medians of {rounds} rounds of {seconds} s."
        ));

        let measured = self.runs.iter().map(|run| Round {
            workload: run.workload.title(),
            store: run.system.title(),
            per_second: run.per_second,
            percentiles_us: [run.p50_us, run.p99_us, run.p999_us].map(|us| us as f64),
        });
        section.push(throughput_table(measured, "requests", System::Etcd.title()));

        let mut writes =
            Table::new(&["store"], &["acknowledged writes", "unknown outcome", "lost"]);
        for DurabilityResult { store, acknowledged, maybe, lost, .. } in &self.settled {
            writes.row(&[title(store)], [acknowledged, maybe, lost].map(u64::to_string));
        }
        section.push(writes);

        section.push("After the leader is killed with `SIGKILL`:");
        section.push(outage_table(&self.outages));
        section.push(self.memory.summary());
        section
    }
}

impl Report {
    /// Checks that every acknowledged write was still present at the end.
    ///
    /// # Errors
    /// Fails if an acknowledged write was lost.
    pub(super) fn ensure_nothing_lost(&self) -> Result<()> {
        for settled in &self.settled {
            ensure!(settled.lost == 0, "{}: {}", settled.store, settled.verdict);
        }
        for outage in &self.outages {
            ensure!(
                outage.lost == 0,
                "{} lost {} keys when its leader was killed",
                outage.store,
                outage.lost
            );
        }
        Ok(())
    }
}

/// Formats a run as one line for the console.
pub(super) fn run_line(run: &Run) -> String {
    format!(
        "round {} {:<5} {:<13} {:>9.0}/s  p50 {:>7}  p99 {:>7}  p999 {:>7}{}",
        run.round,
        run.workload.title(),
        run.system.title(),
        run.per_second,
        latency(run.p50_us),
        latency(run.p99_us),
        latency(run.p999_us),
        if run.retries > 0 { format!("  {} retries", run.retries) } else { String::new() },
    )
}

/// Builds a table of how long the writers of each store waited for a new leader.
pub(super) fn outage_table(outages: &[Outage]) -> Table {
    let mut table = Table::new(
        &["store"],
        &[
            "longest wait",
            "median wait",
            "writers delayed over 500 ms",
            "acknowledged writes",
            "unknown outcome",
            "lost",
        ],
    );
    for outage in outages {
        let figures = [
            format!("{} ms", outage.longest_ms),
            format!("{} ms", outage.median_ms),
            format!("{} of {}", outage.interrupted, outage.writers),
            outage.acknowledged.to_string(),
            outage.maybe.to_string(),
            outage.lost.to_string(),
        ];
        table.row(&[title(&outage.store)], figures);
    }
    table
}

fn title(store: &str) -> &str {
    if store == System::FlinRouted.store() { "Flin" } else { store }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_requests() {
        flin_bench::report::assert_page_shows::<Report>("kind.json");
    }
}
