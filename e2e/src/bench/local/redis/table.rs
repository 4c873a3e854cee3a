//! The results of the Redis comparison, and their tables.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::workload::{SLOW_SYNC_US, VALUE_BYTES};
use crate::bench::document::{Part, STRINGS, latency};
use crate::bench::environment::Host;
use crate::bench::local::system::System;
use crate::bench::local::workload::KEYS;
use crate::bench::spread::Spread;

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --redis");

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    pub(super) redis: String,
    /// The PostgreSQL version, if PostgreSQL was measured.
    pub(super) postgres: Option<String>,
    /// The time to write and sync one page on this disk.
    pub(super) sync_us: u64,
    pub(super) seconds: u32,
    pub(super) rounds: u32,
    pub(super) rows: Vec<Row>,
}

/// The results of one workload.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Row {
    name: String,
    title: String,
    /// Each store's samples, one per round.
    pub(super) samples: BTreeMap<System, Vec<Sample>>,
}

/// The result of one workload on one store in one round.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) per_second: f64,
    /// The CPU time per request or job, summed over all servers.
    pub(super) cpu_us: f64,
    /// The leader's share of `cpu_us`. A results file may lack this field.
    pub(super) leader_cpu_us: Option<f64>,
}

impl Row {
    pub(super) fn new(name: &str, title: &str) -> Row {
        Row { name: name.to_owned(), title: title.to_owned(), samples: BTreeMap::new() }
    }

    /// Returns the median of a measurement across rounds.
    fn median(&self, system: System, figure: fn(&Sample) -> Option<f64>) -> Option<f64> {
        Some(Spread::of(self.samples.get(&system)?.iter().filter_map(figure))?.median)
    }

    /// Formats the rate and its ratio to Redis's rate.
    fn rate(&self, system: System) -> Option<String> {
        let rate = self.median(system, |sample| Some(sample.per_second))?;
        if system == System::RedisAlways {
            return Some(format!("{rate:.0}"));
        }
        let redis = self.median(System::RedisAlways, |sample| Some(sample.per_second))?;
        Some(format!("{rate:.0} ({:.2}x)", rate / redis))
    }

    /// Formats the CPU time of all servers and, if there are several, the leader's share.
    fn cpu(&self, system: System) -> Option<String> {
        let all = self.median(system, |sample| Some(sample.cpu_us))?;
        match self.median(system, |sample| sample.leader_cpu_us) {
            Some(leader) if system.nodes() > 1 => Some(format!("{all:.1} ({leader:.1})")),
            _ => Some(format!("{all:.1}")),
        }
    }
}

pub(super) fn figures(report: &Report) -> String {
    let Report { host, flin, redis, postgres, sync_us, seconds, rounds, rows } = report;
    let postgres =
        postgres.as_ref().map(|version| format!(", PostgreSQL {version}")).unwrap_or_default();
    format!(
        "{}; Flin {flin}, Redis {redis}{postgres}.\n\n{KEYS} keys, values of {VALUE_BYTES} bytes; \
         medians of {rounds} rounds of {seconds} s. A page is written and synced in {}; on the \
         slow disk each sync takes {} longer.\n\nRequests or jobs per second, and the ratio to \
         Redis:\n\n{}\nProcessor time for one request or job in µs, of all servers and in brackets \
         of the leader:\n\n{}",
        host.summary(),
        latency(*sync_us),
        latency(SLOW_SYNC_US),
        table(rows, Row::rate),
        table(rows, Row::cpu),
    )
}

fn table(rows: &[Row], cell: fn(&Row, System) -> Option<String>) -> String {
    let mut text = format!(
        "| | workload | {} |\n|---|---|{}\n",
        super::SYSTEMS.map(System::title).join(" | "),
        "---:|".repeat(super::SYSTEMS.len()),
    );
    for row in rows {
        let cells = super::SYSTEMS.map(|system| cell(row, system).unwrap_or_else(|| "-".into()));
        writeln!(text, "| {} | {} | {} |", row.name, row.title, cells.join(" | ")).expect(STRINGS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;

    #[test]
    fn committed_page_shows_the_committed_comparison_with_redis() {
        page_shows("redis.json", PART, figures);
    }

    fn row() -> Row {
        let sample = |per_second| Sample { per_second, cpu_us: 9.0, leader_cpu_us: Some(4.0) };
        let mut row = Row::new("set", "SET");
        row.samples.insert(System::FlinThree, [10.0, 60.0, 40.0].map(sample).into());
        row.samples.insert(System::RedisAlways, [100.0, 200.0, 800.0].map(sample).into());
        row
    }

    #[test]
    fn ratio_is_the_quotient_of_the_columns() {
        let text = table(&[row()], Row::rate);
        assert!(text.ends_with("| set | SET | 200 | - | - | 40 (0.20x) | - | - |\n"), "{text}");
    }

    #[test]
    fn leader_time_is_shown_if_there_are_several_servers() {
        let text = table(&[row()], Row::cpu);
        assert!(text.ends_with("| set | SET | 9.0 | - | - | 9.0 (4.0) | - | - |\n"), "{text}");
    }
}
