use flin_crds::{BootstrapPhase, Phase};
use serde_json::json;

use crate::test_cluster::{BOOTSTRAP, BUDGET, SECRET, STATEFULSET, TestCluster, requeued};

#[tokio::test]
async fn bootstrap_is_recorded_before_objects_are_created() {
    let test = TestCluster::new();
    test.pass().await.expect("nothing fails here");
    let writes = test.api.writes();
    assert_eq!(
        writes,
        [
            "PUT flinclusters/demo/status",
            "POST secrets",
            "POST secrets",
            "PATCH serviceaccounts/demo",
            "PATCH configmaps/demo-bootstrap",
            "PATCH configmaps/demo-config",
            "PATCH services/demo-nodes",
            "PATCH services/demo",
            "PATCH poddisruptionbudgets/demo",
            "PATCH statefulsets/demo",
            "PUT flinclusters/demo/status",
        ]
    );

    let bootstrap = test.status().bootstrap.expect("it is recorded");
    assert_eq!(bootstrap.phase, BootstrapPhase::Forming);
    let names: Vec<_> =
        bootstrap.members.iter().map(|member| (&*member.name, member.node_id)).collect();
    assert_eq!(names, [("demo-0", 1), ("demo-1", 2), ("demo-2", 3)]);
}

#[tokio::test]
async fn forming_cluster_is_reconciled_every_second_once_it_has_a_pod() {
    let test = TestCluster::new();
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(120));
    test.put_pod(0, json!({"ready": false}));
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!(test.status().phase, Some(Phase::Forming));
    assert_eq!(test.condition_summary("Available"), "False Forming");
    assert_eq!(test.condition_summary("Progressing"), "True Forming");
}

#[tokio::test]
async fn formed_is_recorded_then_confirmed_then_announced() {
    let test = TestCluster::new();
    test.passes(2).await;
    test.start_pods();
    test.respond();
    test.api.writes();

    test.pass().await.expect("nothing fails here");
    assert_eq!(*test.nodes.confirmed.lock().expect("not poisoned"), [test.cluster_id()]);
    assert_eq!(test.published_phase(), "Formed");
    let writes = test.api.writes();
    assert_eq!(writes[..2], ["PUT flinclusters/demo/status", "PATCH configmaps/demo-bootstrap"]);
    assert_eq!(test.status().phase, Some(Phase::Running));
    assert_eq!(test.status().ready.as_deref(), Some("3/3"));
    assert_eq!(test.status().version.as_deref(), Some("0.5.0"));
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
}

#[tokio::test]
async fn cluster_is_not_formed_before_all_members_take_part() {
    let test = TestCluster::new();
    test.passes(1).await;
    test.start_pods();
    test.respond();
    test.change_report(|report| report.members[2].alive = false);
    test.passes(2).await;

    assert_eq!(
        test.status().bootstrap.map(|bootstrap| bootstrap.phase),
        Some(BootstrapPhase::Forming)
    );
    assert_eq!(
        test.condition("Available").message,
        "2 of 3 nodes are participating, 64 of 64 partitions have a leader"
    );

    test.change_report(|report| report.members[2].alive = true);
    test.passes(2).await;
    assert_eq!(
        test.status().bootstrap.map(|bootstrap| bootstrap.phase),
        Some(BootstrapPhase::Formed)
    );
}

#[tokio::test]
async fn report_of_another_cluster_is_ignored() {
    let test = TestCluster::new();
    test.passes(1).await;
    test.start_pods();
    test.respond();
    test.change_report(|report| report.cluster_id = "another".to_owned());
    test.passes(2).await;
    assert_eq!(
        test.status().bootstrap.map(|bootstrap| bootstrap.phase),
        Some(BootstrapPhase::Forming)
    );
    assert!(test.nodes.confirmed.lock().expect("not poisoned").is_empty());
}

#[tokio::test]
async fn change_of_the_bootstrap_record_does_not_touch_the_pods() {
    let test = TestCluster::new();
    test.passes(1).await;
    let before = test.api.get(STATEFULSET);
    let test = test.started().await;
    assert_eq!(test.published_phase(), "Formed");
    assert_eq!(test.api.get(STATEFULSET), before);
}

#[tokio::test]
async fn passwords_are_generated_once() {
    let test = TestCluster::running().await;
    let secret = test.api.get(SECRET).expect("it is there");
    for key in ["client-password", "peer-secret"] {
        assert!(secret["data"][key].as_str().is_some_and(|base64| base64.len() > 60), "{key}");
    }
    assert_ne!(secret["data"]["client-password"], secret["data"]["peer-secret"]);
    test.passes(3).await;
    assert_eq!(test.api.get(SECRET), Some(secret));
}

