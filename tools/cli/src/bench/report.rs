//! The benchmark report.

use flin_load::{ErrorCount, Errors, OperationStats, Outcome, Plan};
use serde::Serialize;

use crate::failure::{Failure, Result};
use crate::output::{Printable, columns, key_value_table};
use crate::units::{bytes, pluralize};

/// The benchmark results, and the options that they were measured with.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    servers: Vec<String>,
    cluster: bool,
    connections: usize,
    pipeline: usize,
    threads: usize,
    reads_percent: u32,
    keys: u64,
    value_bytes: usize,
    /// The requested rate, in requests per second.
    rate: Option<u32>,
    seconds: f64,
    all: OperationSummary,
    reads: OperationSummary,
    writes: OperationSummary,
    /// The number of reads that found no value.
    misses: u64,
    /// The number of requests that were due but could not be sent in time.
    late: u64,
    /// The number of replies received before the measurement, during the initial fill and the
    /// warm-up.
    answered_before: u64,
    errors: Vec<ErrorSummary>,
    verified: bool,
    wrong: Vec<ErrorSummary>,
    /// The number of CPUs that the generator used.
    generator_processors: f64,
    /// The generator's own maximum throughput, in requests per second.
    ceiling_per_second: Option<f64>,
}

/// The statistics for reads, writes or both.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct OperationSummary {
    answered: u64,
    per_second: f64,
    mean_us: f64,
    p50_us: f64,
    p90_us: f64,
    p99_us: f64,
    p999_us: f64,
    max_us: f64,
}

/// A summary of the errors of one kind.
#[derive(Debug, Serialize, derive_more::Display)]
#[display("{count} {kind}, the first: {first}")]
struct ErrorSummary {
    kind: String,
    count: u64,
    first: String,
}

impl Report {
    pub(super) fn new(plan: &Plan, outcome: &Outcome, ceiling_per_second: Option<f64>) -> Report {
        let part = |stats| OperationSummary::new(stats, outcome.seconds);
        let measurements = &outcome.measurements;
        Report {
            servers: plan.servers.clone(),
            cluster: plan.cluster,
            connections: plan.connections,
            pipeline: plan.pipeline,
            threads: plan.threads,
            reads_percent: plan.reads_percent,
            keys: plan.keys,
            value_bytes: plan.value_bytes,
            rate: plan.rate,
            seconds: outcome.seconds,
            all: part(&measurements.all()),
            reads: part(&measurements.reads),
            writes: part(&measurements.writes),
            misses: measurements.misses,
            late: measurements.late,
            answered_before: outcome.answered_before,
            errors: summarize_errors(&measurements.errors),
            verified: plan.verify,
            wrong: summarize_errors(&measurements.wrong),
            generator_processors: outcome.cpu_seconds / outcome.seconds.max(f64::EPSILON),
            ceiling_per_second: ceiling_per_second.map(f64::round),
        }
    }

    /// Checks that the benchmark ran correctly.
    ///
    /// # Errors
    /// Returns [`Failure::Wrong`] if a read returned an incorrect value, or [`Failure::Unanswered`]
    /// if no request got a reply.
    pub(super) fn check(&self) -> Result<()> {
        match self.wrong.iter().map(|kind| kind.count).sum() {
            0 if self.all.answered == 0 => Err(Failure::Unanswered),
            0 => Ok(()),
            wrong => Err(Failure::Wrong(pluralize(wrong, "read"))),
        }
    }
}

impl OperationSummary {
    fn new(stats: &OperationStats, seconds: f64) -> OperationSummary {
        let latency = &stats.latency_ns;
        // Round to 0.1 µs, which is already finer than the histogram's resolution.
        let us = |ns: f64| (ns / 100.0).round() / 10.0;
        let quantile = |quantile| us(latency.value_at_quantile(quantile) as f64);
        OperationSummary {
            answered: stats.answered,
            per_second: (stats.in_time as f64 / seconds.max(f64::EPSILON)).round(),
            mean_us: us(latency.mean()),
            p50_us: quantile(0.5),
            p90_us: quantile(0.9),
            p99_us: quantile(0.99),
            p999_us: quantile(0.999),
            max_us: us(latency.max() as f64),
        }
    }

    fn row(&self, name: &str) -> Vec<String> {
        let latencies =
            [self.mean_us, self.p50_us, self.p90_us, self.p99_us, self.p999_us, self.max_us];
        let counts = [self.answered.to_string(), format!("{:.0}", self.per_second)];
        let cells = counts.into_iter().chain(latencies.map(latency));
        std::iter::once(name.to_owned()).chain(cells).collect()
    }
}

