//! The results of the Redis comparison, and their tables.

use std::collections::BTreeMap;

use flin_bench::report::{Host, Results, Section, Spread, Table, latency, or_dash};
use serde::{Deserialize, Serialize};

use super::workload::{SLOW_SYNC_US, VALUE_BYTES};
use crate::loopback::system::System;
use crate::loopback::workload::KEYS;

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

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --redis";

    fn section(&self) -> Section {
        let Report { host, flin, redis, postgres, sync_us, seconds, rounds, rows } = self;
        let mut versions = format!("Flin {flin}, Redis {redis}");
        versions.extend(postgres.as_ref().map(|version| format!(", PostgreSQL {version}")));

        let mut section = Section::new(host.describe(&versions));
        section.push(format!(
            "The data set has {KEYS} keys with {VALUE_BYTES}-byte values. The figures are medians \
     of {rounds} rounds of {seconds} s.\nWriting and syncing one page takes {}, and the slow \
     disk adds {} to each sync.",
            latency(*sync_us),
            latency(SLOW_SYNC_US),
        ));
        section.push("Requests or jobs per second, with the ratio to Redis in parentheses:");
        section.push(table(rows, Row::rate));
        section.push(
    "CPU time per request or job in µs, summed over all servers, with the leader's share in \
     parentheses:",
);
        section.push(table(rows, Row::cpu));
        section
    }
}

fn table(rows: &[Row], cell: fn(&Row, System) -> Option<String>) -> Table {
    let mut table = Table::new(&["workload"], &super::SYSTEMS.map(System::title));
    for row in rows {
        table.row(&[&row.title], super::SYSTEMS.map(|system| or_dash(cell(row, system))));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_comparison_with_redis() {
        flin_bench::report::assert_page_shows::<Report>("redis.json");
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
        let text = table(&[row()], Row::rate).to_string();
        assert!(text.ends_with("| SET | 200 | - | - | 40 (0.20x) | - | - |\n"), "{text}");
    }

    #[test]
    fn leader_time_is_shown_if_there_are_several_servers() {
        let text = table(&[row()], Row::cpu).to_string();
        assert!(text.ends_with("| SET | 9.0 | - | - | 9.0 (4.0) | - | - |\n"), "{text}");
    }
}
