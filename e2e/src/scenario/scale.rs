//! More and fewer nodes under load. Afterwards nothing writes to the API while the cluster is idle.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::harness::{
    FlinCluster, IdleCheck, Kubernetes, OPERATOR_NAMESPACE, events_since, small_spec_with,
    with_namespace,
};
use crate::under_load::{LoadOptions, ScaleResult, summarize, with_load};

const NAMESPACE: &str = "e2e-scale";
const KEYS: u32 = 10_000;
const PARTITIONS: u32 = 64;
/// The numbers of nodes, one after the other; the first is what the cluster is made with.
const NODES: [u32; 5] = [3, 5, 3, 4, 3];
/// How long one change may take.
const TIMEOUT: Duration = Duration::from_secs(150);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, NAMESPACE, async |namespace| {
        let spec = small_spec_with(json!({
            "replicas": NODES[0],
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "rebalance": {"maxMoves": 16},
        }));
        let cluster = FlinCluster::create_available(namespace, "grown", spec).await?;
        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let loaded = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES[0], TIMEOUT).await?;
            let mut phases: Vec<ScaleResult> = Vec::new();
            for nodes in &NODES[1..] {
                phases.push(loaded.scale_to(*nodes, TIMEOUT).await?);
                let groups = loaded.observer.now().raft_groups();
                ensure!((groups == 1) == (*nodes == 3), "{nodes} nodes have {groups} Raft groups");
            }
            let events = events_since(namespace, &cluster.name, 0).await?;
            for reason in ["RaftGroupsSplit", "RaftGroupsMerged"] {
                ensure!(
                    events.iter().any(|(told, _)| told == reason),
                    "no event {reason}: {events:?}"
                );
            }
            // Reads and writes go on, and are no reason to write to the API.
            let rest = IdleCheck::begin(kubernetes, &[NAMESPACE, OPERATOR_NAMESPACE]).await?;
            Ok((phases, rest.end().await?))
        });
        let ((phases, rested), settled) = loaded.await?;
        let stall = phases.iter().map(|phase| phase.impact.longest_ms()).max().unwrap_or(0);
        let moved: u64 = phases.iter().map(|phase| phase.replicas_moved).sum();
        let minimum: u64 = phases.iter().map(|phase| phase.replicas_minimum).sum();
        Ok(format!(
            "{moved} replicas moved ({minimum} at least), longest stall {stall} ms; {}; {rested}",
            summarize(&settled)
        ))
    })
    .await
}
