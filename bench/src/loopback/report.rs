//! The results of `flin-bench local`, and their tables.

use std::collections::BTreeMap;

use flin_bench::load::Load;
use flin_bench::report::{Host, Results, Section, Spread, Table, latency, or_dash};
use serde::{Deserialize, Serialize};

use super::process::Usage;
use super::system::System;
use super::workload::{KEYS, Workload};

/// The results of one benchmark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    /// The versions of the other stores, by name.
    pub(super) others: BTreeMap<String, String>,
    /// The time to write and sync one page on this disk.
    pub(super) sync_us: u64,
    pub(super) seconds: u32,
    pub(super) rounds: u32,
    /// The maximum requests per second that the generator itself can reach, by workload title.
    pub(super) ceilings: BTreeMap<String, f64>,
    pub(super) runs: Vec<Run>,
}

/// The result of one workload on one store in one round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) workload: String,
    pub(super) title: String,
    pub(super) system: System,
    /// The round, starting at 1.
    pub(super) round: u32,
    pub(super) per_second: f64,
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    pub(super) p999_us: f64,
    /// The CPU time per request, summed over all servers. This field and the following ones include
    /// the warm-up.
    pub(super) cpu_us: f64,
    /// The bytes written to the data disk per byte of keys and values written.
    pub(super) written: Option<f64>,
    /// The number of log syncs per write, summed over all servers.
    pub(super) syncs: Option<f64>,
    /// The number of requests that failed or got no reply, plus reads that found nothing.
    pub(super) errors: u64,
    /// The first error.
    pub(super) error: Option<String>,
    /// The number of CPUs that the generator used.
    pub(super) generator: f64,
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --local";

    fn section(&self) -> Section {
        let Report { sync_us, seconds, rounds, .. } = self;
        let mut section = Section::new(self.environment());
        section.push(format!(
            "The data set has {KEYS} keys for each value size. The figures are medians of {rounds} \
     rounds of {seconds} s.\nWriting and syncing one page takes {}.",
            latency(*sync_us),
        ));

        section.push("Requests per second:");
        section.push(self.table(true, |title, system| {
            Some(format!("{:.0}", self.median(title, system, |run| run.per_second)?))
        }));

        section.push(
            "Median latency, 99th percentile latency, and CPU time per request on all servers:",
        );
        section.push(self.table(false, |title, system| {
            let p50 = latency(self.median(title, system, |run| run.p50_us)? as u64);
            let p99 = latency(self.median(title, system, |run| run.p99_us)? as u64);
            let cpu_us = self.median(title, system, |run| run.cpu_us)?;
            Some(format!("{p50}, {p99}, {cpu_us:.0} µs"))
        }));

        let generator = self.runs.iter().map(|run| run.generator * 100.0).fold(0.0, f64::max);
        section.push(format!("No load generator used more than {generator:.0}% of a CPU."));
        for system in System::ALL {
            let runs = self.runs.iter().filter(|run| run.system == system);
            let errors: u64 = runs.map(|run| run.errors).sum();
            if errors > 0 {
                let store = system.title();
                section.push(format!("{store}: {errors} requests failed or found no value."));
            }
        }
        section
    }
}

impl Report {
    /// Returns the sentence that says when, where and with which versions the benchmark ran.
    pub(super) fn environment(&self) -> String {
        let mut versions = format!("Flin {}", self.flin);
        versions.extend(self.others.iter().map(|(name, version)| format!(", {name} {version}")));
        self.host.describe(&versions)
    }

    /// Returns the median of a measurement across all rounds of one workload on one store, or
    /// `None` if it was not measured.
    fn median(&self, title: &str, system: System, figure: fn(&Run) -> f64) -> Option<f64> {
        let runs = self.runs.iter().filter(|run| run.title == title && run.system == system);
        Some(Spread::of(runs.map(figure))?.median)
    }

    /// Builds a table with a row for each workload and a column for each measured store.
    /// Single-node and three-node Flin share a column, because no workload runs on both.
    fn table(&self, has_ceilings: bool, cell: impl Fn(&str, System) -> Option<String>) -> Table {
        let is_measured = |system: &System| self.runs.iter().any(|run| run.system == *system);
        let others: Vec<System> = System::ALL
            .into_iter()
            .filter(|system| !system.is_flin() && is_measured(system))
            .collect();

        let mut columns = vec!["Flin nodes", "Flin"];
        columns.extend(others.iter().map(|system| system.title()));
        columns.extend(has_ceilings.then_some("generator limit"));
        let mut table = Table::new(&["workload"], &columns);

        let first_round = self.runs.iter().filter(|run| run.round == 1);
        for Run { title, system: flin, .. } in first_round.filter(|run| run.system.is_flin()) {
            let mut cells = vec![Some(flin.nodes().to_string()), cell(title, *flin)];
            cells.extend(others.iter().map(|system| cell(title, *system)));
            if has_ceilings {
                cells.push(self.ceilings.get(title).map(|ceiling| format!("{ceiling:.0}")));
            }
            table.row(&[title], cells.into_iter().map(or_dash));
        }
        table
    }
}

