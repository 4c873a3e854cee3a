//! Black-box tests and benchmarks of Flin in a real kind cluster.
//!
//! The same binary is the harness outside the cluster (`run`, `bench`) and, in the image
//! `flin-e2e`, the traffic inside it (`traffic`, `load`).

mod bench;
mod client;
mod harness;
mod load;
mod scenario;
mod traffic;
mod under_load;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

use crate::harness::Kubernetes;

/// Black-box tests and benchmarks of Flin in a real kind cluster.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(flatten)]
    place: Place,
    #[command(subcommand)]
    command: Command,
    /// How long to stay after the work is done. A container's log may lose what it printed just
    /// before its exit.
    #[arg(long, env = "E2E_LINGER_SECONDS", default_value_t = 0)]
    linger_seconds: u64,
}

/// Where the cluster is, for the commands outside it.
#[derive(Debug, Args)]
struct Place {
    /// The context in the kubeconfig.
    #[arg(long, global = true, default_value = "kind-flin")]
    context: String,
    /// The image that Jobs inside the cluster run: this program.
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
    /// Measures Flin, and peers beside it, in the cluster.
    Bench(bench::Options),
    /// Measures Flin beside Redis, etcd and NATS on loopback, without Kubernetes.
    BenchLocal(bench::local::Options),
    /// Measures commands, scripts and BullMQ beside Redis and the floor on loopback.
    BenchRedis(bench::local::redis::Options),
    /// Measures the commands that name one element on small and large keys, beside Redis.
    BenchElements(bench::local::elements::Options),
    /// Measures how long commands on a whole large key hold up another client, beside Redis.
    BenchWholeKeys(bench::local::whole_keys::Options),
    /// Measures the lag of a standby under load, and its promotion.
    BenchStandby(bench::local::Options),
    /// Measures the hit rate of a cache, beside Redis.
    BenchCache(bench::local::Options),
    /// Measures a node whose data are larger than its memory, beside Kvrocks.
    BenchLargerThanMemory(bench::local::larger_than_memory::Options),
    /// Measures the replacement of a node, and 3 -> 5 -> 3 nodes, with gigabytes on loopback.
    BenchScaling(bench::local::scaling::Options),
    /// Measures what more nodes buy, compared with three nodes of the last release.
    BenchScaleOut(bench::local::scale_out::Options),
    /// Measures the embedded library beside RocksDB.
    BenchEmbedded(bench::local::Options),
    /// A server that only replicates and syncs its requests: the upper bound in `bench-redis`.
    Floor(bench::local::floor::Options),
    /// Recorded traffic; runs in a pod inside the cluster.
    #[command(subcommand)]
    Traffic(traffic::Command),
    /// The benchmark's inner half; runs in a Job inside the cluster.
    #[command(subcommand)]
    Load(load::Command),
    /// Prints the credentials that the pod of a Job has now.
    Credentials(client::Login),
}

// One thread: the cores belong to the cluster under test.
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
    // Blocks the only thread, so that no task goes on with its load.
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
        Command::BenchLocal(options) => bench::local::run(&options),
        Command::BenchRedis(options) => bench::local::redis::run(&options),
        Command::BenchElements(options) => bench::local::elements::run(&options),
        Command::BenchStandby(options) => bench::local::standby::run(&options),
        Command::BenchWholeKeys(options) => bench::local::whole_keys::run(&options),
        Command::BenchCache(options) => bench::local::cache::run(&options),
        Command::BenchLargerThanMemory(options) => bench::local::larger_than_memory::run(&options),
        Command::BenchScaling(options) => bench::local::scaling::run(options).await,
        Command::BenchScaleOut(options) => bench::local::scale_out::run(options).await,
        Command::BenchEmbedded(options) => bench::local::embedded::run(&options),
        Command::Floor(options) => bench::local::floor::run(&options),
        Command::Traffic(command) => traffic::run(command).await,
        Command::Load(command) => load::run(command).await,
        Command::Credentials(login) => Ok(serde_json::to_writer(std::io::stdout(), &login.read())?),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn options_of_all_commands_fit_together() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
