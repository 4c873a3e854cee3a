//! Black-box tests and benchmarks of Flin in a real kind cluster.
//!
//! The same binary serves as the harness outside the cluster (`run`, `bench`) and, in the
//! `flin-e2e` image, as the traffic generator inside it (`traffic`, `load`).

mod bench;
mod harness;
mod load;
mod scenario;
mod traffic;
mod under_load;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use flin_bench::client::Login;

use crate::harness::Kubernetes;

/// Black-box tests and benchmarks of Flin in a real kind cluster.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(flatten)]
    place: Place,
    #[command(subcommand)]
    command: Command,
    /// How long to keep running after the work is done. A container's log can lose the output that
    /// was printed just before the container exited.
    #[arg(long, env = "E2E_LINGER_SECONDS", default_value_t = 0)]
    linger_seconds: u64,
}

/// How to reach the cluster, for the commands that run outside it.
#[derive(Debug, Args)]
struct Place {
    /// The kubeconfig context to use.
    #[arg(long, global = true, default_value = "kind-flin")]
    context: String,
    /// The image for Jobs inside the cluster. It must contain this binary.
    #[arg(long, global = true, default_value = concat!("flin-e2e:", env!("CARGO_PKG_VERSION")))]
    image: String,
    /// Keep the namespaces of scenarios that fail.
    #[arg(long, global = true)]
    keep: bool,
}

impl Place {
    async fn connect(self) -> Result<Kubernetes> {
        Kubernetes::connect(&self.context, self.image, self.keep).await
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the scenarios.
    Run(scenario::Options),
    /// Benchmarks Flin, and optionally its peers, in the cluster.
    Bench(bench::Options),
    /// Generates and records traffic. Runs in a pod inside the cluster.
    #[command(subcommand)]
    Traffic(traffic::Command),
    /// Generates the benchmark load. Runs in a Job inside the cluster.
    #[command(subcommand)]
    Load(load::Command),
    /// Prints the current credentials of a Job's pod.
    Credentials(Login),
}

// Use a single thread, to leave the cores to the cluster under test.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    flin_tls::install_provider();
    let Cli { place, command, linger_seconds } = Cli::parse();
    let code = match run(place, command).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("flin-e2e: {error:#}");
            ExitCode::FAILURE
        }
    };
    // Block the only thread, so that no task keeps generating load.
    std::thread::sleep(Duration::from_secs(linger_seconds));
    code
}

async fn run(place: Place, command: Command) -> Result<()> {
    match command {
        Command::Run(options) if options.is_list() => {
            scenario::list();
            Ok(())
        }
        Command::Run(options) => scenario::run(&place.connect().await?, &options).await,
        Command::Bench(options) => bench::run(&place.connect().await?, &options).await,
        Command::Traffic(command) => traffic::run(command).await,
        Command::Load(command) => load::run(command).await,
        Command::Credentials(login) => Ok(serde_json::to_writer(std::io::stdout(), &login.read())?),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn options_of_all_commands_are_consistent() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
