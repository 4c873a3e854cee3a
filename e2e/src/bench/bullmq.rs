//! Measures BullMQ jobs per second. With kind, the worker runs on the host because no image
//! contains Node.js, and it reaches the demo cluster through a mapped port.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use redis::AsyncCommands as _;
use serde::{Deserialize, Serialize};

use super::document::{Part, STRINGS};
use super::environment::{self, Environment};
use super::spread::Spread;
use super::{Options, output};
use crate::client::Credentials;
use crate::harness::{DEMO_RESP, Kubernetes, connect_demo, demo_credentials};

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --kind: bullmq");
/// The number of jobs that the worker runs concurrently.
const CONCURRENCY: u32 = 64;
/// The numbers of unfinished jobs to measure with: one without a backlog and one with a backlog.
const UNFINISHED: [u32; 2] = [CONCURRENCY, 1_000];

/// The script that adds and completes jobs.
#[derive(Debug, Args)]
pub(super) struct BullMq {
    /// The BullMQ benchmark script. Its packages must be in `NODE_PATH`.
    #[arg(long, default_value = "e2e/frameworks/node/bullmq-throughput.js")]
    bullmq: PathBuf,
}

/// The store that holds the jobs.
#[derive(Clone, Copy)]
pub(super) enum Backend<'a> {
    /// Redis or Flin, with the credentials that it requires.
    Redis(Option<&'a Credentials>),
    Postgres,
}

/// The results that the script prints.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Jobs {
    pub(super) per_second: f64,
    /// The number of completed jobs, including the warm-up.
    pub(super) completed: u64,
}

impl BullMq {
    /// Runs the script against a loopback port.
    ///
    /// # Errors
    /// Fails if the script fails.
    pub(super) fn run(
        &self,
        port: u16,
        backend: Backend<'_>,
        seconds: u64,
        unfinished: u32,
    ) -> Result<Jobs> {
        let mut node = Command::new("node");
        node.arg(&self.bullmq).arg("--json");
        node.args([port.into(), seconds, CONCURRENCY.into()].map(|number| number.to_string()));
        node.args(["bull", &unfinished.to_string()]);
        match backend {
            Backend::Redis(credentials) => {
                node.env_remove("BACKEND").env("CREDENTIALS", serde_json::to_string(&credentials)?)
            }
            Backend::Postgres => node.env("BACKEND", "postgres"),
        };
        serde_json::from_str(&output(&mut node)?).context("understand the figures of BullMQ")
    }
}

/// The complete results, as written to `bullmq.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(rename = "facts")]
    environment: Environment,
    has_tls: bool,
    seconds: u64,
    rounds: u32,
    /// The jobs per second in each round, for each of [`UNFINISHED`].
    per_second: [Vec<f64>; 2],
}

/// Runs the benchmark against the demo cluster.
///
/// # Errors
/// Fails if BullMQ receives an error.
pub(super) async fn measure(kubernetes: &Kubernetes, options: &Options) -> Result<Report> {
    let Options { seconds, rounds, .. } = *options;
    let credentials = demo_credentials(kubernetes).await?;
    let port = DEMO_RESP.parse::<SocketAddr>()?.port();
    let backend = Backend::Redis(Some(&credentials));

    let mut per_second = [Vec::new(), Vec::new()];
    for round in 1..=rounds {
        for (unfinished, rates) in UNFINISHED.into_iter().zip(&mut per_second) {
            let jobs = options.bullmq.run(port, backend, seconds, unfinished)?;
            println!("round {round}  BullMQ, {unfinished} unfinished  {:.0}/s", jobs.per_second);
            rates.push(jobs.per_second);
        }
    }

    remove_queues(kubernetes).await.context("remove the queues from the demo cluster")?;
    let environment = environment::read(kubernetes, None).await?;
    Ok(Report { environment, has_tls: credentials.ca.is_some(), seconds, rounds, per_second })
}

/// Deletes the benchmark's queues. The script leaves unfinished jobs behind, and the demo cluster
/// outlives the benchmark.
async fn remove_queues(kubernetes: &Kubernetes) -> Result<()> {
    let mut connection = connect_demo(kubernetes).await?;
    let keys: Vec<String> = connection.keys("bull:throughput-*").await?;
    for chunk in keys.chunks(100) {
        let () = connection.del(chunk).await?;
    }
    Ok(())
}

/// Formats the results as Markdown.
pub(super) fn figures(report: &Report) -> String {
    let Report { environment, has_tls, seconds, rounds, per_second } = report;
    let mut text = format!(
        "{}.\n\nOne worker runs {CONCURRENCY} jobs at a time, {} TLS; medians of {rounds} rounds \
         of {seconds} s, with the lowest and highest round.\n\n| unfinished jobs | jobs/s | range \
         |\n|---:|---:|---:|\n",
        environment.summary(),
        if *has_tls { "with" } else { "without" },
    );
    for (unfinished, rates) in UNFINISHED.iter().zip(per_second) {
        if let Some(Spread { median, low, high }) = Spread::of(rates.iter().copied()) {
            writeln!(text, "| {unfinished} | {median:.0} | {low:.0} to {high:.0} |")
                .expect(STRINGS);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;

    #[test]
    fn committed_page_shows_the_committed_jobs() {
        page_shows("bullmq.json", PART, figures);
    }
}
