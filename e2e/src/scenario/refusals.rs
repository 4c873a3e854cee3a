//! Uses an admission policy to reject each kind of object in turn while a cluster forms, scales and
//! restarts. The status must name the cause, no node may be lost, and the cluster must resume
//! automatically afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Poll, TestNamespace, await_condition, condition, small_spec,
    with_namespace,
};

/// The namespace label that holds the kind to reject.
const LABEL: &str = "refused";
/// The kinds of objects that are written while a cluster forms, in the order in which they are
/// needed. The lists below name the kinds for scaling and for rollouts.
const FORMING: [&str; 8] = [
    "secrets",
    "serviceaccounts",
    "configmaps",
    "services",
    "statefulsets",
    "persistentvolumeclaims",
    "pods",
    // The budget is created regardless of what else is rejected, and is updated once the cluster
    // has formed.
    "poddisruptionbudgets",
];
const SCALING: [&str; 4] =
    ["poddisruptionbudgets", "statefulsets", "persistentvolumeclaims", "pods"];
/// The kinds that a rollout writes. The budget only changes after the spec has passed its dry run
/// and a pod has been chosen.
const ROLLOUT: [&str; 4] = ["configmaps", "statefulsets", "pods", "poddisruptionbudgets"];
/// The time within which the status must report a rejection.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
const READY_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-refusals", async |namespace| {
        install_policy(namespace).await?;
        reject_kind(namespace, FORMING[0]).await?;
        let cluster = FlinCluster::create(namespace, "db", small_spec()).await?;
        reject_each_kind(&cluster, &FORMING).await.context("forming")?;
        cluster.flin(&["kv", "set", "greeting", "hello"]).await?;

        let config = json!({"config": {"maxConnections": 500}});
        for (kinds, change) in [(SCALING, json!({"replicas": 4})), (ROLLOUT, config)] {
            reject_kind(namespace, kinds[0]).await?;
            cluster.change(change.clone()).await?;
            reject_each_kind(&cluster, &kinds).await.with_context(|| change.to_string())?;
        }

        let found = cluster.flin(&["kv", "get", "greeting"]).await?;
        ensure!(found.trim() == "hello", "the key has the value {found:?}");
        Ok(format!(
            "{} rejections were reported, and no node was lost",
            FORMING.len() + SCALING.len() + ROLLOUT.len()
        ))
    })
    .await
}

/// Rejects each of `kinds` in turn, and then waits until the cluster matches its spec.
async fn reject_each_kind(cluster: &FlinCluster, kinds: &[&str]) -> Result<()> {
    let before = pod_uids(cluster).await?;
    for kind in kinds {
        reject_kind(&cluster.namespace, kind).await?;
        let words = words(kind);
        let names_it = |object: &Value| object["status"]["conditions"].to_string().contains(&words);
        cluster
            .await_status(&format!("the status says: {words}"), REPORT_TIMEOUT, names_it)
            .await?;
        ensure!(
            pod_uids(cluster).await?.is_superset(&before),
            "a pod disappeared while the status said: {words}"
        );
    }

    label(&cluster.namespace, "nothing").await?;
    let is_ready = |object: &Value| condition(object, "Ready")["status"] == "True";
    cluster.await_status("it is ready", READY_TIMEOUT, is_ready).await.map(drop)
}

fn words(kind: &str) -> String {
    format!("this namespace takes no {kind}")
}

async fn pod_uids(cluster: &FlinCluster) -> Result<BTreeSet<String>> {
    let pods = cluster.pods().await?;
    let staying = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    Ok(staying.filter_map(ResourceExt::uid).collect())
}

/// Makes the API server reject `kind` and no other kind, and waits until that takes effect.
async fn reject_kind(namespace: &TestNamespace, kind: &str) -> Result<()> {
    label(namespace, kind).await?;
    await_condition("the policy knows the label", REPORT_TIMEOUT, async || {
        let probe = json!({"metadata": {"name": "probe"}});
        let answer = namespace.post("api/v1/{ns}/resourcequotas?dryRun=All", probe).await;
        let answer = answer.err().map(|error| format!("{error:#}")).unwrap_or_default();
        Ok(Poll::when(answer.contains(&words(kind)), answer))
    })
    .await
}

async fn label(namespace: &TestNamespace, kind: &str) -> Result<Namespace> {
    let namespaces = Api::<Namespace>::all(namespace.kubernetes.client.clone());
    let patch = Patch::Merge(json!({"metadata": {"labels": {LABEL: kind}}}));
    Ok(namespaces.patch(&namespace.name, &PatchParams::default(), &patch).await?)
}

/// Installs the admission policy. The policy always rejects ResourceQuotas, so that creating one
/// serves as a probe: the rejection message shows which label value the policy has seen.
async fn install_policy(namespace: &TestNamespace) -> Result<()> {
    let name = &namespace.name;
    let uid = label(namespace, "nothing").await?.uid();
    let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": name, "uid": uid});

    let refused = format!("namespaceObject.metadata.labels['{LABEL}']");
    let policy = json!({
        "matchConstraints": {
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}},
            "resourceRules": [
                {
                    "apiGroups": ["*"],
                    "apiVersions": ["*"],
                    "operations": ["CREATE", "UPDATE"],
                    "resources": ["*"],
                    "scope": "Namespaced",
                },
            ],
        },
        "validations": [{
            "expression": format!("!(request.resource.resource in [{refused}, 'resourcequotas'])"),
            "messageExpression": format!("'{}' + {refused}", words("")),
        }],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});

    for (plural, spec) in [("policies", policy), ("policybindings", binding)] {
        let collection =
            format!("apis/admissionregistration.k8s.io/v1/validatingadmission{plural}");
        let metadata = json!({"name": name, "ownerReferences": [owner]});
        namespace.post(&collection, json!({"metadata": metadata, "spec": spec})).await?;
    }
    Ok(())
}
