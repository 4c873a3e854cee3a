//! Benchmarks queues and topics under load from Jobs, compared with NATS in the same cluster.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::document::{Part, STRINGS, latency};
use super::environment::{self, Environment};
use super::{Options, PARTITIONS, Peer};
use crate::harness::{FlinCluster, JobOptions, Kubernetes, TestNamespace, with_namespace};
use crate::load::report::{Failed, Latencies, Load};
use crate::traffic::OutputLine;

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --kind: messages");
/// The time that a Job may need on top of the measured time, to start, connect and read the
/// remaining messages.
const OVERHEAD: Duration = Duration::from_secs(90);

/// The workloads, each with its `flin-e2e load` arguments.
const WORKLOADS: [(&str, &[&str]); 3] = [
    ("Q1, one queue", &["work"]),
    ("Q1, 64 queues", &["work", "--queues", "64"]),
    ("T1, 8 shards", &["topic"]),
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
                    ensure!(is_clean || *name != "flin", "{workload} went wrong: {load:?}");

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
    bail!("{name} ended without figures; its last line is {last:?}")
}

/// Formats the results as Markdown.
pub(super) fn figures(report: &Report) -> String {
    let Report { environment, seconds, rounds, runs } = report;
    let mut text = format!(
        "{}.\n\n64 workers or publishers with one request in flight each, messages of 1 KiB on \
         three nodes; medians of {rounds} rounds of {seconds} s, with the lowest and highest \
         round.\n\n",
        environment.summary()
    );
    text += "| workload | store | messages/s | range | p50 | p99 | to NATS |\n";
    text += "|---|---|---:|---:|---:|---:|---:|\n";

    let mut rounds = BTreeMap::<_, Vec<&Latencies>>::new();
    for Run { workload, store, load, .. } in runs {
        rounds.entry((&**workload, &**store)).or_default().push(&load.all);
    }
    let sorted = |rounds: &[&Latencies], of: fn(&Latencies) -> f64| {
        let mut values: Vec<f64> = rounds.iter().map(|round| of(round)).collect();
        values.sort_by(f64::total_cmp);
        values
    };
    let median = |rounds: &[&Latencies], of| sorted(rounds, of)[rounds.len() / 2];

    for ((workload, store), all) in &rounds {
        let rates = sorted(all, |round| round.per_second);
        let rate = rates[rates.len() / 2];
        let nats = rounds.get(&(*workload, "nats")).filter(|_| *store != "nats");
        let ratio =
            nats.map(|nats| format!("{:.1}x", rate / median(nats, |round| round.per_second)));
        writeln!(
            text,
            "| {workload} | {} | {rate:.0} | {:.0} to {:.0} | {} | {} | {} |",
            if *store == "nats" { "NATS" } else { "Flin" },
            rates[0],
            rates[rates.len() - 1],
            latency(median(all, |round| round.p50_us) as u64),
            latency(median(all, |round| round.p99_us) as u64),
            ratio.as_deref().unwrap_or("-"),
        )
        .expect(STRINGS);
    }

    text.push('\n');
    for Run { workload, store, round, load } in runs {
        for Failed { count, first } in &load.errors {
            writeln!(
                text,
                "- {workload}, round {round}: {store} refused {count} requests ({first})."
            )
            .expect(STRINGS);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;
    use crate::bench::environment::tests::host;

    #[test]
    fn committed_page_shows_the_committed_messages() {
        page_shows("messages.json", PART, figures);
    }

    #[test]
    fn the_table_shows_medians_and_their_ratio() {
        let run = |store: &str, round, per_second| {
            let p50_us = 900.0;
            let p99_us = 12_345.0;
            let p999_us = 1e6;
            let all = Latencies { answered: 1, per_second, p50_us, p99_us, p999_us };
            let load = Load {
                all,
                answered_before: 0,
                misses: 0,
                errors: Vec::new(),
                generator_processors: 0.1,
                ceiling_per_second: None,
            };
            Run { workload: "Q1".into(), store: store.into(), round, load }
        };
        let environment = Environment {
            host: host(),
            kubernetes: "v1.36.3".into(),
            machines: 4,
            flin: "0.1.0".into(),
            peer: None,
        };
        let flin = [3_000.0, 9_000.0, 6_000.0].into_iter().zip(1..);
        let runs = flin.map(|(rate, round)| run("flin", round, rate));
        let runs = runs.chain([run("nats", 1, 2_000.0)]).collect();
        let text = figures(&Report { environment, seconds: 10, rounds: 3, runs });
        let row = "| Q1 | Flin | 6000 | 3000 to 9000 | 900 µs | 12.3 ms | 3.0x |";
        assert!(text.contains(row), "{text}");
        assert!(
            text.contains("| Q1 | NATS | 2000 | 2000 to 2000 | 900 µs | 12.3 ms | - |"),
            "{text}"
        );
    }
}