impl Printable for Report {
    fn table(&self) -> String {
        let each = if self.pipeline == 1 { "" } else { " each" };
        let in_flight = pluralize(self.pipeline as u64, "request");
        let connections = pluralize(self.connections as u64, "connection");
        let data = format!("{} of {}", pluralize(self.keys, "key"), bytes(self.value_bytes as u64));
        let reads = self.reads_percent;
        let used = format!("{:.0}% of a CPU", self.generator_processors * 100.0);
        let ceiling = self.ceiling_per_second.map_or(String::new(), |per_second| {
            format!(", at most {per_second:.0} requests/s on this machine")
        });

        let mut lines = vec![
            ("Servers", self.servers.join(", ") + if self.cluster { ", routed" } else { "" }),
            ("Load", format!("{connections}, {in_flight} in flight{each}; {reads}% reads; {data}")),
            ("Measured", format!("{:.1} s", self.seconds)),
            ("Generator", used + &ceiling),
        ];
        if let Some(rate) = self.rate {
            let late = match self.late {
                0 => "all of them sent".to_owned(),
                late => format!("{late} of them not sent by the end"),
            };
            lines.push(("Planned", format!("{rate} requests/s, {late}")));
        }
        if self.misses > 0 {
            lines.push(("Misses", format!("{} reads found no value", self.misses)));
        }
        if self.verified && self.wrong.is_empty() {
            lines.push(("Verified", "every value read was correct".to_owned()));
        }
        lines.extend(self.errors.iter().map(|kind| ("Errors", kind.to_string())));
        lines.extend(self.wrong.iter().map(|kind| ("WRONG", kind.to_string())));

        let names = ["", "ANSWERED", "PER SECOND", "MEAN", "P50", "P90", "P99", "P99.9", "MAX"];
        let parts = [("reads", &self.reads), ("writes", &self.writes)];
        let rows = parts.into_iter().filter(|(_, part)| part.answered > 0);
        let rows = rows.map(|(name, part)| part.row(name));
        key_value_table(&lines) + "\n" + &columns(&names, &names[1..], rows)
    }
}

fn summarize_errors(errors: &Errors) -> Vec<ErrorSummary> {
    let errors = errors.clone().into_iter();
    errors.map(|(kind, ErrorCount { count, first })| ErrorSummary { kind, count, first }).collect()
}

/// Formats a latency with three or four digits.
fn latency(us: f64) -> String {
    match us {
        0.0..1_000.0 => format!("{us:.0} µs"),
        1_000.0..100_000.0 => format!("{:.1} ms", us / 1e3),
        _ => format!("{:.0} ms", us / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use flin_load::{End, KeyDistribution, Measurements};

    use super::*;

    fn plan() -> Plan {
        Plan {
            servers: vec!["a:6380".into(), "b:6380".into()],
            cluster: false,
            unordered: false,
            connector: flin_load::Connector::plain(),
            user: None,
            password: None,
            connections: 64,
            pipeline: 16,
            threads: 1,
            reads_percent: 50,
            prefix: "bench:".into(),
            keys: 1_000,
            distribution: KeyDistribution::Uniform,
            value_bytes: 256,
            rate: Some(300),
            fill: true,
            warm_up: Duration::ZERO,
            end: End::After(Duration::from_secs(10)),
            verify: true,
            timeout: Duration::from_secs(10),
        }
    }

    fn stats(latencies_us: &[u64]) -> OperationStats {
        let mut stats =
            OperationStats { answered: 1_000, in_time: 990, ..OperationStats::default() };
        latencies_us.iter().for_each(|us| stats.latency_ns.record(us * 1_000).unwrap());
        stats
    }

    fn outcome() -> Outcome {
        let measurements = Measurements {
            reads: stats(&[100; 99]),
            writes: stats(&[250, 20_000]),
            ..Measurements::default()
        };
        Outcome { measurements, seconds: 10.0, answered_before: 1_000, cpu_seconds: 2.5 }
    }

    #[test]
    fn report_shows_the_workload_and_its_results() {
        let mut outcome = outcome();
        outcome.measurements.late = 7;
        let failed = ErrorCount { count: 3, first: "a:6380: no answer in 10000 ms".into() };
        outcome.measurements.errors.insert("timeout".into(), failed);
        let report = Report::new(&plan(), &outcome, Some(200_000.4));
        let table = report.table();
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = table.lines().map(words).collect();
        assert_eq!(
            lines,
            [
                "Servers a:6380, b:6380",
                "Load 64 connections, 16 requests in flight each; 50% reads; 1000 keys of 256 B",
                "Measured 10.0 s",
                "Generator 25% of a CPU, at most 200000 requests/s on this machine",
                "Planned 300 requests/s, 7 of them not sent by the end",
                "Verified every value read was correct",
                "Errors 3 timeout, the first: a:6380: no answer in 10000 ms",
                "",
                "ANSWERED PER SECOND MEAN P50 P90 P99 P99.9 MAX",
                "reads 1000 99 100 µs 100 µs 100 µs 100 µs 100 µs 100 µs",
                "writes 1000 99 10.1 ms 250 µs 20.0 ms 20.0 ms 20.0 ms 20.0 ms",
            ]
        );
        report.check().unwrap();
    }

    #[test]
    fn load_with_wrong_reads_or_no_reads_fails() {
        let judged = |outcome: &Outcome| {
            Report::new(&plan(), outcome, None).check().unwrap_err().exit_code()
        };
        let mut wrong = outcome();
        let failed = ErrorCount { count: 3, first: "bench:000000000007: nothing".into() };
        wrong.measurements.wrong.insert("lost".into(), failed);
        assert_eq!(judged(&wrong), 12);
        assert_eq!(judged(&Outcome { measurements: Measurements::default(), ..outcome() }), 1);
    }
}
