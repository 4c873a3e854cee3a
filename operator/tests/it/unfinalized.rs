//! Tests for upgrading a cluster that runs the last release below that release's feature level.

use flin_crds::{RolloutPhase, ScalePhase};
use flin_operator::nodes::AdminCommand::FinalizeUpgrade;
use serde_json::{Value, json};

use crate::rolling::{expect_restart, image_of_the_template, rollout};
use crate::test_cluster::{DEMO, STATEFULSET, TestCluster, pod_path};
use crate::upgrading::{NEW, OLD, restart, set_image, upgrade};

const GIB: u64 = 1 << 30;
const RESTARTS: [(usize, [&str; 3]); 3] = [
    (2, ["0.5.0", "0.5.0", "0.6.0"]),
    (1, ["0.5.0", "0.6.0", "0.6.0"]),
    (0, ["0.6.0", "0.6.0", "0.6.0"]),
];

/// Returns a running cluster with this spec, whose nodes report `version` and `level`.
pub async fn running_at(spec: Value, version: &str, level: u32) -> TestCluster {
    let test = TestCluster::with_spec(spec).started().await;
    test.run_versions([version; 3]);
    test.change_report(|report| {
        report.feature_level = level;
        report.oldest_version = format!("0.{level}.0");
    });
    test.api.change(DEMO, |demo| demo["status"]["upgrade"] = Value::Null);
    test
}

async fn at_level(level: u32) -> TestCluster {
    let test = running_at(json!({"storage": {"size": "2Gi"}}), "0.5.0", level).await;
    test.passes(2).await;
    test.api.events();
    test
}

/// Returns how often the nodes were told to finalize since their commands were last read.
fn finalizations(test: &TestCluster) -> usize {
    test.commands().iter().filter(|command| **command == FinalizeUpgrade).count()
}

/// Checks that the new image is waiting, for a reason that contains `cause`.
async fn expect_waiting(test: &TestCluster, cause: &str) {
    let pods = test.pods();
    test.passes(3).await;
    assert_eq!((image_of_the_template(test), test.pods()), (json!(OLD), pods));
    assert_eq!(test.condition_summary("Progressing"), "True UpgradeNotFinal");
    let message = test.condition("Progressing").message;
    assert!(message.contains("feature level 5") && message.contains(cause), "{message}");
    assert_eq!(finalizations(test), 0);
    test.assert_idle().await;
}

async fn expect_raise(test: &TestCluster) {
    test.passes(1).await;
    assert_eq!((finalizations(test), upgrade(test).feature_level), (1, 5));
    assert_eq!(image_of_the_template(test), NEW);
}

