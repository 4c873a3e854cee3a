//! Traffic inside the cluster whose every operation is recorded. `flin-e2e traffic` runs in a pod
//! beside the cluster under test and prints the records as lines, which the harness outside
//! collects and gives to the checker.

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
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub(crate) use note::{Note, OutputLine};
pub(crate) use value::Tagged;

use crate::client::{Login, Mode, Target};

/// The subcommands of `traffic`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Writes keys until each is acknowledged, recording every attempt.
    Write(Options),
    /// Reads every key once, trying until it is answered.
    Read(Options),
    /// Uses the topology of the cluster, with a Redis Cluster client and by hand.
    Route(Options),
    /// Signals the processes of one pod. Needs the process namespace of the machine.
    Signal(signal::Options),
    /// Measures the cluster until the process ends, and prints what it finds.
    Watch(watch::Options),
    /// Pushes, takes and acknowledges messages until SIGTERM, drains the queues and checks the
    /// history.
    Work(work::Options),
    /// Publishes entries that a consumer group processes until SIGTERM, and checks them.
    Share(share::Options),
    /// Runs scripts over several partitions until SIGTERM, and checks their replies.
    Transact(TargetOptions),
}

/// Options of all recorded traffic: its target and its keys.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    #[command(flatten)]
    keys: KeyOptions,
}

/// The target of traffic.
#[derive(Debug, Clone, Args)]
pub(crate) struct TargetOptions {
    /// `host:port` of the client Service, port 6380.
    #[arg(long)]
    pub(crate) target: String,
    #[command(flatten)]
    login: Login,
    /// How requests find their node.
    #[arg(long, value_enum, default_value = "plain")]
    mode: Mode,
    /// How long a request may go unanswered before its outcome counts as unknown.
    #[arg(long, default_value_t = 3_000)]
    request_timeout_ms: u64,
}

impl TargetOptions {
    /// The target in the mode of the options.
    pub(crate) fn target(&self) -> Arc<Target> {
        self.in_mode(self.mode)
    }

    /// The target in another mode.
    pub(crate) fn in_mode(&self, mode: Mode) -> Arc<Target> {
        Arc::new(Target {
            address: self.target.clone(),
            login: self.login.clone(),
            mode,
            timeout: Duration::from_millis(self.request_timeout_ms),
        })
    }
}

/// Which keys, and what they hold. Writers and readers of one history are given the same.
#[derive(Debug, Clone, Args)]
pub(crate) struct KeyOptions {
    /// How many keys.
    #[arg(long, default_value_t = 50_000)]
    pub(crate) keys: u32,
    /// The prefix of the keys.
    #[arg(long, default_value = "k")]
    pub(crate) prefix: String,
    /// The size of each value.
    #[arg(long, default_value_t = 256)]
    pub(crate) value_bytes: usize,
    /// How many connections share the keys.
    #[arg(long, default_value_t = 32)]
    pub(crate) connections: u32,
    /// How long the whole run may take.
    #[arg(long, default_value_t = 240)]
    pub(crate) seconds_max: u64,
    /// The moment from which times are counted, in microseconds since 1970; the same for all pods
    /// of one history.
    #[arg(long, default_value_t = 0)]
    pub(crate) epoch_us: u64,
}

impl KeyOptions {
    /// The name of a key.
    pub(crate) fn name(&self, key: u32) -> String {
        format!("{}{key}", self.prefix)
    }

    /// The keys that belong to one connection.
    pub(crate) fn share(&self, connection: u32) -> impl Iterator<Item = u32> + use<> {
        (connection..self.keys).step_by(self.connections.max(1) as usize)
    }
}

/// Runs one command and prints what it records.
///
/// # Errors
/// When the run could not be completed; what was recorded until then is printed all the same.
pub(crate) async fn run(command: Command) -> Result<()> {
    // The default limit is too low for thousands of connections.
    let limit = getrlimit(Resource::Nofile);
    let all = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, all).context("raise the limit of open files")?;
    let done = match command {
        Command::Write(options) => write::run(options).await,
        Command::Read(options) => read::run(options).await,
        Command::Route(options) => route::run(options).await,
        Command::Signal(options) => signal::run(&options),
        Command::Watch(options) => watch::run(&options).await,
        Command::Work(options) => work::run(&options).await,
        Command::Share(options) => share::run(&options).await,
        Command::Transact(options) => transact::run(&options).await,
    };
    if let Err(error) = done {
        note::print(&Note::Problem { text: format!("{error:#}") });
        bail!(error);
    }
    note::print(&Note::Finished {});
    Ok(())
}
