//! Tests the behavior that deployment tools and their users expect.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::test_cluster::{SERVICE, STATEFULSET, TestCluster, claim_path};
use crate::tls::secret_path;

#[tokio::test]
async fn kubectl_rollout_restart_restarts_each_node_once() {
    let test = TestCluster::running().await;
    test.api.change(STATEFULSET, |set| {
        set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
            json!("now");
    });
    for _ in 0..12 {
        test.passes(1).await;
        test.sync_pods();
    }
    let deleted = test.api.writes().into_iter().filter(|write| write.starts_with("DELETE"));
    assert!(deleted.eq([2, 1, 0].map(|ordinal| format!("DELETE pods/demo-{ordinal}"))));
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn status_says_whether_deletion_protection_is_enforced() {
    let test = TestCluster::running().await;
    assert!(!test.has_condition("DeletionProtected"));
    test.change_spec(|spec| spec["deletionProtection"] = json!(true));
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "False PolicyMissing");

    for kind in ["policies", "policybindings"] {
        for name in ["clusters", "namespaces"] {
            let path = format!(
                "/apis/admissionregistration.k8s.io/v1/\
                 validatingadmission{kind}/protect-{name}.flin.io"
            );
            test.api.put(&path, json!({}));
        }
    }
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "True Settled");

    test.api.forbid(&["GET validatingadmissionpolicies"]);
    test.passes(1).await;
    assert_eq!(test.condition_summary("DeletionProtected"), "Unknown PolicyNotReadable");
}

#[tokio::test]
async fn labels_are_applied_to_objects_without_a_restart() {
    let test = TestCluster::running().await;
    test.put_claim(0);
    test.change_spec(|spec| spec["labels"] = json!({"team": "shop", "flin.io/cluster": "other"}));
    test.passes(2).await;
    for path in
        [SERVICE, STATEFULSET, "/api/v1/namespaces/flin/secrets/demo-internal", &claim_path(0)]
    {
        let labels = test.field(path, "/metadata/labels");
        assert!(
            labels["team"] == "shop" && labels["flin.io/cluster"] == "demo",
            "{path}: {labels}"
        );
    }
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    test.assert_idle().await;
}

#[tokio::test]
async fn service_supports_source_ranges_class_traffic_policy_and_dual_stack() {
    let test = TestCluster::running().await;
    let fields = json!({
        "type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "loadBalancerClass": "example.com/lb", "externalTrafficPolicy": "Local",
    });
    test.change_spec(|spec| spec["tls"] = json!({"mode": "Off"}));
    test.change_spec(|spec| spec["service"] = fields.clone());
    test.change_spec(|spec| spec["service"]["dualStack"] = json!(true));
    test.passes(1).await;
    let spec = test.field(SERVICE, "/spec");
    assert!(fields.as_object().unwrap().iter().all(|(key, value)| spec[key] == *value), "{spec}");
    assert_eq!(spec["ipFamilyPolicy"], "PreferDualStack");
}

#[tokio::test]
async fn restart_ignored_by_an_older_operator_is_not_performed() {
    let test = TestCluster::running().await;
    test.api.change(STATEFULSET, |set| {
        set["metadata"]["annotations"].as_object_mut().unwrap().remove("flin.io/origin");
        set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
            json!("last year");
    });
    test.passes(4).await;
    assert_eq!(
        (test.pods().len(), test.condition_summary("Ready")),
        (3, "True Settled".to_owned())
    );
}

const SYNC_OPTIONS: &str = "/metadata/annotations/argocd.argoproj.io~1sync-options";

#[tokio::test]
async fn argo_cd_prunes_no_claim_unless_the_spec_allows_it() {
    let test = TestCluster::running().await;
    let set = test.api.get(STATEFULSET);
    test.put_claim(0);
    test.passes(1).await;
    assert_eq!(test.field(&claim_path(0), SYNC_OPTIONS), "Prune=false,Delete=false");

    let options = json!({"argocd.argoproj.io/sync-options": "Prune=confirm"});
    for (annotations, expected) in
        [(options, "Prune=confirm"), (json!({}), "Prune=false,Delete=false")]
    {
        test.change_spec(|spec| spec["storage"]["annotations"] = annotations);
        test.passes(1).await;
        assert_eq!(test.field(&claim_path(0), SYNC_OPTIONS), expected);
    }
    assert_eq!(test.api.get(STATEFULSET), set);
    test.assert_idle().await;
}

