//! `cargo xtask`: builds, runs and tests Flin.

mod architecture;
mod archive;
mod azurite;
mod cargo;
mod chart;
mod clients;
mod cluster;
mod command;
mod conda;
mod console;
mod distribution;
mod docker;
mod docs;
mod flincluster;
mod frameworks;
mod generated;
mod gotools;
mod images;
mod ip_family;
mod libtest;
mod lint;
mod loaded_images;
mod monitoring;
mod network;
mod nodeimage;
mod packages;
mod parallel;
mod peers;
mod pgo;
mod porcupine;
mod programs;
mod progress;
mod record;
mod released;
mod rocksdb;
mod server;
mod shell;
mod stages;
mod suites;
mod tidy;
mod versions;
mod workers;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::workspace::{BuildMode, Workspace};

/// Build, run and test Flin.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create or update a kind cluster that runs the operator and a Flin cluster
    Up(command::up::Options),
    /// Remove everything that `up` created
    Down(command::down::Options),
    /// Run the tests, including the end-to-end tests in the kind cluster
    Test(command::test::Options),
    /// Run a Flin cluster on loopback, without Kubernetes
    Dev(command::dev::Options),
    /// Run client libraries for five languages against Flin and Redis
    Clients(command::clients::Options),
    /// Run frameworks such as Celery and Sidekiq against Flin and Redis
    Frameworks(command::frameworks::Options),
    /// Build the web console and test it in a browser
    Console(command::console::Options),
    /// Build the manual as a searchable site in target/site
    Docs(command::docs::Options),
    /// Start a fresh server and run a command while it is up
    #[command(hide = true)]
    WithServer(command::with_server::Options),
    /// Run benchmarks of Flin and its peers, in the kind cluster or on loopback
    Bench(command::bench::Options),
    /// Run the fuzz targets of all decoders
    Fuzz(command::fuzz::Options),
    /// Simulate whole clusters under faults, one cluster per seed
    Sim(command::sim::Options),
    /// Check the project rules that the compiler does not enforce
    Tidy,
    /// Write the generated files: the console bundle, the resource definition and the chart
    /// snapshots
    Generate,
    /// Build the container images
    Images,
    /// Test the chart's alerts and dashboards with Prometheus
    Monitoring(server::ServerOptions),
    /// Write the chart, the images and their SBOMs to files for publishing
    Package(command::package::Options),
    /// After a release, save samples of its stored data, add it to the upgrade tests, and start the
    /// next version
    RecordRelease(command::record_release::Options),
}

fn main() -> ExitCode {
    match act(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("\n{}", progress::error_chain(&error));
            ExitCode::FAILURE
        }
    }
}

fn act(command: Command) -> Result<ExitCode> {
    let workspace = Workspace::open()?;
    match command {
        Command::Dev(options) => {
            command::dev::dev(&workspace.in_mode(BuildMode::FullSpeed), options)
                .map(|()| ExitCode::SUCCESS)
        }
        Command::Tidy => Ok(command::tidy::tidy(&workspace)),
        Command::WithServer(options) => {
            command::with_server::with_server(&workspace, &options).map(|()| ExitCode::SUCCESS)
        }
        command => {
            let _lock = workspace.lock()?;
            match command {
                Command::Up(options) => {
                    command::up::up(&workspace.in_mode(BuildMode::FullSpeed), options)
                        .map(|()| ExitCode::SUCCESS)
                }
                Command::Down(options) => {
                    command::down::down(&workspace, options).map(|()| ExitCode::SUCCESS)
                }
                Command::Test(options) => command::test::test(&workspace, options),
                Command::Bench(options) => {
                    command::bench::bench(&workspace.in_mode(BuildMode::Release), options)
                        .map(|()| ExitCode::SUCCESS)
                }
                Command::Clients(options) => command::clients::clients(&workspace, options),
                Command::Frameworks(options) => {
                    command::frameworks::frameworks(&workspace, &options)
                }
                Command::Console(options) => command::console::console(&workspace, &options),
                Command::Docs(options) => command::docs::docs(&workspace, &options),
                Command::Sim(options) => command::sim::sim(&workspace, &options),
                Command::Fuzz(options) => command::fuzz::fuzz(&workspace, &options),
                Command::Generate => {
                    command::generate::generate(&workspace).map(|()| ExitCode::SUCCESS)
                }
                Command::Package(options) => {
                    command::package::package(&workspace, options).map(|()| ExitCode::SUCCESS)
                }
                Command::RecordRelease(options) => {
                    command::record_release::record_release(&workspace, &options)
                        .map(|()| ExitCode::SUCCESS)
                }
                Command::Monitoring(options) => progress::Progress::start(&workspace)
                    .step("monitoring", |step| monitoring::check(&workspace, step, &options))
                    .map(|()| ExitCode::SUCCESS),
                Command::Images => command::images::images(&workspace.in_mode(BuildMode::Release))
                    .map(|()| ExitCode::SUCCESS),
                Command::Dev(_) | Command::Tidy | Command::WithServer(_) => Ok(ExitCode::SUCCESS),
            }
        }
    }
}
