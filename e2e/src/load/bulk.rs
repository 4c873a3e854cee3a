//! `load fill` writes gigabytes of data in a Job, and `load verify` checks the data later.

use anyhow::Result;
use clap::Args;
use flin_bench::load::bulk::{Bulk, Kind, Series};

use crate::traffic::TargetOptions;
use crate::traffic::note::{self, Note};

/// The options of `load fill` and `load verify`. Both commands must be given the same options.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    /// The number of keys.
    #[arg(long)]
    keys: u64,
    /// The size of each value in bytes.
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(8..))]
    value_bytes: u32,
}

impl Options {
    fn series(&self) -> [Series; 1] {
        let count = self.keys;
        let value_bytes = self.value_bytes as usize;
        [Series { kind: Kind::Strings, name: "bulk".to_owned(), count, value_bytes }]
    }
}

/// Runs `load fill`.
pub(super) async fn run_fill(options: Options) -> Result<()> {
    Bulk::new(options.target.target(), &options.series(), &print_progress).fill().await.map(drop)
}

/// Runs `load verify`.
pub(super) async fn run_verify(options: Options) -> Result<()> {
    Bulk::new(options.target.target(), &options.series(), &print_progress).verify(0).await
}

fn print_progress(percent: u64) {
    note::print(&Note::Progress { done: percent });
}
