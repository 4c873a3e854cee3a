//! The figures, and their table.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::bench::document::{Part, STRINGS};
use crate::bench::environment::Host;
use crate::bench::local::report::Spread;
use crate::bench::local::system::System;

/// Its part of the page.
pub(super) const PART: Part = Part("cargo xtask bench --redis");

/// Everything that one run found: the JSON of `--out`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    pub(super) redis: String,
    pub(super) seconds: u32,
    pub(super) rounds: u32,
    pub(super) rows: Vec<Row>,
}

/// One workload.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Row {
    id: String,
    title: String,
    /// One figure for each round.
    pub(super) per_second: BTreeMap<System, Vec<f64>>,
}

impl Row {
    pub(super) fn new(id: &str, title: &str) -> Row {
        Row { id: id.to_owned(), title: title.to_owned(), per_second: BTreeMap::new() }
    }

    fn rounds(&self, system: System) -> impl Iterator<Item = f64> {
        self.per_second.get(&system).into_iter().flatten().copied()
    }

    /// Ratios are those of single rounds, because the speed of a machine changes between them.
    fn line(&self) -> String {
        let cell = |system| {
            let rate = Spread::of(self.rounds(system))?.median;
            if system == System::RedisAlways {
                return Some(format!("{rate:.0}"));
            }
            let pairs = self.rounds(system).zip(self.rounds(System::RedisAlways));
            let ratio = Spread::of(pairs.map(|(own, redis)| own / redis))?.median;
            Some(format!("{rate:.0} ({ratio:.2}x)"))
        };
        let cells = super::SYSTEMS.map(|system| cell(system).unwrap_or_else(|| "-".to_owned()));
        format!("| {} | {} | {} |", self.id, self.title, cells.join(" | "))
    }
}

pub(super) fn figures(Report { host, flin, redis, seconds, rounds, rows }: &Report) -> String {
    let mut text = format!(
        "{}; Flin {flin}, Redis {redis}.\n\nPer second, and to one Redis; medians of {rounds} rounds of {seconds} s.\n\n\
         | | workload | {} |\n|---|---|{}\n",
        host.summary(),
        super::SYSTEMS.map(System::title).join(" | "),
        "---:|".repeat(super::SYSTEMS.len()),
    );
    rows.iter().for_each(|row| writeln!(text, "{}", row.line()).expect(STRINGS));
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;

    #[test]
    fn committed_page_shows_the_committed_figures_beside_redis() {
        page_shows("redis.json", PART, figures);
    }

    #[test]
    fn ratio_is_the_median_of_the_ratios_of_the_rounds() {
        let mut row = Row::new("R1", "SET");
        row.per_second.insert(System::FlinThree, vec![10.0, 60.0, 40.0]);
        row.per_second.insert(System::RedisAlways, vec![100.0, 200.0, 800.0]);
        assert_eq!(row.line(), "| R1 | SET | 40 (0.10x) | - | - | 200 |");
    }
}
