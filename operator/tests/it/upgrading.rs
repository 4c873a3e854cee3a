//! Tests for upgrading the nodes to another version, and for rolling an upgrade back.

use flin_crds::{RolloutPhase, UpgradeStatus};
use flin_operator::nodes::AdminCommand;
use serde_json::{Value, json};

use crate::rolling::{exists, expect_restart, image_of_the_template, rollout};
use crate::test_cluster::{DEMO, STATEFULSET, TestCluster, pod_path};

const OLD: &str = "flin-node:0.1.0";
const NEW: &str = "flin-node:0.2.0";
const INTERMEDIATE: &str = "flin-node:0.3.0";
const TOO_NEW: &str = "flin-node:0.4.0";

fn upgrade(test: &TestCluster) -> UpgradeStatus {
    test.status().upgrade.expect("it is recorded")
}

fn set_image(test: &TestCluster, image: &str) {
    test.change_spec(|spec| spec["image"] = json!(image));
}

/// Restarts one node per step. A step gives the node's ordinal and the versions that the cluster
/// runs after the restart.
async fn restart(test: &TestCluster, steps: &[(usize, [&str; 3])]) {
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
async fn upgraded() -> TestCluster {
    let test = TestCluster::running().await;
    set_image(&test, NEW);
    let steps = [
        (2, ["0.1.0", "0.1.0", "0.2.0"]),
        (1, ["0.1.0", "0.2.0", "0.2.0"]),
        (0, ["0.2.0", "0.2.0", "0.2.0"]),
    ];
    restart(&test, &steps).await;
    test.passes(2).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
    test
}

async fn finalized() -> TestCluster {
    let test = upgraded().await;
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.2.0"}));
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
    assert_eq!((status.feature_level, status.pending_version.as_deref()), (1, Some("0.2.0")));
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
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
    let expected = UpgradeStatus {
        feature_level: 2,
        oldest_version: Some("0.2.0".to_owned()),
        ..UpgradeStatus::default()
    };
    assert_eq!(upgrade(&test), expected);
}

#[tokio::test(start_paused = true)]
async fn upgrade_is_not_finalized_while_a_node_is_missing() {
    let test = upgraded().await;
    test.change_report(|report| report.members[1].alive = false);
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.2.0"}));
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
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.2.0"}));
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
    let forward = [(2, ["0.1.0", "0.1.0", "0.2.0"]), (1, ["0.1.0", "0.2.0", "0.2.0"])];
    restart(&test, &forward[..1]).await;
    assert_eq!(upgrade(&test).versions, ["0.1.0", "0.2.0"]);
    restart(&test, &forward[1..]).await;

    let untouched = test.api.get(&pod_path(0));
    set_image(&test, OLD);
    restart(&test, &[(2, ["0.1.0", "0.2.0", "0.1.0"]), (1, ["0.1.0"; 3])]).await;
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
        (2, ["0.2.0", "0.2.0", "0.1.0"]),
        (1, ["0.2.0", "0.1.0", "0.1.0"]),
        (0, ["0.1.0", "0.1.0", "0.1.0"]),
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

    set_image(&test, "localhost:5000/flin-node:v0.1.0-alpine");
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), pods()), (json!(NEW), before));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooOld");
    let message = test.condition("Progressing").message;
    assert!(message.contains("Set spec.image to version 0.2.0 or newer"), "{message}");
    assert_eq!(test.api.events(), ["VersionTooOld"]);

    test.respond();
    test.change_report(|report| report.formed = true);
    set_image(&test, NEW);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}

#[tokio::test(start_paused = true)]
async fn upgrade_that_skips_0_3_0_touches_no_pod() {
    let test = finalized().await;
    let pods = || (0..3).map(|ordinal| test.api.get(&pod_path(ordinal))).collect::<Vec<_>>();
    let before = pods();
    set_image(&test, TOO_NEW);
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), pods()), (json!(NEW), before));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");
    let message = test.condition("Progressing").message;
    assert!(message.contains("version 0.3.0 and spec.upgrade.finalizeVersion"), "{message}");
    assert_eq!(test.api.events(), ["VersionTooNew"]);

    // The nodes also keep their image while they are briefly unresponsive.
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), NEW);
}

#[tokio::test(start_paused = true)]
async fn default_image_of_a_new_operator_does_not_skip_0_3_0() {
    let mut test = TestCluster::running().await;
    // Remove the annotation, because it would make the cluster keep its previous default image
    // anyway.
    test.api.change(STATEFULSET, |set| {
        let annotations = set["metadata"]["annotations"].as_object_mut().expect("it has some");
        annotations.remove("flin.io/default-image");
    });
    test.node_image = TOO_NEW.to_owned();
    test.restart_operator();
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), test.pods()), (json!(OLD), vec![0, 1, 2]));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");
}

