//! The kinds of data that the scaling benchmark moves.

use clap::ValueEnum;
use flin_bench::load::bulk::{Kind, Series};
use serde::{Deserialize, Serialize};

const GIB: u64 = 1 << 30;

/// A kind of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Data {
    /// 6 GiB of 4,000-byte values.
    Values,
    /// 20 million keys with 32-byte values.
    Keys,
    /// A queue and a sorted set of 1 GiB each, with 1 KiB elements.
    Collections,
}

impl Data {
    /// Returns the name that is used on the command line and in tables.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Values => "values",
            Self::Keys => "keys",
            Self::Collections => "collections",
        }
    }

    /// Returns the series that make up `percent` percent of the data set.
    pub(super) fn series(self, percent: u32) -> Vec<Series> {
        let series = |kind, name: &str, count: u64, value_bytes| Series {
            kind,
            name: name.to_owned(),
            count: count * u64::from(percent) / 100,
            value_bytes,
        };
        match self {
            Self::Values => vec![series(Kind::Strings, "value", 6 * GIB / 4_000, 4_000)],
            Self::Keys => vec![series(Kind::Strings, "key", 20_000_000, 32)],
            Self::Collections => vec![
                series(Kind::Queue, "queue", GIB / 1_024, 1_024),
                series(Kind::SortedSet, "set", GIB / 1_024, 1_024),
            ],
        }
    }
}
