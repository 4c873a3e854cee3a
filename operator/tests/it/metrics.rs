//! Tests the operator's metrics, and that the metrics reference page matches them.

use std::collections::BTreeSet;
use std::time::Duration;

use flin_crds::FlinQueue;
use flin_operator::metrics::Metrics;
use kube::runtime::reflector;
use kube::runtime::watcher::Event;
use serde_json::json;

#[test]
fn page_lists_exactly_the_metrics_of_the_operator() {
    let page = include_str!("../../../docs/reference/metrics.md");
    let metrics = Metrics::default();
    // Labelled metrics only appear once they have a value.
    metrics.observe_reconcile(true, Duration::ZERO);
    metrics.count_write("Pod");

    let text = metrics.text();
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let shown: BTreeSet<String> = types
        .map(|line| match line.split_once(' ').unwrap() {
            (name, "counter") => format!("{name}_total counter"),
            (name, kind) => format!("{name} {kind}"),
        })
        .collect();

    let rows = page.lines().filter_map(|line| line.strip_prefix("| `flin_operator_"));
    let listed: BTreeSet<String> = rows
        .map(|row| {
            let mut cells = row.split(" | ");
            let name = cells.next().unwrap().trim_end_matches('`');
            format!("flin_operator_{name} {}", cells.next().unwrap())
        })
        .collect();

    assert_eq!(listed, shown, "docs/reference/metrics.md (left) against the code (right)");
}

fn queue(ready: &str) -> FlinQueue {
    let spec = serde_json::from_value(json!({"cluster": "demo"})).expect("it is a spec");
    let status = json!({
        "messages": {"ready": 7, "leased": 0, "delayed": 0, "dead": 2},
        "conditions": [{
            "type": "Ready", "status": ready, "reason": "Settled", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        }],
    });
    let mut queue = FlinQueue::new("mails", spec);
    queue.metadata.namespace = Some("shop".into());
    queue.status = Some(serde_json::from_value(status).expect("it is a status"));
    queue
}

#[test]
fn messages_of_a_queue_are_reported_while_the_counts_are_current() {
    let dead = r#"flin_operator_queue_messages{namespace="shop",name="mails",state="dead"} 2"#;
    let metrics = Metrics::default();
    let (queues, mut writer) = reflector::store::<FlinQueue>();
    metrics.report_queues(None, queues);

    for (event, is_reported) in [
        (Event::Apply(queue("False")), false),
        (Event::Apply(queue("True")), true),
        (Event::Delete(queue("True")), false),
        (Event::Apply(queue("True")), true),
    ] {
        writer.apply_watcher_event(&event);
        assert_eq!(metrics.text().contains(dead), is_reported, "{event:?}");
    }

    metrics.set_leading(false);
    assert!(!metrics.text().contains(dead));
}

#[test]
fn conditions_of_clusters_in_every_watched_namespace_are_reported() {
    let metrics = Metrics::default();
    for (namespace, status) in [("shop", "True"), ("blog", "False")] {
        let cluster = json!({
            "metadata": {"name": "demo", "namespace": namespace},
            "spec": {"storage": {"size": "2Gi"}},
            "status": {"conditions": [{
                "type": "Available", "status": status, "reason": "Why", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }]},
        });
        let (clusters, mut writer) = reflector::store();
        writer.apply_watcher_event(&Event::Apply(serde_json::from_value(cluster).unwrap()));
        metrics.report_clusters(Some(namespace.to_owned()), clusters);
    }

    for series in [
        r#"{namespace="shop",flin_cluster="demo",condition="Available",reason="Why"} 1"#,
        r#"{namespace="blog",flin_cluster="demo",condition="Available",reason="Why"} 0"#,
    ] {
        assert!(metrics.text().contains(series), "{}", metrics.text());
    }
}
