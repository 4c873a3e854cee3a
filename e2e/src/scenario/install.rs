//! Checks the demo cluster as `kubectl` shows it, and verifies that nothing writes to the API while
//! the cluster is idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde_json::Value;

use crate::harness::{
    DEMO, DEMO_NAMESPACE, FlinCluster, IdleCheck, Kubernetes, OPERATOR_NAMESPACE, TestNamespace,
    condition,
};

/// The pod label that holds the zone of the pod's Kubernetes node. Kubernetes 1.35 and later set
/// it.
const ZONE: &str = "topology.kubernetes.io/zone";
/// How long a new cluster may take to balance its leaders.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The columns that `kubectl get flin` must have.
const COLUMNS: [&str; 7] = ["Ready", "Replicas", "Partitions", "Phase", "Version", "Status", "Age"];

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let namespace =
        TestNamespace { kubernetes: kubernetes.clone(), name: DEMO_NAMESPACE.to_owned() };
    let demo = FlinCluster::named(&namespace, DEMO);
    demo.await_available().await?;
    let status = demo.await_status("it is balanced", BALANCE_TIMEOUT, |object| {
        condition(object, "Rebalancing")["status"] == "False"
    });
    let status = status.await?;

    let idle = IdleCheck::begin(kubernetes, &[DEMO_NAMESPACE, OPERATOR_NAMESPACE]).await?;
    check_conditions(&status)?;
    table(kubernetes).await.context("kubectl get flin")?;
    scale_subresource(&demo, kubernetes).await.context("the scale subresource")?;
    check_objects(&demo).await?;
    pods(&demo).await?;
    check_cli_in_pod(&demo).await?;
    zones(&demo).await.context("zones")?;
    idle.end().await
}

fn check_conditions(object: &Value) -> Result<()> {
    for (kind, status) in [
        ("Available", "True"),
        ("Progressing", "False"),
        ("Degraded", "False"),
        ("Rebalancing", "False"),
    ] {
        let condition = condition(object, kind);
        ensure!(condition["status"] == status, "{kind} is {condition}, not {status}");
        for field in ["reason", "message", "lastTransitionTime"] {
            let text = condition[field].as_str().unwrap_or_default();
            ensure!(!text.is_empty(), "{kind} has no {field}: {condition}");
        }
        let seen = &condition["observedGeneration"];
        let current = &object["status"]["observedGeneration"];
        ensure!(
            seen.is_null() || seen == current,
            "{kind} refers to generation {seen}, not {current}"
        );
    }

    let partitions = &object["status"]["partitions"];
    ensure!(partitions["total"] == object["spec"]["partitions"], "partitions: {partitions}");
    ensure!(partitions["underReplicated"] == 0, "partitions: {partitions}");
    ensure!(partitions["leaderless"] == 0, "partitions: {partitions}");

    let members = object["status"]["members"].as_array().context("status.members")?;
    let leaders: Vec<i64> = members.iter().filter_map(|m| m["leaders"].as_i64()).collect();
    ensure!(leaders.len() == 3, "members: {members:?}");
    let groups = &object["status"]["raftGroups"]["count"];
    let is_led_by_one = leaders.iter().any(|leads| partitions["total"] == *leads);
    ensure!(*groups == 1 && is_led_by_one, "{groups} Raft groups, and the nodes lead {leaders:?}");
    Ok(())
}

/// Checks the table that `kubectl get flin -n flin` prints, by sending the same request.
async fn table(kubernetes: &Kubernetes) -> Result<()> {
    let path = format!("/apis/flin.io/v1alpha1/namespaces/{DEMO_NAMESPACE}/flinclusters");
    let table = kubernetes.get(&path, "application/json;as=Table;v=v1;g=meta.k8s.io").await?;
    let definitions = table["columnDefinitions"].as_array().context("columnDefinitions")?;
    let names: Vec<_> = definitions.iter().filter_map(|column| column["name"].as_str()).collect();
    let cells = table["rows"][0]["cells"].as_array().context("a row")?;
    let row: BTreeMap<_, _> = names.iter().copied().zip(cells).collect();

    for column in COLUMNS {
        let cell = row.get(column).with_context(|| format!("no column {column} in {names:?}"))?;
        ensure!(!cell.is_null() && *cell != "", "the column {column} is empty");
    }
    for (column, expected) in [("Ready", "3/3"), ("Phase", "Running"), ("Status", "Settled")] {
        ensure!(row[column] == expected, "{column} shows {}, not {expected}", row[column]);
    }

    let resources = kubernetes.get("/apis/flin.io/v1alpha1", "application/json").await?;
    let resources = resources["resources"].as_array().context("resources")?;
    let short = resources.iter().any(|r| r["shortNames"].to_string().contains("\"flin\""));
    ensure!(short, "no resource has the short name flin: {resources:?}");
    Ok(())
}

