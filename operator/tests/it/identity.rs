//! Tests a cluster's identity, which outlives the status and changes only before any client has
//! been served.

use serde_json::{Value, json};

use crate::fake_api_server::Fault;
use crate::test_cluster::{BOOTSTRAP, DEMO, STATEFULSET, TestCluster, claim_path, waiting};

/// Returns a five-node cluster that is still forming and whose last node cannot start, after its
/// spec was reduced to three nodes.
async fn shrunk_while_forming() -> TestCluster {
    let test = TestCluster::with_spec(json!({"replicas": 5, "storage": {"size": "2Gi"}}));
    test.passes(1).await;
    for ordinal in 0..4 {
        test.put_pod(ordinal, json!({"ready": false}));
        test.put_claim(ordinal);
    }
    test.put_pod(4, waiting("ImagePullBackOff"));
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test
}

#[tokio::test]
async fn forming_cluster_starts_over_with_fewer_nodes_despite_failures_at_any_step() {
    for after_writes in 0..10 {
        let test = shrunk_while_forming().await;
        let first = test.cluster_id();

        test.api.fail(Some(Fault { after_writes, takes_effect: true }));
        for _ in 0..4 {
            let _ = test.pass().await;
        }
        test.api.fail(None);

        assert_ne!(test.cluster_id(), first);
        assert!((0..4).all(|ordinal| test.api.get(&claim_path(ordinal)).is_none()));

        test.put_claim(0);
        let test = test.started().await;
        assert_eq!(test.condition_summary("Ready"), "True Settled");
        assert_eq!(test.statefulset_replicas(), 3);
        assert!(test.api.get(&claim_path(0)).is_some());
    }
}

#[tokio::test]
async fn cluster_that_may_have_served_never_starts_over() {
    let signs: [fn(&TestCluster); 4] = [
        |test| test.put_claim(4),
        |test| test.put_pod(0, json!({})),
        |test| {
            test.respond();
            test.change_report(|report| report.formed = true);
        },
        |test| {
            let file = test.field(BOOTSTRAP, "/data/cluster.json");
            let formed = file.as_str().expect("it is text").replace("Forming", "Formed");
            test.api.change(BOOTSTRAP, |config| config["data"]["cluster.json"] = json!(formed));
        },
    ];

    for sign in signs {
        let test = shrunk_while_forming().await;
        let id = test.cluster_id();
        sign(&test);
        test.passes(3).await;
        assert_eq!(test.cluster_id(), id);
        assert!(test.api.get(&claim_path(0)).is_some());
    }
}

#[tokio::test]
async fn lost_status_is_recovered_from_the_bootstrap_file() {
    let test = TestCluster::running().await;
    let before = (test.status().bootstrap, test.api.get(STATEFULSET));
    test.api.change(DEMO, |demo| demo["status"] = Value::Null);
    test.passes(2).await;
    assert_eq!((test.status().bootstrap, test.api.get(STATEFULSET)), before);
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn restored_flincluster_takes_over_only_the_volumes_and_objects_of_its_id() {
    let original = TestCluster::running().await;
    (0..3).for_each(|ordinal| original.put_claim(ordinal));
    for objects in [&[][..], &[BOOTSTRAP, STATEFULSET]] {
        let test = TestCluster::new();
        for path in (0..3).map(claim_path).chain(objects.iter().map(ToString::to_string)) {
            let mut object = original.api.get(&path).expect("it is there");
            object["metadata"]["ownerReferences"] = json!([]);
            test.api.put(&path, object);
        }

        let annotate = |all| test.api.change(DEMO, |demo| demo["metadata"]["annotations"] = all);
        annotate(json!({"flin.io/cluster-id": "another"}));
        test.passes(1).await;
        assert_eq!(test.status().bootstrap, None);

        annotate(original.field(DEMO, "/metadata/annotations"));
        test.passes(1).await;
        assert_eq!(test.status().bootstrap, original.status().bootstrap);
        assert_eq!(test.field(BOOTSTRAP, "/metadata/ownerReferences/0/name"), "demo");
    }
}
