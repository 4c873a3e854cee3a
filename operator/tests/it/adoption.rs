use flin_crds::{BootstrapPhase, Phase, names};
use serde_json::{Value, json};

use crate::test_cluster::{BOOTSTRAP, DEMO, STATEFULSET, TestCluster, claim_path, requeued};

fn put_claim(test: &TestCluster, ordinal: usize, annotations: &Value) {
    let path = format!("/api/v1/namespaces/flin/persistentvolumeclaims/data-demo-{ordinal}");
    test.api.put(&path, json!({"metadata": {"annotations": annotations}}));
}

fn claim_annotations(id: &str) -> Value {
    json!({"flin.io/cluster-id": id, "flin.io/partitions": "64",
           "flin.io/replication-factor": "3"})
}

fn with_claims(ids: [&str; 3]) -> TestCluster {
    let test = TestCluster::new();
    for (ordinal, id) in ids.into_iter().enumerate() {
        put_claim(&test, ordinal, &claim_annotations(id));
    }
    test
}

fn adopt(test: &TestCluster) {
    test.api.change(DEMO, |demo| demo["spec"]["adopt"] = json!(true));
}

#[tokio::test]
async fn volumes_of_an_earlier_cluster_block_a_new_one() {
    let test = with_claims(["old", "old", "old"]);
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(5));
    test.passes(3).await;
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    assert_eq!(test.status().phase, Some(Phase::FoundExistingData));
    assert_eq!(test.condition_summary("Available"), "False FoundExistingData");
    let message = test.condition("Available").message;
    for part in ["data-demo-0", "data-demo-1", "data-demo-2", "spec.adopt=true", "delete these"] {
        assert!(message.contains(part), "{message}");
    }
    assert!(test.status().bootstrap.is_none());
}

#[tokio::test]
async fn adopted_cluster_keeps_its_identity_and_is_formed() {
    let test = with_claims(["old", "old", "old"]);
    adopt(&test);
    test.passes(1).await;
    assert_eq!(test.cluster_id(), "old");
    assert_eq!(
        test.status().bootstrap.map(|bootstrap| bootstrap.phase),
        Some(BootstrapPhase::Formed)
    );
    assert_eq!(test.published_phase(), "Formed");
    let set = test.api.get(STATEFULSET).expect("it is made");
    let template = &set["spec"]["volumeClaimTemplates"][0]["metadata"]["annotations"];
    assert_eq!(template["flin.io/cluster-id"], "old");
}

#[tokio::test]
async fn copy_from_another_namespace_is_left_alone_until_an_admin_makes_it_independent() {
    let test = with_claims(["old", "old", "old"]);
    for ordinal in 0..3 {
        let labels = json!(names::selector("demo"));
        test.api.change(&claim_path(ordinal), |claim| claim["metadata"]["labels"] = labels);
    }
    adopt(&test);
    test.passes(2).await;
    let file = || test.api.get(BOOTSTRAP).expect("it is made")["data"]["cluster.json"].clone();
    let own_file = file();

    let copied = own_file.as_str().expect("it is text").replace(".flin.svc", ".production.svc");
    test.api.change(BOOTSTRAP, |config| config["data"]["cluster.json"] = json!(copied));
    test.api.change(DEMO, |demo| demo["status"] = Value::Null);

    let annotate = |namespace: &str| {
        let annotations = json!({"flin.io/independent": namespace});
        test.api.change(DEMO, |demo| demo["metadata"]["annotations"] = annotations);
    };

    // The original may itself have been a copy.
    annotate("production");
    test.passes(3).await;
    assert_eq!(test.condition_summary("Stalled"), "True CopiedCluster");
    let message = test.condition("Available").message;
    assert!(message.contains("-n flin --overwrite flin.io/independent=flin"), "{message}");
    assert_eq!(file(), json!(copied));

    annotate("flin");
    test.passes(2).await;
    assert_eq!(file(), own_file);
}

#[tokio::test]
async fn copy_without_its_bootstrap_file_needs_consent_too() {
    let test = with_claims(["old", "old", "old"]);
    let annotate = |key: &str, value: &str| {
        test.api.change(DEMO, |demo| demo["metadata"]["annotations"][key] = json!(value));
    };
    annotate("flin.io/cluster-id", "old");
    annotate("flin.io/cluster-namespace", "production");
    test.passes(2).await;
    assert_eq!(test.condition_summary("Stalled"), "True CopiedCluster");
    assert_eq!(test.api.get(STATEFULSET), None);

    annotate("flin.io/independent", "flin");
    test.passes(3).await;
    assert!(test.api.get(STATEFULSET).is_some());
    let demo = test.api.get(DEMO).expect("it exists");
    assert_eq!(demo["metadata"]["annotations"]["flin.io/cluster-namespace"], "flin");
}

#[tokio::test]
async fn volumes_of_different_clusters_are_not_adopted() {
    let test = with_claims(["old", "older", "old"]);
    adopt(&test);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False AdoptionRefused");
    assert!(test.condition("Available").message.contains("different clusters"));
    assert!(test.status().bootstrap.is_none());
}