#[tokio::test(start_paused = true)]
async fn level_is_raised_to_5_before_the_first_restart_and_to_6_only_after_a_new_delay() {
    for level in [3, 4] {
        let test = at_level(level).await;
        let earlier = json!("2026-01-01T00:00:00Z");
        test.change_spec(|spec| spec["upgrade"] = json!({"finalizeAfterSeconds": 0}));
        test.api.change(DEMO, |demo| demo["status"]["upgrade"]["upgradedAt"] = earlier.clone());
        test.passes(2).await;
        assert_eq!(finalizations(&test), 0);

        // The new image raises the level even though automatic finalization is off.
        set_image(&test, NEW);
        expect_raise(&test).await;
        assert_eq!(test.pods(), [0, 1, 2]);
        assert!(test.api.events().contains(&"UpgradeFinalized".to_owned()));

        test.change_spec(|spec| spec["upgrade"] = json!({"finalizeAfterSeconds": 3600}));
        restart(&test, &RESTARTS).await;
        test.passes(3).await;
        let status = upgrade(&test);
        assert_eq!((finalizations(&test), status.feature_level), (0, 5));
        assert_eq!(status.pending_version.as_deref(), Some("0.6.0"));

        test.api.change(DEMO, |demo| demo["status"]["upgrade"]["upgradedAt"] = earlier.clone());
        test.passes(1).await;
        assert_eq!((finalizations(&test), upgrade(&test).feature_level), (1, 6));
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_image_that_may_be_newer_raises_the_level() {
    for (image, expected) in [(OLD, 4), ("flin-node:0.5.1", 4), ("flin-node:stable", 5)] {
        let test = at_level(4).await;
        set_image(&test, image);
        test.passes(1).await;
        assert_eq!(image_of_the_template(&test), image);
        assert_eq!(upgrade(&test).feature_level, expected, "{image}");
    }
}

#[tokio::test(start_paused = true)]
async fn pod_that_is_lost_before_the_raise_comes_back_with_the_old_image() {
    let test = at_level(4).await;
    test.api.remove(&pod_path(1));
    test.change_report(|report| report.members[1].alive = false);
    set_image(&test, NEW);
    expect_waiting(&test, "once all nodes are up").await;

    test.sync_pods();
    assert_eq!(test.field(&pod_path(1), "/spec/containers/0/image"), OLD);
    test.change_report(|report| report.members[1].alive = true);
    expect_raise(&test).await;
}

#[tokio::test(start_paused = true)]
async fn image_waits_while_the_nodes_are_silent_or_refuse() {
    let test = at_level(4).await;
    let report = test.nodes.report.lock().expect("not poisoned").take();
    set_image(&test, NEW);
    expect_waiting(&test, "once all nodes are up").await;

    *test.nodes.report.lock().expect("not poisoned") = report;
    *test.nodes.refuse_orders.lock().expect("not poisoned") = Some("demo-1 is silent".to_owned());
    expect_waiting(&test, "demo-1 is silent").await;

    *test.nodes.refuse_orders.lock().expect("not poisoned") = None;
    expect_raise(&test).await;
}

#[tokio::test(start_paused = true)]
async fn image_waits_for_disk_space_while_nodes_can_still_be_added() {
    let test = at_level(3).await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    let finish_scaling = async || {
        test.passes(2).await;
        test.sync_pods();
        test.nodes_join();
        test.passes(2).await;
        test.moves_finish();
    };
    finish_scaling().await;
    test.passes(2).await;
    let place = || {
        test.change_report(|report| {
            for (member, zone) in report.members.iter_mut().zip(["a", "b", "c", "a", "b", "c"]) {
                member.zone = zone.to_owned();
                member.data_bytes = 3 * GIB;
                member.disk_total_bytes = 10 * GIB;
                member.disk_free_bytes = 2 * GIB;
            }
        });
    };
    place();
    set_image(&test, NEW);
    expect_waiting(&test, "demo-2 would have to take in").await;

    // A second node in the zone makes room. It must start with the old image.
    test.change_spec(|spec| spec["replicas"] = json!(6));
    test.passes(2).await;
    test.sync_pods();
    assert_eq!(test.field(&pod_path(5), "/spec/containers/0/image"), OLD);
    test.nodes_join();
    test.moves_finish();
    place();
    expect_raise(&test).await;
}

#[tokio::test(start_paused = true)]
async fn level_is_raised_before_a_scale_up_in_the_same_change() {
    let test = at_level(4).await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    set_image(&test, NEW);
    expect_raise(&test).await;
    assert_eq!(test.statefulset_replicas(), 3, "the rollout goes first");
}

#[tokio::test(start_paused = true)]
async fn scale_down_that_needs_a_higher_level_does_not_block_finalizing() {
    let test = at_level(3).await;
    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(2).await;
    test.sync_pods();
    test.nodes_join();
    test.moves_finish();
    test.passes(3).await;

    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(3).await;
    assert_eq!(test.scale_phase(), ScalePhase::Draining);
    assert!(test.condition("Progressing").message.contains("needs feature level 4"));

    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.5.0"}));
    test.passes(2).await;
    assert_eq!(upgrade(&test).feature_level, 5);
    assert!(!test.condition("Progressing").message.contains("needs feature level 4"));
}

#[tokio::test(start_paused = true)]
async fn hibernated_cluster_wakes_with_the_old_image_and_is_then_raised() {
    let test = at_level(4).await;
    test.change_spec(|spec| spec["hibernated"] = json!(true));
    set_image(&test, NEW);
    test.passes(2).await;
    test.sync_pods();
    let report = test.nodes.report.lock().expect("not poisoned").take();
    test.passes(2).await;

    test.change_spec(|spec| spec["hibernated"] = json!(false));
    test.passes(2).await;
    assert_eq!((test.statefulset_replicas(), image_of_the_template(&test)), (3, json!(OLD)));
    assert_eq!(finalizations(&test), 0);

    test.sync_pods();
    *test.nodes.report.lock().expect("not poisoned") = report;
    expect_raise(&test).await;
}

/// The last release's operator puts a new image in the template at any level.
#[tokio::test(start_paused = true)]
async fn template_that_already_has_the_new_image_restarts_no_pod_before_the_raise() {
    let test = at_level(4).await;
    test.api.change(STATEFULSET, |set| {
        set["spec"]["template"]["spec"]["containers"][0]["image"] = json!(NEW);
    });
    set_image(&test, NEW);
    *test.nodes.refuse_orders.lock().expect("not poisoned") = Some("not now".to_owned());
    test.passes(4).await;
    assert_eq!((test.pods(), rollout(&test).phase), (vec![0, 1, 2], RolloutPhase::Rolling));
    assert!(test.condition("Progressing").message.contains("LastUpgradeFinal"));

    *test.nodes.refuse_orders.lock().expect("not poisoned") = None;
    expect_raise(&test).await;
    expect_restart(&test, 2).await;
}

/// A command that reached the nodes just after their own raise would take them to level 6.
#[tokio::test(start_paused = true)]
async fn nodes_that_support_level_6_are_left_to_raise_the_level_themselves() {
    for versions in [["0.5.0", "0.5.0", "0.6.0"], ["0.6.0"; 3]] {
        let test = at_level(4).await;
        test.run_versions(versions);
        test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.6.0"}));
        set_image(&test, NEW);
        test.passes(3).await;

        let status = upgrade(&test);
        assert_eq!((finalizations(&test), status.feature_level), (0, 4));
        assert_eq!(status.upgraded_at, None, "the delay of the new upgrade has not started");

        test.change_report(|report| report.feature_level = 5);
        test.passes(1).await;
        assert_eq!(image_of_the_template(&test), NEW);
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_statefulset_is_created_only_with_the_version_that_the_nodes_ran() {
    // The new image is either the operator's default or named in the spec.
    for image in [Value::Null, json!(NEW)] {
        let mut test = at_level(4).await;
        test.node_image = NEW.to_owned();
        test.restart_operator();
        test.change_spec(|spec| spec["image"] = image.clone());
        test.api.remove(STATEFULSET);
        test.passes(2).await;
        assert_eq!(test.api.get(STATEFULSET), None);
        assert_eq!(test.condition_summary("Stalled"), "True VersionTooNew");
        let message = test.condition("Progressing").message;
        assert!(message.contains("Set spec.image to version 0.5.0"), "{message}");

        set_image(&test, OLD);
        test.passes(1).await;
        assert_eq!(image_of_the_template(&test), OLD);
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_downgrade_keeps_the_upgrade_from_being_finalized() {
    let test = at_level(4).await;
    set_image(&test, "flin-node:0.4.0");
    test.change_spec(|spec| spec["upgrade"] = json!({"finalizeVersion": "0.5.0"}));
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), finalizations(&test)), (json!(OLD), 0));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooOld");
}

/// Nodes of the last release form a cluster at level 1, and raise it when it is confirmed.
#[tokio::test(start_paused = true)]
async fn new_cluster_forms_without_being_finalized_by_the_operator() {
    for (version, before, after) in [("0.5.0", 1, 5), ("0.6.0", 6, 6)] {
        let image = format!("flin-node:{version}");
        let test = TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "image": image}));
        test.passes(2).await;
        test.start_pods();
        test.respond();
        test.run_versions([version; 3]);
        test.change_report(|report| report.feature_level = before);
        test.passes(1).await;
        assert_eq!(test.published_phase(), "Formed");

        test.change_report(|report| report.feature_level = after);
        test.passes(2).await;
        if test.status().tls_mode() != flin_crds::TlsMode::Off {
            test.load(&[0, 1, 2]).await;
        }
        assert_eq!(test.condition_summary("Ready"), "True Settled");
        assert_eq!((upgrade(&test).feature_level.unsigned_abs(), finalizations(&test)), (after, 0));
    }
}
