//! The workloads that run in Jobs inside the cluster.
//!
//! `load measure` compares Flin with its peers in alternating runs, `load outage` measures how long
//! writes fail after a leader is killed, and `load sustain` reads and writes until SIGTERM.
//! `load fill` writes gigabytes of data, which `load verify` checks. The generators of
//! [`flin_bench::load`] are available as subcommands too.

mod bulk;
mod dataset;
mod ledger;
mod outage;
mod plan;
pub(crate) mod report;
mod sustain;

use anyhow::Result;
use clap::Subcommand;

use crate::traffic::note::{self, Note};

/// The subcommands of `load`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Measures all workloads on all stores, round by round.
    Measure(plan::Options),
    /// Writes to every partition and reports how long writes were unavailable.
    Outage(outage::Options),
    /// Reads and writes until SIGTERM, reports every second, and checks everything at the end.
    Sustain(sustain::Options),
    /// Writes random values in large requests.
    Fill(bulk::Options),
    /// Checks every value that `fill` has written.
    Verify(bulk::Options),
    #[command(flatten)]
    Generator(flin_bench::load::Command),
}

/// Runs a command and prints its reports as notes. `peer`, `work` and `topic` produce a single
/// report, which they print in the format of `flin bench`.
///
/// # Errors
/// Fails if the run cannot be completed.
pub(crate) async fn run(command: Command) -> Result<()> {
    let result = match command {
        Command::Measure(options) => plan::run(options).await,
        Command::Outage(options) => outage::run(options).await,
        Command::Sustain(options) => sustain::run(options).await,
        Command::Fill(options) => bulk::run_fill(options).await,
        Command::Verify(options) => bulk::run_verify(options).await,
        Command::Generator(command) => return flin_bench::load::run(command).await,
    };
    match &result {
        Ok(()) => note::print(&Note::Finished {}),
        Err(error) => note::print(&Note::Problem { text: format!("{error:#}") }),
    }
    result
}
