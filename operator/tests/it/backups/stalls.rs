//! Tests for backups that never get a pod or never finish.

use flin_crds::TransferPhase::{Failed, Pending, Running, Succeeded};

use super::single::{BACKUP, create, pass};
use super::*;

async fn started() -> TestCluster {
    let test = TestCluster::running().await;
    create(&test, store());
    pass(&test).await;
    test.api.event_lines();
    test
}

fn backdate(test: &TestCluster) {
    let long_ago = json!("2020-01-01T00:00:00Z");
    test.api.change(BACKUP, |backup| backup["metadata"]["creationTimestamp"] = long_ago);
}

fn exit_with_sidecar_running(test: &TestCluster, code: i32, message: &Value) {
    let ended = json!({"terminated": {"exitCode": code, "message": message.to_string()}});
    test.put_task_pod(&test.only(JOBS), ended);
    test.api.change(POD, |pod| {
        let containers = pod["status"]["containerStatuses"].as_array_mut().expect("it has one");
        containers.push(json!({"name": "istio-proxy", "state": {"running": {}}}));
    });
}

#[tokio::test]
async fn quota_is_reported_in_one_warning_and_again_at_the_deadline() {
    let test = started().await;
    assert_eq!(test.only(JOBS)["spec"]["activeDeadlineSeconds"], 86_400);
    test.put_warning(&test.only(JOBS), "exceeded quota: team");
    for _ in 0..2 {
        assert!(pass(&test).await.message.ends_with("keeps retrying: exceeded quota: team"));
    }
    let [note] = test.api.event_lines().try_into().unwrap();
    assert!(note.starts_with("Warning BackupStalled") && note.contains("quota"), "{note}");

    test.exceed_deadline();
    assert_eq!(pass(&test).await.phase, Failed);
    assert_eq!(
        test.api.event_lines(),
        ["Warning BackupFailed: not complete after 86400 s (deadlineSeconds): exceeded quota: \
             team"]
    );
}

#[tokio::test]
async fn status_repeats_what_kubernetes_says_about_the_pod() {
    let test = started().await;
    let unschedulable = json!({"type": "PodScheduled", "status": "False", "message": "no claim"});
    let init = json!({"name": "init", "state": {"waiting": {"message": "no image"}}});
    for (status, problem) in [
        (json!({"phase": "Pending", "conditions": [unschedulable]}), "no claim"),
        (json!({"phase": "Pending", "initContainerStatuses": [init]}), "container init: no image"),
        (json!({"phase": "Pending"}), "mount failed"),
        (json!({"phase": "Failed", "message": "low on disk"}), "low on disk"),
    ] {
        test.put_task_pod(&test.only(JOBS), json!({}));
        test.api.change(POD, |pod| pod["status"] = status);
        test.put_warning(&test.api.get(POD).unwrap(), "mount failed");
        assert_eq!(pass(&test).await.problem.as_deref(), Some(problem));
    }
}

#[tokio::test]
async fn sidecar_that_never_exits_does_not_delay_success() {
    let test = started().await;
    exit_with_sidecar_running(&test, 0, &result("2026-03-01T03:00:00.250Z"));
    let status = pass(&test).await;
    assert!(status.phase == Succeeded && status.message.contains("istio-proxy"), "{status:?}");
    assert!(status.backup.is_some() && test.api.all(JOBS).is_empty());
}

#[tokio::test]
async fn sidecar_that_never_exits_does_not_delay_a_retry() {
    let test = started().await;
    exit_with_sidecar_running(&test, 1, &json!({"error": "connection refused"}));
    for _ in 0..2 {
        let status = pass(&test).await;
        assert!(status.phase == Running && status.message.ends_with("connection refused"));
        assert_eq!(test.api.get(POD), None);
    }
}

#[tokio::test]
async fn wait_for_the_cluster_ends_at_the_deadline() {
    let test = TestCluster::new();
    create(&test, store());
    assert_eq!(pass(&test).await.phase, Pending);
    backdate(&test);
    let status = pass(&test).await;
    assert!(status.phase == Failed && status.message.contains("is not formed"), "{status:?}");
}
