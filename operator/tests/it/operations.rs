//! Tests evictions, requested restarts, pausing, hibernation and maintenance.

use flin_crds::Phase;
use flin_operator::nodes::AdminCommand;
use flin_proto::admin::RebalanceSettings;
use flin_proto::admin::member::State;
use serde_json::{Value, json};

use crate::test_cluster::{
    BUDGET, DEMO, SERVICE, TestCluster, default_rebalance, pod_path, waiting,
};

async fn set(test: &TestCluster, field: &str, value: Value) {
    test.change_spec(|spec| spec[field] = value);
    test.passes(2).await;
}

/// Returns the budget's `maxUnavailable` and the pods that the budget does not cover.
fn budget(test: &TestCluster) -> Value {
    let exempt = test.field(BUDGET, "/spec/selector/matchExpressions/0/values");
    json!([test.field(BUDGET, "/spec/maxUnavailable"), exempt])
}

/// Returns whether the last call told `demo-1` that it may lead again (`true`) or to step down
/// (`false`).
fn may_lead(test: &TestCluster) -> Option<bool> {
    let calls = test.nodes.stepped_down.lock().expect("not poisoned");
    calls.iter().rfind(|(address, _)| address == "10.0.0.2:6381").map(|(_, undo)| *undo)
}

async fn in_maintenance() -> TestCluster {
    let test = TestCluster::running().await;
    set(&test, "maintenance", json!({"node": "demo-1"})).await;
    assert_eq!(may_lead(&test), Some(false));
    assert_eq!(test.condition_summary("Ready"), "False MaintenanceWaiting");
    test.put_pod(1, json!({"ready": false}));
    test.passes(1).await;
    test
}

#[tokio::test]
async fn cluster_is_ready_only_when_it_is_formed_and_complete() {
    let test = TestCluster::new();
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "False Forming");
    let test = test.started().await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    test.api.remove(&pod_path(0));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "False NodesMissing");
}

#[tokio::test]
async fn only_the_broken_pod_can_be_evicted_while_replicas_are_missing() {
    let test = TestCluster::running().await;
    test.put_pod(2, waiting("CrashLoopBackOff"));
    test.change_report(|report| report.members[2].alive = false);
    test.passes(1).await;
    assert_eq!(budget(&test), json!([0, null]));
    assert_eq!(test.field(BUDGET, "/spec/unhealthyPodEvictionPolicy"), "AlwaysAllow");
}

#[tokio::test]
async fn drained_node_is_exempt_from_the_budget_once_it_is_empty() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        report.members[1].set_state(State::Draining);
        report.rebalance.moving = 1;
    });
    test.passes(1).await;
    assert_eq!(budget(&test), json!([0, null]));
    test.moves_finish();
    test.change_report(|report| report.members[1].alive = false);
    test.passes(1).await;
    assert_eq!(budget(&test), json!([2, ["demo-1"]]));
}

#[tokio::test]
async fn new_pod_that_cannot_start_does_not_block_evictions() {
    let test = TestCluster::running().await;
    set(&test, "replicas", json!(4)).await;
    assert_eq!(budget(&test), json!([0, null]));
    test.put_pod(3, waiting("ImagePullBackOff"));
    test.passes(1).await;
    assert_eq!(budget(&test), json!([2, ["demo-3"]]));
}

#[tokio::test(start_paused = true)]
async fn requested_restart_takes_one_pod_at_a_time() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["restartedAt"] = json!("now"));
    for left in [[0, 1], [0, 2], [1, 2]] {
        test.passes(4).await;
        assert_eq!(test.pods(), left);
        assert_eq!(test.condition_summary("Ready"), "False RollingOut");
        test.sync_pods();
    }
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test]
async fn paused_cluster_is_observed_and_not_changed() {
    let test = TestCluster::running().await;
    test.api.remove(SERVICE);
    test.change_spec(|spec| {
        spec["replicas"] = json!(5);
        spec["restartedAt"] = json!("now");
        spec["rebalance"] = json!({"maxMoves": 1});
    });

    set(&test, "paused", json!(true)).await;
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    assert_eq!(test.commands(), []);
    assert_eq!(test.condition_summary("Ready"), "False Paused");

    test.change_report(|report| report.leaderless = 1);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False PartitionsLeaderless");
    assert_eq!(budget(&test), json!([0, null]));

    set(&test, "paused", json!(false)).await;
    assert!(test.api.get(SERVICE).is_some());
}

#[tokio::test(start_paused = true)]
async fn pause_during_a_restart_reenables_node_replacement() {
    let test = TestCluster::running().await;
    set(&test, "restartedAt", json!("now")).await;
    test.sync_pods();
    test.commands();
    set(&test, "paused", json!(true)).await;
    assert_eq!(test.commands(), [AdminCommand::SetRebalance(default_rebalance())]);
    assert_eq!(test.pods(), [0, 1, 2]);
}

#[tokio::test]
async fn hibernated_cluster_wakes_up_with_its_previous_nodes() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| (spec["replicas"], spec["replicationFactor"]) = (json!(1), json!(1)));
    set(&test, "hibernated", json!(true)).await;
    assert_eq!((test.statefulset_replicas(), test.commands()), (0, vec![]));
    assert_eq!(test.condition_summary("Progressing"), "True Hibernated");

    test.sync_pods();
    test.passes(1).await;
    assert_eq!(test.status().phase, Some(Phase::Hibernated));
    assert_eq!(test.condition_summary("Progressing"), "False Hibernated");
    test.assert_idle().await;

    set(&test, "hibernated", json!(false)).await;
    assert_eq!(test.statefulset_replicas(), 3);
}

