//! Tests a Kubernetes cluster that is shared by several teams. It covers an operator with a class
//! that watches two namespaces, and the permissions of editors.

use anyhow::{Result, ensure};
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::json;

use crate::harness::{
    CHART, Kubernetes, OPERATOR_TIMEOUT, Poll, Release, TestNamespace, await_condition,
    with_namespace,
};

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-tenant-a", async |first| {
        with_namespace(kubernetes, "e2e-tenant-b", async |second| classes(first, second).await)
            .await?;
        roles(first).await?;
        Ok("each operator manages its class only; editors may write, viewers only read".to_owned())
    })
    .await
}

/// Checks that an operator only manages resources of its class. This uses queues without a cluster,
/// which only get a status from the operator that manages them.
async fn classes(first: &TestNamespace, second: &TestNamespace) -> Result<()> {
    let queues = [(first, "unknown"), (first, "blue"), (second, "blue")];
    for (namespace, class) in queues {
        let queue = json!({
            "apiVersion": "flin.io/v1alpha1", "kind": "FlinQueue",
            "metadata": {"name": class, "labels": {"flin.io/operator-class": class}},
            "spec": {"cluster": "missing"},
        });
        namespace.post("apis/flin.io/v1alpha1/{ns}/flinqueues", queue).await?;
    }

    let also_second = format!("watchNamespaces[0]={}", second.name);
    Release(first).install(CHART, &["operatorClass=blue", &also_second]).await?;
    await_condition("both queues of the class have a status", OPERATOR_TIMEOUT, async || {
        let seen = [has_status(first, "blue").await?, has_status(second, "blue").await?];
        Ok(Poll::when(seen == [true; 2], format!("{seen:?}")))
    })
    .await?;

    ensure!(!has_status(first, "unknown").await?, "an operator manages a queue of another class");
    stop_operator(first).await
}

async fn stop_operator(namespace: &TestNamespace) -> Result<()> {
    Release(namespace).install(CHART, &["replicas=0"]).await?;
    await_condition("the operator has released its lease", OPERATOR_TIMEOUT, async || {
        let lease = namespace.api::<Lease>().get("flin-operator-blue").await?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        Ok(Poll::when(holder.is_none(), format!("{holder:?}")))
    })
    .await
}

/// Returns whether an operator has replaced the default status that the API server gives every
/// resource.
async fn has_status(namespace: &TestNamespace, queue: &str) -> Result<bool> {
    let path = format!("/apis/flin.io/v1alpha1/namespaces/{}/flinqueues/{queue}", namespace.name);
    let queue = namespace.kubernetes.get(&path, "application/json").await?;
    Ok(queue["status"]["observedGeneration"].as_i64() > Some(0))
}

async fn roles(namespace: &TestNamespace) -> Result<()> {
    for (role, may_create) in [("view", false), ("edit", true), ("admin", true)] {
        let binding = json!({
            "metadata": {"name": role},
            "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "User", "name": role}],
        });
        namespace.post("apis/rbac.authorization.k8s.io/v1/{ns}/rolebindings", binding).await?;

        let may = async |verb, subresource| {
            let review = json!({"spec": {"user": role, "resourceAttributes": {
                "namespace": namespace.name, "group": "flin.io", "resource": "flinclusters",
                "verb": verb, "subresource": subresource,
            }}});
            let review =
                namespace.post("apis/authorization.k8s.io/v1/subjectaccessreviews", review);
            anyhow::Ok(review.await?["status"]["allowed"] == true)
        };

        await_condition(&format!("{role} has its permissions"), OPERATOR_TIMEOUT, async || {
            let permissions =
                [may("list", "").await?, may("create", "").await?, may("patch", "status").await?];
            Ok(Poll::when(
                permissions == [true, may_create, false],
                format!("list, create, status: {permissions:?}"),
            ))
        })
        .await?;
    }
    Ok(())
}
