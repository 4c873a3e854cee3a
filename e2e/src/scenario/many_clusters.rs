//! Measures what 1,000 FlinClusters cost an operator. The clusters have all their objects, but are
//! hibernated.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::client::metric_value;
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::harness::{
    CHART, Kubernetes, Poll, Release, TestNamespace, await_condition, await_condition_every,
    with_namespace,
};

/// The scenario's time limit. On two slow cores, the API server needs 11 minutes just to create the
/// objects.
pub(super) const TIME_MAX: Duration = Duration::from_secs(1_800);

const CLUSTERS: u64 = 1_000;
/// The number of clusters that are created concurrently.
const CONCURRENCY: usize = 8;
const MEMORY_MIB_MAX: u64 = 100;
const TIMEOUT: Duration = Duration::from_secs(600);
/// The polling interval. Polling faster would leave the API server little time for the operator.
const INTERVAL: Duration = Duration::from_secs(1);
const SETTLE_TIME: Duration = Duration::from_secs(60);
const ALL_PASSES: &str = "flin_operator_reconcile_duration_seconds_count";
const QUICK_PASSES: &str = r#"flin_operator_reconcile_duration_seconds_bucket{le="0.05"}"#;

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let scenario = async |namespace: &TestNamespace| {
        let release = Release(namespace);
        // The memory limit catches peaks that occur between measurements.
        let limit = format!("resources.limits.memory={MEMORY_MIB_MAX}Mi");
        release.install(CHART, &["operatorClass=many", "log.level=warn", &limit]).await?;
        create_clusters(namespace).await?;
        await_statefulsets(namespace).await?;
        println!("        Kubernetes has seen their StatefulSets");
        measure(&release).await
    };
    with_namespace(kubernetes, "e2e-many-clusters", scenario).await
}

async fn create_clusters(namespace: &TestNamespace) -> Result<()> {
    let quota = json!({"metadata": {"name": "no-pods"}, "spec": {"hard": {"pods": "0"}}});
    namespace.post("api/v1/{ns}/resourcequotas", quota).await?;
    stream::iter(0..CLUSTERS)
        .map(|number| create_hibernated(namespace, number))
        .buffer_unordered(CONCURRENCY)
        .try_collect::<Vec<()>>()
        .await?;
    await_condition_every(2 * INTERVAL, "every cluster has a status", TIMEOUT, async || {
        let count = Release(namespace).metrics().await?.matches(r#"condition="Available""#).count();
        Ok(Poll::when(count as u64 == CLUSTERS, count.to_string()))
    })
    .await
}

/// Creates a hibernated cluster and scales its StatefulSet to 0, because the cluster would
/// otherwise form before hibernating. Rejecting the cluster's pod instead would not make the
/// cluster idle, because every reconcile pass would try to create that pod again.
async fn create_hibernated(namespace: &TestNamespace, number: u64) -> Result<()> {
    let name = format!("c{number}");
    let cluster = json!({
        "apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster",
        "metadata": {"name": name, "labels": {"flin.io/operator-class": "many"}},
        "spec": {
            "replicas": 1,
            "replicationFactor": 1,
            "storage": {"size": "1Gi"},
            "hibernated": true,
        },
    });
    namespace.post("apis/flin.io/v1alpha1/{ns}/flinclusters", cluster).await?;

    let sets = namespace.api::<StatefulSet>();
    let patch = Patch::Merge(json!({"spec": {"replicas": 0}}));
    let what = format!("the StatefulSet {name} is scaled to 0");
    await_condition_every(INTERVAL, &what, TIMEOUT, async || {
        sets.patch_scale(&name, &PatchParams::default(), &patch).await?;
        Ok(Poll::Ready(()))
    })
    .await?;

    // Print progress, because creating all clusters takes many minutes and a silent test is
    // considered stuck.
    if number % 100 == 99 {
        println!("        the operator has created the objects of {} clusters", number + 1);
    }
    Ok(())
}

/// Waits until Kubernetes has processed all StatefulSets. It only updates a few per second, and
/// each update triggers a reconcile pass that reads everything, so the clusters are not idle until
/// then.
async fn await_statefulsets(namespace: &TestNamespace) -> Result<()> {
    let last = format!("c{}", CLUSTERS - 1);
    await_condition("the last StatefulSet has a current status", TIMEOUT, async || {
        let set = namespace.api::<StatefulSet>().get(&last).await?;
        let observed = set.status.and_then(|status| status.observed_generation);
        Ok(Poll::when(observed == set.metadata.generation, format!("generation {observed:?}")))
    })
    .await
}

/// Waits for the reconcile passes triggered by the creation to finish, and then measures as many
/// passes as there are clusters.
async fn measure(release: &Release<'_>) -> Result<String> {
    let mut before = release.metrics().await?;
    loop {
        let earlier = writes(&before);
        tokio::time::sleep(SETTLE_TIME).await;
        before = release.metrics().await?;
        if writes(&before) == earlier {
            break;
        }
    }
    println!("        the operator has stopped writing");

    let after = release.await_passes(Release::passes(&before) + CLUSTERS, TIMEOUT).await?;
    let memory_mib = memory_bytes(release).await? >> 20;
    let increase = |name| metric_value(&after, name)?.checked_sub(metric_value(&before, name)?);
    let (all, quick) =
        increase(ALL_PASSES).zip(increase(QUICK_PASSES)).context("count the passes")?;
    let slow = all - quick;
    let writes = writes(&after) - writes(&before);
    let summary =
        format!("{memory_mib} MiB, {slow} of {all} passes over 50 ms, {writes} writes while idle");
    ensure!(memory_mib < MEMORY_MIB_MAX && slow * 100 <= all && writes == 0, "{summary}");
    Ok(summary)
}

fn writes(metrics: &str) -> u64 {
    let series = metrics.lines().filter(|line| line.starts_with("flin_operator_writes_total"));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

/// Returns the operator's working set as reported by the kubelet.
async fn memory_bytes(release: &Release<'_>) -> Result<u64> {
    let pod = release.pod().await?;
    let uid = pod.uid();
    let container = pod.status.and_then(|status| status.container_statuses?.pop());
    let container = container.context("the operator has no container")?;
    ensure!(container.restart_count == 0, "the operator restarted: {:?}", container.last_state);

    let machine = pod
        .spec
        .and_then(|spec| spec.node_name)
        .context("the operator is not scheduled on any machine")?;
    let path = format!("/api/v1/nodes/{machine}/proxy/stats/summary?only_cpu_and_memory=true");
    let summary = release.0.kubernetes.get(&path, "application/json").await?;
    let mut pods = summary["pods"].as_array().into_iter().flatten();
    let usage = pods.find(|pod| pod["podRef"]["uid"].as_str() == uid.as_deref());
    let bytes = usage.and_then(|usage| usage["memory"]["workingSetBytes"].as_u64());
    bytes.context("the kubelet does not report the operator's memory")
}
