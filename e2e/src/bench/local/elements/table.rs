//! The results of the element benchmark, and their table.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::bench::document::{Part, STRINGS};
use crate::bench::environment::Host;

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --elements");

/// The maximum acceptable ratio of a command's time on the large key to its time on the small key.
const RATIO_MAX: f64 = 3.0;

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

impl Times {
    /// Returns whether the large key is slow in Flin but not in Redis.
    fn is_marked(&self) -> bool {
        ratio(self.flin_us) > RATIO_MAX && ratio(self.redis_us) <= RATIO_MAX
    }

    fn cells(&self) -> String {
        let cell = |us @ [small, large]: [f64; 2]| format!("{small}, {large} ({:.1}x)", ratio(us));
        let mark = if self.is_marked() { "**" } else { "" };
        format!("{mark}{}{mark} | {}", cell(self.flin_us), cell(self.redis_us))
    }
}

fn ratio([small, large]: [f64; 2]) -> f64 {
    large / small
}

pub(super) fn figures(report: &Report) -> String {
    let Report { host, flin, redis, sizes: [small, large], churn, samples, rows } = report;
    let marked = rows.iter().filter(|row| row.fresh.is_marked() || row.churned.is_marked());
    let marked: Vec<_> = marked.map(|row| format!("`{}`", row.command)).collect();
    let verdict = match marked.join(", ") {
        none if none.is_empty() => "none takes".to_owned(),
        some => format!("{some} take"),
    };

    let mut text = format!(
        "{}; Flin {flin}, Redis {redis}.\n\nOf {} commands, {verdict} over {RATIO_MAX} times as \
         long on the large key, unless Redis does too.\n\nMicroseconds on a key of {small} \
         elements and on one of {large}, and their ratio; medians of at least {samples} requests. \
         In the churn, {churn} elements came and went in each key. These {ROWS_SHOWN} commands \
         grow most beside Redis; [the JSON](benchmarks/elements.json) has all.\n\n| command | Flin \
         | Redis | Flin after churn | Redis after churn |\n|---|---:|---:|---:|---:|\n",
        host.summary(),
        rows.len(),
    );

    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by(|one, other| other.excess().total_cmp(&one.excess()));
    for Row { command, fresh, churned } in rows.into_iter().take(ROWS_SHOWN) {
        writeln!(text, "| `{command}` | {} | {} |", fresh.cells(), churned.cells()).expect(STRINGS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;

    #[test]
    fn committed_page_shows_the_committed_times_of_commands() {
        page_shows("elements.json", PART, figures);
    }

    #[test]
    fn slow_large_key_is_marked_unless_it_is_slow_in_redis_too() {
        let cells = |flin, redis| Times { flin_us: [10.0, flin], redis_us: [10.0, redis] }.cells();
        assert_eq!(cells(31.0, 12.0), "**10, 31 (3.1x)** | 10, 12 (1.2x)");
        assert_eq!(cells(30.0, 12.0), "10, 30 (3.0x) | 10, 12 (1.2x)");
        assert_eq!(cells(900.0, 40.0), "10, 900 (90.0x) | 10, 40 (4.0x)");
    }
}
