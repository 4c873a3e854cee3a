//! Times the same operations through every interface of Flin: RESP, gRPC, each client package and
//! the embedded library. The network interfaces use a single node, and all writes are synced.
//!
//! RESP, gRPC and the Rust client run in this process. Every other interface has an example named
//! `operations`, which is started as `operations NAME COUNT BYTES BATCH OPERATION...`. It connects
//! to `FLIN_URL`, runs the [`Operation`]s as a warm-up, and runs them again under another name.
//! After each operation, it prints the operation and its duration in seconds.

mod grpc;
mod report;
mod resp;
mod rust;
mod workload;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use flin_bench::client::Lengths;
use flin_bench::output;
use flin_bench::report::{Host, Results as _, publish};

use self::report::{Report, Row};
use self::workload::{Interface, Operation, WORKLOADS, Workload};
use super::store::Store;
use super::system::System;
use super::{disk, sibling_binary};

/// Options of `flin-bench interfaces`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The binary of the Go package's `operations` example.
    #[arg(long)]
    go: PathBuf,
    /// The Python package's `operations` example. The package must be in `PYTHONPATH`.
    #[arg(long)]
    python: PathBuf,
    /// The TypeScript package's compiled `operations` example, next to its `node_modules`.
    #[arg(long)]
    typescript: PathBuf,
}

/// The duration of each operation, in seconds.
type Durations = BTreeMap<Operation, f64>;

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if an operation fails, or if an interface leaves messages in its queue.
pub(crate) async fn run(options: Options) -> Result<()> {
    let local = &options.local;
    local.prepare()?;
    let mut interfaces = Interface::ALL.to_vec();
    if let Some(only) = &local.only {
        interfaces.retain(|interface| interface.title().eq_ignore_ascii_case(only));
    }
    let titles = Interface::ALL.map(Interface::title).join(", ");
    ensure!(!interfaces.is_empty(), "unknown interface; valid interfaces are {titles}");

    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        sync_us: disk::sync_us(&local.data)?,
        rounds: local.rounds,
        rows: Vec::new(),
    };

    for workload in &WORKLOADS {
        let mut rows: Vec<_> =
            workload.operations.iter().map(|operation| Row::new(workload, *operation)).collect();
        for round in 1..=local.rounds {
            println!("round {round} of {workload}");
            for interface in &interfaces {
                let durations = measure(*interface, workload, &options).await;
                let durations = durations.with_context(|| interface.title())?;
                for row in &mut rows {
                    if let Some(seconds) = durations.get(&row.operation) {
                        row.record(*interface, seconds / workload.count as f64);
                    }
                }
            }
            interfaces.rotate_left(1);
        }
        report.rows.extend(rows);
    }

    if local.only.is_some() {
        println!("\n{}", report.section());
        return Ok(());
    }
    publish(&report, local.out.as_deref(), &local.page)
}

/// Runs the workload's operations that the interface offers, on a new node.
async fn measure(
    interface: Interface,
    workload: &Workload,
    options: &Options,
) -> Result<Durations> {
    let mut operations = workload.operations.to_vec();
    operations.retain(|operation| interface.offers(*operation));
    if operations.is_empty() {
        return Ok(Durations::new());
    }

    let store = Store::start(System::FlinOne, &options.local.data, &options.local.programs)?;
    let name = "operations";

    let durations = match options.example(interface)? {
        Some(mut example) => {
            example.env("FLIN_URL", format!("redis://127.0.0.1:{}", store.leader_port()?));
            example.arg(name);
            example.args([workload.count, workload.bytes, workload.batch].map(|n| n.to_string()));
            example.args(operations.iter().map(|operation| operation.name()));
            parse_durations(&output(&mut example)?, &operations)?
        }
        None => run_here(interface, workload, &operations, name, &store).await?,
    };

    // A worker's time ends with its last handler, so check that the acknowledgements arrived too.
    let reply = redis::cmd("Q.LEN").arg(format!("{name}-queue")).query(&mut store.connect()?)?;
    let Lengths { alive, .. } = Lengths::parse(&reply).map_err(anyhow::Error::msg)?;
    ensure!(alive == 0, "{alive} messages were not acknowledged");
    Ok(durations)
}

/// Runs the operations in this process, in the same way as the examples do.
async fn run_here(
    interface: Interface,
    workload: &Workload,
    operations: &[Operation],
    name: &str,
    store: &Store,
) -> Result<Durations> {
    let mut durations = Durations::new();
    for name in [&format!("{name}-warm-up"), name] {
        for &operation in operations {
            let duration = match interface {
                Interface::Resp => resp::time(store, workload, operation, name),
                Interface::Grpc => grpc::time(store, workload, operation, name).await,
                _ => rust::time(store, workload, operation, name).await,
            };
            durations.insert(operation, duration.context(operation.name())?.as_secs_f64());
        }
    }
    Ok(durations)
}

/// Returns the last duration that an example printed for each operation.
fn parse_durations(printed: &str, operations: &[Operation]) -> Result<Durations> {
    let mut durations = Durations::new();
    for operation in operations {
        let prefix = format!("{} ", operation.name());
        let seconds = printed.lines().rev().find_map(|line| line.strip_prefix(&prefix));
        let seconds = seconds.with_context(|| format!("no line starts with {prefix:?}"))?;
        durations.insert(*operation, seconds.parse().context("parse a duration")?);
    }
    Ok(durations)
}

impl Options {
    /// Returns the command that starts an interface's example, unless it runs in this process.
    fn example(&self, interface: Interface) -> Result<Option<Command>> {
        let mut command;
        match interface {
            Interface::Resp | Interface::Grpc | Interface::Rust => return Ok(None),
            Interface::Go => command = Command::new(&self.go),
            Interface::Python => {
                command = Command::new("python3");
                command.arg(&self.python);
            }
            Interface::TypeScript => {
                command = Command::new("node");
                command.arg(&self.typescript);
            }
            Interface::Embedded => {
                command = Command::new(sibling_binary("examples/operations")?);
                command.current_dir(&self.local.data);
            }
        }
        Ok(Some(command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warm_up_is_ignored_and_a_missing_operation_is_an_error() {
        let printed = "push 9\nwork 8\npush 0.5\nwork 2e-1\n";
        let durations = parse_durations(printed, &[Operation::Push, Operation::Work]).unwrap();
        assert_eq!(durations.into_values().collect::<Vec<_>>(), [0.5, 0.2]);
        assert!(parse_durations(printed, &[Operation::Read]).is_err());
    }
}
