//! Tests the pod template on different platforms and with a user's patch, and tests pods with
//! sidecars.

use flin_operator::platform::Platform;
use serde_json::{Value, json};

use crate::test_cluster::{BUDGET, STATEFULSET, TestCluster, pod_path, waiting};

fn pod_spec(test: &TestCluster) -> Value {
    test.field(STATEFULSET, "/spec/template/spec")
}

fn variable(pod: &Value, name: &str) -> Option<Value> {
    pod["containers"][0]["env"].as_array()?.iter().find(|entry| entry["name"] == name).cloned()
}

fn put_pod_with_sidecar(test: &TestCluster, ordinal: usize, node: Value, mut sidecar: Value) {
    test.put_pod(ordinal, node);
    sidecar["name"] = json!("istio-proxy");
    test.api.change(&pod_path(ordinal), |pod| {
        let containers = pod["status"]["containerStatuses"].as_array_mut();
        containers.expect("it is a list").insert(0, sidecar);
    });
}

#[tokio::test]
async fn node_and_sidecar_failures_are_distinguished() {
    let test = TestCluster::running().await;
    let ended = json!({"state": {"terminated": {"exitCode": 78, "message": "wrong volume"}}});
    put_pod_with_sidecar(&test, 0, ended, json!({"ready": true}));
    put_pod_with_sidecar(&test, 1, json!({"ready": true}), waiting("ErrImagePull"));
    test.passes(1).await;
    assert_eq!(test.condition("Degraded").message, "demo-0 cannot use its volume: wrong volume");
    let message = test.status().members.remove(1).message;
    assert_eq!(message.as_deref(), Some("container istio-proxy: ImagePullBackOff"));
}

#[tokio::test(start_paused = true)]
async fn live_nodes_with_broken_sidecars_are_restarted_one_at_a_time() {
    let test = TestCluster::running().await;
    for ordinal in [1, 2] {
        put_pod_with_sidecar(&test, ordinal, json!({"ready": true}), waiting("CrashLoopBackOff"));
    }
    test.change_spec(|spec| spec["restartedAt"] = json!("now"));
    for left in [[0, 1], [0, 2]] {
        test.passes(4).await;
        assert_eq!(test.pods(), left);
        test.sync_pods();
    }
}

#[tokio::test]
async fn pods_have_no_ids_on_openshift() {
    let mut test = TestCluster::new();
    test.api.put("/apis", json!({"groups": [{"name": "security.openshift.io", "versions": []}]}));
    test.platform = Platform::detect(&test.api.client()).await.expect("the server responds");
    test.restart_operator();
    let security = pod_spec(&test.started().await)["securityContext"].take();
    assert_eq!(security["runAsNonRoot"], true);
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        assert_eq!(security.get(field), None);
    }
}

#[tokio::test]
async fn cluster_that_runs_with_ids_on_openshift_keeps_them() {
    let mut test = TestCluster::running().await;
    test.platform.assigns_user_ids = true;
    test.restart_operator();
    test.assert_idle().await;
}

#[tokio::test]
async fn nodes_listen_on_ipv6_where_kubernetes_uses_it() {
    let mut test = TestCluster::new();
    test.platform.ipv6 = true;
    test.restart_operator();
    test.passes(1).await;
    for (name, port) in ["RESP", "GRPC", "HTTP", "PEER", "CLUSTER_RESP"].into_iter().zip(6380..) {
        let address =
            variable(&pod_spec(&test), &format!("FLIN_{name}_ADDRESS")).expect("it is set");
        assert_eq!(address["value"], format!("[::]:{port}"));
    }
}

#[tokio::test]
async fn memory_request_is_left_to_default_to_the_limit() {
    let resources = pod_spec(&TestCluster::running().await)["containers"][0]["resources"].take();
    assert_eq!(resources, json!({"requests": {"cpu": "100m"}, "limits": {"memory": "1Gi"}}));
}

#[tokio::test]
async fn equal_quantities_in_different_units_restart_no_node() {
    let spec = |limits: Value| {
        let sidecar = json!({"name": "log", "image": "log", "resources": {"limits": limits}});
        json!({"storage": {"size": "2Gi"}, "resources": {"limits": limits},
               "podTemplate": {"spec": {"containers": [sidecar]}}})
    };
    let test = TestCluster::with_spec(spec(json!({"memory": "1024Mi", "cpu": 2}))).started().await;
    test.change_spec(|old| *old = spec(json!({"memory": "1Gi", "cpu": "2000m"})));
    test.passes(3).await;
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    test.change_spec(|spec| spec["resources"]["limits"]["memory"] = json!("1G"));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "True RollingOut");
}

