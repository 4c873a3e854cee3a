use flin_crds::{Phase, RolloutPhase, RolloutStatus, RolloutStep};
use flin_operator::nodes::AdminCommand;
use flin_proto::admin::RebalanceSettings;
use serde_json::{Value, json};

use crate::test_cluster::{
    BUDGET, STATEFULSET, TestCluster, default_rebalance, pod_path, requeued,
};

pub fn rollout(test: &TestCluster) -> RolloutStatus {
    test.status().rollout.expect("it is recorded")
}

pub fn image_of_the_template(test: &TestCluster) -> Value {
    let set = test.api.get(STATEFULSET).expect("it is there");
    set["spec"]["template"]["spec"]["containers"][0]["image"].clone()
}

pub fn exists(test: &TestCluster, ordinal: usize) -> bool {
    test.api.get(&pod_path(ordinal)).is_some()
}

fn image_pull_error() -> Value {
    json!({"ready": false, "state": {"waiting": {"reason": "ImagePullBackOff"}}})
}

async fn with_change(change: impl FnOnce(&mut Value)) -> TestCluster {
    let test = TestCluster::running().await;
    test.change_spec(change);
    test
}

async fn with_new_image() -> TestCluster {
    with_change(|spec| spec["image"] = json!("flin-node:2")).await
}

/// Reconciles until the node with this ordinal is restarted, and checks that no other node is
/// restarted with it.
pub async fn expect_restart(test: &TestCluster, ordinal: usize) {
    for _ in 0..3 {
        if !exists(test, ordinal) {
            break;
        }
        test.passes(1).await;
    }
    assert!(!exists(test, ordinal), "demo-{ordinal} was not restarted");
    let others = (0..3).filter(|other| *other != ordinal);
    assert!(others.into_iter().all(|other| exists(test, other)), "one at a time");
    assert_eq!(rollout(test).current, Some(format!("demo-{ordinal}")));
}

#[tokio::test(start_paused = true)]
async fn changed_image_restarts_one_node_at_a_time_from_the_highest() {
    let test = with_new_image().await;

    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!(image_of_the_template(&test), "flin-node:2", "the template is updated immediately");
    assert_eq!(test.status().phase, Some(Phase::RollingOut));
    assert!(exists(&test, 2), "the pod's turn is recorded first");
    assert_eq!(rollout(&test).step, Some(RolloutStep::HandingOver));
    assert_eq!(test.api.get(BUDGET).expect("it is there")["spec"]["maxUnavailable"], 0);

    for ordinal in [2, 1, 0] {
        expect_restart(&test, ordinal).await;
        test.change_report(|report| {
            report.members[ordinal].alive = false;
            report.under_replicated = 64;
        });
        test.passes(2).await;
        assert_eq!(test.condition_summary("Degraded"), "True NodeRestarting");
        assert_eq!(test.status().phase, Some(Phase::RollingOut));
        test.sync_pods();
        test.change_report(|report| report.members[ordinal].alive = true);
        test.passes(2).await;
        let message = test.condition("Progressing").message;
        assert!(
            message.contains("FullStrength: 64 of 64 partitions are missing a replica"),
            "{message}"
        );
        test.change_report(|report| report.under_replicated = 0);
    }

    test.passes(2).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
    assert_eq!((rollout(&test).updated, rollout(&test).total), (3, 3));
    assert_eq!(test.condition_summary("Progressing"), "False Settled");

    let stepped_down = test.nodes.stepped_down.lock().expect("not poisoned").clone();
    let hosts = ["10.0.0.3:6381", "10.0.0.2:6381", "10.0.0.1:6381"];
    assert_eq!(stepped_down, hosts.map(|host| (host.to_owned(), false)));
    assert_eq!(
        test.api.events(),
        [
            "RolloutStarted",
            "NodeRestarted demo-2",
            "NodeRestarted demo-1",
            "NodeRestarted demo-0",
            "RolloutFinished",
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn restarting_node_is_not_replaced() {
    let test = with_new_image().await;
    test.passes(2).await;
    let held = default_rebalance();
    let held = RebalanceSettings { replace_after_seconds: 0, ..held };
    assert_eq!(test.commands(), [AdminCommand::SetRebalance(held)]);
    test.change_spec(|spec| {
        spec.as_object_mut().expect("it is an object").remove("image");
    });
    test.passes(1).await;
    test.sync_pods();
    test.passes(3).await;
    assert_eq!(test.commands().last(), Some(&AdminCommand::SetRebalance(default_rebalance())));
}

#[tokio::test(start_paused = true)]
async fn settings_and_resources_reach_the_pods() {
    let test = with_change(|spec| spec["config"] = json!({"maxConnections": 7})).await;
    test.passes(1).await;
    let config = test.api.get("/api/v1/namespaces/flin/configmaps/demo-config");
    let toml = config.expect("it is there")["data"]["flin.toml"].clone();
    assert!(toml.as_str().expect("it is text").contains("max_connections = 7"));
    expect_restart(&test, 2).await;
    let test = with_change(|spec| spec["resources"] = json!({"requests": {"cpu": "2"}})).await;
    expect_restart(&test, 2).await;
}

#[tokio::test(start_paused = true)]
async fn broken_image_blocks_at_the_first_node_until_it_is_reverted() {
    let test = with_new_image().await;
    expect_restart(&test, 2).await;
    test.put_pod(2, image_pull_error());
    test.change_report(|report| {
        report.members[2].alive = false;
        report.under_replicated = 64;
    });
    test.passes(5).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Blocked);
    assert_eq!(test.condition_summary("Progressing"), "False RolloutBlocked");
    let message = test.condition("Progressing").message;
    assert!(message.contains("demo-2 is not becoming ready: ImagePullBackOff"), "{message}");
    assert!(exists(&test, 0) && exists(&test, 1));
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(5));
    test.api.writes();
    test.passes(3).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());

    let untouched = [0, 1].map(|ordinal| test.api.get(&pod_path(ordinal)));
    test.change_spec(|spec| {
        spec.as_object_mut().expect("it is an object").remove("image");
    });
    test.passes(1).await;
    assert_eq!(image_of_the_template(&test), "flin-node:0.5.0");
    assert!(!exists(&test, 2), "only the broken pod is out of date");
    test.sync_pods();
    test.change_report(|report| {
        report.members[2].alive = true;
        report.under_replicated = 0;
    });
    test.passes(2).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert_eq!([0, 1].map(|ordinal| test.api.get(&pod_path(ordinal))), untouched);
    let events = test.api.events();
    let expected = [
        "RolloutStarted",
        "RolloutBlocked demo-2",
        "NodesMissing",
        "PodStuck",
        "RolloutResumed",
        "NodeRestarted demo-2",
        "RolloutFinished",
    ];
    assert_eq!(events, expected);
}

