//! Benchmarks scaling under load: how long it takes, how much data moves, and how clients are
//! affected.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::document::{Part, STRINGS};
use super::environment::{self, Environment};
use crate::harness::{FlinCluster, Kubernetes, with_namespace};
use crate::load::report::DurabilityResult;
use crate::under_load::{LoadOptions, ScaleResult, mib, summarize, with_load};

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --kind: scale");
/// The number of partitions in the measured cluster. This is Flin's default.
const PARTITIONS: u32 = 64;
/// The successive node counts. The cluster is created with the first count.
const NODES: [u32; 5] = [3, 5, 3, 4, 3];
/// How long one scaling step may take.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The complete results, as written to `scale.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    #[serde(rename = "facts")]
    environment: Environment,
    keys: u32,
    value_bytes: u32,
    connections: u32,
    think_ms: u32,
    partitions: u32,
    phases: Vec<ScaleResult>,
    settled: DurabilityResult,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if a scaling step does not finish, or if an acknowledged write was lost or altered.
pub(super) async fn measure(kubernetes: &Kubernetes, keys: u32) -> Result<Report> {
    let environment = environment::read(kubernetes, None).await?;
    with_namespace(kubernetes, "e2e-bench-scale", async |namespace| {
        let storage = json!({"size": "5Gi", "onScaleDown": "Delete"});
        let spec = json!({"replicas": NODES[0], "partitions": PARTITIONS, "storage": storage});
        let cluster = FlinCluster::create_available(namespace, "grown", spec).await?;

        let options =
            LoadOptions { connections: 32, think_ms: 10, ..LoadOptions::modest(keys, PARTITIONS) };
        let (phases, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES[0], TIMEOUT).await?;
            let mut phases = Vec::new();
            for nodes in &NODES[1..] {
                phases.push(loaded.scale_to(*nodes, TIMEOUT).await?);
            }
            Ok(phases)
        })
        .await?;

        let LoadOptions { value_bytes, connections, think_ms, partitions, .. } = options;
        Ok(Report {
            environment,
            keys,
            value_bytes,
            connections,
            think_ms,
            partitions,
            phases,
            settled,
        })
    })
    .await
}

/// Formats the results as Markdown.
pub(super) fn figures(report: &Report) -> String {
    let Report { environment, keys, value_bytes, connections, think_ms, partitions, .. } = report;
    let mut text = format!(
        "{}.\n\n{connections} connections, half of them routed, each resting {think_ms} ms between \
         two requests; {keys} keys of {value_bytes} bytes, {partitions} partitions.\n\n",
        environment.summary()
    );
    text += "| nodes | time | replicas moved (least) | bytes sent | to the least | longest stall, \
             routed | proxied | writes/s before | meanwhile | worst second |\n";
    text += "|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n";

    for phase in &report.phases {
        let ScaleResult {
            from,
            to,
            seconds,
            replicas_moved,
            replicas_minimum,
            bytes_sent,
            impact,
            ..
        } = phase;
        let ratio = phase.bytes_ratio().map_or("-".to_owned(), |ratio| format!("{ratio:.2}x"));
        writeln!(
            text,
            "| {from} to {to} | {seconds:.0} s | {replicas_moved} ({replicas_minimum}) | {:.0} MiB \
             | {ratio} | {} ms | {} ms | {} | {} | {} |",
            mib(*bytes_sent),
            impact.longest_routed_ms,
            impact.longest_proxied_ms,
            impact.writes_before.map_or("-".to_owned(), |writes| writes.to_string()),
            impact.writes,
            impact.writes_lowest,
        )
        .expect(STRINGS);
    }
    format!("{text}\n- {}.\n", summarize(&report.settled))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;
    use crate::bench::environment::tests::host;
    use crate::under_load::Impact;

    #[test]
    fn committed_page_shows_the_committed_changes_of_scale() {
        page_shows("scale.json", PART, figures);
    }

    #[test]
    fn the_table_has_a_row_for_each_change() {
        let phase = ScaleResult {
            from: 3,
            to: 5,
            seconds: 41.4,
            replicas_moved: 78,
            replicas_minimum: 76,
            bytes_moved: 3 * 1_048_576,
            bytes_sent: 11 * 1_048_576,
            bytes_minimum: 10 * 1_048_576,
            impact: Impact {
                longest_routed_ms: 310,
                longest_proxied_ms: 420,
                writes_before: Some(900),
                writes: 700,
                writes_lowest: 150,
                retries: 4,
                proxied_retries: 0,
            },
        };
        let report = Report {
            environment: Environment {
                host: host(),
                kubernetes: "v1.36.3".into(),
                machines: 4,
                flin: "0.1.0".into(),
                peer: None,
            },
            keys: 100_000,
            value_bytes: 1_024,
            connections: 32,
            think_ms: 10,
            partitions: 64,
            phases: vec![phase],
            settled: DurabilityResult {
                store: "flin".into(),
                keys: 100_000,
                acknowledged: 5,
                maybe: 1,
                lost: 0,
                verdict: String::new(),
            },
        };
        let text = figures(&report);
        let row =
            "| 3 to 5 | 41 s | 78 (76) | 11 MiB | 1.10x | 310 ms | 420 ms | 900 | 700 | 150 |";
        assert!(text.contains(row), "{text}");
        assert!(text.ends_with("- 5 writes acknowledged, 1 unknown, 0 lost.\n"), "{text}");
    }
}