/// Returns a cluster whose hibernation has just ended and whose nodes are not running yet.
async fn waking() -> TestCluster {
    let test = TestCluster::running().await;
    test.api.event_lines();
    set(&test, "hibernated", json!(true)).await;
    test.sync_pods();
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(1).await;
    set(&test, "hibernated", json!(false)).await;
    test
}

fn warnings(test: &TestCluster) -> Vec<String> {
    test.api.event_lines().into_iter().filter(|note| note.starts_with("Warning")).collect()
}

#[tokio::test]
async fn healthy_cluster_wakes_without_warnings() {
    let test = waking().await;
    assert_eq!(test.condition_summary("Ready"), "False Waking");
    test.assert_idle().await;

    test.put_pod(0, json!({}));
    test.passes(1).await;
    test.respond();
    test.change_report(|report| report.leaderless = 64);
    test.passes(1).await;
    assert_eq!(test.condition("Available").message, "the nodes are starting after hibernation");

    test.put_pod(1, json!({}));
    test.change_report(|report| (report.leaderless, report.under_replicated) = (0, 64));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");

    test.put_pod(2, json!({}));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "False Waking");

    test.respond();
    test.passes(1).await;
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    assert_eq!((test.status().phase, test.status().waking_since), (Some(Phase::Running), None));
    assert_eq!(warnings(&test), Vec::<String>::new());

    test.api.remove(&pod_path(0));
    test.passes(1).await;
    assert_eq!(warnings(&test).len(), 1);
}

#[tokio::test]
async fn cluster_that_does_not_wake_in_time_warns() {
    let test = waking().await;
    test.api.change(DEMO, |demo| demo["status"]["wakingSince"] = json!("2020-01-01T00:00:00Z"));
    test.passes(2).await;
    assert_eq!(test.status().phase, Some(Phase::Unavailable));
    assert_eq!(warnings(&test)[0], "Warning NoNodeReady: no node is ready");
}

#[tokio::test]
async fn lost_volume_warns_immediately_in_a_waking_cluster() {
    let test = waking().await;
    let mut refusing = waiting("CrashLoopBackOff");
    refusing["lastState"] = json!({"terminated": {"exitCode": 78, "message": "the data is gone"}});
    test.put_pod(0, refusing);
    test.passes(1).await;
    assert!(warnings(&test).iter().any(|note| note.starts_with("Warning MemberDataLost")));
}

#[tokio::test]
async fn hibernation_waits_for_scaling() {
    let test = TestCluster::running().await;
    set(&test, "replicas", json!(4)).await;
    set(&test, "hibernated", json!(true)).await;
    assert_eq!(test.statefulset_replicas(), 4);
}

#[tokio::test]
async fn node_in_maintenance_is_not_replaced_and_no_other_is_disrupted() {
    let test = in_maintenance().await;
    assert_eq!(test.condition_summary("Degraded"), "True NodeInMaintenance");
    assert_eq!(test.condition_summary("Ready"), "True Settled");
    let never = RebalanceSettings { replace_after_seconds: 0, ..default_rebalance() };
    assert_eq!(test.commands(), [AdminCommand::SetRebalance(never)]);
    assert_eq!(budget(&test), json!([0, null]));
    test.assert_idle().await;
    set(&test, "restartedAt", json!("now")).await;
    assert_eq!(test.pods(), [0, 1, 2]);
}

#[tokio::test]
async fn node_leads_again_after_its_maintenance() {
    let test = in_maintenance().await;
    test.commands();
    set(&test, "maintenance", Value::Null).await;
    assert_eq!((may_lead(&test), test.status().node_in_maintenance), (Some(true), None));
    assert_eq!(test.commands(), [AdminCommand::SetRebalance(default_rebalance())]);
}

#[tokio::test]
async fn node_in_maintenance_returns_to_service_when_another_one_fails() {
    let test = in_maintenance().await;
    test.api.remove(&pod_path(0));
    test.passes(3).await;
    assert_eq!(may_lead(&test), Some(true));
    let message = test.condition("Progressing").message;
    assert_eq!(message, "demo-1 is still in service: another node is missing");
}

#[tokio::test]
async fn maintenance_of_an_unknown_node_is_rejected() {
    let test = TestCluster::running().await;
    set(&test, "maintenance", json!({"node": "demo-3"})).await;
    assert_eq!(test.condition_summary("Ready"), "False InvalidSpec");
}

#[tokio::test]
async fn maintenance_ends_without_a_call_to_a_node_that_is_down() {
    let test = in_maintenance().await;
    test.change_report(|report| report.members[1].alive = false);
    set(&test, "maintenance", Value::Null).await;
    assert_eq!((may_lead(&test), test.status().node_in_maintenance), (Some(false), None));
}

#[tokio::test]
async fn cluster_is_not_ready_before_it_has_the_tls_of_its_spec() {
    let test = TestCluster::running().await;
    set(&test, "tls", json!({"mode": "Required", "secretName": "missing"})).await;
    assert_eq!(test.condition_summary("Ready"), "False CertificateUnusable");
    test.assert_idle().await;
}
