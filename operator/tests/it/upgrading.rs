//! Tests for upgrading the nodes to another version, and for rolling an upgrade back.

use flin_crds::{RolloutPhase, UpgradeStatus};
use flin_operator::nodes::AdminCommand;
use serde_json::{Value, json};

use crate::rolling::{exists, expect_restart, image_of_the_template, rollout};
use crate::test_cluster::{DEMO, TestCluster, pod_path};

pub const OLD: &str = "flin-node:0.5.0";
pub const NEW: &str = "flin-node:0.6.0";

pub fn upgrade(test: &TestCluster) -> UpgradeStatus {
    test.status().upgrade.expect("it is recorded")
}

pub fn set_image(test: &TestCluster, image: &str) {
    test.change_spec(|spec| spec["image"] = json!(image));
}

/// Restarts one node per step. A step gives the node's ordinal and the versions that the cluster
/// runs after the restart.
pub async fn restart(test: &TestCluster, steps: &[(usize, [&str; 3])]) {
    for (ordinal, versions) in steps {
        expect_restart(test, *ordinal).await;
        test.sync_pods();
        test.run_versions(*versions);

        // Each restart waits until the replicas of the previous node have caught up.
        test.change_report(|report| report.under_replicated = 1);
        test.passes(3).await;
        assert!((0..3).all(|other| exists(test, other)), "it waits after demo-{ordinal}");
        test.change_report(|report| report.under_replicated = 0);
    }
}

/// Returns a cluster whose nodes have all been upgraded, but whose upgrade has not been finalized.
pub async fn upgraded() -> TestCluster {
    let test = TestCluster::running().await;
    set_image(&test, NEW);
    let steps = [
        (2, ["0.5.0", "0.5.0", "0.6.0"]),
        (1, ["0.5.0", "0.6.0", "0.6.0"]),
        (0, ["0.6.0", "0.6.0", "0.6.0"]),
    ];
    restart(&test, &steps).await;
    test.passes(2).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
    test
}

pub async fn finalized() -> TestCluster {
    let test = upgraded().await;
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.6.0"}));
    test.passes(1).await;
    assert_eq!(test.commands().last(), Some(&AdminCommand::FinalizeUpgrade));
    test.api.events();
    test
}

fn crash_looping(exit_code: i32, message: &str) -> Value {
    json!({"ready": false, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
           "lastState": {"terminated": {"exitCode": exit_code, "message": message}}})
}

/// Makes the pod with the highest ordinal fail to start after its restart, and checks that this
/// blocks the rollout.
async fn expect_blocked(test: &TestCluster, exit_code: i32, message: &str) {
    expect_restart(test, 2).await;
    test.put_pod(2, crash_looping(exit_code, message));
    test.change_report(|report| {
        report.members[2].alive = false;
        report.under_replicated = 64;
    });
    test.passes(4).await;
    assert_eq!(rollout(test).phase, RolloutPhase::Blocked);
    assert!(exists(test, 0) && exists(test, 1), "no other node is restarted");
    assert_eq!(test.condition_summary("Progressing"), "False RolloutBlocked");
}

#[tokio::test(start_paused = true)]
async fn upgrade_becomes_final_after_a_day_even_if_the_operator_restarts() {
    let mut test = upgraded().await;
    let events = test.api.events();
    assert_eq!(events[events.len() - 2..], ["RolloutFinished", "UpgradeFinished"]);
    let status = upgrade(&test);
    assert_eq!((status.feature_level, status.pending_version.as_deref()), (5, Some("0.6.0")));
    let seconds = |time: Option<k8s_openapi::apimachinery::pkg::apis::meta::v1::Time>| {
        time.expect("it is recorded").0.as_second()
    };
    assert_eq!(seconds(status.finalize_at.clone()) - seconds(status.upgraded_at.clone()), 86_400);

    test.restart_operator();
    test.passes(3).await;
    assert_eq!(upgrade(&test), status);
    assert!(!test.commands().contains(&AdminCommand::FinalizeUpgrade));

    test.api.change(DEMO, |demo| {
        demo["status"]["upgrade"]["upgradedAt"] = json!("2026-01-01T00:00:00Z");
    });
    test.api.writes();
    test.passes(3).await;
    assert_eq!(test.commands(), [AdminCommand::FinalizeUpgrade]);
    assert_eq!(test.api.events(), ["UpgradeFinalized"]);

    // Finalizing also turns on TLS, which must not restart or reconfigure a node.
    let mut writes = test.api.writes();
    let for_tls = ["POST secrets", "PUT secrets/", "PATCH pods/", "PATCH services/"];
    writes.retain(|write| !for_tls.iter().any(|prefix| write.starts_with(prefix)));
    writes.dedup();
    assert_eq!(writes, ["PUT flinclusters/demo/status"]);

    let expected = UpgradeStatus {
        feature_level: 6,
        oldest_version: Some("0.6.0".to_owned()),
        ..UpgradeStatus::default()
    };
    assert_eq!(upgrade(&test), expected);
}