#[tokio::test]
async fn annotations_of_claims_and_secrets_follow_the_spec_and_other_annotations_stay() {
    let test = TestCluster::with_required_tls().await;
    let set = test.api.get(STATEFULSET);
    let password = test.secret_text("demo-auth", "client-password");
    test.put_claim(0);
    let secrets = ["auth", "ca", "metrics", "internal"];
    let mut objects = vec![("claim", claim_path(0))];
    objects.extend(secrets.map(|name| (name, secret_path(&format!("demo-{name}")))));
    for (_, path) in &objects {
        test.api.change(path, |object| object["metadata"]["annotations"]["other"] = json!("stays"));
    }

    for keys in [&["a", "b"][..], &["b"], &[]] {
        let annotations = |name| keys.iter().map(|key| (*key, json!(name))).collect::<Value>();
        test.change_spec(|spec| {
            spec["storage"]["annotations"] = annotations("claim");
            spec["secretAnnotations"] =
                secrets.map(|name| (name, annotations(name))).into_iter().collect();
        });
        test.passes(2).await;

        for (name, path) in &objects {
            let found = test.field(path, "/metadata/annotations");
            for key in ["a", "b"] {
                assert_eq!(found[key], json!(keys.contains(&key).then_some(name)), "{path}");
            }
            assert_eq!(found["other"], "stays", "{path}");
        }
        test.assert_idle().await;
    }
    assert_eq!(test.api.get(STATEFULSET), set);
    assert_eq!(test.secret_text("demo-auth", "client-password"), password);
}

#[tokio::test]
async fn invalid_annotations_never_reach_a_claim() {
    let test = TestCluster::running().await;
    test.put_claim(0);
    test.passes(1).await;
    let claim = test.api.get(&claim_path(0));

    for (annotations, advice) in [
        (json!({"flin.io/cluster-id": "other"}), "belongs to the operator"),
        (json!({"a team": "shop"}), "invalid key"),
        (json!({"team": "x".repeat(70_000)}), "shorten it"),
    ] {
        test.change_spec(|spec| spec["storage"]["annotations"] = annotations);
        test.passes(1).await;
        let message = test.condition("Ready").message;
        assert!(message.contains(advice), "{message}");
        assert_eq!(test.api.get(&claim_path(0)), claim);
    }
}

#[tokio::test]
async fn ports_are_declared_as_tcp_unless_a_mesh_or_gateway_may_parse_them() {
    let test = TestCluster::running().await;
    let parsed_ports = || {
        let services = test.api.all("/api/v1/namespaces/flin/services");
        let ports = services.iter().flat_map(|found| found["spec"]["ports"].as_array().unwrap());
        let parsed = ports.filter(|port| port["appProtocol"] != "tcp");
        parsed.map(|port| port["name"].as_str().unwrap().to_owned()).collect::<BTreeSet<_>>()
    };
    test.change_spec(|spec| {
        spec["service"] = json!({"leader": true});
        spec["externalAccess"] = json!({"type": "LoadBalancer"});
        spec["metrics"] = json!({"authentication": true});
        spec["tls"] = json!({"mode": "Off"});
    });
    test.passes(1).await;
    assert_eq!(parsed_ports(), ["grpc", "http"].map(str::to_owned).into());

    test.change_spec(|spec| spec["tls"] = json!({"mode": "Optional"}));
    test.passes(1).await;
    assert_eq!(parsed_ports(), ["http".to_owned()].into());

    test.change_spec(|spec| spec["tls"] = json!({"mode": "Required"}));
    test.load(&[0, 1, 2]).await;
    assert_eq!(parsed_ports(), BTreeSet::new());
}
