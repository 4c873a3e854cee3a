use flin_crds::Phase;
use serde_json::json;

use crate::test_cluster::{DEMO, SERVICE, STATEFULSET, TestCluster};

async fn changed(change: impl FnOnce(&mut serde_json::Value)) -> TestCluster {
    let test = TestCluster::running().await;
    test.api.change(DEMO, |demo| {
        change(&mut demo["spec"]);
        demo["metadata"]["generation"] = json!(2);
    });
    test
}

#[tokio::test]
async fn upgrade_of_the_operator_keeps_the_default_image_of_a_cluster() {
    let mut test = TestCluster::running().await;
    test.node_image = "flin-node:0.6.0".to_owned();
    test.restart_operator();
    test.passes(3).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
    let set = test.api.get(STATEFULSET).expect("it is there");
    assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], "flin-node:0.5.0");
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}

#[tokio::test]
async fn service_may_be_changed() {
    let test = changed(|spec| {
        spec["service"] = json!({"type": "NodePort", "nodePorts": {"resp": 30380}});
        spec["tls"] = json!({"mode": "Off"});
    })
    .await;
    test.passes(2).await;
    let service = test.api.get(SERVICE).expect("it is there");
    assert_eq!(service["spec"]["type"], "NodePort");
    assert_eq!(service["spec"]["ports"][0]["nodePort"], 30380);
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}

#[tokio::test]
async fn invalid_spec_that_the_server_accepted_is_rejected() {
    let test = changed(|spec| spec["replicationFactor"] = json!(4)).await;
    test.passes(2).await;
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    assert_eq!(test.condition_summary("Progressing"), "False InvalidSpec");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
}

#[tokio::test]
async fn object_of_another_owner_is_not_changed() {
    let test = TestCluster::new();
    test.api.put(SERVICE, json!({"spec": {"ports": []}}));
    let before = test.api.get(SERVICE);
    test.passes(2).await;
    assert_eq!(test.api.get(SERVICE), before);
    assert_eq!(test.condition_summary("Available"), "False ObjectNotOurs");
    assert!(test.condition("Available").message.starts_with("Service demo exists"));
    assert!(test.status().bootstrap.is_none());
}

#[tokio::test]
async fn running_cluster_reports_an_object_that_has_another_owner() {
    let test = TestCluster::running().await;
    test.api.change(SERVICE, |service| {
        service["metadata"]["ownerReferences"][0] =
            json!({"apiVersion": "v1", "kind": "Other", "name": "x", "uid": "x"})
    });
    test.passes(2).await;
    assert_eq!(test.condition_summary("Progressing"), "False ObjectNotOurs");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.status().phase, Some(Phase::Running));
}
