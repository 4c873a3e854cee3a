//! Publishes benchmark results.
//!
//! Each benchmark keeps its raw measurements in a type that implements [`Results`]. That type is
//! stored as JSON in `docs/reference/benchmarks`, and summarizes itself as a [`Section`] of
//! paragraphs and [`Table`]s. The section is rendered as Markdown between two markers in
//! `docs/reference/benchmarks.md`, and a test checks that the page matches the JSON.

mod host;
mod page;
mod section;
mod spread;
mod throughput;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::host::Host;
pub use self::page::{assert_page_shows, update_page};
pub use self::section::{Section, Table, latency, or_dash};
pub use self::spread::Spread;
pub use self::throughput::{Round, throughput_table};

/// The raw measurements of one benchmark.
pub trait Results: Serialize + DeserializeOwned {
    /// The name in the markers that enclose this benchmark's section of the page.
    const MARKER: &str;

    /// Summarizes the measurements for the page.
    fn section(&self) -> Section;
}

/// Prints the results, and writes them to the JSON file `out` and to their section of `page`.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn publish<R: Results>(results: &R, out: Option<&Path>, page: &Path) -> Result<()> {
    let section = results.section();
    println!("\n{section}");

    if let Some(out) = out {
        if let Some(directory) = out.parent() {
            fs::create_dir_all(directory)
                .with_context(|| format!("create {}", directory.display()))?;
        }
        let json = serde_json::to_string_pretty(results)? + "\n";
        fs::write(out, json).with_context(|| format!("write {}", out.display()))?;
        println!("results: {}", out.display());
    }
    update_page(page, R::MARKER, &section)
}
