//! Checks that a `helm upgrade` from the last release's chart and operator leaves all of a
//! cluster's pods untouched.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::harness::{
    CHART, FlinCluster, Kubernetes, OPERATOR, OPERATOR_NAMESPACE, OPERATOR_TIMEOUT, Release,
    ReleasedVersion, TestNamespace, small_spec, summary, with_namespace,
};

/// The number of reconcile passes after which any rollout would have started.
const PASSES: u64 = 6;

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let chart = ReleasedVersion::last()?.chart()?;

    // The released operator has no class, so it and the main operator would manage the same
    // cluster.
    scale_main_operator(kubernetes, 0).await?;
    let scenario = async |namespace: &TestNamespace| upgrade(namespace, &chart).await;
    let result = with_namespace(kubernetes, "e2e-chart-upgrade", scenario).await;
    scale_main_operator(kubernetes, 1).await?;
    result
}

async fn upgrade(namespace: &TestNamespace, chart: &str) -> Result<String> {
    let release = Release(namespace);
    release.install(chart, &[]).await?;
    let object = json!({
        "apiVersion": "flin.io/v1alpha1",
        "kind": "FlinCluster",
        "metadata": {"name": "kept"},
        "spec": small_spec(),
    });
    namespace.post("apis/flin.io/v1alpha1/{ns}/flinclusters", object).await?;
    let cluster = FlinCluster::named(namespace, "kept");
    cluster.await_available().await?;
    let operator = release.pod().await?.uid();
    let before = containers(&cluster).await?;

    release.install(CHART, &[]).await?;
    release.await_passes(PASSES, 2 * OPERATOR_TIMEOUT).await?;
    ensure!(release.pod().await?.uid() != operator, "the operator was not replaced");
    let object = cluster.await_available().await?;
    ensure!(object["status"]["phase"] == "Running", "{}", summary(&object));

    let after = containers(&cluster).await?;
    ensure!(before == after, "nodes were restarted: {before:?} became {after:?}");
    Ok(format!("{} pods unchanged after {PASSES} passes of the new operator", after.len()))
}

/// Returns each pod's container id, which changes on any kind of restart.
async fn containers(cluster: &FlinCluster) -> Result<BTreeMap<String, String>> {
    let pods = cluster.pods().await?.into_iter();
    let ids = pods
        .map(|pod| Some((pod.name_any(), pod.status?.container_statuses?.pop()?.container_id?)));
    ids.collect::<Option<_>>().context("a pod has no container")
}

async fn scale_main_operator(kubernetes: &Kubernetes, replicas: u32) -> Result<()> {
    let patch = Patch::Merge(json!({"spec": {"replicas": replicas}}));
    let deployments = kubernetes.api::<Deployment>(OPERATOR_NAMESPACE);
    deployments.patch_scale(OPERATOR, &PatchParams::default(), &patch).await?;
    Ok(())
}