#[tokio::test]
async fn incomplete_volumes_are_not_adopted() {
    let test = TestCluster::new();
    put_claim(&test, 0, &claim_annotations("old"));
    put_claim(&test, 2, &claim_annotations("old"));
    adopt(&test);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False AdoptionRefused");
    assert!(test.condition("Available").message.contains("data-demo-0 to data-demo-2"));
}

#[tokio::test]
async fn volumes_of_a_cluster_with_different_partitions_are_not_adopted() {
    let test = with_claims(["old", "old", "old"]);
    test.api.change(DEMO, |demo| demo["spec"]["partitions"] = json!(8));
    adopt(&test);
    test.passes(1).await;
    assert!(test.condition("Available").message.contains("set spec.partitions=64"));
}

#[tokio::test]
async fn volumes_without_a_cluster_id_are_not_adopted() {
    let test = TestCluster::new();
    put_claim(&test, 0, &json!({}));
    adopt(&test);
    test.passes(1).await;
    assert!(test.condition("Available").message.contains("flin.io/cluster-id"));
}

#[tokio::test]
async fn cluster_forms_after_existing_volumes_are_deleted() {
    let test = with_claims(["old", "old", "old"]);
    test.passes(1).await;
    for ordinal in 0..3 {
        let path = format!("/api/v1/namespaces/flin/persistentvolumeclaims/data-demo-{ordinal}");
        test.api.remove(&path);
    }
    test.passes(1).await;
    assert_eq!(test.status().phase, Some(Phase::Forming));
    assert_ne!(test.cluster_id(), "old");
}

#[tokio::test]
async fn bootstrap_waits_for_objects_of_an_earlier_cluster() {
    let test = TestCluster::new();
    let owner = json!({"apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster", "name": "demo",
                       "uid": "of-before", "controller": true});
    test.api.put(
        STATEFULSET,
        json!({"metadata": {"ownerReferences": [owner]},
                                      "spec": {"selector": {}, "template": {}}}),
    );
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False WaitingForDeletion");
    test.api.remove(STATEFULSET);
    test.passes(1).await;
    assert_eq!(test.status().phase, Some(Phase::Forming));
}

/// Returns the paths of all objects that have an owner.
fn owned_objects(test: &TestCluster) -> Vec<String> {
    let core = ["services", "configmaps", "secrets", "serviceaccounts", "persistentvolumeclaims"];
    let mut collections = core.map(|kind| format!("/api/v1/namespaces/flin/{kind}")).to_vec();
    collections.push("/apis/apps/v1/namespaces/flin/statefulsets".into());
    collections.push("/apis/policy/v1/namespaces/flin/poddisruptionbudgets".into());

    let mut paths = Vec::new();
    for collection in collections {
        for object in test.api.all(&collection) {
            let metadata = &object["metadata"];
            if metadata["ownerReferences"].as_array().is_some_and(|owners| !owners.is_empty()) {
                paths.push(format!("{collection}/{}", metadata["name"].as_str().expect("a name")));
            }
        }
    }
    paths
}

#[tokio::test]
async fn running_cluster_without_an_owner_is_reported_with_the_advice_to_adopt_it() {
    let test = TestCluster::running().await;
    for path in owned_objects(&test) {
        test.api.change(&path, |object| object["metadata"]["ownerReferences"] = Value::Null);
    }
    test.api.change(DEMO, |demo| {
        demo["metadata"]["annotations"] = json!({});
        demo["status"] = Value::Null;
    });

    test.passes(1).await;
    let message = test.condition("Stalled").message;
    assert!(message.contains("spec.adopt=true") && !message.contains("delete"), "{message}");

    adopt(&test);
    test.passes(3).await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn pass_does_not_readopt_orphans_if_the_cluster_was_deleted_concurrently() {
    let is_deleted = |test: &TestCluster| {
        let since = json!("2026-01-01T00:00:00Z");
        test.api.change(DEMO, |demo| demo["metadata"]["deletionTimestamp"] = since);
    };
    let is_gone = |test: &TestCluster| test.api.remove(DEMO);
    let is_another = |test: &TestCluster| {
        test.api.change(DEMO, |demo| demo["metadata"]["uid"] = json!("another"));
    };

    for delete in [is_deleted, is_gone, is_another] {
        let test = TestCluster::running().await;
        test.change_spec(|spec| spec["storage"]["retain"] = json!("Delete"));
        (0..3).for_each(|ordinal| test.put_claim(ordinal));
        test.passes(2).await;
        let at_start_of_pass = test.demo();
        let owned = owned_objects(&test);
        assert!(owned.contains(&claim_path(0)) && owned.contains(&STATEFULSET.to_owned()));

        delete(&test);
        for path in owned {
            test.api.change(&path, |object| object["metadata"]["ownerReferences"] = Value::Null);
        }
        let error = test.reconcile_object(at_start_of_pass).await.expect_err("it cannot write");
        assert!(format!("{error:?}").contains("was deleted during the pass"), "{error:?}");
        assert_eq!(owned_objects(&test), [""; 0]);
    }
}
