//! Benchmarks queues and topics under load from Jobs, compared with NATS in the same cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use flin_bench::load::Load;
use flin_bench::report::{Results, Round, Section, throughput_table};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::environment::{self, Environment};
use super::{Options, PARTITIONS, Peer};
use crate::harness::{FlinCluster, JobOptions, Kubernetes, TestNamespace, with_namespace};
use crate::traffic::OutputLine;

/// The time that a Job may need on top of the measured time, to start, connect and read the
/// remaining messages.
const OVERHEAD: Duration = Duration::from_secs(90);

/// The workloads, each with its `flin-e2e load` arguments.
const WORKLOADS: [(&str, &[&str]); 3] = [
    ("one queue", &["work"]),
    ("64 queues", &["work", "--queues", "64"]),
    ("topic with 8 shards", &["topic"]),
];

/// The complete results, as written to `messages.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(rename = "facts")]
    environment: Environment,
    seconds: u64,
    rounds: u32,
    runs: Vec<Run>,
}

/// The result of one workload on one store in one round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Run {
    workload: String,
    store: String,
    /// The round, starting at 1.
    round: u32,
    load: Load,
}

/// A store's name and addresses, as passed to `flin-e2e load`.
struct Store {
    name: &'static str,
    members: Vec<String>,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if a Job does not finish, or if Flin rejects or loses a message.
pub(super) async fn measure(kubernetes: &Kubernetes, options: &Options) -> Result<Report> {
    let with_nats = options.peers.contains(&Peer::Nats);
    let environment =
        environment::read(kubernetes, with_nats.then(|| Peer::Nats.image()).transpose()?).await?;
    let seconds = options.seconds;
    let rounds = options.rounds;

    with_namespace(kubernetes, "e2e-bench-messages", async |namespace| {
        let spec = json!({"replicas": 3, "partitions": PARTITIONS, "storage": {"size": "5Gi"}});
        let cluster = FlinCluster::create_available(namespace, "bench", spec).await?;
        let mut stores = vec![Store { name: "flin", members: vec![cluster.address()] }];
        if with_nats {
            let hosts = Peer::Nats.start(namespace).await?;
            let members = hosts.into_iter().map(|host| format!("{host}:4222")).collect();
            stores.push(Store { name: "nats", members });
        }

        let mut runs = Vec::new();
        for round in 1..=rounds {
            for (number, (workload, verb)) in WORKLOADS.iter().enumerate() {
                // Start with a different store each time.
                stores.rotate_left(1);
                for Store { name, members } in &stores {
                    let mut args = vec!["load".to_owned()];
                    args.extend(verb.iter().map(|&word| word.to_owned()));
                    args.extend(["--seconds".to_owned(), seconds.to_string()]);
                    args.extend(["--store".to_owned(), (*name).to_owned()]);
                    args.extend(members.iter().cloned());

                    let job = cluster.job(&format!("{name}-{number}-{round}"), args);
                    let load =
                        load(namespace, job, Duration::from_secs(seconds) + OVERHEAD).await?;
                    let is_clean = load.errors.is_empty() && load.misses == 0;
                    ensure!(
                        is_clean || *name != "flin",
                        "{workload} had errors or missing messages: {load:?}"
                    );

                    println!(
                        "round {round}  {workload}  {name:<4}  {:>6.0}/s",
                        load.all.per_second
                    );
                    let workload = (*workload).to_owned();
                    let store = (*name).to_owned();
                    runs.push(Run { workload, store, round, load });
                }
            }
        }
        Ok(Report { environment, seconds, rounds, runs })
    })
    .await
}

/// Runs a Job until it has printed its results. The Job's pod stays around, idle, for a while
/// afterwards.
async fn load(namespace: &TestNamespace, job: JobOptions, timeout: Duration) -> Result<Load> {
    let name = job.name.clone();
    let mut job = namespace.start_job(job, timeout).await?;
    let mut last = String::new();
    while let Some(line) = job.next().await? {
        if let OutputLine::Other(text) = line {
            match serde_json::from_str(&text) {
                Ok(load) => return Ok(load),
                Err(_) => last = text,
            }
        }
    }
    bail!("{name} exited without printing results; its last line was {last:?}")
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --kind: messages";

    fn section(&self) -> Section {
        let Report { environment, seconds, rounds, runs } = self;
        let mut section = Section::new(environment.describe());
        section.push(format!(
            "64 workers or publishers each have one request in flight, and messages are 1 KiB. The \
     figures are medians of {rounds} rounds of {seconds} s."
        ));

        let title = |run: &Run| if run.store == "nats" { "NATS" } else { "Flin" };
        let measured = runs.iter().map(|run| Round {
            workload: &run.workload,
            store: title(run),
            per_second: run.load.all.per_second,
            percentiles_us: [run.load.all.p50_us, run.load.all.p99_us, run.load.all.p999_us],
        });
        section.push(throughput_table(measured, "messages", "NATS"));

        let mut failures = BTreeMap::<_, u64>::new();
        for run in runs {
            for failed in &run.load.errors {
                *failures.entry((title(run), &run.workload)).or_default() += failed.count;
            }
        }
        for ((store, workload), count) in failures {
            section.push(format!(
                "{count} requests to {store} failed in the workload \"{workload}\"."
            ));
        }
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_messages() {
        flin_bench::report::assert_page_shows::<Report>("messages.json");
    }
}
