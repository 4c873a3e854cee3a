//! Tests external addresses, and zones for pods that have no zone label.

use serde_json::{Value, json};

use crate::test_cluster::{BOOTSTRAP, STATEFULSET, TestCluster, pod_path};

const EXTERNAL: &str = "/api/v1/namespaces/flin/services/demo-0-external";

/// Returns a cluster whose `demo-0` runs on a Kubernetes node with a zone and a public address.
async fn with_access(access: Value) -> TestCluster {
    let test = TestCluster::running().await;
    let machine = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "west"}},
        "status": {"addresses": [{"type": "ExternalIP", "address": "192.0.2.1"}]}});
    test.api.put("/api/v1/nodes/machine", machine);
    test.api.change(&pod_path(0), |pod| {
        pod["spec"] = json!({"nodeName": "machine"});
        pod["status"]["hostIP"] = json!("10.1.0.1");
    });

    let before = test.api.get(STATEFULSET);
    test.change_spec(|spec| {
        spec["externalAccess"] = access;
        spec["tls"] = json!({"mode": "Off"});
    });
    test.passes(1).await;
    assert_eq!(test.api.get(STATEFULSET), before);
    test
}

/// Runs two passes and returns what `demo-0` is told to advertise.
async fn advertised(test: &TestCluster) -> Value {
    test.passes(2).await;
    let file = test.field(BOOTSTRAP, "/data/advertise.json");
    let file: Value = serde_json::from_str(file.as_str().expect("it is text")).expect("it is JSON");
    file["demo-0"].clone()
}

#[tokio::test]
async fn node_is_told_the_zone_of_its_kubernetes_node() {
    let test = with_access(Value::Null).await;
    assert_eq!(advertised(&test).await, json!({"zone": "west"}));
    let annotation = test.field(&pod_path(0), "/metadata/annotations/flin.io~1advertise");
    assert_eq!(annotation, r#"{"zone":"west"}"#);
    test.assert_idle().await;
}

#[tokio::test]
async fn node_advertises_its_load_balancer_once_it_has_an_address() {
    let annotations = json!({"dns": "{node}.example.com"});
    let test = with_access(json!({"type": "LoadBalancer", "annotations": annotations})).await;
    assert_eq!(test.field(EXTERNAL, "/metadata/annotations/dns"), "demo-0.example.com");
    assert_eq!(advertised(&test).await["clientAddress"], Value::Null);
    assert_eq!(test.condition_summary("Ready"), "False AddressesPending");

    let status = json!({"loadBalancer": {"ingress": [{"ip": "2001:db8::1"}]}});
    test.api.change(EXTERNAL, |service| service["status"] = status);
    test.passes(1).await;
    let file = test.field(BOOTSTRAP, "/data/advertise.json").to_string();
    assert!(!file.contains("clientAddress"), "the certificate comes first: {file}");
    assert_eq!(advertised(&test).await["clientAddress"], "[2001:db8::1]:6384");
    assert_eq!(test.demo().external_hosts().into_iter().collect::<Vec<_>>(), ["2001:db8::1"]);
}

#[tokio::test]
async fn node_port_is_advertised_with_the_host_address_even_during_a_restart() {
    let test = with_access(json!({"type": "NodePort"})).await;
    test.api.change(EXTERNAL, |service| service["spec"]["ports"][0]["nodePort"] = json!(30001));
    assert_eq!(advertised(&test).await["clientAddress"], "192.0.2.1:30001");
    test.api.forbid(&["GET nodes"]);
    assert_eq!(advertised(&test).await["clientAddress"], "10.1.0.1:30001");
    test.api.remove(&pod_path(0));
    assert_eq!(advertised(&test).await["clientAddress"], "10.1.0.1:30001");
}

#[tokio::test]
async fn names_of_a_gateway_are_advertised_until_the_access_is_removed() {
    let access = json!({"type": "ClusterIP", "host": "{node}.example.com", "port": 443});
    let test = with_access(access).await;
    assert_eq!(advertised(&test).await["clientAddress"], "demo-0.example.com:443");
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    test.assert_idle().await;
    test.change_spec(|spec| spec["externalAccess"] = Value::Null);
    assert_eq!(advertised(&test).await["clientAddress"], Value::Null);
    assert_eq!(test.api.get(EXTERNAL), None);
}

#[tokio::test]
async fn service_of_another_owner_is_not_taken_over() {
    let test = TestCluster::running().await;
    test.api.put(EXTERNAL, json!({}));
    test.change_spec(|spec| {
        spec["externalAccess"] = json!({"type": "NodePort"});
        spec["tls"] = json!({"mode": "Off"});
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "False ObjectNotOurs");
}
