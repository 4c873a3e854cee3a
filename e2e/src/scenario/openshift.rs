//! Runs Flin under OpenShift's rules, simulated by admission policies. Pods are assigned their
//! namespace's ids. Pods that request other ids are rejected, as are pods that violate the
//! `restricted` Pod Security Standard.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::harness::{
    CHART, FlinCluster, Kubernetes, OPERATOR_TIMEOUT, Poll, Release, TestNamespace,
    await_condition, small_spec_with, with_namespace,
};

/// The namespace's user and group id.
const ID: u32 = 1_000_680_000;
const CRDS: &str = "apis/apiextensions.k8s.io/v1/customresourcedefinitions";
/// The resource whose API group the operator uses to detect OpenShift.
const CONSTRAINTS: &str = "securitycontextconstraints.security.openshift.io";

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-openshift", async |namespace| {
        let owner = restrict(namespace).await?;
        assign_ids(namespace, &owner).await?;
        start_operator(namespace, &owner).await?;

        let cluster = json!({
            "apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster",
            "metadata": {"name": "restricted", "labels": {"flin.io/operator-class": "openshift"}},
            "spec": small_spec_with(json!({"tls": {"mode": "Required"}})),
        });
        namespace.post("apis/flin.io/v1alpha1/{ns}/flinclusters", cluster).await?;
        let cluster = FlinCluster::named(namespace, "restricted");
        cluster.await_available().await?;

        cluster.flin(&["kv", "set", "greeting", "hello"]).await?;
        let found = cluster.flin(&["kv", "get", "greeting"]).await?;
        ensure!(found.trim() == "hello", "the key has the value {found:?}");

        for pod in cluster.pods().await?.into_iter().chain([Release(namespace).pod().await?]) {
            let user = &json!(pod.spec)["securityContext"]["runAsUser"];
            ensure!(*user == ID, "{} runs as {user}", pod.name_any());
        }
        Ok(format!("the operator and three nodes run as user {ID}"))
    })
    .await
}

/// Enforces the Pod Security Standard. Returns an owner reference to the namespace, for objects
/// that should be deleted along with it.
async fn restrict(namespace: &TestNamespace) -> Result<Value> {
    let labels =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    let namespaces = Api::<Namespace>::all(namespace.kubernetes.client.clone());
    let patched =
        namespaces.patch(&namespace.name, &PatchParams::default(), &Patch::Merge(labels)).await?;
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        "name": namespace.name,
        "uid": patched.uid(),
    }))
}

async fn assign_ids(namespace: &TestNamespace, owner: &Value) -> Result<()> {
    let ids = "object.spec.?securityContext";
    let assigned = format!(
        "Object{{spec: Object.spec{{securityContext: Object.spec.securityContext{{\
         runAsUser: {ids}.?runAsUser.orValue({ID}), fsGroup: {ids}.?fsGroup.orValue({ID})}}}}}}"
    );
    let allowed = format!(
        "{ids}.?runAsUser.orValue(0) == {ID} && {ids}.?fsGroup.orValue(0) == {ID} && \
         object.spec.containers.all(one, one.?securityContext.?runAsUser.orValue({ID}) == {ID})"
    );

    let mutating = json!({
        "reinvocationPolicy": "Never",
        "mutations": [
            {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": assigned}}
        ],
    });
    let validating =
        json!({"validations": [{"expression": allowed, "message": "ids out of range"}]});

    let name = &namespace.name;
    let metadata = json!({"name": name, "ownerReferences": [owner]});
    let denying = json!({"policyName": name, "validationActions": ["Deny"]});

    // Mutating policies have no stable API before Kubernetes 1.36. See `kind-config.yaml`.
    for (kind, version, mut policy, binding) in [
        ("mutating", "v1beta1", mutating, json!({"policyName": name})),
        ("validating", "v1", validating, denying),
    ] {
        policy["matchConstraints"] = json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}},
            "resourceRules": [
                {
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "operations": ["CREATE"],
                    "resources": ["pods"],
                },
            ],
        });
        for (plural, spec) in [("policies", policy), ("policybindings", binding)] {
            let collection =
                format!("apis/admissionregistration.k8s.io/{version}/{kind}admission{plural}");
            namespace.post(&collection, json!({"metadata": metadata, "spec": spec})).await?;
        }
    }

    await_policies(namespace).await
}

async fn await_policies(namespace: &TestNamespace) -> Result<()> {
    let admit = async |user: Option<u32>| {
        let context = json!({
            "runAsUser": user, "runAsNonRoot": true, "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
        });
        let container = json!({"name": "any", "image": "any", "securityContext": context});
        let pod = json!({"metadata": {"name": "any"}, "spec": {"containers": [container]}});
        let result = namespace.post("api/v1/{ns}/pods?dryRun=All", pod).await;
        result.err().map(|error| format!("{error:#}"))
    };

    await_condition("only a pod with a fixed id is rejected", OPERATOR_TIMEOUT, async || {
        let fixed = admit(Some(65_532)).await;
        let open = admit(None).await;
        let is_refused = fixed.as_ref().is_some_and(|error| error.contains("ids out of range"));
        Ok(Poll::when(is_refused && open.is_none(), format!("{fixed:?}, {open:?}")))
    })
    .await
}

/// Starts an operator that detects OpenShift. The API group only exists while this operator starts,
/// so that no other operator mistakes kind for OpenShift.
async fn start_operator(namespace: &TestNamespace, owner: &Value) -> Result<()> {
    let (plural, group) =
        CONSTRAINTS.split_once('.').context("the resource name has no API group")?;
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let spec = json!({
        "group": group, "scope": "Cluster",
        "names": {"kind": "SecurityContextConstraints", "plural": plural},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    let metadata = json!({"name": CONSTRAINTS, "ownerReferences": [owner]});
    namespace.post(CRDS, json!({"metadata": metadata, "spec": spec})).await?;

    let release = Release(namespace);
    release.install(CHART, &["operatorClass=openshift"]).await?;
    release.await_leading(true, OPERATOR_TIMEOUT).await?;
    namespace.delete(&format!("{CRDS}/{CONSTRAINTS}")).await
}
