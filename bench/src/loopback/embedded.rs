//! Compares the embedded library with RocksDB. This binary links neither, so it runs one of the
//! library's examples, which measures both.

use std::process::Command;

use anyhow::Result;
use flin_bench::output;
use flin_bench::report::{Host, Section, update_page};

use super::{Options, sibling_binary};

/// The name in the markers that enclose this benchmark's section of the page.
const MARKER: &str = "cargo xtask bench --embedded";

/// Runs the benchmark and writes the tables to the page.
///
/// # Errors
/// Fails if the example has not been built, or if it fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    options.prepare()?;
    let flin = concat!("Flin ", env!("CARGO_PKG_VERSION"));
    let mut section = Section::new(Host::read()?.describe(flin));
    section.push(format!(
        "The figures are medians of {} rounds, except for `random` and `large`, which run once.",
        options.rounds
    ));

    // A round with random keys takes minutes.
    for (table, rounds) in [
        ("fsync", options.rounds),
        ("relaxed", options.rounds),
        ("random", 1),
        ("large", 1),
        ("short", options.rounds),
    ] {
        println!("measuring {table}");
        let mut example = Command::new(sibling_binary("examples/throughput")?);
        example.current_dir(&options.data).args([table, &rounds.to_string()]);
        section.push(output(&mut example)?);
    }

    println!("\n{section}");
    update_page(&options.page, MARKER, &section)
}
