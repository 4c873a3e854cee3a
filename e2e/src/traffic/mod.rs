//! Generates traffic inside the cluster and records every operation. `flin-e2e traffic` runs in a
//! pod alongside the cluster under test and prints one record per line. The harness collects the
//! records from outside and passes them to the checker.

pub(crate) mod note;
mod read;
pub(crate) mod recorder;
pub(crate) mod results;
mod route;
mod share;
mod signal;
mod transact;
mod value;
mod watch;
mod work;
mod write;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use flin_bench::client::{Login, Mode, Target};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub(crate) use note::{Note, OutputLine};
pub(crate) use value::Tagged;

/// The subcommands of `traffic`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Writes keys until each is acknowledged, recording every attempt.
    Write(Options),
    /// Reads every key once, retrying until the read succeeds.
    Read(Options),
    /// Routes requests by the cluster's topology, both with a Redis Cluster client and manually.
    Route(Options),
    /// Signals the processes of one pod. Requires the PID namespace of the pod's Kubernetes node.
    Signal(signal::Options),
    /// Measures the cluster and prints the results until the process is stopped.
    Watch(watch::Options),
    /// Pushes, takes and acknowledges messages until SIGTERM, drains the queues and checks the
    /// history.
    Work(work::Options),
    /// Publishes entries and processes them with a consumer group until SIGTERM, and then checks
    /// them.
    Share(share::Options),
    /// Runs scripts that span several partitions until SIGTERM, and checks their replies.
    Transact(TargetOptions),
}

/// The options shared by all recorded traffic: the target and the keys.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    #[command(flatten)]
    keys: KeyOptions,
}

/// The options that select the target of the traffic.
#[derive(Debug, Clone, Args)]
pub(crate) struct TargetOptions {
    /// The `host:port` of the client Service (port 6380).
    #[arg(long)]
    pub(crate) target: String,
    #[command(flatten)]
    login: Login,
    /// How requests are routed to nodes.
    #[arg(long, value_enum, default_value = "plain")]
    mode: Mode,
    /// How long to wait for a reply before a request's outcome counts as unknown, in milliseconds.
    #[arg(long, default_value_t = 3_000)]
    request_timeout_ms: u64,
}

impl TargetOptions {
    /// Returns the target in the configured mode.
    pub(crate) fn target(&self) -> Arc<Target> {
        self.in_mode(self.mode)
    }

    /// Returns the target in the given mode.
    pub(crate) fn in_mode(&self, mode: Mode) -> Arc<Target> {
        Arc::new(Target {
            address: self.target.clone(),
            login: self.login.clone(),
            mode,
            timeout: Duration::from_millis(self.request_timeout_ms),
        })
    }
}

/// The options that define the keys and their values. All writers and readers of one history must
/// be given the same options.
#[derive(Debug, Clone, Args)]
pub(crate) struct KeyOptions {
    /// The number of keys.
    #[arg(long, default_value_t = 50_000)]
    pub(crate) keys: u32,
    /// The key prefix.
    #[arg(long, default_value = "k")]
    pub(crate) prefix: String,
    /// The size of each value in bytes.
    #[arg(long, default_value_t = 256)]
    pub(crate) value_bytes: usize,
    /// The number of connections that share the keys.
    #[arg(long, default_value_t = 32)]
    pub(crate) connections: u32,
    /// The time limit for the whole run, in seconds.
    #[arg(long, default_value_t = 240)]
    pub(crate) seconds_max: u64,
    /// The origin of all recorded times, in microseconds since the Unix epoch. All pods of one
    /// history must use the same value.
    #[arg(long, default_value_t = 0)]
    pub(crate) epoch_us: u64,
}

impl KeyOptions {
    /// Returns the name of a key.
    pub(crate) fn name(&self, key: u32) -> String {
        format!("{}{key}", self.prefix)
    }

    /// Returns the keys that belong to a connection.
    pub(crate) fn share(&self, connection: u32) -> impl Iterator<Item = u32> + use<> {
        (connection..self.keys).step_by(self.connections.max(1) as usize)
    }
}

/// Runs one command and prints what it records.
///
/// # Errors
/// Fails if the run cannot be completed. Everything recorded up to that point is still printed.
pub(crate) async fn run(command: Command) -> Result<()> {
    // The default limit is too low for thousands of connections.
    let limit = getrlimit(Resource::Nofile);
    let all = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, all).context("raise the open file limit")?;

    let result = match command {
        Command::Write(options) => write::run(options).await,
        Command::Read(options) => read::run(options).await,
        Command::Route(options) => route::run(options).await,
        Command::Signal(options) => signal::run(&options),
        Command::Watch(options) => watch::run(&options).await,
        Command::Work(options) => work::run(&options).await,
        Command::Share(options) => share::run(&options).await,
        Command::Transact(options) => transact::run(&options).await,
    };

    if let Err(error) = result {
        note::print(&Note::Problem { text: format!("{error:#}") });
        bail!(error);
    }
    note::print(&Note::Finished {});
    Ok(())
}
