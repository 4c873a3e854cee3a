//! Measures BullMQ jobs per second. With kind, the worker runs on the host because no image
//! contains Node.js, and it reaches the demo cluster through a mapped port.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use flin_bench::bullmq::{Backend, CONCURRENCY};
use flin_bench::report::{Results, Section, Spread, Table};
use redis::AsyncCommands as _;
use serde::{Deserialize, Serialize};

use super::Options;
use super::environment::{self, Environment};
use crate::harness::{DEMO_RESP, Kubernetes, connect_demo, demo_credentials};

/// The numbers of unfinished jobs to measure with: one without a backlog and one with a backlog.
const UNFINISHED: [u32; 2] = [CONCURRENCY, 1_000];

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

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --kind: bullmq";

    fn section(&self) -> Section {
        let Report { environment, has_tls, seconds, rounds, per_second } = self;
        let mut table = Table::new(&[], &["unfinished jobs", "jobs/s", "range"]);
        for (unfinished, rates) in UNFINISHED.iter().zip(per_second) {
            if let Some(Spread { median, low, high }) = Spread::of(rates.iter().copied()) {
                let range = format!("{low:.0} to {high:.0}");
                table.row(&[], [unfinished.to_string(), format!("{median:.0}"), range]);
            }
        }

        let mut section = Section::new(environment.describe());
        section.push(format!(
            "One worker runs {CONCURRENCY} jobs at a time, {} TLS. The figures are medians of \
     {rounds} rounds of {seconds} s.",
            if *has_tls { "with" } else { "without" },
        ));
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_jobs() {
        flin_bench::report::assert_page_shows::<Report>("bullmq.json");
    }
}
