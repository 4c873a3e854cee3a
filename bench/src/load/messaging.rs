//! Code shared by the queue and topic workloads.

use std::time::Duration;

use clap::{Args, ValueEnum};
use tokio::time::sleep;

use super::REQUEST_TIMEOUT;
use crate::client::{Login, Mode, Target};

/// The maximum number of attempts to create or open a resource.
const ATTEMPTS_MAX: u32 = 20;

/// The kind of store that holds the messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    Flin,
    Nats,
}

/// The options that set the destination and volume of the messages.
#[derive(Debug, Clone, Args)]
pub(super) struct MessagingOptions {
    /// The store that holds the messages.
    #[arg(long, value_enum)]
    pub(super) store: Kind,
    /// The store's members, each as `host:port`. Connections are spread across them round-robin.
    #[arg(required = true)]
    pub(super) members: Vec<String>,
    #[command(flatten)]
    login: Login,
    /// The number of connections. Each belongs to a worker or publisher with one request in flight.
    #[arg(long, default_value_t = 64)]
    pub(super) connections: u32,
    /// The size of each message in bytes.
    #[arg(long, default_value_t = 1_024)]
    pub(super) value_size: usize,
    /// How long to measure, in seconds.
    #[arg(long, default_value_t = 10)]
    pub(super) seconds: u64,
}

/// A member of the store, along with the settings for connecting to it.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) store: Kind,
    pub(super) target: Target,
}

impl MessagingOptions {
    /// Assigns a member to each of `count` connections.
    pub(super) fn members(&self, count: u32) -> impl Iterator<Item = (u32, Member)> {
        let login = self.login.clone();
        let mode = Mode::Cluster;
        let timeout = REQUEST_TIMEOUT;
        (0..count).zip(self.members.iter().cloned().cycle()).map(move |(number, address)| {
            let target = Target { address, login: login.clone(), mode, timeout };
            (number, Member { store: self.store, target })
        })
    }
}

/// Calls `request` until it succeeds. Servers that have only just formed a cluster reject requests
/// for a short time.
pub(super) async fn until_accepted<T>(
    mut request: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(value) = request().await {
            return Ok(value);
        }
        sleep(Duration::from_millis(500)).await;
    }
    request().await
}