#[tokio::test]
async fn patch_is_merged_into_the_template() {
    let zone = json!({"name": "FLIN_ZONE", "value": "a"});
    let data = json!({"name": "data", "mountPath": "/data", "readOnly": true});
    let sidecar = json!({"name": "log", "image": "log", "volumeMounts": [data]});
    let spread =
        json!({"topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"});
    let patch = json!({"metadata": {"labels": {"team": "storage"}}, "spec": {
        "containers": [sidecar, {"name": "node", "env": [zone]}],
        "securityContext": {"$patch": "replace", "fsGroup": 7},
        "affinity": null,
        "topologySpreadConstraints": [spread],
    }});
    let spec = json!({"storage": {"size": "2Gi"}, "podTemplate": patch});
    let test = TestCluster::with_spec(spec).started().await;

    let labels = test.field(STATEFULSET, "/spec/template/metadata/labels");
    assert_eq!([&labels["team"], &labels["flin.io/cluster"]], ["storage", "demo"]);
    let pod = pod_spec(&test);
    assert_eq!(pod["containers"][1], sidecar);
    assert_eq!(variable(&pod, "FLIN_ZONE"), Some(zone));
    assert!(variable(&pod, "FLIN_DATA_DIR").is_some());
    assert_eq!((&pod["securityContext"], pod.get("affinity")), (&json!({"fsGroup": 7}), None));
    let spread = &pod["topologySpreadConstraints"][1];
    assert_eq!(
        json!([spread["maxSkew"], spread["whenUnsatisfiable"]]),
        json!([1, "DoNotSchedule"])
    );
    test.assert_idle().await;

    test.change_spec(|spec| spec["podTemplate"]["metadata"]["labels"]["team"] = json!("other"));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "True RollingOut");
}

#[tokio::test]
async fn errors_in_the_patch_are_rejected_by_name() {
    let pod = |field: &str, value: Value| json!({"spec": {field: value}});
    let node =
        |field: &str, value: Value| pod("containers", json!([{"name": "node", field: value}]));
    let mount = |name: &str, path: &str| json!([{"name": name, "mountPath": path}]);
    let writer = json!([{"name": "x", "image": "x", "volumeMounts": mount("data", "/x")}]);

    let test = TestCluster::running().await;
    for (patch, expected) in [
        (
            json!({"metadata": {"labels": {"flin.io/cluster": "x"}}}),
            "labels[flin.io/cluster] cannot",
        ),
        (pod("afinity", json!({})), "podTemplate.spec.afinity is not a field"),
        (pod("containers", json!("node")), "is not a pod template"),
        (pod("containers", json!([{"name": "flin"}])), "is named node"),
        (pod("volumes", Value::Null), "spec.volumes removes"),
        (pod("volumes", json!([{"name": "data", "emptyDir": {}}])), "volumes[data] belongs"),
        (pod("hostname", json!("x")), "hostname cannot"),
        (pod("terminationGracePeriodSeconds", json!(0)), "at least 30"),
        (pod("initContainers", writer), "needs readOnly"),
        (node("$patch", json!("replace")), "containers.$patch removes"),
        (node("image", json!("x")), "use spec.image"),
        (node("env", json!([{"name": "FLIN_DATA_DIR", "value": "/tmp"}])), "env[FLIN_DATA_DIR]"),
        (node("volumeMounts", mount("x", "/var/lib//flin/log/")), "would hide"),
        (node("volumeMounts", mount("x", "etc")), "would hide"),
    ] {
        test.change_spec(|spec| spec["podTemplate"] = patch);
        test.passes(1).await;
        assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
        let message = test.condition("Ready").message;
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

#[tokio::test]
async fn template_that_the_api_server_rejects_is_reported_and_restarts_no_node() {
    let test = TestCluster::running().await;
    test.api.forbid(&["PATCH statefulsets"]);
    test.change_spec(|spec| spec["podTemplate"] = json!({"spec": {"dnsPolicy": "Sometimes"}}));
    test.passes(3).await;
    assert_eq!(test.condition_summary("Ready"), "False RefusedByKubernetes");
    assert_eq!(test.pods(), [0, 1, 2]);
    assert_eq!(test.commands(), [], "lost nodes are still replaced");
    assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 1);
}