#[tokio::test(start_paused = true)]
async fn upgrade_is_not_finalized_while_a_node_is_missing() {
    let test = upgraded().await;
    test.change_report(|report| report.members[1].alive = false);
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.6.0"}));
    test.passes(2).await;
    assert!(!test.commands().contains(&AdminCommand::FinalizeUpgrade));
    let message = upgrade(&test).message.expect("it waits");
    assert!(message.contains("waiting until they are healthy"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn rejection_to_finalize_is_in_the_status_and_rejects_nothing() {
    let test = upgraded().await;
    let reason = "demo-1 does not respond; bring it back, or remove it from the cluster";
    *test.nodes.refuse_orders.lock().expect("not poisoned") = Some(reason.to_owned());
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.6.0"}));
    test.passes(1).await;
    let message = upgrade(&test).message.expect("it was refused");
    assert_eq!(message, format!("the upgrade cannot be finalized: {reason}"));
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    test.api.writes();
    test.passes(3).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn partial_upgrade_is_rolled_back_through_the_same_gates() {
    let test = TestCluster::running().await;
    set_image(&test, NEW);
    let forward = [(2, ["0.5.0", "0.5.0", "0.6.0"]), (1, ["0.5.0", "0.6.0", "0.6.0"])];
    restart(&test, &forward[..1]).await;
    assert_eq!(upgrade(&test).versions, ["0.5.0", "0.6.0"]);
    restart(&test, &forward[1..]).await;

    let untouched = test.api.get(&pod_path(0));
    set_image(&test, OLD);
    restart(&test, &[(2, ["0.5.0", "0.6.0", "0.5.0"]), (1, ["0.5.0"; 3])]).await;
    test.passes(2).await;

    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert_eq!(test.api.get(&pod_path(0)), untouched, "it was never upgraded");
    assert_eq!(upgrade(&test).versions, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn complete_upgrade_can_be_rolled_back_before_it_is_finalized() {
    let test = upgraded().await;
    set_image(&test, OLD);
    let steps = [
        (2, ["0.6.0", "0.6.0", "0.5.0"]),
        (1, ["0.6.0", "0.5.0", "0.5.0"]),
        (0, ["0.5.0", "0.5.0", "0.5.0"]),
    ];
    restart(&test, &steps[..1]).await;
    assert_eq!(upgrade(&test).upgraded_at, None, "the upgrade is not finalized meanwhile");
    restart(&test, &steps[1..]).await;
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), OLD);
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert!(!test.commands().contains(&AdminCommand::FinalizeUpgrade));
}

#[tokio::test(start_paused = true)]
async fn version_that_cannot_read_the_data_touches_no_pod() {
    let test = finalized().await;
    let pods = || (0..3).map(|ordinal| test.api.get(&pod_path(ordinal))).collect::<Vec<_>>();
    let before = pods();

    set_image(&test, "localhost:5000/flin-node:v0.5.0-alpine");
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), pods()), (json!(NEW), before));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooOld");
    let message = test.condition("Progressing").message;
    assert!(message.contains("Set spec.image to version 0.6.0 or newer"), "{message}");
    assert_eq!(test.api.events(), ["VersionTooOld"]);

    test.respond();
    test.change_report(|report| report.formed = true);
    set_image(&test, NEW);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}

#[tokio::test(start_paused = true)]
async fn too_old_image_without_a_version_stops_at_the_first_node() {
    let test = finalized().await;
    set_image(&test, "flin-node:stable");
    let reason = "the data directory /var/lib/flin has format 6, this version reads up to 5; start \
        the newer version of Flin again";
    let line = format!(
        "2026-12-20T21:00:00Z ERROR flin_node: node ended exit_code=78 reason=\"{reason}\"\n"
    );
    expect_blocked(&test, 78, &line).await;
    for condition in ["Progressing", "Degraded"] {
        let message = test.condition(condition).message;
        assert!(message.contains(reason) && message.contains("demo-2"), "{condition}: {message}");
    }
    assert_eq!(test.condition_summary("Degraded"), "True VersionTooOld");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");

    set_image(&test, NEW);
    test.passes(1).await;
    assert!(!exists(&test, 2), "it is restarted immediately with the working image");
}

#[tokio::test(start_paused = true)]
async fn setting_that_nodes_do_not_know_stops_at_the_first_node() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["config"] = json!({"maxConnections": 7}));
    let reason = "unknown setting max_connections in /etc/flin/config/flin.toml";
    expect_blocked(&test, 64, &format!("flin-node: {reason}\n")).await;
    let message = test.condition("Progressing").message;
    assert!(message.contains(reason) && !message.contains("flin-node:"), "{message}");
}
