//! Load generators for the workloads that `flin bench` does not cover: other stores, queues, topics
//! and bulk data. [`closed_loop`] drives and measures the clients.

pub mod bulk;
pub mod closed_loop;
mod measurement;
mod messaging;
mod nats;
mod peer;
pub mod store;
mod topic;
mod work;

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;

use self::closed_loop::{ClosedLoop, Requester};
pub use self::measurement::{Failed, Latencies, Load};

/// The timeout for a single request to any store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a failed attempt.
pub const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The minimum and maximum warm-up time. The clients of some stores only connect on their first
/// request.
const WARM_UP: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));

/// The generators that print their result in the JSON format of `flin bench`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measures a store that does not speak RESP, in the same way that `flin bench` measures RESP
    /// stores.
    Peer(peer::Options),
    /// Measures queues in Flin or another store. Workers push, lease and acknowledge messages.
    Work(work::Options),
    /// Measures a topic in Flin or another store. Publishers add entries, and a consumer group
    /// reads them.
    Topic(topic::Options),
}

/// Runs a generator and prints its result.
///
/// # Errors
/// Fails if the run cannot be completed.
pub async fn run(command: Command) -> Result<()> {
    match command {
        Command::Peer(options) => peer::run(options).await,
        Command::Work(options) => work::run(options).await,
        Command::Topic(options) => topic::run(options).await,
    }
}

/// Returns the warm-up time for a load that is measured for `seconds` seconds.
pub fn warm_up(seconds: u64) -> Duration {
    (Duration::from_secs(seconds) / 5).clamp(WARM_UP.0, WARM_UP.1)
}

/// Measures clients in the same way that `flin bench` measures its connections.
async fn bench(clients: Vec<impl Requester<Error = String>>, seconds: u64) -> Result<Load> {
    let closed_loop =
        ClosedLoop { warm_up: warm_up(seconds), counts_errors: true, ..ClosedLoop::default() };
    let result = closed_loop.run(clients, Duration::from_secs(seconds)).await;
    Ok(Load::from(result.map_err(anyhow::Error::msg)?.0))
}
