//! The benchmarks in the kind cluster. A Job puts Flin under load, and the peers are measured the
//! same way in the same run. The cluster is then scaled under load. The results are written to JSON
//! files and to `docs/reference/benchmarks.md`. The benchmarks without Kubernetes are in
//! `flin-bench`.

mod bullmq;
mod environment;
mod memory;
mod messages;
mod peer;
mod report;
mod scale;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use flin_bench::bullmq::BullMq;
use flin_bench::report::publish;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use self::report::{Report, Settings};
use crate::harness::{FlinCluster, Kubernetes, Output, TestNamespace, with_namespace};
use crate::load::report::{Outage, Workload};
use crate::traffic::{Note, OutputLine};

/// The number of partitions in the measured cluster. This is Flin's default.
const PARTITIONS: u32 = 64;
/// How long the writers run in the benchmark that kills a leader.
const OUTAGE_SECONDS: u64 = 20;
/// The time that a run needs on top of its measured time, for warming up, connecting and slack.
const OVERHEAD_SECONDS: u64 = 8;

/// Options of `bench`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Measure in the kind cluster.
    #[arg(long, required = true)]
    kind: bool,
    /// Run only this part of the benchmark.
    #[arg(long, value_enum)]
    only: Option<Subject>,
    /// Other stores to measure, in the same way and in the same run.
    #[arg(long, value_enum, value_delimiter = ',')]
    peers: Vec<Peer>,
    /// The measured duration of each run.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// The number of rounds. Each round measures every store in turn.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The number of connections. Each has one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: u32,
    /// The number of keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
    /// The number of keys in the scaling benchmark.
    #[arg(long, default_value_t = 100_000)]
    scale_keys: u32,
    #[command(flatten)]
    bullmq: BullMq,
    /// The JSON file for the request results. The other results are written to `messages.json`,
    /// `bullmq.json` and `scale.json` in the same directory.
    #[arg(long)]
    out: Option<PathBuf>,
    /// The Markdown page whose marked sections show the results. Skipped if the file does not
    /// exist.
    #[arg(long, default_value = "docs/reference/benchmarks.md")]
    page: PathBuf,
}

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Subject {
    /// Requests, the loss of a leader, and idle memory usage.
    Requests,
    /// Scaling up and down under load.
    Scale,
    /// Queues and topics.
    Messages,
    /// BullMQ on the demo cluster.
    Bullmq,
}

/// A store that Flin is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    /// Three etcd members, for requests.
    Etcd,
    /// Three NATS servers, for queues and topics.
    Nats,
}

/// Runs the benchmarks, prints the tables and writes the result files.
///
/// # Errors
/// Fails if a measurement fails or an acknowledged write was lost.
pub(crate) async fn run(kubernetes: &Kubernetes, options: &Options) -> Result<()> {
    let is_wanted = |subject| options.only.is_none_or(|only| only == subject);
    let output_path = |name| options.out.as_ref().map(|out| out.with_file_name(name));

    if is_wanted(Subject::Requests) {
        requests(kubernetes, options).await?;
    }
    if is_wanted(Subject::Scale) {
        let report = scale::measure(kubernetes, options.scale_keys).await?;
        publish(&report, output_path("scale.json").as_deref(), &options.page)?;
    }
    if is_wanted(Subject::Messages) {
        let report = messages::measure(kubernetes, options).await?;
        publish(&report, output_path("messages.json").as_deref(), &options.page)?;
    }
    if is_wanted(Subject::Bullmq) {
        let report = bullmq::measure(kubernetes, options).await?;
        publish(&report, output_path("bullmq.json").as_deref(), &options.page)?;
    }
    Ok(())
}

async fn requests(kubernetes: &Kubernetes, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0 && options.seconds > 0, "--rounds and --seconds must be at least 1");
    let with_etcd = options.peers.contains(&Peer::Etcd);
    let environment =
        environment::read(kubernetes, with_etcd.then(|| Peer::Etcd.image()).transpose()?).await?;
    println!("{}", environment.describe());

    let memory = memory::read_idle(kubernetes).await.context("measure idle memory use")?;
    println!("{}", memory.summary());

    let report = with_namespace(kubernetes, "e2e-bench", async |namespace| {
        let spec = json!({"replicas": 3, "partitions": PARTITIONS, "storage": {"size": "5Gi"}});
        let cluster = FlinCluster::create(namespace, "bench", spec).await?;
        let etcd = if with_etcd { Peer::Etcd.start(namespace).await? } else { Vec::new() };
        let etcd: Vec<_> = etcd.iter().map(|host| format!("http://{host}:2379")).collect();
        cluster.await_available().await?;

        let mut report = Report {
            environment,
            settings: Settings {
                seconds: options.seconds,
                rounds: options.rounds,
                connections: options.connections,
                keys: options.keys,
                value_bytes: 256,
                partitions: PARTITIONS,
                replicas: 3,
            },
            runs: Vec::new(),
            settled: Vec::new(),
            outages: Vec::new(),
            memory,
        };

        measure(&cluster, &etcd, options, &mut report).await.context("measure")?;
        report.outages.push(flin_outage(&cluster).await.context("kill a Flin leader")?);
        if with_etcd {
            let outage = etcd_outage(&cluster, &etcd).await.context("kill the etcd leader")?;
            report.outages.push(outage);
        }
        Ok(report)
    })
    .await?;

    publish(&report, options.out.as_deref(), &options.page)?;
    report.ensure_nothing_lost()
}

