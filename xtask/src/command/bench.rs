//! `cargo xtask bench`: benchmarks Flin and comparable systems (peers) in the kind cluster or on
//! loopback, or benchmarks the embedded library.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::cargo::{self, Profile};
use crate::cluster;
use crate::conda;
use crate::gotools;
use crate::images::{self, E2E, NODE};
use crate::nodeimage;
use crate::packages::{self, Purpose};
use crate::peers;
use crate::programs::{Language, Programs};
use crate::progress::{Progress, Step};
use crate::released;
use crate::rocksdb;
use crate::shell::{Run, run};
use crate::versions::{self, Versions};
use crate::workers::{self, Installed};
use crate::workspace::Workspace;

/// The path of the etcd module in the node image's `go.mod`.
const ETCD: &str = "go.etcd.io/etcd/server/v3";

/// The binary that runs the benchmarks without Kubernetes.
const RUNNER: &str = "flin-bench";

/// The example with which `--interfaces` measures a client package or the embedded library.
const OPERATIONS: &str = "operations";

/// The default duration of a measurement. The benchmark or the user can override it.
const SECONDS: u32 = 5;

/// The benchmarks other than `--scaling`, none of which accept its options.
const NON_SCALING_BENCHMARKS: [&str; 14] = [
    "kind",
    "local",
    "redis",
    "workers",
    "commands",
    "interfaces",
    "elements",
    "whole_keys",
    "json",
    "cache",
    "larger_than_memory",
    "scale_out",
    "standby",
    "embedded",
];

