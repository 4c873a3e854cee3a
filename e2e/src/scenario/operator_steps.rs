//! Makes the operator exit at every failpoint between two of its steps while a cluster is created,
//! scaled up and down, and restarted pod by pod. The next operator must reach the same result,
//! under load and with the status being checked. Deleting a cluster has no steps, so it is not
//! covered.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::harness::{
    Failpoints, FlinCluster, Kubernetes, OPERATOR_TIMEOUT, Observation, Poll, TestNamespace,
    await_condition, small_spec_with, with_failpoints, with_namespace,
};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

/// The failpoints that are reached during one change. There are at most three, because Kubernetes
/// restarts an exited container immediately the first time, but waits 10 seconds the second time
/// and 20 seconds the third.
type FailpointNames = &'static [&'static str];

/// The failpoints for creating the first and the second cluster.
const CREATIONS: [FailpointNames; 2] =
    [&["after-birth", "after-secret", "after-create"], &["after-formed", "after-confirm"]];
/// The node counts to scale to, each with the failpoints for that change.
const SCALES: [(u32, FailpointNames); 3] = [
    (5, &["after-grow"]),
    (4, &["after-drain-record", "after-drain-intent"]),
    (NODES, &["after-remove-record", "after-remove", "after-shrink"]),
];
/// The failpoints for reducing the replication factor.
const FACTOR: FailpointNames = &["after-factor-record", "after-factor"];
/// The failpoints for a rollout that is reverted once its first pod has been chosen.
const REVERTED: FailpointNames = &["after-pace", "after-turn-record", "after-release"];
/// The failpoints for a full rollout. `after-pace` is tested separately, because combining it with
/// `after-template` would leave the status stale for too long.
const ROLLOUT: FailpointNames = &["after-template", "after-stepdown", "after-delete-pod"];

const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 8;
const NODES: u32 = 3;
/// How long a change may take, including container restart delays.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The time limit for all steps together. It is shorter than the scenario's limit, to leave time
/// for restoring the operator.
const STEPS_TIMEOUT: Duration = Duration::from_secs(780);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_failpoints(kubernetes, STEPS_TIMEOUT, async |failpoints| {
        with_namespace(kubernetes, "e2e-operator-create", async |namespace| {
            let cluster = create(failpoints, namespace, CREATIONS[0]).await?;
            with_load(&cluster, &options(), async |loaded| {
                loaded.settled(NODES, TIMEOUT).await?;
                fewer_replicas(failpoints, loaded).await
            })
            .await
        })
        .await?;

        with_namespace(kubernetes, "e2e-operator-steps", async |namespace| {
            let cluster = create(failpoints, namespace, CREATIONS[1]).await?;
            let ((), settled) = with_load(&cluster, &options(), async |loaded| {
                loaded.settled(NODES, TIMEOUT).await?;
                scale(failpoints, loaded).await?;
                reverted(failpoints, loaded).await?;
                roll_out(failpoints, loaded).await
            })
            .await?;
            let exits = all_failpoints().count();
            Ok(format!(
                "the operator exited once at each of {exits} failpoints; {}",
                summarize(&settled)
            ))
        })
        .await
    })
    .await
}

fn all_failpoints() -> impl Iterator<Item = &'static str> {
    let scales = SCALES.iter().map(|(_, names)| *names);
    let others = [FACTOR, REVERTED, ROLLOUT];
    CREATIONS.into_iter().chain(scales).chain(others).flatten().copied()
}

fn options() -> LoadOptions {
    LoadOptions::modest(KEYS, PARTITIONS)
}

/// Creates a cluster, and checks that it keeps the id that was recorded first.
async fn create(
    failpoints: &Failpoints,
    namespace: &TestNamespace,
    names: FailpointNames,
) -> Result<FlinCluster> {
    let created = failpoints.with_exits_at(names, async || {
        let spec = small_spec_with(json!({
            "replicas": NODES,
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
        }));
        let cluster = FlinCluster::create(namespace, "stepped", spec).await?;
        let id = await_condition("the cluster id is recorded", OPERATOR_TIMEOUT, async || {
            let id = cluster_id(&cluster).await?;
            Ok(id.map_or(Poll::Pending("no cluster id in the status".to_owned()), Poll::Ready))
        })
        .await?;

        cluster.await_available().await?;
        let current_id = cluster_id(&cluster).await?;
        ensure!(current_id.as_ref() == Some(&id), "the cluster {id} became {current_id:?}");
        Ok(cluster)
    });
    created.await.context("create a cluster")
}

