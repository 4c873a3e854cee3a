use std::fmt::Display;

use flin_crds::{FlinQueue, FlinTopic, RetainPolicy};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Builds an object from a user-written spec, in the form in which the API server would store it.
fn object<K: DeserializeOwned>(kind: &str, spec: Value) -> K {
    let json = json!({
        "apiVersion": "flin.io/v1alpha1", "kind": kind,
        "metadata": {"name": "mails", "namespace": "flin"}, "spec": spec,
    });
    serde_json::from_value(json).expect("the spec fits the types")
}

fn queue(spec: Value) -> FlinQueue {
    object("FlinQueue", spec)
}

fn topic(spec: Value) -> FlinTopic {
    object("FlinTopic", spec)
}

fn message(refusal: Result<(), impl Display>) -> String {
    refusal.err().map(|errors| errors.to_string()).unwrap_or_default()
}

#[test]
fn minimal_queue_has_the_standard_defaults() {
    let queue = queue(json!({"cluster": "demo"}));
    assert_eq!(message(queue.validate_cel()), "");
    let spec = &queue.spec;
    assert_eq!((spec.max_deliveries, spec.visibility_seconds), (16, 30));
    assert_eq!((spec.retention_seconds, spec.deduplication_seconds), (0, 300));
    assert_eq!((spec.max_length, spec.drop_oldest), (0, false));
    assert_eq!((spec.retry_delay_seconds, spec.retry_delay_max_seconds), (1, 900));
    assert_eq!((spec.paused, &spec.schedule), (None, &None));
}

#[test]
fn data_is_retained_by_default() {
    assert_eq!(queue(json!({"cluster": "demo"})).spec.deletion_policy, RetainPolicy::Retain);
    let topic = topic(json!({"cluster": "demo", "shards": 8}));
    assert_eq!(topic.spec.deletion_policy, RetainPolicy::Retain);
}

#[test]
fn drop_oldest_needs_a_max_length() {
    let refused = queue(json!({"cluster": "demo", "dropOldest": true})).validate_cel();
    assert!(message(refused).contains("dropOldest needs a maxLength"));
    let spec = json!({"cluster": "demo", "dropOldest": true, "maxLength": 10});
    assert_eq!(message(queue(spec).validate_cel()), "");
}

#[test]
fn max_leased_gives_every_shard_at_least_one_lease() {
    let validate = |max_leased: i32| {
        let spec = json!({"cluster": "demo", "shards": 4, "maxLeased": max_leased});
        message(queue(spec).validate_cel())
    };
    assert!(validate(3).contains("maxLeased must be 0 or at least shards"));
    assert_eq!([validate(0), validate(4)], ["", ""]);
}

#[test]
fn queue_key_is_immutable_but_its_settings_are_not() {
    let old = queue(json!({"cluster": "demo", "queue": "mails:eu"}));
    for (spec, refusal) in [
        (json!({"cluster": "other", "queue": "mails:eu"}), "cluster is fixed"),
        (json!({"cluster": "demo", "queue": "mails:us"}), "queue is fixed"),
        (json!({"cluster": "demo"}), "queue is fixed"),
    ] {
        let message = message(queue(spec).validate_cel_update(&old));
        assert!(message.contains(refusal), "{message}");
    }
    let spec = json!({"cluster": "demo", "queue": "mails:eu", "maxDeliveries": 3});
    assert_eq!(message(queue(spec).validate_cel_update(&old)), "");
}

#[test]
fn topic_shards_are_immutable_but_its_retention_is_not() {
    let old = topic(json!({"cluster": "demo", "shards": 8}));
    let more = topic(json!({"cluster": "demo", "shards": 9}));
    assert!(message(more.validate_cel_update(&old)).contains("shards is fixed"));
    let moved = topic(json!({"cluster": "demo", "shards": 8, "topic": "orders"}));
    assert!(message(moved.validate_cel_update(&old)).contains("topic is fixed"));
    let shorter = topic(json!({"cluster": "demo", "shards": 8, "maxLength": 100}));
    assert_eq!(message(shorter.validate_cel_update(&old)), "");
}