async fn measure(
    cluster: &FlinCluster,
    etcd: &[String],
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let systems = if etcd.is_empty() { 2 } else { 3 };
    let runs = u64::from(options.rounds) * systems * Workload::ALL.len() as u64;
    let timeout = Duration::from_secs(runs * (options.seconds + OVERHEAD_SECONDS) + 240);

    let mut args = vec!["load".to_owned(), "measure".to_owned()];
    args.extend(stores(cluster, etcd));
    for (name, value) in [
        ("--seconds", options.seconds),
        ("--rounds", u64::from(options.rounds)),
        ("--connections", u64::from(options.connections)),
        ("--keys", u64::from(options.keys)),
    ] {
        args.extend([name.to_owned(), value.to_string()]);
    }

    let mut job = cluster.namespace.start_job(cluster.job("measure", args), timeout).await?;
    while let Some(line) = job.next().await? {
        match line {
            OutputLine::Note(Note::Run(run)) => {
                println!("{}", report::run_line(&run));
                report.runs.push(run);
            }
            OutputLine::Note(Note::DurabilityResult(settled)) => {
                println!("{}: {}", settled.store, settled.verdict);
                report.settled.push(settled);
            }
            OutputLine::Note(Note::Finished {}) => return Ok(()),
            OutputLine::Note(Note::Problem { text }) => bail!("{text}"),
            OutputLine::Note(_) | OutputLine::Record(_) => {}
            OutputLine::Other(text) => eprintln!("{text}"),
        }
    }
    bail!("the Job exited before it finished")
}

async fn flin_outage(cluster: &FlinCluster) -> Result<Outage> {
    outage(cluster, "flin", stores(cluster, &[]), async |namespace, _| {
        let victim = cluster.leading_pod().await?;
        namespace.sigkill(std::slice::from_ref(&victim)).await
    })
    .await
}

async fn etcd_outage(cluster: &FlinCluster, etcd: &[String]) -> Result<Outage> {
    outage(cluster, "etcd", stores(cluster, etcd), async |namespace, leader| {
        let leader = leader.context("the Job reported no etcd leader")?;
        let name = leader.trim_start_matches("http://").split('.').next().unwrap_or_default();
        let victim = namespace.api::<Pod>().get(name).await?;
        namespace.sigkill(std::slice::from_ref(&victim)).await
    })
    .await
}

/// Writes to every partition, calls `kill` once the load is steady, and returns what the writers
/// observed.
async fn outage(
    cluster: &FlinCluster,
    store: &str,
    stores: Vec<String>,
    kill: impl AsyncFnOnce(&TestNamespace, Option<String>) -> Result<()>,
) -> Result<Outage> {
    let mut args = vec!["load".to_owned(), "outage".to_owned()];
    args.extend(stores);
    for (name, value) in [
        ("--store", store.to_owned()),
        ("--partitions", PARTITIONS.to_string()),
        ("--seconds", OUTAGE_SECONDS.to_string()),
    ] {
        args.extend([name.to_owned(), value]);
    }

    let options = cluster.job(&format!("outage-{store}"), args);
    let timeout = Duration::from_secs(OUTAGE_SECONDS + 120);
    let mut job = cluster.namespace.start_job(options, timeout).await?;

    let mut output = Output::default();
    let steady = job.until(&mut output, |note| matches!(note, Note::Steady { .. })).await?;
    let leader = match steady {
        Note::Steady { leader } => leader,
        _ => None,
    };

    let (killed, output) =
        futures::join!(kill(&cluster.namespace, leader), job.finish_into(output));
    killed?;

    let found = output?.notes.into_iter().find_map(|note| match note {
        Note::Outage(outage) => Some(outage),
        _ => None,
    });
    let outage = found.context("the Job reported no outage")?;
    println!("{}", report::outage_table(std::slice::from_ref(&outage)));
    Ok(outage)
}

fn stores(cluster: &FlinCluster, etcd: &[String]) -> Vec<String> {
    let mut args = vec!["--target".to_owned(), cluster.address()];
    if !etcd.is_empty() {
        args.extend(["--etcd".to_owned(), etcd.join(",")]);
    }
    args
}
