use serde_json::json;

use crate::test_cluster::{BOOTSTRAP, BUDGET, SERVICE, STATEFULSET, TestCluster};

/// Checks snapshots of all objects that the operator applies for `examples/flincluster.yaml`.
#[tokio::test]
async fn objects_of_the_example() {
    let example = include_str!("../../../examples/flincluster.yaml");
    let cluster = example.split("\n---\n").last().expect("it has two documents");
    let cluster: serde_json::Value = serde_yaml::from_str(cluster).expect("it is YAML");
    let test = TestCluster::with_spec(cluster["spec"].clone());
    test.passes(1).await;

    // The cluster id is random, so it is replaced in the snapshots.
    let id = test.cluster_id();
    let objects = [
        ("statefulset", STATEFULSET),
        ("client-service", SERVICE),
        ("headless-service", "/api/v1/namespaces/flin/services/demo-nodes"),
        ("bootstrap-config", BOOTSTRAP),
        ("config", "/api/v1/namespaces/flin/configmaps/demo-config"),
        ("disruption-budget", BUDGET),
        ("service-account", "/api/v1/namespaces/flin/serviceaccounts/demo"),
    ];
    for (name, path) in objects {
        let mut object = test.api.get(path).expect("it is made");
        object["metadata"]["annotations"]["flin.io/applied"] = json!("(hash)");
        for key in ["uid", "resourceVersion"] {
            object["metadata"].as_object_mut().expect("it is an object").remove(key);
        }
        object["metadata"]["ownerReferences"][0]["uid"] = json!("(uid)");
        let text = serde_yaml::to_string(&object).expect("it is YAML");
        insta::assert_snapshot!(name, text.replace(&id, "(cluster id)"));
    }
}
