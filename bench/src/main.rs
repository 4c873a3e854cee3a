//! The benchmarks that run on loopback, without Kubernetes. `cargo xtask bench` builds the servers
//! and runs this binary. `flin-e2e bench` has the benchmarks in Kubernetes.

mod loopback;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use flin_bench::load;

/// Benchmarks Flin on loopback.
#[derive(Debug, Parser)]
#[command(version)]
enum Command {
    /// Compares Flin with Redis, etcd and NATS.
    Local(loopback::Options),
    /// Benchmarks commands, scripts and BullMQ, compared with Redis and the floor server.
    Redis(loopback::redis::Options),
    /// Compares the TypeScript package's worker with BullMQ on Redis.
    Workers(loopback::workers::Options),
    /// Measures the CPU time of every command on keys of three sizes, compared with Redis.
    Commands(loopback::commands::Options),
    /// Times the same operations through RESP, gRPC, the client packages and the embedded library.
    Interfaces(loopback::interfaces::Options),
    /// Benchmarks single-element commands on small and large keys, compared with Redis.
    Elements(loopback::elements::Options),
    /// Measures how long commands on an entire large key block another client, compared with Redis.
    WholeKeys(loopback::whole_keys::Options),
    /// Benchmarks JSON commands on documents of several sizes, compared with hashes.
    Json(loopback::redis::json::Options),
    /// Measures a standby's lag under load, and how long its promotion takes.
    Standby(loopback::Options),
    /// Measures the cache hit rate, compared with Redis.
    Cache(loopback::Options),
    /// Benchmarks a node whose data set is larger than its memory, compared with Kvrocks.
    LargerThanMemory(loopback::larger_than_memory::Options),
    /// Measures replacing a node and scaling from 3 to 5 nodes and back, with gigabytes of data.
    Scaling(loopback::scaling::Options),
    /// Measures the gain from adding nodes, compared with three nodes of the last release.
    ScaleOut(loopback::scale_out::Options),
    /// Compares the embedded library with RocksDB.
    Embedded(loopback::Options),
    /// Runs a server that only replicates and syncs its requests. It is the upper bound in `redis`.
    Floor(loopback::floor::Options),
    /// Generates the load that `flin bench` cannot generate.
    #[command(subcommand)]
    Load(load::Command),
}

// Use a single thread, to leave the cores to the servers under test.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    flin_tls::install_provider();
    match run(Command::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("flin-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> Result<()> {
    match command {
        Command::Local(options) => loopback::run(&options),
        Command::Redis(options) => loopback::redis::run(&options),
        Command::Workers(options) => loopback::workers::run(&options),
        Command::Commands(options) => loopback::commands::run(&options),
        Command::Interfaces(options) => loopback::interfaces::run(options).await,
        Command::Elements(options) => loopback::elements::run(&options),
        Command::WholeKeys(options) => loopback::whole_keys::run(&options),
        Command::Json(options) => loopback::redis::json::run(&options),
        Command::Standby(options) => loopback::standby::run(&options),
        Command::Cache(options) => loopback::cache::run(&options),
        Command::LargerThanMemory(options) => loopback::larger_than_memory::run(&options),
        Command::Scaling(options) => loopback::scaling::run(options).await,
        Command::ScaleOut(options) => loopback::scale_out::run(options).await,
        Command::Embedded(options) => loopback::embedded::run(&options),
        Command::Floor(options) => loopback::floor::run(&options),
        Command::Load(command) => load::run(command).await,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn options_of_all_commands_fit_together() {
        <super::Command as clap::CommandFactory>::command().debug_assert();
    }
}
