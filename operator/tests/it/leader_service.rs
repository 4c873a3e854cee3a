//! Tests the Service for `spec.service.leader`.

use serde_json::json;

use crate::test_cluster::{TestCluster, waiting};

const LEADER: &str = "/api/v1/namespaces/flin/services/demo-leader";

async fn led_by(ordinal: usize) -> TestCluster {
    let test = TestCluster::running().await;
    test.one_group_led_by(ordinal);
    test.change_spec(|spec| spec["service"] = json!({"leader": true}));
    test.passes(2).await;
    test
}

/// Returns the pod that the Service selects, or `None` if it selects all pods.
fn selected(test: &TestCluster) -> Option<String> {
    let service = test.api.get(LEADER).expect("it is there");
    service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"].as_str().map(str::to_owned)
}

#[tokio::test]
async fn service_follows_the_leader_and_is_deleted_when_switched_off() {
    let test = led_by(1).await;
    assert_eq!(selected(&test).as_deref(), Some("demo-1"));
    test.assert_idle().await;
    test.one_group_led_by(0);
    test.passes(1).await;
    assert_eq!(selected(&test).as_deref(), Some("demo-0"));
    test.change_spec(|spec| spec["service"] = json!({}));
    test.passes(1).await;
    assert_eq!(test.api.get(LEADER), None);
}

#[tokio::test]
async fn selected_pod_stays_among_equal_leaders() {
    let test = led_by(1).await;
    test.change_report(|report| report.members.iter_mut().for_each(|member| member.leaders = 21));
    test.passes(1).await;
    assert_eq!(selected(&test).as_deref(), Some("demo-1"));
}

#[tokio::test]
async fn down_pod_is_deselected_even_while_the_cluster_is_paused() {
    let test = led_by(1).await;
    test.change_spec(|spec| spec["paused"] = json!(true));
    test.put_pod(1, waiting("CrashLoopBackOff"));
    test.passes(1).await;
    assert_eq!(selected(&test), None);
}

#[tokio::test]
async fn pod_is_deselected_before_it_is_restarted() {
    let test = led_by(2).await;
    test.change_spec(|spec| spec["restartedAt"] = json!("now"));
    test.passes(1).await;
    assert_eq!((selected(&test), test.pods()), (None, vec![0, 1, 2]));
}

#[tokio::test]
async fn leader_stays_selected_while_the_spec_is_invalid() {
    let test = led_by(1).await;
    test.change_spec(|spec| spec["raftGroups"] = json!(0));
    test.passes(1).await;
    assert_eq!(selected(&test).as_deref(), Some("demo-1"));
    test.assert_idle().await;
}

#[tokio::test]
async fn foreign_service_with_that_name_is_not_touched() {
    let test = TestCluster::running().await;
    test.api.put(LEADER, json!({"metadata": {"labels": {"flin.io/cluster": "demo"}}}));
    test.assert_idle().await;
    test.change_spec(|spec| spec["service"] = json!({"leader": true}));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "False ObjectNotOurs");
}
