//! Benchmarks scaling under load: how long it takes, how much data moves, and how clients are
//! affected.

use std::time::Duration;

use anyhow::Result;
use flin_bench::report::{Results, Section, Table, or_dash};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::environment::{self, Environment};
use crate::harness::{FlinCluster, Kubernetes, with_namespace};
use crate::load::report::DurabilityResult;
use crate::under_load::{LoadOptions, ScaleResult, mib, summarize, with_load};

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

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --kind: scale";

    fn section(&self) -> Section {
        let Report { environment, keys, value_bytes, connections, think_ms, partitions, .. } = self;
        let mut table = Table::new(
            &["nodes"],
            &[
                "time",
                "replicas moved (minimum)",
                "bytes sent",
                "vs. minimum",
                "longest stall, routed",
                "longest stall, proxied",
                "writes/s before",
                "writes/s during",
                "writes in the worst second",
            ],
        );
        for phase in &self.phases {
            let impact = &phase.impact;
            let figures = [
                format!("{:.0} s", phase.seconds),
                format!("{} ({})", phase.replicas_moved, phase.replicas_minimum),
                format!("{:.0} MiB", mib(phase.bytes_sent)),
                or_dash(phase.bytes_ratio().map(|ratio| format!("{ratio:.2}x"))),
                format!("{} ms", impact.longest_routed_ms),
                format!("{} ms", impact.longest_proxied_ms),
                or_dash(impact.writes_before),
                impact.writes.to_string(),
                impact.writes_lowest.to_string(),
            ];
            table.row(&[&format!("{} to {}", phase.from, phase.to)], figures);
        }

        let mut section = Section::new(environment.describe());
        section.push(format!(
            "Each of {connections} connections pauses for {think_ms} ms between requests. The data \
     set has {keys} keys with {value_bytes}-byte values in {partitions} partitions."
        ));
        section.push(table);
        section.push(format!("In total: {}.", summarize(&self.settled)));
        section
    }
}

#[cfg(test)]
mod tests {
    use flin_bench::report::Host;

    use super::*;
    use crate::under_load::Impact;

    #[test]
    fn committed_page_shows_the_committed_changes_of_scale() {
        flin_bench::report::assert_page_shows::<Report>("scale.json");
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
                host: Host::default(),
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
        let text = report.section().to_string();
        let row =
            "| 3 to 5 | 41 s | 78 (76) | 11 MiB | 1.10x | 310 ms | 420 ms | 900 | 700 | 150 |";
        assert!(text.contains(row), "{text}");
        assert!(text.ends_with("In total: 5 writes acknowledged, 1 unknown, 0 lost.\n"), "{text}");
    }
}