/// Options of `bench`.
#[derive(Debug, Args)]
#[command(
    group = clap::ArgGroup::new("place").required(true).args(NON_SCALING_BENCHMARKS).arg("scaling")
)]
pub(crate) struct Options {
    /// Run the benchmarks in the kind cluster
    #[arg(long)]
    kind: bool,
    /// Benchmark Flin nodes and Redis on loopback, without Kubernetes
    #[arg(long)]
    local: bool,
    /// Benchmark commands, scripts and BullMQ on one and three nodes, compared with Redis 8,
    /// PostgreSQL and the minimum cost of a synced write
    #[arg(long, conflicts_with = "peers")]
    redis: bool,
    /// Benchmark the TypeScript package on three nodes, compared with BullMQ on Redis 8
    #[arg(long, conflicts_with_all = ["peers", "only"])]
    workers: bool,
    /// Measure the CPU time of every command on keys of three sizes, compared with Redis 8
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    commands: bool,
    /// With --commands: the number of elements in each large key. Defaults to 100000
    #[arg(long, value_name = "ELEMENTS")]
    large: Option<u64>,
    /// Time the same operations through RESP, gRPC, the client packages and the embedded library
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    interfaces: bool,
    /// Benchmark single-element commands on small and large keys, compared with Redis 8
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    elements: bool,
    /// Measure how long commands that process an entire large key block another client, compared
    /// with Redis 8
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    whole_keys: bool,
    /// Benchmark JSON commands on documents of several sizes, compared with hashes
    #[arg(long, conflicts_with_all = ["peers", "only"])]
    json: bool,
    /// Measure the cache hit rate, compared with Redis 8
    #[arg(long, conflicts_with_all = ["peers", "only", "seconds"])]
    cache: bool,
    /// Benchmark a node with ten times as much data as memory, compared with Kvrocks
    #[arg(long, conflicts_with_all = ["peers", "only"])]
    larger_than_memory: bool,
    /// Measure replacing a node, and scaling from 3 to 5 nodes and back, with gigabytes of data on
    /// loopback
    #[arg(long, conflicts_with_all = ["peers", "rounds"])]
    scaling: bool,
    /// With --scaling: the amount of data, as a percentage of the default
    #[arg(long, default_value_t = 100, conflicts_with_all = NON_SCALING_BENCHMARKS)]
    percent: u32,
    /// With --scaling: measure the latest release instead of this checkout
    #[arg(long, conflicts_with_all = NON_SCALING_BENCHMARKS)]
    released: bool,
    /// Measure the gain from adding nodes, compared with three nodes of the latest release
    /// (requires root)
    #[arg(long, conflicts_with = "peers")]
    scale_out: bool,
    /// Measure a standby's replication lag under load, and its promotion
    #[arg(long, conflicts_with_all = ["peers", "only", "rounds"])]
    standby: bool,
    /// Benchmark the embedded library against RocksDB (accepts only --rounds)
    #[arg(long, conflicts_with_all = ["peers", "only", "seconds", "out"])]
    embedded: bool,
    /// Also benchmark clusters of these systems in the same run
    #[arg(long, value_delimiter = ',', value_parser = ["etcd", "nats"])]
    peers: Vec<String>,
    /// Run only this subject (listed by `flin-e2e bench --help`) or workload. With --local: S1 to
    /// S3, C1 to C3, Q1, T1 or T2, as in local.json. With --redis or --scale-out: a name from the
    /// JSON results, such as set-pipe. With --commands: a word in the rows, such as HSET. With
    /// --interfaces: an interface, such as grpc. With --elements or --whole-keys: a data type. With
    /// --scaling: values, keys or collections
    #[arg(long)]
    only: Option<String>,
    /// The duration of each measurement. Defaults to 20 with --kind, 10 with --local, 600 with
    /// --standby, 3 with --scale-out, and 5 otherwise. With --scaling, this is the time limit for
    /// each step and defaults to 600
    #[arg(long)]
    seconds: Option<u32>,
    /// The number of rounds, each of which measures every subject in turn. Defaults to 7 with
    /// --scale-out
    #[arg(long, default_value_t = 3, default_value_if("scale_out", "true", "7"))]
    rounds: u32,
    /// The JSON file to write the results to. Defaults to a file in docs/reference/benchmarks
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(crate) fn bench(workspace: &Workspace, options: Options) -> Result<()> {
    ensure!(options.commands || options.large.is_none(), "--large requires --commands");
    let progress = Progress::start(workspace);
    let bench = if options.kind {
        super::up::bring_up_for_tests(workspace, &progress, Profile::Shipped)?;
        in_kind(workspace, &progress, &options)?
    } else {
        on_loopback(workspace, &progress, &options)?
    };
    println!();
    bench.shown()
}

/// Runs the benchmarks as a test in a running kind cluster. They fail if a write is lost.
///
/// The results are written to the cache and do not replace the published results, so the test build
/// of the nodes is good enough.
pub(super) fn stage(workspace: &Workspace, step: &Step) -> Result<()> {
    let dir = workspace.cache.join("benchmarks");
    fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    let options = Options::short_run(dir.join("kind.json"));
    let bench = in_kind(workspace, &Progress::start(workspace), &options)?;
    step.note(format!("the results are in {}", dir.display()));
    bench.arg("--page").arg(dir.join("no-page.md")).logged(step.log())
}

/// Compiles the binaries, and returns the command that runs a benchmark without Kubernetes.
fn on_loopback(workspace: &Workspace, progress: &Progress, options: &Options) -> Result<Run> {
    let purpose = match options {
        _ if options.scale_out => Purpose::Frameworks,
        _ if options.interfaces => Purpose::Clients,
        _ if options.embedded || options.scaling || options.standby => Purpose::Build,
        _ => Purpose::Compare,
    };
    progress.step("packages", |step| packages::ensure(step, purpose))?;
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;
    progress.step("compile programs", |step| compile(workspace, step, options))?;

    if options.scaling {
        return scaling(workspace, progress, options);
    }

    // All systems in a benchmark must keep their data on the same disk.
    let cache =
        if options.redis { peers::postgres_cache(workspace) } else { workspace.cache.clone() };
    let program = |name: &str, seconds| {
        let bench = options.program(workspace, name, seconds, name);
        bench.arg("--data").arg(cache.join("bench"))
    };

    if options.embedded {
        return Ok(program("embedded", SECONDS));
    }
    if options.interfaces {
        return with_examples(workspace, progress, program("interfaces", SECONDS));
    }
    if options.scale_out {
        return scale_out(workspace, progress, program("scale-out", 3));
    }
    if options.standby {
        return Ok(program("standby", 600));
    }

    progress.step("Redis 8", |step| conda::ensure(workspace, step))?;
    let redis_8 = conda::programs(workspace).map(|dir| dir.join("redis-server"));
    // `--local` only uses commands that Debian's older Redis also supports.
    let redis = redis_8.or_else(|| packages::redis_server().filter(|_| options.local));
    let redis = redis.with_context(|| format!("Redis 8 is missing: {}", conda::INSTALL_HINT))?;

    let bench = if options.redis {
        let postgres =
            progress.step("PostgreSQL", |step| peers::ensure_postgres(workspace, step))?;
        let bench = program("redis", SECONDS).arg("--postgres").arg(postgres);
        let bench = with_bullmq(workspace, progress, bench)?;
        bench.arg("--redis-benchmark").arg(redis.with_file_name("redis-benchmark"))
    } else if options.workers {
        with_worker_packages(workspace, progress, program("workers", SECONDS))?
    } else if options.commands {
        let large = options.large.map(|elements| format!("--large={elements}"));
        program("commands", SECONDS).args(large)
    } else if options.elements {
        program("elements", SECONDS)
    } else if options.whole_keys {
        program("whole-keys", SECONDS)
    } else if options.json {
        program("json", 3).arg("--redis-benchmark").arg(redis.with_file_name("redis-benchmark"))
    } else if options.cache {
        program("cache", SECONDS)
    } else if options.larger_than_memory {
        let kvrocks = progress.step("Kvrocks", |step| peers::ensure_kvrocks(workspace, step))?;
        program("larger-than-memory", SECONDS).arg("--kvrocks").arg(kvrocks)
    } else {
        with_peers(workspace, progress, options, program("local", 10))?
    };
    Ok(bench.arg("--redis").arg(redis))
}

/// Builds the binaries under test with the profile of a release, and the benchmark runner with the
/// profile of the tests unless it is under test too.
fn compile(workspace: &Workspace, step: &Step, options: &Options) -> Result<()> {
    if options.embedded {
        cargo::build_optimized_example(workspace, step, "throughput")?;
    } else {
        Profile::Shipped.build(workspace, step, &NODE.programs().collect::<Vec<_>>())?;
    }
    if options.interfaces {
        cargo::build_optimized_example(workspace, step, OPERATIONS)?;
        // The runner contains three of the clients under test.
        return cargo::build_optimized_tool(workspace, step, RUNNER);
    }
    Profile::Tested.build(workspace, step, &[RUNNER])?;

    // Do not write through the hard link that cargo leaves here when it builds the runner itself.
    let copy = options.runner(workspace);
    fs::remove_file(&copy).ok();
    fs::copy(workspace.binary(RUNNER), &copy)
        .with_context(|| format!("write {}", copy.display()))?;
    Ok(())
}

/// Builds the latest release if requested, and returns the command that runs the scaling benchmark.
fn scaling(workspace: &Workspace, progress: &Progress, options: &Options) -> Result<Run> {
    let mut bench = options
        .command(workspace, "scaling", "scaling")
        .args(["--percent", &options.percent.to_string()])
        .args(["--step-seconds", &options.seconds.unwrap_or(600).to_string(), "--data"])
        .arg(workspace.cache.join("bench"));
    if options.released {
        let last = progress
            .step("last release", |step| released::ensure_last_optimized(workspace, step))?;
        bench = bench.arg("--released").arg(last);
    }
    Ok(bench)
}

/// Builds the latest release, installs the frameworks, and passes their locations to `bench`.
fn scale_out(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    let last =
        progress.step("last release", |step| released::ensure_last_optimized(workspace, step))?;
    let python = Programs::new(workspace, "frameworks", Language::Python)?;
    progress.step("Celery and RQ", |step| python.install(step))?;

    let bench = python.with_python_packages(bench).arg("--released").arg(last);
    with_bullmq(workspace, progress, bench)
}

/// Installs the peers requested for `--local`, and passes their locations to `bench`.
fn with_peers(
    workspace: &Workspace,
    progress: &Progress,
    options: &Options,
    mut bench: Run,
) -> Result<Run> {
    if options.has_peer("etcd") {
        let etcd = progress.step("etcd", |step| nodeimage::ensure_etcd(workspace, step))?;
        bench = bench.arg("--etcd").arg(etcd);
    }
    if options.has_peer("nats") {
        let nats = progress.step("NATS server", |step| gotools::ensure_nats(workspace, step))?;
        bench = bench.arg("--nats").arg(nats);
    }
    Ok(bench)
}

/// Installs BullMQ, and passes its location to `bench`.
fn with_bullmq(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    Ok(bench.env("NODE_PATH", install_bullmq(workspace, progress)?))
}

/// Installs BullMQ and Flin's TypeScript package, and passes their locations to `bench`.
fn with_worker_packages(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    let bullmq = install_bullmq(workspace, progress)?;
    let install = |step: &Step| Installed::new(workspace, step, workers::Language::TypeScript);
    let flin = progress.step("TypeScript package", install)?.node_modules();
    Ok(bench.env("NODE_PATH", std::env::join_paths([bullmq, flin])?))
}

/// Installs the client packages, and passes the locations of their examples to `bench`.
fn with_examples(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    let install =
        |title, language| progress.step(title, |step| Installed::new(workspace, step, language));
    let go = install("Go package", workers::Language::Go)?;
    let python = install("Python package", workers::Language::Python)?;
    let typescript = install("TypeScript package", workers::Language::TypeScript)?;

    let bench = bench.arg("--go").arg(go.program(OPERATIONS));
    let bench = bench.arg("--python").arg(python.program(OPERATIONS));
    let bench = bench.arg("--typescript").arg(typescript.program(OPERATIONS));
    Ok(bench.env("PYTHONPATH", python.python_packages()))
}

/// Installs BullMQ, and returns the directory that contains it.
fn install_bullmq(workspace: &Workspace, progress: &Progress) -> Result<PathBuf> {
    let bullmq = Programs::new(workspace, "frameworks", Language::Node)?;
    progress.step("Node.js", |step| packages::ensure(step, Purpose::Generate))?;
    progress.step("BullMQ", |step| bullmq.install(step))?;
    Ok(bullmq.node_modules())
}

/// Loads the peers' images into a running cluster, and returns the command that runs the benchmarks
/// there.
fn in_kind(workspace: &Workspace, progress: &Progress, options: &Options) -> Result<Run> {
    let mut bench = options.program(workspace, "bench", 20, "kind").arg("--kind");
    if options.only.as_ref().is_none_or(|only| only == "bullmq") {
        bench = with_bullmq(workspace, progress, bench)?;
    }

    if options.has_peer("etcd") {
        let binary = progress.step("etcd", |step| nodeimage::ensure_etcd(workspace, step))?;
        load(workspace, progress, "etcd", &versions::go_module(workspace, ETCD)?, binary)?;
    }
    if options.has_peer("nats") {
        let binary = progress.step("NATS server", |step| gotools::ensure_nats(workspace, step))?;
        load(workspace, progress, "nats-server", &Versions::read(workspace)?.nats, binary)?;
    }

    if !options.peers.is_empty() {
        bench = bench.args(["--peers", &options.peers.join(",")]);
    }
    Ok(bench)
}

/// Builds an image from a peer's binary, tagged with its name and version, and loads it into the
/// cluster.
fn load(
    workspace: &Workspace,
    progress: &Progress,
    program: &str,
    version: &str,
    binary: PathBuf,
) -> Result<()> {
    let name = format!("{program}:{version}");
    progress.step(&format!("image {program}"), |step| {
        let key = images::build(workspace, step, &[binary], &name, images::peer_config(program))?;
        cluster::load_images(workspace, step, &[(name.clone(), key)])
    })
}

impl Options {
    /// Returns options for one short round of every benchmark in the kind cluster.
    fn short_run(out: PathBuf) -> Self {
        Self {
            kind: true,
            local: false,
            redis: false,
            workers: false,
            commands: false,
            large: None,
            interfaces: false,
            elements: false,
            whole_keys: false,
            json: false,
            cache: false,
            larger_than_memory: false,
            scaling: false,
            scale_out: false,
            percent: 100,
            released: false,
            standby: false,
            embedded: false,
            peers: vec!["etcd".to_owned(), "nats".to_owned()],
            only: None,
            seconds: Some(5),
            rounds: 1,
            out: Some(out),
        }
    }

