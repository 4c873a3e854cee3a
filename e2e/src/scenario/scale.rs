//! Scales up and down under load, and then checks that nothing writes to the API while the cluster
//! is idle.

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
/// The sequence of node counts. The cluster is created with the first one.
const NODES: [u32; 5] = [3, 5, 3, 4, 3];
/// How long each change may take.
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
                    events.iter().any(|(event_reason, _)| event_reason == reason),
                    "no event {reason}: {events:?}"
                );
            }

            // Client reads and writes continue, but must not cause any writes to the API.
            let idle_check = IdleCheck::begin(kubernetes, &[NAMESPACE, OPERATOR_NAMESPACE]).await?;
            Ok((phases, idle_check.end().await?))
        });
        let ((phases, idle_summary), settled) = loaded.await?;

        let stall = phases.iter().map(|phase| phase.impact.longest_ms()).max().unwrap_or(0);
        let moved: u64 = phases.iter().map(|phase| phase.replicas_moved).sum();
        let minimum: u64 = phases.iter().map(|phase| phase.replicas_minimum).sum();
        Ok(format!(
            "{moved} replicas moved (minimum {minimum}), longest stall {stall} ms; {}; \
             {idle_summary}",
            summarize(&settled)
        ))
    })
    .await
}
