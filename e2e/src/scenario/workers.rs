//! Uses queues, topics and transactions while nodes are added, removed and restarted. Every message
//! must be acknowledged once or become a dead letter, and every entry and transaction must be
//! processed exactly once.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use serde_json::json;

use crate::harness::{
    FlinCluster, Job, Kubernetes, Observation, Output, small_spec_with, with_namespace,
};
use crate::traffic::Note;
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 32;
/// The sequence of node counts. The cluster is created with the first one.
const NODES: [u32; 5] = [3, 5, 3, 4, 3];
/// How long each change may take.
const TIMEOUT: Duration = Duration::from_secs(150);
/// How long the workers may run, including all changes.
const WORKERS_TIMEOUT: Duration = Duration::from_secs(900);
/// The number of messages processed before the first change.
const WARM_UP_MESSAGES: u64 = 100;

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-workers", async |namespace| {
        let spec = small_spec_with(json!({
            "replicas": NODES[0],
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "service": {"leader": true},
            "rebalance": {"maxMoves": 16},
        }));
        let cluster = FlinCluster::create_available(namespace, "working", spec).await?;

        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (results, settled) = with_load(&cluster, &options, async |loaded| {
            loaded.settled(NODES[0], TIMEOUT).await?;
            with_workers(loaded, async || {
                // By default, the cluster would keep the transactions' keys in a single Raft group.
                regroup(loaded, Some(PARTITIONS)).await?;
                for nodes in &NODES[1..] {
                    loaded.scale_to(*nodes, TIMEOUT).await?;
                }
                regroup(loaded, None).await?;
                loaded.restart_all(NODES[4], TIMEOUT).await.context("restart every node")
            })
            .await
        })
        .await?;
        Ok(format!("{}; concurrently, {}", results.join("; "), summarize(&settled)))
    })
    .await
}

/// Sets `spec.raftGroups` on the three-node cluster and waits until the cluster has that many Raft
/// groups, or one group if `count` is `None`.
async fn regroup(loaded: &LoadedCluster, count: Option<u32>) -> Result<()> {
    loaded.cluster.change(json!({"raftGroups": count})).await?;
    let expected = u64::from(count.unwrap_or(1));
    let is_done = |seen: &Observation| seen.raft_groups() == expected && seen.is_settled(3);
    loaded
        .observer
        .until(&format!("there are {expected} Raft groups"), TIMEOUT, is_done)
        .await
        .map(drop)
}

/// Runs `change` while queues, a topic and transactions are in use. Returns the result of each
/// workload once it has finished and been checked.
async fn with_workers<T>(
    loaded: &LoadedCluster,
    change: impl AsyncFnOnce() -> Result<T>,
) -> Result<Vec<String>> {
    let cluster = &loaded.cluster;
    let any = cluster.address();
    let leader = format!("{}-leader:6380", cluster.name);
    let kinds = [("work", &any), ("share", &any), ("transact", &leader)];
    let jobs = try_join_all(kinds.map(|(kind, address)| begin(cluster, kind, address))).await?;
    let pods: Vec<_> = jobs.iter().map(|(job, _)| job.pod.clone()).collect();

    let changed = async {
        change().await?;
        for pod in &pods {
            cluster.namespace.terminate(&cluster.pod(pod).await?).await?;
        }
        Ok(())
    };
    let finished = try_join_all(jobs.into_iter().map(|(job, output)| job.finish_into(output)));
    let ((), outputs) = futures::try_join!(changed, finished)?;

    let result = |note| match note {
        Note::QueueResult(worked) => Some(worked.to_string()),
        Note::TopicResult(shared) => Some(shared.to_string()),
        Note::Transactions { acknowledged } => Some(format!("{acknowledged} transactions")),
        _ => None,
    };
    let results = outputs.into_iter().map(|output| output.notes.into_iter().find_map(result));
    results.collect::<Option<_>>().context("a kind of traffic has no result")
}

/// Starts one kind of traffic and returns once it is running.
async fn begin(cluster: &FlinCluster, kind: &str, address: &str) -> Result<(Job, Output)> {
    let args = ["traffic", kind, "--target", address].map(str::to_owned);
    let mut output = Output::default();
    let mut job =
        cluster.namespace.start_job(cluster.job(kind, args.into()), WORKERS_TIMEOUT).await?;
    let warm = |note: &Note| matches!(note, Note::Progress { done } if *done >= WARM_UP_MESSAGES);
    job.until(&mut output, warm).await.with_context(|| format!("start `traffic {kind}`"))?;
    Ok((job, output))
}
