//! What loads of queues and of topics have in common.

use std::time::Duration;

use clap::{Args, ValueEnum};
use tokio::time::sleep;

use super::REQUEST_TIMEOUT;
use crate::client::{Login, Mode, Target};

/// Attempts to create something until that is given up.
const ATTEMPTS_MAX: u32 = 20;

/// Who keeps the messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    Flin,
    Nats,
}

/// Where the messages go, and how many.
#[derive(Debug, Clone, Args)]
pub(super) struct MessagingOptions {
    /// Who keeps the messages.
    #[arg(long, value_enum)]
    pub(super) store: Kind,
    /// Its members, each `host:port`; connections are dealt out over them.
    #[arg(required = true)]
    pub(super) members: Vec<String>,
    #[command(flatten)]
    login: Login,
    /// Connections, each of a worker or publisher with one request in flight.
    #[arg(long, default_value_t = 64)]
    pub(super) connections: u32,
    /// The length of messages.
    #[arg(long, default_value_t = 1_024)]
    pub(super) value_size: usize,
    /// How long to measure.
    #[arg(long, default_value_t = 10)]
    pub(super) seconds: u64,
}

/// A member, and how to get in.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) store: Kind,
    pub(super) target: Target,
}

impl MessagingOptions {
    /// The member of each connection.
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

/// Creates something. Servers that have just found each other refuse for a moment.
pub(super) async fn until_accepted(
    mut create: impl AsyncFnMut() -> Result<(), String>,
) -> Result<(), String> {
    let mut last = Ok(());
    for _ in 0..ATTEMPTS_MAX {
        last = create().await;
        if last.is_ok() {
            break;
        }
        sleep(Duration::from_millis(500)).await;
    }
    last
}
