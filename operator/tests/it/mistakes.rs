//! Tests that a mistake in the spec or in the operator's settings blocks only the change that
//! contains it, and can be corrected.

use flin_crds::{Phase, ScalePhase};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::test_cluster::{BUDGET, DEMO, STATEFULSET, TestCluster, claim_path, pod_path, waiting};

fn mistype(spec: &mut Value) {
    spec["podTemplate"] = json!({"spec": {"nodeSelektor": {"disk": "ssd"}}});
}

/// Returns a cluster whose pods exist but are not ready, and whose claims are waiting for volumes
/// of the `fast` class.
async fn without_volumes() -> TestCluster {
    let test =
        TestCluster::with_spec(json!({"storage": {"size": "2Gi", "storageClassName": "fast"}}));
    test.passes(2).await;
    for ordinal in 0..3 {
        test.put_pod(ordinal, json!({"ready": false}));
        test.put_claim(ordinal);
        test.api
            .change(&claim_path(ordinal), |claim| claim["status"] = json!({"phase": "Pending"}));
    }
    test
}

#[tokio::test]
async fn status_budget_and_healing_continue_with_the_last_valid_spec() {
    let test = TestCluster::running().await;
    test.change_spec(mistype);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Stalled"), "True InvalidSpec");
    test.assert_idle().await;

    test.change_report(|report| report.leaderless = 64);
    test.api.remove(STATEFULSET);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False NoNodeReady");
    assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 0);
    assert_eq!(test.statefulset_replicas(), 3);
    assert_eq!(test.condition_summary("Progressing"), "False InvalidSpec");
}

#[tokio::test]
async fn volumes_are_retained_even_if_the_spec_that_requests_it_is_invalid() {
    let test = TestCluster::with_spec(json!({"storage": {"size": "2Gi", "retain": "Delete"}}))
        .started()
        .await;
    test.put_claim(0);
    test.passes(1).await;
    assert_eq!(test.field(&claim_path(0), "/metadata/ownerReferences/0/name"), "demo");

    test.change_spec(mistype);
    test.change_spec(|spec| spec["storage"]["retain"] = json!("Retain"));
    test.passes(1).await;
    assert_eq!(test.field(&claim_path(0), "/metadata/ownerReferences"), json!([]));
}

#[tokio::test]
async fn cluster_that_never_formed_accepts_a_different_storage_class() {
    let test = without_volumes().await;
    test.change_spec(|spec| spec["storage"]["storageClassName"] = json!("standard"));
    test.passes(3).await;
    assert_eq!(test.api.get(&claim_path(0)), None);
    assert_eq!(
        test.field(STATEFULSET, "/spec/volumeClaimTemplates/0/spec/storageClassName"),
        "standard"
    );
}

#[tokio::test]
async fn only_claims_that_never_had_data_are_replaced_for_a_new_cluster() {
    for (source, phase) in
        [(Value::Null, Phase::Forming), (json!("pv-1"), Phase::FoundExistingData)]
    {
        let earlier = without_volumes().await;
        let mut claim = earlier.api.get(&claim_path(0)).expect("it is there");
        claim["spec"]["volumeName"] = source;
        let test = TestCluster::new();
        test.api.put(&claim_path(0), claim);
        test.passes(3).await;
        assert_eq!(test.status().phase, Some(phase));
        assert_eq!(test.api.get(&claim_path(0)).is_some(), phase != Phase::Forming);
    }
}

#[tokio::test]
async fn cluster_that_never_formed_reports_a_wrong_domain_and_accepts_the_correct_one() {
    let mut test = TestCluster::new();
    test.passes(2).await;
    for ordinal in 0..3 {
        test.put_pod(ordinal, json!({"ready": false}));
        test.put_claim(ordinal);
    }
    *test.nodes.is_unknown_to_dns.lock().expect("not poisoned") = true;
    test.passes(1).await;
    assert_eq!(test.condition_summary("NodesBlocked"), "True NameNotResolved");

    let id = test.cluster_id();
    let set = test.field(STATEFULSET, "/metadata/uid");
    test.cluster_domain = "corp.example".to_owned();
    test.restart_operator();
    test.passes(3).await;
    let address = "/status/bootstrap/members/0/peerAddress";
    assert_eq!(test.field(DEMO, address), "demo-0.demo-nodes.flin.svc.corp.example:6383");
    assert_ne!(test.field(STATEFULSET, "/metadata/uid"), set);
    assert!(test.cluster_id() == id && test.api.get(&claim_path(0)).is_some());
    test.assert_idle().await;
}

#[tokio::test]
async fn cluster_that_never_formed_accepts_a_corrected_default_image() {
    let mut test = TestCluster::new();
    test.passes(2).await;
    (0..3).for_each(|ordinal| test.put_pod(ordinal, waiting("ImagePullBackOff")));
    test.node_image = "registry/flin-node:0.5.0".to_owned();
    test.restart_operator();
    test.passes(3).await;
    assert_eq!(test.field(STATEFULSET, "/spec/template/spec/containers/0/image"), test.node_image);
    assert_eq!(test.pods(), [0_usize; 0]);
}

#[tokio::test]
async fn scale_up_compensates_for_a_lost_node_even_with_a_pending_rollout() {
    let test = TestCluster::running().await;
    test.put_pod(2, json!({"ready": false}));
    test.api.change(&pod_path(2), |pod| {
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
    });
    test.change_report(|report| (report.members[2].alive, report.under_replicated) = (false, 64));
    test.change_spec(|spec| spec["restartedAt"] = json!("now"));
    test.passes(2).await;

    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 4);
    test.sync_pods();
    test.nodes_join();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Rebalancing);
}

#[tokio::test]
async fn reverted_scale_up_lets_a_starting_node_join_first() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    test.put_pod(3, json!({"ready": false}));
    let now = json!(Timestamp::now().to_string());
    test.api.change(&pod_path(3), |pod| pod["status"]["conditions"][0]["lastTransitionTime"] = now);

    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(2).await;
    assert_eq!(test.statefulset_replicas(), 4);

    test.nodes_join();
    test.put_pod(3, json!({}));
    test.passes(1).await;
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (4, ScalePhase::Draining));
}

#[tokio::test]
async fn error_in_the_spec_that_ends_hibernation_is_reported() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["hibernated"] = json!(true));
    test.passes(2).await;
    test.change_spec(mistype);
    test.change_spec(|spec| spec["hibernated"] = json!(false));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Stalled"), "True InvalidSpec");
}
