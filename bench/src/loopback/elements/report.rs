//! The results of the element benchmark, and their table.

use flin_bench::report::{Host, Results, Section, Table};
use serde::{Deserialize, Serialize};

/// The number of commands that the page shows. The JSON file has all of them.
const ROWS_SHOWN: usize = 10;

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    pub(super) redis: String,
    /// The number of elements in the small and in the large key.
    pub(super) sizes: [u64; 2],
    /// The number of elements that were added to and removed from each key.
    pub(super) churn: u64,
    pub(super) samples: u32,
    pub(super) rows: Vec<Row>,
}

/// The results of one command.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) command: String,
    pub(super) fresh: Times,
    pub(super) churned: Times,
}

impl Row {
    /// Returns Flin's slowdown on the large key relative to Redis's slowdown, before or after the
    /// churn, whichever is worse.
    fn excess(&self) -> f64 {
        let excess = |times: &Times| ratio(times.flin_us) / ratio(times.redis_us);
        excess(&self.fresh).max(excess(&self.churned))
    }
}

/// The median latencies on the small and on the large key.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Times {
    pub(super) flin_us: [f64; 2],
    pub(super) redis_us: [f64; 2],
}

fn ratio([small, large]: [f64; 2]) -> f64 {
    large / small
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --elements";

    fn section(&self) -> Section {
        let Report { host, flin, redis, sizes: [small, large], churn, samples, rows } = self;
        let mut section = Section::new(host.describe(&format!("Flin {flin}, Redis {redis}")));
        section.push(format!(
            "Each cell shows the latency in µs on a key with {small} elements and on a key with \
     {large}, and their ratio.\nLatencies are medians of at least {samples} requests. The \
     churn added and removed {churn} elements in each key."
        ));
        section.push(format!(
            "Of {} commands, these {ROWS_SHOWN} slow down the most relative to Redis. \
     [The JSON file](benchmarks/elements.json) has the rest.",
            rows.len()
        ));

        let mut rows: Vec<_> = rows.iter().collect();
        rows.sort_by(|a, b| b.excess().total_cmp(&a.excess()));
        let cell = |us @ [small, large]: [f64; 2]| format!("{small}, {large} ({:.1}x)", ratio(us));
        let mut table =
            Table::new(&["command"], &["Flin", "Redis", "Flin after churn", "Redis after churn"]);
        for Row { command, fresh, churned } in rows.into_iter().take(ROWS_SHOWN) {
            let times = [fresh.flin_us, fresh.redis_us, churned.flin_us, churned.redis_us];
            table.row(&[&format!("`{command}`")], times.map(cell));
        }
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_times_of_commands() {
        flin_bench::report::assert_page_shows::<Report>("elements.json");
    }
}
