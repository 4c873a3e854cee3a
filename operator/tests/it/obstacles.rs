//! Tests what happens when Kubernetes rejects objects or does not start pods.

use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::test_cluster::{BUDGET, STATEFULSET, TestCluster, claim_path, pod_path, waiting};

const NO_PODS: Option<(&str, &str)> =
    Some(("POST /api/v1/namespaces/flin/pods", "violates PodSecurity"));

#[tokio::test]
async fn pod_that_would_be_rejected_never_reaches_the_statefulset() {
    let test = TestCluster::running().await;
    let before = test.api.get(STATEFULSET);
    test.api.refuse(NO_PODS);
    test.change_spec(|spec| spec["image"] = json!("other"));
    test.passes(4).await;
    assert_eq!((test.api.get(STATEFULSET), test.pods().len()), (before, 3));
    assert_eq!(test.condition_summary("Progressing"), "False RefusedByKubernetes");
    assert_eq!(test.condition("Stalled").message, "violates PodSecurity");
    test.assert_idle().await;

    test.api.refuse(None);
    test.passes(4).await;
    assert_eq!(test.pods(), [0, 1]);
    assert!(!test.has_condition("Stalled"));
}

#[tokio::test]
async fn change_waits_for_a_webhook_that_is_down_without_being_stalled() {
    let outage = "Internal error occurred: failed calling webhook \"pods.example.com\"";

    // The outage begins either before the dry run of the spec or during the rollout.
    for passes_before in [0, 1] {
        let test = TestCluster::running().await;
        test.change_spec(|spec| spec["restartedAt"] = json!("now"));
        test.passes(passes_before).await;
        test.api.refuse(Some(("POST /api/v1/namespaces/flin/pods", outage)));

        for _ in 0..3 {
            test.passes(1).await;
            assert!(test.condition("Ready").message.contains(outage));
            assert!(!test.has_condition("Stalled"));
        }

        test.api.refuse(None);
        test.passes(4).await;
        assert_eq!(test.pods(), [0, 1]);
    }
}

#[tokio::test]
async fn rollout_deletes_no_pod_that_could_not_be_created_again() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["image"] = json!("other"));
    test.passes(1).await;
    test.api.refuse(NO_PODS);
    test.passes(4).await;
    assert_eq!(test.pods(), [0, 1, 2]);
    assert_eq!(test.condition_summary("Progressing"), "False RolloutBlocked");
    assert!(test.condition("NodesBlocked").message.ends_with("violates PodSecurity"));
    assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 1);
    test.assert_idle().await;

    test.api.refuse(None);
    test.passes(2).await;
    assert_eq!(test.pods(), [0, 1]);
}

#[tokio::test]
async fn rejected_disruption_budget_blocks_a_rollout_with_a_stable_status() {
    let test = TestCluster::running().await;
    test.api.refuse(Some(("/poddisruptionbudgets/", "no budgets")));
    test.change_spec(|spec| spec["image"] = json!("other"));
    test.passes(3).await;
    for _ in 0..4 {
        test.passes(1).await;
        assert_eq!(test.condition_summary("Progressing"), "False RefusedByKubernetes");
        assert_eq!(test.pods(), [0, 1, 2]);
    }

    test.api.refuse(None);
    test.passes(4).await;
    assert_eq!(test.pods(), [0, 1]);
}

#[tokio::test]
async fn full_quota_still_allows_a_pod_to_be_replaced() {
    let test = TestCluster::running().await;
    for ordinal in 0..3 {
        test.api.change(&pod_path(ordinal), |pod| pod["spec"] = json!({"containers": []}));
    }
    let words = "exceeded quota: team, requested: pods=1, used: pods=3, limited: pods=3";
    test.api.refuse(Some(("POST /api/v1/namespaces/flin/pods", words)));
    test.change_spec(|spec| spec["image"] = json!("other"));
    test.passes(2).await;
    assert_eq!(test.pods(), [0, 1]);
}

