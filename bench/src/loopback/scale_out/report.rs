//! The benchmark's results, as JSON and as Markdown.

use flin_bench::report::{Host, Results, Section, Spread, Table};
use serde::{Deserialize, Serialize};

use super::clients::{QUOTA_CONNECTIONS, SHARED_CONNECTIONS};
use super::cluster::QUOTA_PERCENT;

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

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --scale-out";

    fn section(&self) -> Section {
        let Report { host, flin, released, seconds, rounds, rows } = self;
        let mut section = Section::new(host.describe(&format!("Flin {flin}")));
        section.push(format!(
            "The baseline is three nodes of Flin {released}, which the tables call the last \
     release. The figures are medians of {rounds} rounds of {seconds} s."
        ));

        let shared =
            format!("All nodes share the cores, with {SHARED_CONNECTIONS} connections per node:");
        let limited = format!(
            "Each node is limited to {QUOTA_PERCENT}% of a core, with {QUOTA_CONNECTIONS} \
     connections per node:"
        );
        for (has_quota, caption) in [(false, shared), (true, limited)] {
            let rows: Vec<_> = rows.iter().filter(|row| row.has_quota == has_quota).collect();
            if !rows.is_empty() {
                section.push(caption);
                section.push(table(&rows));
            }
        }
        section
    }
}

/// Builds a table with a row for each cluster except the baselines.
pub(super) fn table(rows: &[&RowReport]) -> Table {
    let mut table = Table::new(
        &["workload", "nodes"],
        &["per second", "vs. baseline (range)", "CPU µs per operation (baseline)"],
    );
    for row in rows {
        let [baseline, clusters @ ..] = &row.clusters[..] else { continue };
        for cluster in clusters {
            let Some(figures) = cluster.figures(baseline) else { continue };
            let mut nodes = cluster.title.clone();
            nodes
                .extend(cluster.gather_seconds.map(|seconds| format!(", gathered in {seconds} s")));
            table.row(&[&row.title, &nodes], figures);
        }
    }
    table
}

impl ClusterReport {
    /// Formats the rate, the ratio to `baseline` and the CPU time.
    fn figures(&self, baseline: &ClusterReport) -> Option<[String; 3]> {
        let mut rate = format!("{:.0}", self.median(|sample| sample.per_second)?);
        let failed: u64 = self.samples.iter().map(|sample| sample.failed).sum();
        if failed > 0 {
            rate += &format!(" ({failed} failed)");
        }

        // Compare each sample with the baseline's sample from the same round, which had the same
        // noise.
        let pairs = self.samples.iter().zip(&baseline.samples);
        let Spread { median, low, high } =
            Spread::of(pairs.map(|(own, base)| own.per_second / base.per_second))?;

        let cpu_us = self.median(|sample| sample.cpu_us)?;
        let baseline_cpu_us = baseline.median(|sample| sample.cpu_us)?;
        Some([
            rate,
            format!("{median:.2}x ({low:.2} to {high:.2})"),
            format!("{cpu_us:.0} ({baseline_cpu_us:.0})"),
        ])
    }

    fn median(&self, figure: fn(&Sample) -> f64) -> Option<f64> {
        Some(Spread::of(self.samples.iter().map(figure))?.median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_figures_of_scaling_out() {
        flin_bench::report::assert_page_shows::<Report>("scale-out.json");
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
        let text = table(&[&row]).to_string();
        let expected = "| SET | 6 | 30 (3 failed) | 2.00x (1.00 to 3.00) | 9 (9) |\n";
        assert!(text.ends_with(expected), "{text}");
    }
}