impl Run {
    pub(super) fn new(
        system: System,
        workload: &Workload,
        round: u32,
        load: &Load,
        usage: &Usage,
    ) -> Run {
        let requests = (load.all.answered + load.answered_before).max(1) as f64;
        let entry_bytes = workload.name_bytes() + workload.value_bytes as usize;
        let writes = requests * f64::from(100 - workload.reads) / 100.0;
        let writes = (writes > 0.0).then_some(writes);
        Run {
            workload: workload.id.to_owned(),
            title: workload.title.to_owned(),
            system,
            round,
            per_second: load.all.per_second,
            p50_us: load.all.p50_us,
            p99_us: load.all.p99_us,
            p999_us: load.all.p999_us,
            cpu_us: usage.cpu_us as f64 / requests,
            written: writes
                .zip(usage.written_bytes)
                .map(|(writes, bytes)| bytes as f64 / writes / entry_bytes as f64),
            syncs: writes.zip(usage.syncs).map(|(writes, syncs)| syncs as f64 / writes),
            errors: load.errors.iter().map(|failed| failed.count).sum::<u64>() + load.misses,
            error: load.errors.first().map(|failed| failed.first.clone()),
            generator: load.generator_processors,
        }
    }

    /// Formats a run as one line.
    pub(super) fn line(&self) -> String {
        let errors = match &self.error {
            _ if self.errors == 0 => String::new(),
            Some(first) => format!("  {} ERRORS, first error: {first}", self.errors),
            None => format!("  {} reads found nothing", self.errors),
        };
        let disk_figure = |name, figure: Option<f64>| match figure {
            Some(figure) => format!("  {name} {figure:.3}"),
            None => String::new(),
        };
        format!(
            "round {} {} {:<38} {:<24} {:>8.0}/s  p50 {:>7}  p99 {:>7}  cpu {:>5.1} µs{}{}{errors}",
            self.round,
            self.workload,
            self.title,
            self.system.title(),
            self.per_second,
            latency(self.p50_us as u64),
            latency(self.p99_us as u64),
            self.cpu_us,
            disk_figure("written per byte", self.written),
            disk_figure("syncs per write", self.syncs),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a run with the given rate.
    fn run(system: System, round: u32, per_second: f64) -> Run {
        Run {
            workload: "S1".into(),
            title: "SET 1 KiB".into(),
            system,
            round,
            per_second,
            p50_us: 900.0,
            p99_us: 12_345.0,
            p999_us: 250_000.0,
            cpu_us: 12.34,
            written: Some(2.5),
            syncs: (system == System::FlinOne).then_some(0.125),
            errors: 0,
            error: None,
            generator: 0.5,
        }
    }

    /// Returns a report with the given runs.
    fn report(runs: Vec<Run>) -> Report {
        Report {
            host: Host::default(),
            flin: "0.1.0".into(),
            others: [("Redis".to_owned(), "8.0.2".to_owned())].into(),
            sync_us: 180,
            seconds: 10,
            rounds: 3,
            ceilings: [("SET 1 KiB".to_owned(), 123_456.7)].into(),
            runs,
        }
    }

    #[test]
    fn committed_page_shows_the_committed_local_figures() {
        flin_bench::report::assert_page_shows::<Report>("local.json");
    }

    #[test]
    fn each_store_that_was_measured_has_a_column_of_medians() {
        let report = report(vec![
            run(System::RedisEverySecond, 1, 8_000.0),
            run(System::RedisAlways, 1, 4_000.0),
            run(System::FlinOne, 1, 3_000.0),
            run(System::FlinOne, 2, 9_000.0),
            run(System::FlinOne, 3, 6_000.0),
        ]);
        let text = report.section().to_string();
        let rows: Vec<&str> = text.lines().filter(|line| line.starts_with('|')).collect();
        let latencies = "900 µs, 12.3 ms, 12 µs";
        assert_eq!(
            rows,
            [
                "| workload | Flin nodes | Flin | Redis, fsync always | Redis, fsync every second \
                 | generator limit |",
                "|---|---:|---:|---:|---:|---:|",
                "| SET 1 KiB | 1 | 6000 | 4000 | 8000 | 123457 |",
                "| workload | Flin nodes | Flin | Redis, fsync always | Redis, \
                 fsync every second |",
                "|---|---:|---:|---:|---:|",
                &format!("| SET 1 KiB | 1 | {latencies} | {latencies} | {latencies} |"),
            ]
        );
        assert!(text.contains("with Flin 0.1.0, Redis 8.0.2."), "{text}");
        assert!(text.contains("one page takes 180 µs."), "{text}");
    }
}
