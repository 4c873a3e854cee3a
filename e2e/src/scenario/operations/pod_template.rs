//! Tests a pod template with custom ids like the ones that OpenShift assigns, and at most one node
//! per Kubernetes node. Five nodes do not fit, so the cluster is shrunk while it forms. The
//! scenario then introduces mistakes into the template.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{TIMEOUT, apply, pod_uids};
use crate::harness::{FlinCluster, Kubernetes, small_spec_with, with_namespace};

const USER: u32 = 1_000_680_000;

pub(crate) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-pod-template", async |namespace| {
        let cluster = FlinCluster::create(namespace, "patched", spec()).await?;
        let is_stuck =
            |object: &Value| object["status"]["members"].to_string().contains("Unschedulable");
        cluster.await_status("a node cannot be scheduled", TIMEOUT, is_stuck).await?;
        apply(&cluster, json!({"replicas": 3}))
            .await
            .context("shrink the cluster while it forms")?;
        let pod = json!(cluster.pod("patched-0").await?.spec);
        ensure!(pod["securityContext"]["runAsUser"] == USER, "the pod is not patched: {pod}");
        let requests = &pod["containers"][0]["resources"]["requests"];
        ensure!(
            requests["memory"] == "1Gi",
            "the memory request does not match the limit: {requests}"
        );

        let before = pod_uids(&cluster).await?;
        apply(&cluster, json!({"resources": {"limits": {"memory": "1024Mi"}}})).await?;
        check_invalid_field(
            &cluster,
            "volumes",
            json!([{"name": "data"}]),
            "InvalidSpec",
            "volumes[data]",
        )
        .await?;
        check_invalid_field(
            &cluster,
            "dnsPolicy",
            json!("Maybe"),
            "RefusedByKubernetes",
            "dnsPolicy",
        )
        .await?;
        ensure!(pod_uids(&cluster).await? == before, "pods were restarted unnecessarily");
        let sidecar = json!([{"name": "agent", "image": "missing", "imagePullPolicy": "Never"}]);
        check_invalid_field(&cluster, "containers", sidecar, "RolloutBlocked", "container agent")
            .await?;
        ensure!(pod_uids(&cluster).await?[..2] == before[..2], "the sidecar reached other pods");
        Ok("5 -> 3 nodes while forming; three mistakes were reported and reverted".to_owned())
    })
    .await
}

fn spec() -> Value {
    let labels = json!({"team": "storage"});
    let apart =
        json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}});
    let pod = json!({
        "securityContext": {"runAsUser": USER, "runAsGroup": 0, "fsGroup": USER},
        "affinity": {
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]},
        },
    });
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    small_spec_with(json!({"replicas": 5, "resources": {}, "podTemplate": template}))
}

/// Sets an invalid pod field, expects the status to describe the mistake, and reverts the field.
async fn check_invalid_field(
    cluster: &FlinCluster,
    field: &str,
    value: Value,
    reason: &str,
    words: &str,
) -> Result<()> {
    cluster.change(json!({"podTemplate": {"spec": {field: value}}})).await?;
    let message = cluster.await_reason("Ready", "False", reason).await?;
    ensure!(message.contains(words), "the message does not mention {words:?}: {message}");
    apply(cluster, json!({"podTemplate": {"spec": {field: null}}})).await.map(drop)
}
