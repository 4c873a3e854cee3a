//! Compares Flin with plain RocksDB by running the same workload on each in turn, on the same host,
//! with four threads and 1 KiB values.
//!
//! ```text
//! cargo run --release -p flin --example throughput -- [relaxed|fsync|random|large|short] [rounds]
//! ```
//! Both stores get the same amount of memory and the same durability. With `fsync`, a write is on
//! disk when it returns. Otherwise, writing to disk is left to the operating system. Each round
//! starts with an empty directory. The benchmark prints the medians across all rounds.

mod store;
mod workloads;

use anyhow::{Context, Result, bail, ensure};

use crate::workloads::{Figures, Round};

fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_else(|| "relaxed".to_owned());
    let work: fn(&mut Round<'_>) -> Result<()> = match &*name {
        "relaxed" => |round| round.ascending(&*round.open(false)?, 50_000),
        "fsync" => |round| round.ascending(&*round.open(true)?, 2_000),
        "random" => |round| round.random(&*round.open(false)?, 50_000, 300_000),
        "large" => |round| round.random(&*round.open(false)?, 500_000, 1_000_000),
        "short" => |round| round.short_runs(200),
        _ => bail!("`{name}` is not one of relaxed, fsync, random, large and short"),
    };
    let rounds: usize = arguments.next().map_or(Ok(5), |text| text.parse()).context("rounds")?;
    ensure!(rounds > 0, "at least one round is required");

    let mut figures = [Figures::new(), Figures::new()];
    for round in 0..rounds {
        // Alternate which store runs first.
        for subject in [round % 2, (round + 1) % 2] {
            let directory = tempfile::tempdir_in(".")?;
            work(&mut Round {
                is_flin: subject == 0,
                directory: directory.path(),
                figures: &mut figures[subject],
            })?;
        }
    }

    println!("| {name}, keys/s | Flin | RocksDB alone | Flin to RocksDB |");
    println!("|---|---:|---:|---:|");
    for (name, flin) in &figures[0] {
        let flin = median(flin);
        let baseline = median(&figures[1][name]);
        println!("| {name} | {flin:.0} | {baseline:.0} | {:.2}x |", flin / baseline);
    }
    Ok(())
}
