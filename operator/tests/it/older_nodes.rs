//! Tests what the operator passes to nodes that may be older than the operator.
//!
//! A node exits if it encounters an unknown `FLIN_*` variable, configuration key or bootstrap file
//! field. The operator is upgraded before the nodes, so it also writes this configuration for older
//! nodes. It may therefore add a new variable, key or field only once the nodes' reported feature
//! level shows that all nodes support it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::test_cluster::{BOOTSTRAP, STATEFULSET, TestCluster};

fn keys(object: &Map<String, Value>) -> Vec<&str> {
    object.keys().map(String::as_str).collect()
}

#[tokio::test]
async fn nodes_of_the_last_release_support_every_setting_of_a_default_cluster() {
    let test = TestCluster::new();
    test.passes(1).await;

    let set = test.api.get(STATEFULSET).expect("it is made");
    let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array();
    let names =
        variables.expect("there are some").iter().filter_map(|variable| variable["name"].as_str());
    // Nodes ignore variables without this prefix.
    let names = names.filter(|name| name.starts_with("FLIN_"));
    let known = [
        "FLIN_ADVERTISED_CLIENT_ADDRESS",
        "FLIN_ADVERTISED_PEER_ADDRESS",
        "FLIN_BOOTSTRAP_FILE",
        "FLIN_CLIENT_PASSWORD_FILE",
        "FLIN_CONFIG_FILE",
        "FLIN_DATA_DIR",
        "FLIN_JOIN_ADDRESS",
        "FLIN_NODE_NAME",
        "FLIN_PEER_SECRET_FILE",
        "FLIN_ZONE",
    ];
    assert_eq!(names.collect::<BTreeSet<_>>(), known.into());

    let config = test.api.get("/api/v1/namespaces/flin/configmaps/demo-config");
    let config = config.expect("it is made")["data"]["flin.toml"].clone();
    let lines = config.as_str().expect("it is text").lines();
    let settings: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();
    assert_eq!(settings, Vec::<&str>::new());

    let bootstrap = test.api.get(BOOTSTRAP).expect("it is made");
    let bootstrap = bootstrap["data"]["cluster.json"].as_str().expect("it is text");
    let bootstrap: Map<String, Value> = serde_json::from_str(bootstrap).expect("it is JSON");
    let fields = ["clusterId", "members", "partitions", "phase", "replicationFactor"];
    assert_eq!(keys(&bootstrap), fields);
    let member = bootstrap["members"][0].as_object().expect("it is an object");
    assert_eq!(keys(member), ["clientAddress", "name", "nodeId", "peerAddress", "zone"]);
}