async fn scale_subresource(demo: &FlinCluster, kubernetes: &Kubernetes) -> Result<()> {
    let path =
        format!("/apis/flin.io/v1alpha1/namespaces/{DEMO_NAMESPACE}/flinclusters/{DEMO}/scale");
    let scale = kubernetes.get(&path, "application/json").await?;
    ensure!(
        scale["spec"]["replicas"] == 3 && scale["status"]["replicas"] == 3,
        "unexpected scale subresource: {scale}"
    );
    let selector = scale["status"]["selector"].as_str().unwrap_or_default();
    ensure!(!selector.is_empty(), "an autoscaler finds no selector in {scale}");
    let selected = kube::api::ListParams::default().labels(selector);
    let selected = demo.namespace.api::<k8s_openapi::api::core::v1::Pod>().list(&selected).await?;
    let count = selected.items.len();
    ensure!(count == 3, "the selector {selector} finds {count} pods, not 3");
    Ok(())
}

async fn check_objects(demo: &FlinCluster) -> Result<()> {
    let set = demo.namespace.api::<StatefulSet>().get(DEMO).await?;
    let owner = set.metadata.owner_references.as_deref().unwrap_or_default().first();
    let owner = owner.context("the StatefulSet has no owner")?;
    ensure!(owner.kind == "FlinCluster" && owner.name == DEMO, "its owner is {owner:?}");
    let spec = set.spec;
    ensure!(
        spec.pod_management_policy.as_deref() == Some("Parallel"),
        "the pod management policy is not Parallel"
    );

    let headless = demo.namespace.api::<Service>().get(&format!("{DEMO}-nodes")).await?;
    let headless = headless.spec.context("the Service has no spec")?;
    ensure!(headless.cluster_ip.as_deref() == Some("None"), "{DEMO}-nodes is not headless");
    let publishes_unready = headless.publish_not_ready_addresses;
    ensure!(publishes_unready == Some(true), "{DEMO}-nodes hides nodes that are not ready");

    demo.namespace
        .api::<PodDisruptionBudget>()
        .get(DEMO)
        .await
        .context("its PodDisruptionBudget")?;
    for ordinal in 0..3 {
        let name = format!("data-{DEMO}-{ordinal}");
        let claim = demo.namespace.api::<PersistentVolumeClaim>().get(&name).await?;
        let phase = claim.status.and_then(|status| status.phase).unwrap_or_default();
        ensure!(phase == "Bound", "{name} is {phase}");
    }
    Ok(())
}

async fn pods(demo: &FlinCluster) -> Result<()> {
    let mut machines = Vec::new();
    for pod in demo.pods().await? {
        let name = pod.metadata.name.unwrap_or_default();
        let spec = pod.spec.context("the pod has no spec")?;
        machines.extend(spec.node_name);
        let context = spec.security_context.unwrap_or_default();
        ensure!(context.run_as_non_root == Some(true), "{name} may run as root");
        for container in spec.containers {
            let context = container.security_context.unwrap_or_default();
            let is_restricted = context.read_only_root_filesystem == Some(true)
                && context.allow_privilege_escalation == Some(false);
            ensure!(is_restricted, "{name} is not restricted: {context:?}");
        }
    }

    machines.sort();
    machines.dedup();
    ensure!(machines.len() == 3, "three nodes share the machines {machines:?}");
    Ok(())
}

/// Runs the equivalent of `kubectl exec -n flin demo-0 -- flin cluster status`, which must find the
/// address and password automatically.
async fn check_cli_in_pod(demo: &FlinCluster) -> Result<()> {
    let output = demo.flin(&["cluster", "status"]).await?;
    let healthy = output.lines().any(|line| line.split_whitespace().eq(["Health", "healthy"]));
    ensure!(healthy, "the cluster is not healthy when checked from inside:\n{output}");
    Ok(())
}

/// Checks that every node knows its pod's zone, and that every partition has replicas in three
/// zones.
async fn zones(demo: &FlinCluster) -> Result<()> {
    let members = demo.flin_json(&["cluster", "members"]).await?;
    let members = members.as_array().context("the list of members is missing")?;
    let mut zone_of = BTreeMap::new();
    for pod in demo.pods().await? {
        let name = pod.metadata.name.unwrap_or_default();
        let zone = pod.metadata.labels.unwrap_or_default().remove(ZONE);
        let zone = zone.with_context(|| format!("{name} has no label {ZONE}"))?;
        let member = members.iter().find(|member| member["name"] == *name);
        let member = member.with_context(|| format!("{name} is not a member"))?;
        ensure!(
            member["zone"] == *zone,
            "{name} runs in zone {zone} but reports {}",
            member["zone"]
        );
        zone_of.insert(member["nodeId"].as_u64().context("a member has no id")?, zone);
    }

    let partitions = demo.flin_json(&["cluster", "partitions"]).await?;
    let partitions = partitions.as_array().context("the list of partitions is missing")?;
    ensure!(partitions.len() == 64, "there are {} partitions", partitions.len());
    for partition in partitions {
        let nodes = partition["nodes"].as_array().context("a partition lists no nodes")?;
        let ids = nodes.iter().filter_map(Value::as_u64);
        let zones: BTreeSet<_> = ids.filter_map(|id| zone_of.get(&id)).collect();
        ensure!(zones.len() == 3, "its replicas are in the zones {zones:?}: {partition}");
    }
    Ok(())
}
