//! The workloads of the benchmarks, run in Jobs inside the cluster or on loopback. [`closed_loop`]
//! drives and measures them.
//!
//! `load measure` compares Flin and its peers in alternation, `load outage` measures how long
//! writes fail when a leader is killed, `load sustain` reads and writes until SIGTERM. `load work`
//! and `load topic` measure queues and topics, and `load peer` stores that `flin bench` does not
//! support. `load fill` writes gigabytes, which `load verify` checks.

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

/// How long one request to any store may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The shortest and the longest warm-up. Clients of some stores connect only with their first
/// request.
const WARM_UP: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

/// The subcommands of `load`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Measures all workloads on all stores, round by round.
    Measure(plan::Options),
    /// Writes to every partition and reports how long that was impossible.
    Outage(outage::Options),
    /// Reads and writes until SIGTERM, reports every second, and checks everything at the end.
    Sustain(sustain::Options),
    /// Writes random values in large requests.
    Fill(bulk::Options),
    /// Checks every value that `fill` has written.
    Verify(bulk::Options),
    /// Measures a store that does not speak RESP, as `flin bench` measures those that do.
    Peer(peer::Options),
    /// Measures queues, Flin's or others': workers push, lease and acknowledge messages.
    Work(work::Options),
    /// Measures a topic, Flin's or others': publishers add entries, and a group of consumers reads
    /// them.
    Topic(topic::Options),
}

/// Runs one command and prints its reports as notes; `peer`, `work` and `topic` have but one, and
/// print it as `flin bench` does.
///
/// # Errors
/// When the run could not be completed.
pub(crate) async fn run(command: Command) -> Result<()> {
    let done = match command {
        Command::Measure(options) => plan::run(options).await,
        Command::Outage(options) => outage::run(options).await,
        Command::Sustain(options) => sustain::run(options).await,
        Command::Fill(options) => bulk::run_fill(options).await,
        Command::Verify(options) => bulk::run_verify(options).await,
        Command::Peer(options) => return peer::run(options).await,
        Command::Work(options) => return work::run(options).await,
        Command::Topic(options) => return topic::run(options).await,
    };
    match &done {
        Ok(()) => note::print(&Note::Finished {}),
        Err(error) => note::print(&Note::Problem { text: format!("{error:#}") }),
    }
    done
}

/// How long a load runs before it is measured for so many seconds.
pub(crate) fn warm_up(seconds: u64) -> Duration {
    (Duration::from_secs(seconds) / 5).clamp(WARM_UP.0, WARM_UP.1)
}

/// Measures clients as `flin bench` measures its connections.
async fn bench(clients: Vec<impl Requester<Error = String>>, seconds: u64) -> Result<Load> {
    let closed_loop =
        ClosedLoop { warm_up: warm_up(seconds), counts_errors: true, ..ClosedLoop::default() };
    let ran = closed_loop.run(clients, Duration::from_secs(seconds)).await;
    Ok(Load::from(ran.map_err(anyhow::Error::msg)?.0))
}