async fn cluster_id(cluster: &FlinCluster) -> Result<Option<String>> {
    let object = cluster.get().await?.data;
    let id = object.pointer("/status/bootstrap/clusterId").and_then(Value::as_str);
    Ok(id.map(str::to_owned))
}

async fn scale(failpoints: &Failpoints, loaded: &LoadedCluster) -> Result<()> {
    for (nodes, names) in SCALES {
        let done = failpoints.with_exits_at(names, async || {
            loaded.cluster.scale(nodes).await?;
            loaded.settled(nodes, TIMEOUT).await?;
            loaded.await_no_leftovers(nodes).await
        });
        done.await.with_context(|| format!("to {nodes} nodes"))?;
    }
    Ok(())
}

/// Reduces the replication factor from three to one.
async fn fewer_replicas(failpoints: &Failpoints, loaded: &LoadedCluster) -> Result<()> {
    let done = failpoints.with_exits_at(FACTOR, async || {
        loaded.cluster.change(json!({"replicationFactor": 1})).await?;
        let is_reduced = |observation: &Observation| {
            let has_one_replica =
                observation.cluster().is_some_and(|cluster| cluster.replication_factor == 1);
            has_one_replica && observation.is_settled(NODES)
        };
        loaded.observer.until("each partition has one replica", TIMEOUT, is_reduced).await?;
        Ok(())
    });
    done.await.context("one replica instead of three")
}

/// Reverts a rollout before its first restart, and checks that no pod is replaced.
async fn reverted(failpoints: &Failpoints, loaded: &LoadedCluster) -> Result<()> {
    loaded.observer.forget_pods();
    let done = failpoints.with_exits_at(REVERTED, async || {
        loaded.cluster.change(json!({"config": {"logLevel": "warn"}})).await?;
        // The operator has exited by the time this step is seen, and Kubernetes takes ten seconds
        // to restart it.
        let is_pod_chosen = |observation: &Observation| {
            observation.string_at("/status/rollout/step") == "HandingOver"
        };
        loaded.observer.until("the first pod has been chosen", TIMEOUT, is_pod_chosen).await?;
        loaded.cluster.change(json!({"config": null})).await?;
        loaded.settled(NODES, TIMEOUT).await
    });
    done.await.context("a rollout that is reverted")?;

    let uids = loaded.observer.pods().uids;
    let untouched = uids.values().all(|uids| uids.len() == 1);
    ensure!(untouched, "a pod was restarted unnecessarily; uids by name: {uids:?}");
    Ok(())
}

async fn roll_out(failpoints: &Failpoints, loaded: &LoadedCluster) -> Result<()> {
    loaded.observer.forget_pods();
    let done = failpoints.with_exits_at(ROLLOUT, async || {
        loaded.cluster.change(json!({"resources": {"requests": {"cpu": "60m"}}})).await?;
        let begun = |observation: &Observation| observation.rollout_phase() == "Rolling";
        loaded.observer.until("the rollout begins", TIMEOUT, begun).await?;
        loaded.settled(NODES, TIMEOUT).await?;
        loaded.check_restarted_once(NODES)
    });
    done.await.context("a rollout")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_documented_failpoint_is_tested() {
        let documented =
            include_str!("../../../docs/internals/development.md").lines().filter_map(|line| {
                let name = line.strip_prefix("| `")?.split('`').next()?;
                name.starts_with("after-").then_some(name)
            });
        let documented: BTreeSet<_> = documented.collect();
        assert_eq!(all_failpoints().collect::<BTreeSet<_>>(), documented);
        assert_eq!(all_failpoints().count(), documented.len(), "each once");
    }
}
