//! Tests the Services that are reachable from outside Kubernetes.

use serde_json::{Value, json};

use crate::test_cluster::{DEMO, SERVICE, STATEFULSET, TestCluster};

const EXTERNAL: &str = "/api/v1/namespaces/flin/services/demo-0-external";
const METRICS: &str = "/api/v1/namespaces/flin/services/demo-metrics";

fn ports(test: &TestCluster, service: &str) -> Vec<Value> {
    let ports = test.field(service, "/spec/ports");
    ports.as_array().expect("it has ports").iter().map(|port| port["port"].clone()).collect()
}

#[tokio::test]
async fn new_cluster_is_not_exposed_without_a_tls_mode() {
    for field in ["service", "externalAccess"] {
        for type_ in ["NodePort", "LoadBalancer"] {
            let spec = json!({"storage": {"size": "2Gi"}, field: {"type": type_}});
            let test = TestCluster::with_spec(spec);
            test.passes(2).await;

            assert_eq!(test.condition_summary("Stalled"), "True InvalidSpec");
            let message = test.condition("Ready").message;
            assert!(message.starts_with(&format!("{field}.type {type_}")), "{message}");
            assert!(message.contains("tls.mode"), "{message}");
            assert_eq!(
                [SERVICE, EXTERNAL, STATEFULSET].map(|path| test.api.get(path)),
                [None, None, None]
            );
        }
    }
}

#[tokio::test]
async fn running_cluster_is_exposed_once_it_has_a_mode_and_without_its_http_port() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["service"] = json!({"type": "LoadBalancer"}));
    test.passes(2).await;
    assert_eq!(test.field(SERVICE, "/spec/type"), "ClusterIP");
    assert_eq!(test.condition_summary("Progressing"), "False InvalidSpec");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");

    test.change_spec(|spec| spec["tls"] = json!({"mode": "Off"}));
    test.passes(2).await;
    assert_eq!(test.field(SERVICE, "/spec/type"), "LoadBalancer");
    assert_eq!(ports(&test, SERVICE), [6380, 6381]);
    assert_eq!(ports(&test, METRICS), [6382]);
    test.assert_idle().await;
}

#[tokio::test]
async fn exposed_service_of_an_earlier_operator_stays() {
    let test = TestCluster::running().await;
    test.api.change(SERVICE, |service| service["spec"]["type"] = json!("NodePort"));
    test.change_spec(|spec| spec["service"] = json!({"type": "NodePort"}));
    test.api.change(DEMO, |demo| demo["status"]["lastValidSpec"] = Value::Null);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    assert_eq!(ports(&test, SERVICE), [6380, 6381, 6382]);

    test.api.remove(SERVICE);
    test.passes(1).await;
    assert_eq!(test.field(SERVICE, "/spec/type"), "NodePort");

    // A load balancer would be reachable from more places than before.
    test.change_spec(|spec| spec["service"]["type"] = json!("LoadBalancer"));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "False InvalidSpec");
    assert_eq!(test.field(SERVICE, "/spec/type"), "NodePort");
}
