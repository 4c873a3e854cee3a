//! The benchmark workloads, which run in Jobs inside the cluster or on loopback. [`closed_loop`]
//! drives and measures them.
//!
//! `load measure` compares Flin with its peers in alternating runs, `load outage` measures how long
//! writes fail after a leader is killed, and `load sustain` reads and writes until SIGTERM.
//! `load work` and `load topic` measure queues and topics, and `load peer` measures stores that
//! `flin bench` does not support. `load fill` writes gigabytes of data, which `load verify` checks.

pub(crate) mod bulk;
pub(crate) mod closed_loop;
mod dataset;
mod ledger;
mod messaging;
mod nats;
mod outage;
mod peer;
mod plan;
pub(crate) mod report;
mod store;
mod sustain;
mod topic;
mod work;

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;

use self::closed_loop::{ClosedLoop, Requester};
use self::report::Load;
use crate::traffic::note::{self, Note};

/// The timeout for a single request to any store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The minimum and maximum warm-up time. The clients of some stores only connect on their first
/// request.
const WARM_UP: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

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
    /// Measures a store that does not speak RESP, in the same way that `flin bench` measures RESP
    /// stores.
    Peer(peer::Options),
    /// Measures queues in Flin or another store. Workers push, lease and acknowledge messages.
    Work(work::Options),
    /// Measures a topic in Flin or another store. Publishers add entries, and a consumer group
    /// reads them.
    Topic(topic::Options),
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
        Command::Peer(options) => return peer::run(options).await,
        Command::Work(options) => return work::run(options).await,
        Command::Topic(options) => return topic::run(options).await,
    };
    match &result {
        Ok(()) => note::print(&Note::Finished {}),
        Err(error) => note::print(&Note::Problem { text: format!("{error:#}") }),
    }
    result
}

/// Returns the warm-up time for a load that is measured for `seconds` seconds.
pub(crate) fn warm_up(seconds: u64) -> Duration {
    (Duration::from_secs(seconds) / 5).clamp(WARM_UP.0, WARM_UP.1)
}

/// Measures clients in the same way that `flin bench` measures its connections.
async fn bench(clients: Vec<impl Requester<Error = String>>, seconds: u64) -> Result<Load> {
    let closed_loop =
        ClosedLoop { warm_up: warm_up(seconds), counts_errors: true, ..ClosedLoop::default() };
    let result = closed_loop.run(clients, Duration::from_secs(seconds)).await;
    Ok(Load::from(result.map_err(anyhow::Error::msg)?.0))
}
