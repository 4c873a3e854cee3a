//! The benchmark's results, as JSON and as Markdown.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::clients::{QUOTA_CONNECTIONS, SHARED_CONNECTIONS};
use super::quota::QUOTA_PERCENT;
use crate::bench::document::{Part, STRINGS};
use crate::bench::environment::Host;
use crate::bench::spread::Spread;

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --scale-out");

/// The results of one benchmark run.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    pub(super) released: String,
    pub(super) seconds: u32,
    pub(super) rounds: u16,
    pub(super) rows: Vec<RowReport>,
}

/// The results of one workload. The first cluster is the baseline.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RowReport {
    pub(super) name: String,
    pub(super) title: String,
    pub(super) has_quota: bool,
    pub(super) clusters: Vec<ClusterReport>,
}

/// The results of one cluster, with one sample per round.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClusterReport {
    pub(super) title: String,
    pub(super) gather_seconds: Option<u64>,
    pub(super) samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) per_second: f64,
    /// The CPU time per request, summed over all nodes.
    pub(super) cpu_us: f64,
    pub(super) failed: u64,
}

/// Formats all results as Markdown.
pub(super) fn figures(report: &Report) -> String {
    let Report { host, flin, released, seconds, rounds, .. } = report;
    let mut text = format!(
        "{}, Flin {flin} against three nodes of {released}; medians of {rounds} alternating rounds \
         of {seconds} s.\n",
        host.summary()
    );

    let shared = format!("All nodes share the cores, with {SHARED_CONNECTIONS} connections each");
    let limited =
        format!("Each node has {QUOTA_PERCENT}% of a core, and {QUOTA_CONNECTIONS} connections");
    for (has_quota, heading) in [(false, shared), (true, limited)] {
        let rows: String =
            report.rows.iter().filter(|row| row.has_quota == has_quota).map(lines).collect();
        if !rows.is_empty() {
            write!(
                text,
                "\n{heading}:\n\n| row | load | nodes | per second | ratio (range) | CPU µs each \
                 (baseline) |\n|---|---|---|--:|--:|--:|\n{rows}"
            )
            .expect(STRINGS);
        }
    }
    text
}

/// Formats a table line for each cluster except the baseline.
pub(super) fn lines(row: &RowReport) -> String {
    let [baseline, clusters @ ..] = &row.clusters[..] else { return String::new() };
    let median = |cluster: &ClusterReport, figure: fn(&Sample) -> f64| {
        Spread::of(cluster.samples.iter().map(figure)).map_or(0.0, |spread| spread.median)
    };

    let line = |cluster: &ClusterReport| {
        // Compare each sample with the baseline's sample from the same round, which had the same
        // noise.
        let pairs = cluster.samples.iter().zip(&baseline.samples);
        let ratio = Spread::of(pairs.map(|(own, base)| own.per_second / base.per_second))?;

        let mut nodes = cluster.title.clone();
        nodes.extend(cluster.gather_seconds.map(|seconds| format!(", gathered in {seconds} s")));
        let failed: u64 = cluster.samples.iter().map(|sample| sample.failed).sum();
        let failed = if failed > 0 { format!(" ({failed} failed)") } else { String::new() };

        Some(format!(
            "| {} | {} | {nodes} | {:.0}{failed} | **{:.2}** ({:.2} to {:.2}) | {:.0} ({:.0}) |\n",
            row.name,
            row.title,
            median(cluster, |sample| sample.per_second),
            ratio.median,
            ratio.low,
            ratio.high,
            median(cluster, |sample| sample.cpu_us),
            median(baseline, |sample| sample.cpu_us),
        ))
    };
    clusters.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;

    #[test]
    fn committed_page_shows_the_committed_figures_of_scaling_out() {
        page_shows("scale-out.json", PART, figures);
    }

    #[test]
    fn ratio_is_the_median_of_the_rounds() {
        let cluster = |title: &str, rates: [f64; 3], failed| ClusterReport {
            title: title.into(),
            gather_seconds: None,
            samples: rates.map(|per_second| Sample { per_second, cpu_us: 9.0, failed }).into(),
        };
        let clusters =
            vec![cluster("3", [10.0, 20.0, 40.0], 0), cluster("6", [30.0, 20.0, 80.0], 1)];
        let row = RowReport { name: "set".into(), title: "SET".into(), has_quota: false, clusters };
        assert_eq!(
            lines(&row),
            "| set | SET | 6 | 30 (3 failed) | **2.00** (1.00 to 3.00) | 9 (9) |\n"
        );
    }
}
