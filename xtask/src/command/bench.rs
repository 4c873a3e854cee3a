//! `cargo xtask bench`: benchmarks of Flin and its peers, in the kind cluster, on loopback, or of
//! the embedded library.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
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
use crate::workspace::Workspace;

/// The module that is etcd, in the Go module of the node image.
const ETCD: &str = "go.etcd.io/etcd/server/v3";

/// The length of a measurement, unless the benchmark or the user asks for another.
const SECONDS: u32 = 5;

/// The benchmarks that do not take the options of `--scaling`.
const OTHER_THAN_SCALING: [&str; 10] = [
    "kind",
    "local",
    "redis",
    "elements",
    "whole_keys",
    "cache",
    "larger_than_memory",
    "scale_out",
    "standby",
    "embedded",
];

/// Options of `bench`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("place").required(true).args(OTHER_THAN_SCALING).arg("scaling"))]
pub(crate) struct Options {
    /// Measure in the kind cluster
    #[arg(long)]
    kind: bool,
    /// Measure nodes and a Redis on loopback, without Kubernetes
    #[arg(long)]
    local: bool,
    /// Measure commands, scripts and BullMQ on one node and three, beside Redis 8, PostgreSQL and
    /// the least that a synced write costs
    #[arg(long, conflicts_with = "peers")]
    redis: bool,
    /// Measure the commands that name one element on small and large keys, beside Redis 8
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    elements: bool,
    /// Measure how long commands on a whole large key hold up another client, beside Redis 8
    #[arg(long, conflicts_with_all = ["peers", "seconds"])]
    whole_keys: bool,
    /// Measure the hit rate of a cache, beside Redis 8
    #[arg(long, conflicts_with_all = ["peers", "only", "seconds"])]
    cache: bool,
    /// Measure a node whose data are ten times as large as its memory, beside Kvrocks
    #[arg(long, conflicts_with_all = ["peers", "only"])]
    larger_than_memory: bool,
    /// Measure the replacement of a node, and 3 -> 5 -> 3 nodes, with gigabytes on loopback
    #[arg(long, conflicts_with_all = ["peers", "rounds"])]
    scaling: bool,
    /// With --scaling: the size of the data, in percent
    #[arg(long, default_value_t = 100, conflicts_with_all = OTHER_THAN_SCALING)]
    percent: u32,
    /// With --scaling: measure the nodes of the last release
    #[arg(long, conflicts_with_all = OTHER_THAN_SCALING)]
    released: bool,
    /// Measure what more nodes buy, compared with three nodes of the last release; needs root
    #[arg(long, conflicts_with = "peers")]
    scale_out: bool,
    /// Measure the lag of a standby under load, and its promotion
    #[arg(long, conflicts_with_all = ["peers", "only", "rounds"])]
    standby: bool,
    /// Measure the embedded library beside RocksDB; there is nothing else to choose but --rounds
    #[arg(long, conflicts_with_all = ["peers", "only", "seconds", "out"])]
    embedded: bool,
    /// Also measure clusters of these in the same run: etcd, nats, and with --local also rabbitmq
    /// (Q1) and kafka (T1, T2)
    #[arg(long, value_delimiter = ',')]
    peers: Vec<String>,
    /// Only this subject (`flin-e2e bench --help` names them), or workload: S1 to S3, C1 to C3, Q1,
    /// T1 or T2 with --local, a row such as set-pipe with --redis or --scale-out, a data type with
    /// --elements or --whole-keys, values, keys or collections with --scaling
    #[arg(long)]
    only: Option<String>,
    /// Length of each measurement; 20 with --kind, 10 with --local, 600 with --standby, 3 with
    /// --scale-out, else 5. With --scaling, the most that a step may take: 600
    #[arg(long)]
    seconds: Option<u32>,
    /// How often everything is measured, in alternation; 7 with --scale-out
    #[arg(long, default_value_t = 3, default_value_if("scale_out", "true", "7"))]
    rounds: u32,
    /// Where the figures go, as JSON; by default to a file in docs/reference/benchmarks
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(crate) fn bench(workspace: &Workspace, options: Options) -> Result<()> {
    refuse_unknown(&options.peers, options.local)?;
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

/// Runs the benchmarks in a kind cluster that is up, as a test: they fail if a write is lost. The
/// figures go to the cache, and the published ones stay as they are. So the nodes of the tests will
/// do.
pub(super) fn stage(workspace: &Workspace, step: &Step) -> Result<()> {
    let folder = workspace.cache.join("benchmarks");
    fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
    let options = Options::brief(folder.join("kind.json"));
    let bench = in_kind(workspace, &Progress::start(workspace), &options)?;
    step.note(format!("the figures are in {}", folder.display()));
    bench.arg("--page").arg(folder.join("no-page.md")).logged(step.log())
}

fn refuse_unknown(peers: &[String], local: bool) -> Result<()> {
    let all = ["etcd", "nats", "rabbitmq", "kafka"];
    let (known, place) = if local { (&all[..], "--local") } else { (&all[..2], "--kind") };
    match peers.iter().find(|peer| !known.contains(&peer.as_str())) {
        Some(unknown) => {
            bail!("no peer is called `{unknown}`; with {place} there is: {}", known.join(", "))
        }
        None => Ok(()),
    }
}

/// Compiles the programs, and returns the command that measures without Kubernetes.
fn on_loopback(workspace: &Workspace, progress: &Progress, options: &Options) -> Result<Run> {
    let purpose = match options {
        _ if options.has_messaging_peer() => Purpose::CompareMessaging,
        _ if options.scale_out => Purpose::Frameworks,
        _ if options.embedded || options.scaling || options.standby => Purpose::Build,
        _ => Purpose::Compare,
    };
    progress.step("packages", |step| packages::ensure(step, purpose))?;
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;
    progress.step("compile programs", |step| compile(workspace, step, options))?;
    if options.scaling {
        return scaling(workspace, progress, options);
    }

    // All stores of a benchmark must have their data on one disk.
    let cache =
        if options.redis { peers::postgres_cache(workspace) } else { workspace.cache.clone() };
    let program = |name: &str, seconds| {
        let bench = options.program(workspace, &format!("bench-{name}"), seconds, name);
        bench.arg("--data").arg(cache.join("bench"))
    };
    if options.embedded {
        return Ok(program("embedded", SECONDS));
    }
    if options.scale_out {
        return scale_out(workspace, progress, program("scale-out", 3));
    }
    if options.standby {
        return Ok(program("standby", 600));
    }

    progress.step("Redis 8", |step| conda::ensure(workspace, step))?;
    let redis_8 = conda::programs(workspace).map(|folder| folder.join("redis-server"));
    // The commands of `--local` are also those of the older Redis that Debian has.
    let redis = redis_8.or_else(|| packages::redis_server().filter(|_| options.local));
    let redis = redis.with_context(|| format!("Redis 8 is missing: {}", conda::REMEDY))?;
    let bench = if options.redis {
        let postgres =
            progress.step("PostgreSQL", |step| peers::ensure_postgres(workspace, step))?;
        let bench = program("redis", SECONDS).arg("--postgres").arg(postgres);
        let bench = with_bullmq(workspace, progress, bench)?;
        bench.arg("--redis-benchmark").arg(redis.with_file_name("redis-benchmark"))
    } else if options.elements {
        program("elements", SECONDS)
    } else if options.whole_keys {
        program("whole-keys", SECONDS)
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

/// Builds what is measured as a release builds it, and the program that measures as for tests.
fn compile(workspace: &Workspace, step: &Step, options: &Options) -> Result<()> {
    if options.embedded {
        cargo::build_optimized_example(workspace, step, "throughput")?;
    } else {
        Profile::Shipped.build(
            workspace,
            step,
            &NODE.programs().into_iter().collect::<Vec<_>>(),
        )?;
    }
    Profile::Tested.build(workspace, step, &[E2E.name])?;

    let copy = options.runner(workspace);
    fs::copy(workspace.binary(E2E.name), &copy)
        .with_context(|| format!("write {}", copy.display()))?;
    Ok(())
}

/// Builds the last release if it is wanted, and returns the command that measures scaling.
fn scaling(workspace: &Workspace, progress: &Progress, options: &Options) -> Result<Run> {
    let mut bench = options
        .command(workspace, "bench-scaling", "scaling")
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

/// Builds the last release, installs the frameworks, and tells `bench` where they are.
fn scale_out(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    let last =
        progress.step("last release", |step| released::ensure_last_optimized(workspace, step))?;
    let python = Programs::new(workspace, "frameworks", Language::Python)?;
    progress.step("Celery and RQ", |step| python.install(step))?;

    let bench = python.with_python_packages(bench).arg("--released").arg(last);
    with_bullmq(workspace, progress, bench)
}

/// Installs the peers of `--local`, and tells `bench` where they are.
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
    if options.has_peer("rabbitmq") {
        let server = progress.step("RabbitMQ", |step| peers::ensure_rabbitmq(workspace, step))?;
        bench = bench.arg("--rabbitmq").arg(server);
    }
    if options.has_peer("kafka") {
        let jars = progress.step("Kafka", |step| peers::ensure_kafka(workspace, step))?;
        bench = bench.arg("--kafka").arg(jars);
    }
    if options.has_messaging_peer() {
        let load = progress.step("load", |step| peers::ensure_load(workspace, step))?;
        bench = bench.arg("--load").arg(load);
    }
    Ok(bench)
}

/// Installs BullMQ, and tells `bench` where it is.
fn with_bullmq(workspace: &Workspace, progress: &Progress, bench: Run) -> Result<Run> {
    let bullmq = Programs::new(workspace, "frameworks", Language::Node)?;
    progress.step("Node.js", |step| packages::ensure(step, Purpose::Generate))?;
    progress.step("BullMQ", |step| bullmq.install(step))?;
    Ok(bench.env("NODE_PATH", bullmq.node_modules()))
}

/// Brings the peers into a cluster that is up, and returns the command that measures there.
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

/// Brings the program of a peer into the cluster, as an image with its name and version.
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
    /// Every benchmark in kind, once and briefly.
    fn brief(out: PathBuf) -> Self {
        Self {
            kind: true,
            local: false,
            redis: false,
            elements: false,
            whole_keys: false,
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

    fn has_messaging_peer(&self) -> bool {
        self.has_peer("rabbitmq") || self.has_peer("kafka")
    }

    /// Where the program that measures is. On loopback it starts the programs in its own folder.
    fn runner(&self, workspace: &Workspace) -> PathBuf {
        let profile = if self.kind { Profile::Tested } else { Profile::Shipped };
        profile.folder(workspace).join(E2E.name)
    }

    /// The program that measures in rounds of `seconds`, unless the options say otherwise.
    fn program(&self, workspace: &Workspace, command: &str, seconds: u32, name: &str) -> Run {
        self.command(workspace, command, name)
            .args(["--seconds", &self.seconds.unwrap_or(seconds).to_string()])
            .args(["--rounds", &self.rounds.to_string()])
    }

    /// The program that measures, with the common options. `name` is that of its file of figures.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_that_is_not_there_is_refused_with_the_names_of_those_that_are() {
        let check = |peer: &str, local| {
            refuse_unknown(&["etcd".to_owned(), peer.to_owned()], local).map_err(|e| e.to_string())
        };
        assert_eq!(check("nats", false), Ok(()));
        assert_eq!(check("nats", true), Ok(()));
        let refused = "no peer is called `foo`; with --local there is: etcd, nats, rabbitmq, kafka";
        assert_eq!(check("foo", true), Err(refused.into()));
        assert_eq!(
            check("kafka", false),
            Err("no peer is called `kafka`; with --kind there is: etcd, nats".into())
        );
    }
}
