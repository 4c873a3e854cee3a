//! Tests the behavior that deployment tools and their users expect.

use serde_json::json;

use crate::test_cluster::{SERVICE, STATEFULSET, TestCluster, claim_path};

#[tokio::test]
async fn kubectl_rollout_restart_restarts_each_node_once() {
    let test = TestCluster::running().await;
    test.api.change(STATEFULSET, |set| {
        set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
            json!("now");
    });
    for _ in 0..12 {
        test.passes(1).await;
        test.sync_pods();
    }
    let deleted = test.api.writes().into_iter().filter(|write| write.starts_with("DELETE"));
    assert!(deleted.eq([2, 1, 0].map(|ordinal| format!("DELETE pods/demo-{ordinal}"))));
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn status_says_whether_deletion_protection_is_enforced() {
    let test = TestCluster::running().await;
    assert!(!test.has_condition("DeletionProtected"));
    test.change_spec(|spec| spec["deletionProtection"] = json!(true));
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "False PolicyMissing");

    for kind in ["policies", "policybindings"] {
        for name in ["clusters", "namespaces"] {
            let path = format!(
                "/apis/admissionregistration.k8s.io/v1/\
                 validatingadmission{kind}/protect-{name}.flin.io"
            );
            test.api.put(&path, json!({}));
        }
    }
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "True Settled");

    test.api.forbid(&["GET validatingadmissionpolicies"]);
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "Unknown PolicyNotReadable");
}

#[tokio::test]
async fn labels_are_applied_to_objects_without_a_restart() {
    let test = TestCluster::running().await;
    test.put_claim(0);
    test.change_spec(|spec| spec["labels"] = json!({"team": "shop", "flin.io/cluster": "other"}));
    test.passes(2).await;
    for path in
        [SERVICE, STATEFULSET, "/api/v1/namespaces/flin/secrets/demo-internal", &claim_path(0)]
    {
        let labels = test.field(path, "/metadata/labels");
        assert!(
            labels["team"] == "shop" && labels["flin.io/cluster"] == "demo",
            "{path}: {labels}"
        );
    }
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    test.assert_idle().await;
}

#[tokio::test]
async fn service_supports_source_ranges_class_traffic_policy_and_dual_stack() {
    let test = TestCluster::running().await;
    let fields = json!({
        "type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "loadBalancerClass": "example.com/lb", "externalTrafficPolicy": "Local",
    });
    test.change_spec(|spec| spec["service"] = fields.clone());
    test.change_spec(|spec| spec["service"]["dualStack"] = json!(true));
    test.passes(1).await;
    let spec = test.field(SERVICE, "/spec");
    assert!(fields.as_object().unwrap().iter().all(|(key, value)| spec[key] == *value), "{spec}");
    assert_eq!(spec["ipFamilyPolicy"], "PreferDualStack");
}

#[tokio::test]
async fn restart_ignored_by_an_older_operator_is_not_performed() {
    let test = TestCluster::running().await;
    test.api.change(STATEFULSET, |set| {
        set["metadata"]["annotations"].as_object_mut().unwrap().remove("flin.io/origin");
        set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
            json!("last year");
    });
    test.passes(4).await;
    assert_eq!(
        (test.pods().len(), test.condition_summary("Ready")),
        (3, "True Settled".to_owned())
    );
}