#[tokio::test]
async fn deleted_secret_is_reported_and_not_created_again() {
    let test = TestCluster::running().await;
    test.api.remove(SECRET);
    test.passes(2).await;
    assert_eq!(test.api.get(SECRET), None);
    assert_eq!(test.condition_summary("Degraded"), "True SecretMissing");
    assert!(test.condition("Degraded").message.contains("demo-auth was deleted"));
}

#[tokio::test]
async fn user_provided_secret_is_awaited_and_then_used() {
    let spec = json!({"storage": {"size": "2Gi"}, "auth": {"secretName": "mine"}});
    let test = TestCluster::with_spec(spec);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Available"), "False SecretMissing");
    assert_eq!(test.status().phase, Some(Phase::Pending));
    assert_eq!(test.api.get(STATEFULSET), None);

    let mine = "/api/v1/namespaces/flin/secrets/mine";
    test.api.put(mine, json!({"data": {"client-password": "YQ=="}}));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False SecretIncomplete");

    test.api.put(mine, json!({"data": {"client-password": "YQ==", "peer-secret": "YQ=="}}));
    test.passes(1).await;
    let set = test.api.get(STATEFULSET).expect("it is made");
    let secrets =
        &set["spec"]["template"]["spec"]["volumes"][2]["projected"]["sources"][0]["secret"]["name"];
    assert_eq!(secrets, "mine");
    assert_eq!(test.api.get(SECRET), None);
}

#[tokio::test]
async fn lost_confirmation_is_retried() {
    let test = TestCluster::running().await;
    test.change_report(|report| report.formed = false);
    test.passes(1).await;
    assert_eq!(test.nodes.confirmed.lock().expect("not poisoned").len(), 2);
}

#[tokio::test]
async fn deleted_bootstrap_file_is_restored_as_formed() {
    let test = TestCluster::running().await;
    test.api.remove(BOOTSTRAP);
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(1).await;
    assert_eq!(test.published_phase(), "Formed");
}

#[tokio::test]
async fn rejected_confirmation_is_retried_and_blocks_nothing_else() {
    let test = TestCluster::new();
    test.passes(1).await;
    test.start_pods();
    test.respond();
    *test.nodes.refuse_confirmation.lock().expect("not poisoned") = true;
    test.api.remove(BUDGET);

    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert!(test.api.get(BUDGET).is_some());
    assert_eq!(
        test.status().bootstrap.map(|bootstrap| bootstrap.phase),
        Some(BootstrapPhase::Formed)
    );
    assert_eq!(test.status().phase, Some(Phase::Forming));
    assert_eq!(test.published_phase(), "Forming");

    *test.nodes.refuse_confirmation.lock().expect("not poisoned") = false;
    test.passes(1).await;
    assert_eq!(test.nodes.confirmed.lock().expect("not poisoned").len(), 1);
    assert_eq!(test.published_phase(), "Formed");
    assert_eq!(test.status().phase, Some(Phase::Running));
}

#[tokio::test]
async fn outdated_pods_are_restarted_if_their_version_keeps_the_cluster_from_forming() {
    let test = TestCluster::new();
    test.passes(1).await;
    for ordinal in 0..3 {
        test.put_pod(ordinal, json!({"ready": false}));
    }
    test.change_spec(|spec| spec["image"] = json!("flin-node:0.6.0"));
    test.passes(1).await;
    test.put_pod(2, json!({"ready": false}));
    assert_eq!(test.pods(), [0, 1, 2]);

    test.respond();
    test.run_versions(["0.5.0", "0.5.0", "0.6.0"]);
    *test.nodes.refuse_confirmation.lock().expect("not poisoned") = true;
    test.passes(3).await;
    assert_eq!(test.pods(), [2]);
}

#[tokio::test]
async fn formed_cluster_without_ready_nodes_is_still_forming() {
    let test = TestCluster::new();
    test.passes(1).await;
    for ordinal in 0..3 {
        test.put_pod(ordinal, json!({"ready": false}));
    }
    test.respond();
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!(test.published_phase(), "Formed");
    assert_eq!(test.condition_summary("Available"), "False Forming");
    assert_eq!(test.status().phase, Some(Phase::Forming));
    test.start_pods();
    test.passes(1).await;
    assert_eq!(test.status().phase, Some(Phase::Running));
}
