//! Tests passes as the controller runs them, with cached objects. The tests simulate the watches.

use std::sync::Arc;

use flin_operator::reconcile::reconcile_watched;
use k8s_openapi::api::core::v1::Service;
use kube::runtime::watcher::Event;
use serde_json::json;

use crate::test_cluster::{SECRET, SERVICE, TestCluster, pod_path};

async fn pass(test: &TestCluster) {
    let result = reconcile_watched(Arc::new(test.demo()), Arc::clone(&test.context)).await;
    result.expect("nothing fails here");
}

/// Returns a running cluster whose objects are cached.
async fn cached() -> TestCluster {
    let test = TestCluster::running().await;
    for ordinal in 0..3 {
        let path = format!("/api/v1/namespaces/flin/persistentvolumeclaims/data-demo-{ordinal}");
        test.api.put(&path, json!({"metadata": {"labels": {"flin.io/cluster": "demo"}}}));
    }
    test.passes(2).await;
    test.api.writes();
    pass(&test).await;
    test.api.reads();
    test
}

#[tokio::test]
async fn idle_pass_reads_only_unwatched_objects() {
    let test = cached().await;
    pass(&test).await;
    let mut reads = test.api.reads();
    reads.sort();
    assert_eq!(reads, ["secrets/demo-auth", "secrets/demo-internal"]);
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn deleted_object_is_restored_after_its_event_or_a_watch_restart() {
    let events: [fn(Service) -> Event<Service>; 2] = [Event::Delete, |_| Event::InitDone];
    for event in events {
        let test = cached().await;
        let service = serde_json::from_value(test.api.get(SERVICE).expect("it is there"));
        test.api.remove(SERVICE);
        test.context.cache.invalidate(&Ok(event(service.expect("it is a Service"))));
        pass(&test).await;
        assert_eq!(test.api.writes(), ["PATCH services/demo"]);
    }
}

#[tokio::test]
async fn event_for_another_cluster_does_not_invalidate_the_cache() {
    let test = cached().await;
    let metadata = json!({"namespace": "flin", "labels": {"flin.io/cluster": "other"}});
    let other: Service =
        serde_json::from_value(json!({"metadata": metadata})).expect("the object is of that kind");
    test.context.cache.invalidate(&Ok(Event::Apply(other)));
    pass(&test).await;
    assert!(!test.api.reads().contains(&"services/demo".to_owned()));
}

#[tokio::test]
async fn changes_of_nodes_and_secrets_need_no_event() {
    let test = cached().await;
    test.change_report(|report| report.leaderless = 1);
    pass(&test).await;
    assert!(test.condition_summary("Available").starts_with("False"));

    let test = cached().await;
    test.api.change(SECRET, |secret| secret["data"]["client-password"] = json!("bmV3"));
    pass(&test).await;
    assert!(test.api.writes().contains(&"PUT secrets/demo-internal".to_owned()));
}

#[tokio::test]
async fn replication_factor_is_not_lowered_while_a_late_event_hides_a_missing_pod() {
    for is_pod_missing in [false, true] {
        let spec = json!({"storage": {"size": "2Gi"}, "replicationFactor": 3});
        let test = TestCluster::with_spec(spec).started().await;
        pass(&test).await;
        if is_pod_missing {
            test.api.remove(&pod_path(0));
        }
        test.change_spec(|spec| spec["replicationFactor"] = json!(1));
        for _ in 0..3 {
            pass(&test).await;
        }
        assert_eq!(test.commands().is_empty(), is_pod_missing);
    }
}

#[tokio::test]
async fn node_command_is_sent_once_and_only_after_an_uncached_read() {
    let test = cached().await;
    test.change_spec(|spec| spec["rebalance"] = json!({"maxMoves": 7}));
    pass(&test).await;
    assert_eq!(test.commands().len(), 1);
    assert!(test.api.reads().contains(&"statefulsets/demo".to_owned()));
}
