//! Checks that a `helm upgrade` from each release's chart and operator leaves all of a cluster's
//! pods untouched. If the release is too old for a rolling upgrade, setting the current version's
//! image must not touch the pods either.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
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
    let releases = ReleasedVersion::all()?;
    // The released operator has no class, so it and the main operator would manage the same
    // cluster.
    scale_main_operator(kubernetes, 0).await?;
    let result = upgrade_from_each(kubernetes, &releases).await;
    scale_main_operator(kubernetes, 1).await?;
    result
}

async fn upgrade_from_each(
    kubernetes: &Kubernetes,
    releases: &[ReleasedVersion],
) -> Result<String> {
    let mut reports = Vec::new();
    for release in releases {
        let chart = release.chart()?;
        let from = format!("from {}", release.version);
        let scenario = async |namespace: &TestNamespace| upgrade(namespace, release, &chart).await;
        let name = release.namespace("e2e-chart-upgrade");
        let report = with_namespace(kubernetes, &name, scenario).await.context(from.clone())?;

        // Print progress, because `cargo xtask test` kills a process that is silent for ten
        // minutes.
        println!("    {from}: {report}");
        reports.push(format!("{from}: {report}"));
    }
    Ok(reports.join("; "))
}

async fn upgrade(namespace: &TestNamespace, from: &ReleasedVersion, chart: &str) -> Result<String> {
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
    if let Some(next) = &from.upgrades_through {
        check_image_rejected(&cluster, next)
            .await
            .with_context(|| format!("skip the upgrade to {next}"))?;
    }

    let after = containers(&cluster).await?;
    ensure!(before == after, "nodes were restarted: {before:?} became {after:?}");
    Ok(format!("{} pods unchanged after {PASSES} passes of the new operator", after.len()))
}

/// Checks that the operator rejects the current version's image, recommends an upgrade to `next`,
/// and leaves the pod template unchanged.
async fn check_image_rejected(cluster: &FlinCluster, next: &str) -> Result<()> {
    let image = format!("flin-node:{}", env!("CARGO_PKG_VERSION"));
    cluster.change(json!({"image": image})).await?;
    let message = cluster.await_reason("Progressing", "False", "VersionTooNew").await?;
    ensure!(
        message.contains(&image) && message.contains(&format!("Set spec.image to version {next}")),
        "the message does not say what to do: {message}"
    );

    let set = cluster.namespace.api::<StatefulSet>().get(&cluster.name).await?;
    let set = serde_json::to_value(set)?;
    let kept = &set["spec"]["template"]["spec"]["containers"][0]["image"];
    ensure!(kept.as_str().is_some_and(|kept| kept != image), "the pod template has {kept}");
    Ok(())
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
