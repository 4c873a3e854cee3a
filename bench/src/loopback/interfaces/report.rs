//! The results of the interface benchmark, and their table.

use std::collections::BTreeMap;

use flin_bench::report::{Host, Results, Section, Spread, Table, latency, or_dash};
use serde::{Deserialize, Serialize};

use super::workload::{Interface, Operation, Workload};

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    /// The time to write and sync one page on this disk.
    pub(super) sync_us: u64,
    pub(super) rounds: u32,
    pub(super) rows: Vec<Row>,
}

/// The results of one operation of one workload.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) operation: Operation,
    bytes: usize,
    batch: usize,
    /// The time per item in each round.
    item_us: BTreeMap<Interface, Vec<f64>>,
}

impl Row {
    pub(super) fn new(workload: &Workload, operation: Operation) -> Row {
        Row { operation, bytes: workload.bytes, batch: workload.batch, item_us: BTreeMap::new() }
    }

    pub(super) fn record(&mut self, interface: Interface, item_seconds: f64) {
        self.item_us.entry(interface).or_default().push((item_seconds * 1e8).round() / 100.0);
    }

    fn median_us(&self, interface: Interface) -> Option<f64> {
        Some(Spread::of(self.item_us.get(&interface)?.iter().copied())?.median)
    }

    /// Names the slowest interface, and compares it with the fastest. The embedded library is left
    /// out, because it has no round trips.
    fn gap(&self) -> Option<String> {
        let mut medians = Vec::new();
        for interface in self.item_us.keys().filter(|known| **known != Interface::Embedded) {
            medians.push((self.median_us(*interface)?, interface.title()));
        }
        medians.sort_by(|(a, _), (b, _)| a.total_cmp(b));

        let [(fastest_us, _), .., (slowest_us, slowest)] = medians[..] else { return None };
        Some(format!("{slowest} {:.1}x", slowest_us / fastest_us))
    }
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --interfaces";

    fn section(&self) -> Section {
        let Report { host, flin, sync_us, rounds, rows } = self;
        let mut section = Section::new(host.describe(&format!("Flin {flin}")));
        section.push(format!(
            "Each figure is the time per item in µs, as the median of {rounds} rounds. Writing and \
             syncing one page takes {}.",
            latency(*sync_us),
        ));

        let mut titles = vec!["bytes", "at a time"];
        titles.extend(Interface::ALL.map(Interface::title));
        titles.push("gap");
        let mut table = Table::new(&["operation"], &titles);
        for row in rows {
            let mut cells = vec![row.bytes.to_string(), row.batch.to_string()];
            for interface in Interface::ALL {
                cells.push(or_dash(row.median_us(interface).map(|us| format!("{us:.1}"))));
            }
            cells.push(or_dash(row.gap()));
            table.row(&[row.operation.name()], cells);
        }
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::super::workload::WORKLOADS;
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_times_of_interfaces() {
        flin_bench::report::assert_page_shows::<Report>("interfaces.json");
    }

    #[test]
    fn gap_compares_only_the_network_interfaces() {
        let mut row = Row::new(&WORKLOADS[0], Operation::Get);
        row.record(Interface::Embedded, 1e-6);
        row.record(Interface::Go, 20e-6);
        assert_eq!(row.gap(), None);

        row.record(Interface::Grpc, 50e-6);
        assert_eq!(row.gap().as_deref(), Some("gRPC 2.5x"));
    }
}
