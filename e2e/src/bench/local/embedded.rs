//! Compares the embedded library with RocksDB. This binary links neither, so it runs one of the
//! library's examples, which measures both.

use std::process::Command;

use anyhow::Result;

use super::{Options, beside};
use crate::bench::document::Part;
use crate::bench::environment::Host;
use crate::bench::{output, write};

/// This benchmark's section of the page.
const PART: Part = Part("cargo xtask bench --embedded");

/// Runs the benchmark and writes the tables to the page.
///
/// # Errors
/// Fails if the example has not been built, or if it fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    options.prepare()?;
    let mut figures = format!(
        "{}; Flin {}.\n\nMedians of {} rounds; one round for `random` and `large`.\n",
        Host::read()?.summary(),
        env!("CARGO_PKG_VERSION"),
        options.rounds
    );

    // A round with random keys takes minutes.
    for (table, rounds) in [
        ("fsync", options.rounds),
        ("relaxed", options.rounds),
        ("random", 1),
        ("large", 1),
        ("short", options.rounds),
    ] {
        println!("measuring {table}");
        let mut example = Command::new(beside("examples/throughput")?);
        example.current_dir(&options.data).args([table, &rounds.to_string()]);
        figures += &format!("\n{}", output(&mut example)?);
    }

    write(&(), None, (&*options.page, PART), &figures)
}
