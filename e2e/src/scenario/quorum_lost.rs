//! Two of three nodes permanently lose their volumes. The cluster is unavailable until an
//! administrator accepts the data loss with `flin cluster recover`. The remaining node then
//! continues alone, the other two rejoin, and every key that all three nodes had must still exist.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_check::{History, check};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use serde_json::Value;

use crate::harness::{
    FlinCluster, JobOptions, Kubernetes, TestNamespace, small_spec, with_namespace,
};
use crate::traffic::recorder::unix_us;

const KEYS: u64 = 2_000;
/// How long each step may take.
const TIMEOUT: Duration = Duration::from_secs(240);
/// The pods that lose their volumes.
const VICTIMS: [&str; 2] = ["bereft-1", "bereft-2"];

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-quorum-lost", async |namespace| {
        let epoch_us = unix_us();
        let mut history = History::default();
        let cluster = FlinCluster::create_available(namespace, "bereft", small_spec()).await?;
        let written = namespace.run_job(options(&cluster, "write", epoch_us), TIMEOUT).await?;
        history.extend(written.records);
        cluster.await_status("it is complete", TIMEOUT, is_running).await?;

        for victim in VICTIMS {
            delete_pod_and_volume(namespace, victim).await?;
        }
        let message = cluster.await_reason("Available", "False", "PartitionsLeaderless").await?;
        ensure!(message.contains("flin cluster recover"), "the remedy is missing: {message}");
        let recover = ["cluster", "recover", VICTIMS[0], VICTIMS[1]];
        let refused = cluster
            .flin(&recover)
            .await
            .err()
            .context("the cluster recovered without confirmation")?;
        let refused = format!("{refused:#}");
        ensure!(refused.contains("--accept-data-loss"), "the option is missing: {refused}");
        ensure!(
            cluster.flin(&["cluster", "status"]).await.is_err(),
            "the cluster is healthy without confirmation"
        );

        let accept = [&recover[..], &["--accept-data-loss"]].concat();
        let output = cluster.flin_within(TIMEOUT, &accept).await?;
        ensure!(output.contains("continued with one replica each"), "the output is: {output}");
        cluster.await_available().await.context("after the recovery")?;
        let whole = "every node is back and every replica restored";
        cluster.await_status(whole, TIMEOUT, is_running).await?;

        let read = namespace.run_job(options(&cluster, "read", epoch_us), TIMEOUT).await?;
        history.extend(read.records);
        let verdict = check(&history)?;
        ensure!(verdict.is_clean(), "after the recovery: {verdict}");
        let members = cluster.flin_json(&["cluster", "members"]).await?;
        let members = members.as_array().context("the list of members is missing")?;
        let ids: Vec<u64> = members.iter().filter_map(|member| member["nodeId"].as_u64()).collect();
        ensure!(ids.len() == 3, "the members are {ids:?}");
        ensure!(!ids.contains(&2) && !ids.contains(&3), "a lost node is a member again: {ids:?}");
        Ok(format!("{}; the nodes are {ids:?} now", verdict.counts))
    })
    .await
}

/// Deletes a pod and its volume. Kubernetes removes the claim once no pod uses it.
async fn delete_pod_and_volume(namespace: &TestNamespace, pod: &str) -> Result<()> {
    let claims = namespace.api::<PersistentVolumeClaim>();
    let claim = format!("data-{pod}");
    claims.delete(&claim, &DeleteParams::default()).await.context("delete the volume")?;
    namespace.api::<Pod>().delete(pod, &DeleteParams::default()).await.context("delete the pod")?;
    Ok(())
}

fn is_running(object: &Value) -> bool {
    object["status"]["phase"] == "Running"
}

fn options(cluster: &FlinCluster, verb: &str, epoch_us: u64) -> JobOptions {
    let keys = KEYS.to_string();
    let epoch_us = epoch_us.to_string();
    let target = cluster.address();
    let args = ["traffic", verb, "--target", &target, "--keys", &keys, "--epoch-us", &epoch_us];
    cluster.job(verb, args.map(str::to_owned).into())
}