#[tokio::test(start_paused = true)]
async fn rejected_image_is_accepted_once_0_3_0_is_finalized() {
    let test = TestCluster::running().await;
    set_image(&test, INTERMEDIATE);
    let steps = [
        (2, ["0.1.0", "0.1.0", "0.3.0"]),
        (1, ["0.1.0", "0.3.0", "0.3.0"]),
        (0, ["0.3.0", "0.3.0", "0.3.0"]),
    ];
    restart(&test, &steps).await;
    test.passes(2).await;

    set_image(&test, TOO_NEW);
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), INTERMEDIATE);
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");

    // The nodes also keep their image while they are briefly unresponsive.
    let report = test.nodes.report.lock().expect("not poisoned").take();
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), INTERMEDIATE);
    *test.nodes.report.lock().expect("not poisoned") = report;

    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.3.0"}));
    test.passes(2).await;
    assert_eq!(upgrade(&test).feature_level, 3);
    assert_eq!(image_of_the_template(&test), TOO_NEW);
}

/// Returns a cluster at feature level 3 whose nodes all run `version`.
async fn at_level_3(version: &str) -> TestCluster {
    let test = TestCluster::running().await;
    test.run_versions([version; 3]);
    test.change_report(|report| report.feature_level = 3);
    set_image(&test, &format!("flin-node:{version}"));
    for ordinal in [2, 1, 0] {
        restart(&test, &[(ordinal, [version; 3])]).await;
    }
    test.passes(2).await;
    test
}

#[tokio::test(start_paused = true)]
async fn upgrade_that_skips_0_4_0_touches_no_pod() {
    let test = at_level_3("0.3.0").await;
    let pods = || (0..3).map(|ordinal| test.api.get(&pod_path(ordinal))).collect::<Vec<_>>();
    let before = pods();

    set_image(&test, "flin-node:0.5.0");
    test.passes(3).await;

    assert_eq!((image_of_the_template(&test), pods()), (json!(INTERMEDIATE), before));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");
    let message = test.condition("Progressing").message;
    assert!(message.contains("Set spec.image to version 0.4.0"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn image_of_0_5_0_is_accepted_once_all_nodes_run_0_4_0_without_finalizing() {
    let test = at_level_3("0.4.0").await;
    test.run_versions(["0.3.0", "0.4.0", "0.4.0"]);
    set_image(&test, "flin-node:0.5.0");
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), "flin-node:0.4.0");

    test.run_versions(["0.4.0"; 3]);
    test.passes(1).await;
    assert_eq!(image_of_the_template(&test), "flin-node:0.5.0");
    assert_eq!(upgrade(&test).feature_level, 3);
}

#[tokio::test(start_paused = true)]
async fn downgrade_that_skips_0_4_0_is_rejected() {
    let test = at_level_3("0.4.0").await;
    set_image(&test, "flin-node:0.5.0");
    test.passes(1).await;

    set_image(&test, INTERMEDIATE);
    test.passes(1).await;
    assert_eq!(image_of_the_template(&test), "flin-node:0.5.0");
}

#[tokio::test(start_paused = true)]
async fn deleted_statefulset_is_not_created_with_an_image_that_skips_0_3_0() {
    let mut test = finalized().await;
    set_image(&test, TOO_NEW);
    test.passes(2).await;

    // The StatefulSet's pods remain, as with `kubectl delete --cascade=orphan`.
    test.api.remove(STATEFULSET);
    test.restart_operator();
    test.passes(3).await;
    assert_eq!((test.api.get(STATEFULSET), test.pods()), (None, vec![0, 1, 2]));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");
    assert_eq!(test.condition_summary("Stalled"), "True VersionTooNew");
    assert_eq!(test.condition("Ready").status, "False");
    let message = test.condition("Progressing").message;
    assert!(message.contains("the missing StatefulSet will not be created"), "{message}");
    test.assert_idle().await;

    set_image(&test, INTERMEDIATE);
    test.passes(1).await;
    assert_eq!(image_of_the_template(&test), INTERMEDIATE);
    assert_ne!(test.condition("Progressing").reason, "VersionTooNew");
}

#[tokio::test(start_paused = true)]
async fn deleted_statefulset_is_not_created_with_a_default_image_that_skips_0_3_0() {
    // The default image is used if the spec has no image, or if its image cannot read the data.
    let too_old = finalized().await;
    set_image(&too_old, OLD);
    for mut test in [TestCluster::running().await, too_old] {
        test.node_image = TOO_NEW.to_owned();
        test.restart_operator();
        test.api.remove(STATEFULSET);
        test.passes(2).await;
        assert_eq!(test.api.get(STATEFULSET), None);
        assert_eq!(test.condition_summary("Progressing"), "False VersionTooNew");
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_statefulset_is_created_with_an_image_that_the_nodes_may_run() {
    // If all nodes run 0.4.0 on old volumes, they raise the feature level automatically.
    for (version, feature_level) in [("0.3.0", 3), ("0.4.0", 2)] {
        let test = TestCluster::running().await;
        test.run_versions([version; 3]);
        test.change_report(|report| report.feature_level = feature_level);
        test.passes(2).await;

        test.api.remove(STATEFULSET);
        set_image(&test, TOO_NEW);
        test.passes(1).await;
        assert_eq!(image_of_the_template(&test), TOO_NEW, "{version}");
    }
}

#[tokio::test(start_paused = true)]
async fn too_old_image_without_a_version_stops_at_the_first_node() {
    let test = finalized().await;
    set_image(&test, "flin-node:stable");
    let reason = "the data directory /var/lib/flin has format 2, this version reads up to 1; start \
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
