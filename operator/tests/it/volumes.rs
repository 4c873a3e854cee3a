//! Tests for the size and lifetime of volume claims.

use serde_json::{Value, json};

use crate::test_cluster::{DEMO, STATEFULSET, TestCluster, claim_path};

const REQUEST: &str = "/spec/resources/requests/storage";
const OWNERS: &str = "/metadata/ownerReferences";

async fn with_claims(allows_expansion: bool) -> TestCluster {
    let test = TestCluster::running().await;
    let class = json!({"provisioner": "test", "allowVolumeExpansion": allows_expansion});
    test.api.put("/apis/storage.k8s.io/v1/storageclasses/fast", class);
    (0..3).for_each(|ordinal| test.put_claim(ordinal));
    test.passes(1).await;
    test.api.writes();
    test
}

async fn set_storage(test: &TestCluster, field: &str, value: &str) {
    test.change_spec(|spec| spec["storage"][field] = json!(value));
    test.passes(2).await;
}

fn requests(test: &TestCluster) -> [Value; 3] {
    [0, 1, 2].map(|ordinal| test.field(&claim_path(ordinal), REQUEST))
}

async fn grow(test: &TestCluster, ordinal: usize, size: &str) {
    test.api
        .change(&claim_path(ordinal), |claim| claim["status"]["capacity"]["storage"] = json!(size));
    test.passes(1).await;
}

#[tokio::test]
async fn volumes_grow_without_a_change_of_the_statefulset() {
    let test = with_claims(true).await;
    test.api.change(&claim_path(1), |claim| claim["metadata"]["labels"] = json!({}));
    let before = test.api.get(STATEFULSET);
    set_storage(&test, "size", "4Gi").await;
    assert_eq!(requests(&test), ["4Gi"; 3]);
    test.assert_idle().await;
    for ordinal in 0..3 {
        assert_eq!(test.condition_summary("Ready"), "False VolumesGrowing");
        assert_eq!(test.field(DEMO, "/status/storage/size"), "2Gi");
        grow(&test, ordinal, "5Gi").await;
    }
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    assert_eq!(test.field(DEMO, "/status/storage/size"), "4Gi");
    assert_eq!(test.api.get(STATEFULSET), before);
}

#[tokio::test]
async fn claim_of_a_new_node_is_created_with_the_new_size_before_its_pod() {
    let test = with_claims(true).await;
    set_storage(&test, "size", "4Gi").await;
    test.api.writes();
    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    assert_eq!(test.api.writes()[0], "POST persistentvolumeclaims");
    assert_eq!(test.field(&claim_path(3), REQUEST), "4Gi");
    let id = test.field(&claim_path(3), "/metadata/annotations/flin.io~1cluster-id");
    assert_eq!(id, test.cluster_id());
}

#[tokio::test]
async fn class_without_expansion_is_rejected_until_the_request_is_withdrawn() {
    let test = with_claims(false).await;
    set_storage(&test, "size", "4Gi").await;
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    assert_eq!(test.condition_summary("Progressing"), "False StorageResizeNotSupported");
    let message = test.condition("Progressing").message;
    assert!(message.contains("StorageClass fast") && message.ends_with("back to 2Gi"), "{message}");
    set_storage(&test, "size", "2048Mi").await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn rejection_of_the_api_server_is_reported_if_the_class_cannot_be_read() {
    let test = with_claims(false).await;
    test.api.forbid(&["GET storageclasses", "PATCH persistentvolumeclaims"]);
    set_storage(&test, "size", "4Gi").await;
    assert_eq!(test.condition_summary("Progressing"), "False StorageResizeNotSupported");
    assert!(test.condition("Progressing").message.contains("Forbidden"));
}

#[tokio::test]
async fn growth_that_does_not_finish_can_be_lowered_and_withdrawn() {
    let test = with_claims(true).await;
    set_storage(&test, "size", "4Ti").await;
    grow(&test, 0, "4Ti").await;
    set_storage(&test, "size", "4Gi").await;
    assert_eq!(requests(&test), ["4Ti", "4Gi", "4Gi"]);
    set_storage(&test, "size", "2Gi").await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn claims_are_deleted_with_the_flincluster_and_never_by_the_statefulset() {
    let test = with_claims(true).await;
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "demo", "uid": "x"});
    test.api.change(&claim_path(0), |claim| claim["metadata"]["ownerReferences"] = json!([set]));
    test.api.change(&claim_path(2), |claim| claim["metadata"]["annotations"] = json!({}));

    set_storage(&test, "onScaleDown", "Delete").await;
    set_storage(&test, "retain", "Delete").await;

    let policy = test.field(STATEFULSET, "/spec/persistentVolumeClaimRetentionPolicy");
    assert_eq!(policy, json!({"whenDeleted": "Retain", "whenScaled": "Retain"}));
    let owners = test.field(&claim_path(0), OWNERS);
    assert_eq!(owners[0]["uid"], test.field(DEMO, "/metadata/uid"));
    assert_eq!(owners[1], Value::Null);
    assert_eq!(test.field(&claim_path(2), OWNERS), json!([]), "it may have other data");
    test.assert_idle().await;

    test.change_spec(|spec| spec["paused"] = json!(true));
    set_storage(&test, "retain", "Retain").await;
    assert_eq!(test.field(&claim_path(0), OWNERS), json!([]));
}

#[tokio::test]
async fn claims_of_a_protected_cluster_have_no_owner() {
    let test = with_claims(true).await;
    set_storage(&test, "retain", "Delete").await;
    test.change_spec(|spec| spec["deletionProtection"] = json!(true));
    test.passes(1).await;
    assert_eq!(test.field(&claim_path(0), OWNERS), json!([]));
}

#[tokio::test]
async fn scale_down_deletes_only_the_claims_of_the_nodes_that_it_removed() {
    for (policy, left) in [("Delete", vec![0, 1, 7]), ("Retain", vec![0, 1, 2, 7])] {
        let test = with_claims(true).await;
        let claims =
            || (0..9).filter(|n| test.api.get(&claim_path(*n)).is_some()).collect::<Vec<_>>();
        test.put_claim(7);
        test.change_report(|report| report.replication_factor = 1);
        test.change_spec(|spec| {
            (spec["replicas"], spec["replicationFactor"]) = (json!(2), json!(1))
        });

        set_storage(&test, "onScaleDown", policy).await;
        assert_eq!(claims(), [0, 1, 2, 7], "demo-2 still has replicas");
        test.moves_finish();
        test.passes(3).await;
        assert_eq!(claims(), left);
    }
}