    fn has_peer(&self, name: &str) -> bool {
        self.peers.iter().any(|peer| peer == name)
    }

    /// Returns the path of the benchmark runner. On loopback, the runner starts the binaries that
    /// are in its own directory.
    fn runner(&self, workspace: &Workspace) -> PathBuf {
        if self.kind {
            Profile::Tested.dir(workspace).join(E2E.name)
        } else {
            Profile::Shipped.dir(workspace).join(RUNNER)
        }
    }

    /// Prepares the runner command for a benchmark that runs in rounds. Each measurement lasts
    /// `seconds`, unless `--seconds` overrides it.
    fn program(&self, workspace: &Workspace, command: &str, seconds: u32, name: &str) -> Run {
        self.command(workspace, command, name)
            .args(["--seconds", &self.seconds.unwrap_or(seconds).to_string()])
            .args(["--rounds", &self.rounds.to_string()])
    }

    /// Prepares the runner command with the common options. `name` is the base name of the default
    /// results file.
    fn command(&self, workspace: &Workspace, command: &str, name: &str) -> Run {
        let published = || PathBuf::from(format!("docs/reference/benchmarks/{name}.json"));
        let out = self.out.clone().unwrap_or_else(published);
        let program =
            run(self.runner(workspace)).dir(&workspace.root).args([command, "--out"]).arg(out);
        match &self.only {
            Some(only) => program.args(["--only", only]),
            None => program,
        }
    }
}
