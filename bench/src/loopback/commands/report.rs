//! The results of the command benchmark, and their tables.

use std::collections::BTreeMap;

use flin_bench::report::{Host, Results, Section, Table, or_dash};
use serde::{Deserialize, Serialize};

use super::template::{PLAIN_KEYS, Size};

/// The number of rows that the page shows in each table. The JSON file has all of them.
const ROWS_SHOWN: usize = 15;
const SIZE_NAMES: [&str; 3] = ["small", "medium", "large"];

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    pub(super) redis: String,
    pub(super) rounds: u32,
    pub(super) sizes: [Size; 3],
    pub(super) measurements: Vec<Measurement>,
}

/// The median CPU time of one repetition of a row, on keys of one size.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Measurement {
    pub(super) row: String,
    /// An index into the report's sizes.
    pub(super) size: usize,
    pub(super) flin_us: f64,
    /// Absent if Redis lacks one of the row's commands.
    pub(super) redis_us: Option<f64>,
}

impl Measurement {
    fn ratio(&self) -> Option<f64> {
        Some(self.flin_us / self.redis_us?)
    }

    fn cell(&self) -> String {
        match self.ratio() {
            Some(ratio) => format!("{:.1} ({ratio:.1}x)", self.flin_us),
            None => format!("{:.1}", self.flin_us),
        }
    }
}

impl Report {
    /// Summarizes the measurements, with the worst `rows_shown` rows in each table.
    pub(super) fn section_with(&self, rows_shown: usize) -> Section {
        let Report { host, flin, redis, rounds, sizes: [small, medium, large], .. } = self;
        let mut section = Section::new(host.describe(&format!("Flin {flin}, Redis {redis}")));
        section.push(format!(
            "Each data type has {} small keys with {} elements, {} medium keys with {}, or {} \
             large keys with {}.\nRows without a size use {PLAIN_KEYS} strings of 100 bytes, or \
             their own keys. The figures are medians of {rounds} rounds.",
            small.keys, small.elements, medium.keys, medium.elements, large.keys, large.elements,
        ));

        let ratios: Vec<f64> = self.measurements.iter().filter_map(Measurement::ratio).collect();
        if let Some(worst) = ratios.iter().copied().reduce(f64::max) {
            section.push(format!(
                "The geometric mean of {} ratios is {:.2}x, and the worst is {worst:.1}x. Flin's \
                 CPU time in µs, with the ratio to Redis in parentheses, worst first:",
                ratios.len(),
                geometric_mean(&ratios),
            ));
            section.push(self.table(rows_shown, Measurement::ratio));
        }

        if ratios.len() < self.measurements.len() {
            section.push("The CPU time in µs of the commands that Redis lacks, highest first:");
            section.push(self.table(rows_shown, |measurement| {
                measurement.redis_us.is_none().then_some(measurement.flin_us)
            }));
        }
        section
    }

    /// Returns a table of the rows that have the highest `cost` on any size.
    fn table(&self, rows_shown: usize, cost: impl Fn(&Measurement) -> Option<f64>) -> Table {
        let mut rows: BTreeMap<&str, (f64, [Option<String>; 3])> = BTreeMap::new();
        for measurement in &self.measurements {
            if let Some(cost) = cost(measurement) {
                let (highest, cells) = rows.entry(&measurement.row).or_default();
                *highest = highest.max(cost);
                cells[measurement.size] = Some(measurement.cell());
            }
        }

        let mut rows: Vec<_> = rows.into_iter().collect();
        rows.sort_by(|(_, (a, _)), (_, (b, _))| b.total_cmp(a));
        let mut table = Table::new(&["row"], &SIZE_NAMES);
        for (row, (_, cells)) in rows.into_iter().take(rows_shown) {
            table.row(&[&format!("`{row}`")], cells.map(or_dash));
        }
        table
    }
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --commands";

    fn section(&self) -> Section {
        self.section_with(ROWS_SHOWN)
    }
}

fn geometric_mean(ratios: &[f64]) -> f64 {
    (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_cpu_times() {
        flin_bench::report::assert_page_shows::<Report>("commands.json");
    }

    #[test]
    fn opposite_ratios_cancel_out_in_the_mean() {
        assert!((geometric_mean(&[4.0, 0.25]) - 1.0).abs() < 1e-9);
    }
}
