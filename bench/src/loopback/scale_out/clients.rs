//! Runs a row's workload against a cluster.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use flin_bench::bullmq::{Backend, Jobs};
use flin_bench::load;
use flin_bench::output;
use tokio::runtime::Handle;

use super::Options;
use super::generator::{Generator, KEYS, VALUE_BYTES};
use super::rows::{Load, PYTHON_JOBS, Row};
use crate::loopback::nodes::Nodes;
use crate::loopback::sibling_binary;

/// The number of connections per node, with shared cores and with a CPU quota.
pub(super) const SHARED_CONNECTIONS: usize = 24;
pub(super) const QUOTA_CONNECTIONS: usize = 48;

/// The clients of one row.
pub(super) struct Clients<'a> {
    row: &'a Row,
    options: &'a Options,
    generator: Option<Arc<Generator>>,
    runtime: Handle,
}

/// The result of a run.
pub(super) struct Outcome {
    pub(super) per_second: f64,
    /// The number of successful requests or jobs, including the warm-up.
    pub(super) completed: u64,
    pub(super) failed: u64,
}

impl<'a> Clients<'a> {
    pub(super) fn new(row: &'a Row, options: &'a Options) -> Self {
        let generator = match row.load {
            Load::Requests { template, pipeline } => {
                Some(Generator::new(template, pipeline).into())
            }
            _ => None,
        };
        Clients { row, options, generator, runtime: Handle::current() }
    }

    /// Runs the workload through the first `connected` nodes. A framework connects to just one of
    /// them, which is chosen by `round`.
    pub(super) fn run(
        &self,
        nodes: &Nodes,
        connected: u16,
        round: u16,
        seconds: u32,
    ) -> Result<Outcome> {
        let per_node = if self.row.has_quota { QUOTA_CONNECTIONS } else { SHARED_CONNECTIONS };
        let connections = per_node * usize::from(connected);
        let port = nodes.resp_port(round % connected);

        match self.row.load {
            Load::Requests { .. } => {
                let addresses = (0..connected).cycle().map(|node| nodes.resp_address(node));
                let addresses: Vec<_> = addresses.take(connections).collect();
                let generator = self.generator.clone().expect("a request workload has a generator");

                let began = Instant::now();
                let run = generator.run(addresses, Duration::from_secs(seconds.into()));
                let counts = self.runtime.block_on(self.runtime.spawn(run))??;
                let per_second = counts.succeeded as f64 / began.elapsed().as_secs_f64();
                Ok(Outcome { per_second, completed: counts.succeeded, failed: counts.failed })
            }
            Load::Routed { reads } => {
                let flags = format!("--cluster --reads {reads} --connections {connections}");
                flin_bench(&nodes.cluster_address(0), &flags, seconds)
            }
            Load::BullMq => {
                let backend = Backend::Redis(None);
                Ok(self.options.bullmq.run(port, backend, seconds.into(), 1_000)?.into())
            }
            Load::Framework(words) => framework(words, port, seconds),
            Load::JobsBesideCache => std::thread::scope(|scope| {
                // Read the cache for 2 s longer, to cover the worker's startup.
                let address = nodes.resp_address(0);
                let flags = "--reads 100 --rate 2500 --connections 16";
                let cache = scope.spawn(move || flin_bench(&address, flags, seconds + 2));

                let jobs = framework(&["python3", PYTHON_JOBS, "rq-steady"], port, seconds)?;
                let failed = cache.join().expect("the thread does not panic")?.failed;
                Ok(Outcome { failed, ..jobs })
            }),
        }
    }
}

/// Writes every key once.
pub(super) fn fill(nodes: &Nodes) -> Result<()> {
    let mut bench = flin_bench_command(&nodes.resp_address(0))?;
    output(bench.args(["--requests", "1", "--pipeline", "64", "--connections", "8"])).map(drop)
}

fn flin_bench(address: &str, flags: &str, seconds: u32) -> Result<Outcome> {
    let mut bench = flin_bench_command(address)?;
    bench.args(["--no-fill", "--seconds", &seconds.to_string()]).args(flags.split(' '));

    let load: load::Load = serde_json::from_str(&output(&mut bench)?)?;
    let failed = load.errors.iter().map(|error| error.count).sum();
    Ok(Outcome { per_second: load.all.per_second, completed: load.all.answered, failed })
}

fn flin_bench_command(address: &str) -> Result<Command> {
    let mut bench = Command::new(sibling_binary("flin")?);
    bench.args(["bench", address, "--warm-up", "0", "--prefix", "k:", "-o", "json"]);
    bench.args(["--keys", &KEYS.to_string(), "--value-size", &VALUE_BYTES.to_string()]);
    Ok(bench)
}

/// Runs the command in `words`, with the number of seconds as its last argument.
fn framework(words: &[&str], port: u16, seconds: u32) -> Result<Outcome> {
    let mut program = Command::new(words[0]);
    program.args(&words[1..]).arg(seconds.to_string());
    for variable in ["REDIS_PORT", "REDIS_OTHER_PORT"] {
        program.env(variable, port.to_string());
    }

    // Parse only the last line, because Sidekiq prints a line of its own first.
    let printed = output(&mut program)?;
    let last_line = printed.lines().last().unwrap_or_default();
    let jobs: Jobs =
        serde_json::from_str(last_line).with_context(|| format!("parse {printed:?}"))?;
    Ok(jobs.into())
}

impl From<Jobs> for Outcome {
    fn from(jobs: Jobs) -> Self {
        Outcome { per_second: jobs.per_second, completed: jobs.completed, failed: 0 }
    }
}
