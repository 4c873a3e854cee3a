//! The table that compares the throughput and latency of several stores.

use std::collections::BTreeMap;

use super::{Spread, Table, latency, or_dash};

/// The result of one workload on one store in one round.
#[derive(Debug, Clone, Copy)]
pub struct Round<'a> {
    /// The title of the workload.
    pub workload: &'a str,
    /// The title of the store.
    pub store: &'a str,
    /// The number of operations per second.
    pub per_second: f64,
    /// The 50th, 99th and 99.9th latency percentiles.
    pub percentiles_us: [f64; 3],
}

/// Builds a table of medians, with one row for each workload and store in alphabetical order. The
/// last column is the ratio to the rate of the store titled `baseline`.
pub fn throughput_table<'a>(
    rounds: impl IntoIterator<Item = Round<'a>>,
    operations: &str,
    baseline: &str,
) -> Table {
    let mut grouped = BTreeMap::<_, Vec<Round<'_>>>::new();
    for round in rounds {
        grouped.entry((round.workload, round.store)).or_default().push(round);
    }
    let spread = |rounds: &[Round<'_>], figure: &dyn Fn(&Round<'_>) -> f64| {
        Spread::of(rounds.iter().map(figure)).expect("every group has a round")
    };
    let rate = |rounds: &[Round<'_>]| spread(rounds, &|round| round.per_second);

    let mut table = Table::new(
        &["workload", "store"],
        &[&format!("{operations}/s"), "range", "p50", "p99", "p99.9", &format!("vs. {baseline}")],
    );
    for (&(workload, store), rounds) in &grouped {
        let Spread { median, low, high } = rate(rounds);
        let [p50, p99, p999] = [0, 1, 2].map(|index| {
            latency(spread(rounds, &|round| round.percentiles_us[index]).median as u64)
        });
        let compared = grouped.get(&(workload, baseline)).filter(|_| store != baseline);
        let ratio = compared.map(|rounds| format!("{:.2}x", median / rate(rounds).median));

        let range = format!("{low:.0} to {high:.0}");
        table.row(
            &[workload, store],
            [format!("{median:.0}"), range, p50, p99, p999, or_dash(ratio)],
        );
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_medians_and_their_ratio() {
        let round = |(store, per_second)| Round {
            workload: "SET",
            store,
            per_second,
            percentiles_us: [900.0, 12_345.0, 250_000.0],
        };
        let rates = [("Flin", 3_000.0), ("etcd", 5_000.0), ("Flin", 9_000.0), ("Flin", 6_000.0)];

        assert_eq!(
            throughput_table(rates.map(round), "requests", "etcd").to_string(),
            "| workload | store | requests/s | range | p50 | p99 | p99.9 | vs. etcd |\n\
             |---|---|---:|---:|---:|---:|---:|---:|\n\
             | SET | Flin | 6000 | 3000 to 9000 | 900 µs | 12.3 ms | 250 ms | 1.20x |\n\
             | SET | etcd | 5000 | 5000 to 5000 | 900 µs | 12.3 ms | 250 ms | - |\n"
        );
    }
}