#[tokio::test]
async fn rejected_scale_up_is_reported_blocks_no_eviction_and_is_retried_immediately() {
    for kind in
        ["POST /api/v1/namespaces/flin/pods", "POST /api/v1/namespaces/flin/persistentvolumeclaims"]
    {
        let test = TestCluster::running().await;
        test.api.refuse(Some((kind, "exceeded quota")));
        test.change_spec(|spec| spec["replicas"] = json!(4));
        test.passes(3).await;
        assert_eq!(
            test.condition("NodesBlocked").message,
            "demo-3 cannot be created: exceeded quota"
        );
        assert!(test.condition("Ready").message.ends_with("exceeded quota"));
        assert!(test.api.events().contains(&"PodRefused".to_owned()));
        // Kubernetes counts the missing pod as one of the two unavailable pods.
        assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 2);
        test.assert_idle().await;

        test.api.refuse(None);
        test.passes(1).await;
        assert!(test.api.writes().contains(&"PATCH statefulsets/demo".to_owned()));
        assert!(!test.has_condition("NodesBlocked"));
    }
}

#[tokio::test]
async fn status_updates_continue_while_an_object_is_rejected() {
    let test = TestCluster::running().await;
    test.api.refuse(Some(("poddisruptionbudgets", "budgets are frozen")));
    test.change_report(|report| report.leaderless = 64);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Available"), "False PartitionsLeaderless");
    assert_eq!(test.condition("Progressing").message, "budgets are frozen");
}

#[tokio::test]
async fn pending_pod_is_explained_by_its_claim_after_a_delay() {
    let test = TestCluster::new();
    test.passes(2).await;
    test.start_pods();
    let since = |time: String| {
        let ready = json!({"type": "Ready", "status": "False", "lastTransitionTime": time});
        let status = json!({"phase": "Pending", "conditions": [ready]});
        test.api.change(&pod_path(0), |pod| pod["status"] = status);
    };
    test.put_claim(0);
    test.api.change(&claim_path(0), |claim| claim["status"] = json!({"phase": "Pending"}));
    let claim = json!({"uid": test.field(&claim_path(0), "/metadata/uid")});
    let event = json!({"involvedObject": claim, "message": "storageclass \"fast\" not found"});
    test.api.put("/api/v1/namespaces/flin/events/one", event);

    since(Timestamp::now().to_string());
    test.passes(1).await;
    assert!(!test.has_condition("NodesBlocked"));

    since("2026-01-01T00:00:00Z".to_owned());
    test.passes(1).await;
    let message = "demo-0 fails to start: Pending: storageclass \"fast\" not found";
    assert_eq!(test.condition("NodesBlocked").message, message);
}

#[tokio::test]
async fn failed_pull_is_reported_once_however_the_kubelet_words_it() {
    let test = TestCluster::running().await;
    for (reason, message) in [("ErrImagePull", "no such image"), ("ImagePullBackOff", "Back-off")] {
        let mut container = waiting(reason);
        container["state"]["waiting"]["message"] = json!(message);
        test.put_pod(1, container);
        test.passes(1).await;
        let words = "demo-1 fails to start: ImagePullBackOff: no such image";
        assert_eq!(test.condition("NodesBlocked").message, words);
    }
}

#[tokio::test]
async fn pod_that_does_not_stop_is_named() {
    let test = TestCluster::running().await;
    test.api.change(&pod_path(2), |pod| {
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
    });
    test.passes(1).await;
    assert!(test.condition("NodesBlocked").message.starts_with("demo-2 is not stopping"));
}

#[tokio::test]
async fn rejected_change_to_a_blocked_rollout_keeps_the_status_stable() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["image"] = json!("other"));
    test.passes(2).await;
    test.put_pod(2, waiting("ImagePullBackOff"));
    test.api.refuse(Some(("third", "no such registry")));
    test.change_spec(|spec| spec["image"] = json!("third"));
    test.passes(3).await;
    assert_eq!(test.condition_summary("Progressing"), "False RefusedByKubernetes");
    test.assert_idle().await;
}

#[tokio::test]
async fn budget_follows_the_nodes_while_an_earlier_object_is_rejected() {
    let test = TestCluster::running().await;
    test.api.remove("/api/v1/namespaces/flin/serviceaccounts/demo");
    test.api.refuse(Some(("serviceaccounts", "accounts are frozen")));
    test.change_report(|report| report.under_replicated = 64);
    test.passes(1).await;
    assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 0);
}
