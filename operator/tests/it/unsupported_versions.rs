//! Tests for nodes and images that are older than the last release.

use flin_crds::Phase;
use serde_json::{Value, json};

use crate::rolling::image_of_the_template;
use crate::test_cluster::{STATEFULSET, TestCluster, pod_path};
use crate::unfinalized::running_at;
use crate::upgrading::{NEW, OLD, set_image, upgrade};

const TOO_OLD: &str = "flin-node:0.4.0";

/// Returns a cluster that an earlier operator created with `image`, which contains version 0.4.0.
async fn old_cluster(image: &str) -> TestCluster {
    let test = running_at(json!({"storage": {"size": "2Gi"}}), "0.4.0", 3).await;
    test.api.change(STATEFULSET, |set| {
        set["spec"]["template"]["spec"]["containers"][0]["image"] = json!(image);
    });
    set_image(&test, image);
    test.start_pods();
    test.passes(2).await;
    test
}

/// Returns the StatefulSet and its pods.
fn workload(test: &TestCluster) -> Vec<Option<Value>> {
    let paths = [STATEFULSET.to_owned(), pod_path(0), pod_path(1), pod_path(2)];
    paths.iter().map(|path| test.api.get(path)).collect()
}

async fn hibernate(test: &TestCluster) {
    test.change_spec(|spec| spec["hibernated"] = json!(true));
    test.passes(2).await;
    assert_eq!((test.statefulset_replicas(), test.status().phase), (0, Some(Phase::Hibernated)));
}

#[tokio::test(start_paused = true)]
async fn cluster_with_old_nodes_is_left_as_it_is() {
    for image in [TOO_OLD, "flin-node:stable"] {
        let test = old_cluster(image).await;
        let before = workload(&test);
        test.change_spec(|spec| {
            spec["image"] = json!(NEW);
            spec["replicas"] = json!(5);
            spec["raftGroups"] = json!(2);
            spec["upgrade"] = json!({"finalizeVersion": "0.4.0"});
        });
        test.passes(4).await;

        assert_eq!((workload(&test), test.commands()), (before.clone(), vec![]));
        assert_eq!(test.condition_summary("Stalled"), "True VersionTooOld");
        assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
        let message = test.condition("Progressing").message;
        for part in ["runs Flin 0.4.0", "Upgrade the cluster to 0.5.0", "spec.hibernated"] {
            assert!(message.contains(part), "{message}");
        }
        test.assert_idle().await;

        // Nodes that stop responding are still too old.
        *test.nodes.report.lock().expect("not poisoned") = None;
        test.passes(2).await;
        assert_eq!(workload(&test), before);
    }
}

#[tokio::test(start_paused = true)]
async fn one_old_node_is_enough_to_leave_the_cluster_as_it_is() {
    let test = running_at(json!({"storage": {"size": "2Gi"}}), "0.5.0", 4).await;
    test.run_versions(["0.4.0", "0.5.0", "0.5.0"]);
    set_image(&test, NEW);
    test.passes(3).await;
    assert_eq!((image_of_the_template(&test), test.commands()), (json!(OLD), vec![]));
    assert_eq!(test.condition_summary("Progressing"), "False VersionTooOld");
}

#[tokio::test(start_paused = true)]
async fn old_cluster_whose_pods_were_all_deleted_does_not_get_the_new_image() {
    let test = old_cluster(TOO_OLD).await;
    set_image(&test, NEW);
    for ordinal in 0..3 {
        test.api.remove(&pod_path(ordinal));
    }
    test.passes(2).await;
    assert_eq!(image_of_the_template(&test), TOO_OLD);
}

#[tokio::test(start_paused = true)]
async fn deleted_statefulset_of_an_old_cluster_is_created_only_with_its_old_image() {
    let test = old_cluster(TOO_OLD).await;
    set_image(&test, NEW);
    test.api.remove(STATEFULSET);
    test.passes(2).await;
    assert_eq!(test.api.get(STATEFULSET), None);

    set_image(&test, TOO_OLD);
    test.passes(1).await;
    assert_eq!((test.statefulset_replicas(), image_of_the_template(&test)), (3, json!(TOO_OLD)));
}

#[tokio::test(start_paused = true)]
async fn old_cluster_starts_with_the_new_image_once_all_its_pods_are_gone() {
    let test = old_cluster(TOO_OLD).await;
    set_image(&test, NEW);
    hibernate(&test).await;

    test.change_spec(|spec| spec["hibernated"] = json!(false));
    test.passes(2).await;
    assert_eq!((test.statefulset_replicas(), image_of_the_template(&test)), (0, json!(TOO_OLD)));

    test.sync_pods();
    let report = test.nodes.report.lock().expect("not poisoned").take();
    test.passes(1).await;
    assert_eq!((test.statefulset_replicas(), image_of_the_template(&test)), (3, json!(NEW)));
    test.sync_pods();
    test.passes(2).await;
    assert!(!test.has_condition("Stalled"), "the status still has the old version");

    // The nodes raise the level themselves, and the new upgrade is not finalized with it.
    *test.nodes.report.lock().expect("not poisoned") = report;
    test.run_versions(["0.6.0"; 3]);
    test.passes(2).await;
    test.change_report(|report| report.feature_level = 5);
    test.passes(3).await;
    let status = upgrade(&test);
    assert_eq!((status.feature_level, status.pending_version.as_deref()), (5, Some("0.6.0")));
    assert_eq!(test.commands(), []);
    assert_eq!(test.condition_summary("Ready"), "True Settled");
}

#[tokio::test(start_paused = true)]
async fn hibernated_old_cluster_can_wake_with_its_old_image() {
    let test = old_cluster(TOO_OLD).await;
    set_image(&test, NEW);
    hibernate(&test).await;
    test.sync_pods();
    test.passes(2).await;

    set_image(&test, TOO_OLD);
    test.change_spec(|spec| spec["hibernated"] = json!(false));
    test.passes(2).await;
    assert_eq!((test.statefulset_replicas(), image_of_the_template(&test)), (3, json!(TOO_OLD)));
}

#[tokio::test(start_paused = true)]
async fn new_cluster_is_not_created_with_an_old_image() {
    let test = TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "image": TOO_OLD}));
    test.passes(3).await;
    assert_eq!(test.api.get(STATEFULSET), None);
    assert_eq!(test.condition_summary("Stalled"), "True VersionTooOld");
    let message = test.condition("Progressing").message;
    assert!(message.contains("Set spec.image to version 0.5.0 or newer"), "{message}");

    set_image(&test, NEW);
    test.passes(1).await;
    assert_eq!(image_of_the_template(&test), NEW);
}
