//! Tests a cluster's PodMonitor.

use serde_json::{Value, json};

use crate::test_cluster::TestCluster;

const MONITOR: &str = "/apis/monitoring.coreos.com/v1/namespaces/flin/podmonitors/demo-metrics";

fn monitored(tls_mode: &str) -> TestCluster {
    let spec =
        json!({"storage": {"size": "2Gi"}, "image": "flin-node:0.6.0", "tls": {"mode": tls_mode}});
    let mut test = TestCluster::with_spec(spec);
    test.context_mut().pod_monitor_labels = Some([("release".into(), "ours".into())].into());
    test
}

async fn endpoint(test: &TestCluster) -> Value {
    test.passes(3).await;
    let monitor = test.api.get(MONITOR).expect("it is created");
    assert_eq!(monitor["metadata"]["labels"]["release"], "ours");
    assert_eq!(test.api.writes().iter().filter(|write| write.contains("podmonitors")).count(), 1);
    monitor["spec"]["podMetricsEndpoints"][0].clone()
}

#[tokio::test]
async fn cluster_with_tls_is_scraped_with_keys_that_its_secret_has() {
    let test = monitored("Required");
    let endpoint = endpoint(&test).await;
    assert_eq!(endpoint["scheme"], "https");
    for pointer in ["/tlsConfig/ca/secret", "/basicAuth/username", "/basicAuth/password"] {
        let field = |name| endpoint.pointer(pointer).unwrap()[name].as_str().unwrap();
        let secret = test.api.get(&format!("/api/v1/namespaces/flin/secrets/{}", field("name")));
        assert!(secret.unwrap()["data"][field("key")].is_string(), "{pointer}");
    }
}

#[tokio::test]
async fn cluster_with_plaintext_clients_is_scraped_without_a_secret() {
    for mode in ["Off", "Internal"] {
        let endpoint = endpoint(&monitored(mode)).await;
        let keys: Vec<_> = endpoint.as_object().unwrap().keys().collect();
        assert_eq!(keys, ["port", "relabelings"], "{mode}");
    }
}

#[tokio::test]
async fn pod_monitor_of_a_user_is_not_changed() {
    let test = monitored("Off");
    let own = json!({
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "PodMonitor",
        "metadata": {},
        "spec": {},
    });
    test.api.put(MONITOR, own);
    test.passes(2).await;
    assert_eq!(test.api.get(MONITOR).unwrap()["spec"], json!({}));
}
