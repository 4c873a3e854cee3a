//! Checks that running nodes learn their zones by the mechanism that is used on Kubernetes versions
//! before 1.35, and that they advertise node ports.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::{TIMEOUT, apply, await_members, pod_uids};
use crate::harness::{FlinCluster, Kubernetes, small_spec_with, with_namespace};
use crate::traffic::recorder::unix_us;
use crate::under_load::{LoadOptions, with_load};

/// How long clients use the advertised addresses, in microseconds.
const LOAD_US: u64 = 3_000_000;

pub(crate) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-addresses", async |namespace| {
        let without_zone = json!({"name": "node", "env": [{"name": "FLIN_ZONE", "value": ""}]});
        let spec =
            small_spec_with(json!({"podTemplate": {"spec": {"containers": [without_zone]}}}));
        let cluster = FlinCluster::create_available(namespace, "exposed", spec).await?;
        let before = pod_uids(&cluster).await?;
        zones(&cluster).await.context("zones")?;
        node_ports(&cluster).await.context("node ports")?;
        ensure!(pod_uids(&cluster).await? == before, "pods were restarted");
        Ok("zones were learned, and clients routed through node ports with TLS".to_owned())
    })
    .await
}

async fn zones(cluster: &FlinCluster) -> Result<()> {
    await_members(cluster, "no node knows its zone", |member| member["zone"] == "").await?;
    let patch =
        Patch::Merge(json!({"metadata": {"labels": {"topology.kubernetes.io/zone": null}}}));
    for pod in cluster.pods().await? {
        cluster
            .namespace
            .api::<Pod>()
            .patch(&pod.name_any(), &PatchParams::default(), &patch)
            .await?;
    }
    await_members(cluster, "every node knows its zone", |member| member["zone"] != "").await
}

async fn node_ports(cluster: &FlinCluster) -> Result<()> {
    let object = apply(cluster, json!({"externalAccess": {"type": "NodePort"}})).await?;
    let members = object["status"]["members"].as_array().context("the status lists no members")?;
    let is_external = |member: &Value| {
        members.iter().any(|shown| shown["externalAddress"] == member["clientAddress"])
    };
    await_members(cluster, "the nodes advertise their ports", is_external).await?;
    cluster.await_reason("TLSReady", "True", "Settled").await?;

    let (impact, _) = with_load(cluster, &LoadOptions::modest(200, 8), async |loaded| {
        loaded.settled(3, TIMEOUT).await?;
        let now_us = unix_us();
        loaded.impact(now_us, now_us + LOAD_US).await
    })
    .await?;
    ensure!(impact.writes > 0 && impact.retries == 0, "clients could not route: {impact}");

    apply(cluster, json!({"externalAccess": null})).await?;
    await_members(cluster, "they advertise their names again", |member| !is_external(member))
        .await?;
    let service = cluster.namespace.api::<Service>().get_opt("exposed-0-external").await?;
    ensure!(service.is_none(), "the Service still exists");
    Ok(())
}