#[tokio::test(start_paused = true)]
async fn reverting_the_spec_cancels_the_restart() {
    let test = with_new_image().await;
    test.passes(1).await;
    test.change_spec(|spec| {
        spec.as_object_mut().expect("it is an object").remove("image");
    });
    test.passes(2).await;
    assert!(exists(&test, 2));
    let stepped_down = test.nodes.stepped_down.lock().expect("not poisoned").clone();
    assert_eq!(stepped_down, [("10.0.0.3:6381".to_owned(), true)]);
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
}

#[tokio::test(start_paused = true)]
async fn no_node_is_restarted_while_another_is_missing() {
    let test = TestCluster::running().await;
    test.put_pod(0, json!({"ready": false}));
    test.change_report(|report| {
        report.members[0].alive = false;
        report.under_replicated = 64;
    });
    test.passes(2).await;
    test.change_spec(|spec| spec["image"] = json!("flin-node:2"));
    // The missing node serves no clients, so the operator may restart it. The other nodes must keep
    // running.
    for _ in 0..5 {
        test.passes(1).await;
        assert!(exists(&test, 1) && exists(&test, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn scaling_and_rollout_wait_for_each_other() {
    let test = with_new_image().await;
    test.passes(1).await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 3);
    let message = test.condition("Progressing").message;
    assert!(message.contains("waiting for the rollout"), "{message}");

    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    test.change_spec(|spec| spec["image"] = json!("flin-node:2"));
    test.sync_pods();
    test.nodes_join();
    test.passes(3).await;
    assert!((0..5).all(|ordinal| exists(&test, ordinal)));
    let message = rollout(&test).message.expect("it waits");
    assert!(message.starts_with("NoScaleUnderWay"), "{message}");
    test.moves_finish();
    test.passes(4).await;
    assert!(!exists(&test, 4), "scaling has finished");
}

#[tokio::test(start_paused = true)]
async fn image_that_cannot_be_pulled_is_corrected_while_nodes_join() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    test.put_pod(3, image_pull_error());
    test.change_spec(|spec| spec["image"] = json!("flin-node:2"));
    test.passes(1).await;
    assert!(!exists(&test, 3), "the node serves no clients, so there is nothing to wait for");
    assert!((0..3).all(|ordinal| exists(&test, ordinal)));
}

#[tokio::test(start_paused = true)]
async fn mistyped_image_of_a_new_cluster_can_be_corrected() {
    let test =
        TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "image": "flin-node:typo"}));
    test.passes(1).await;
    for ordinal in 0..3 {
        test.put_pod(ordinal, image_pull_error());
    }
    test.passes(2).await;
    assert_eq!(test.status().phase, Some(Phase::Forming));
    test.change_spec(|spec| spec["image"] = json!("flin-node:0.5.0"));
    test.passes(5).await;
    test.sync_pods();
    test.respond();
    test.passes(4).await;
    assert_eq!(test.status().phase, Some(Phase::Running));
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}
