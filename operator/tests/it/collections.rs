use flin_crds::{FlinQueue, FlinTopic};
use flin_operator::collection::{Queue, Topic, TopicChange};
use flin_proto::keys::topic::Shard;
use flin_proto::keys::{self, Lengths, StreamSettings, TopicGroup, topic_group};
use kube::runtime::controller::Action;
use prost::Message;
use serde_json::{Value, json};
use tonic::Status;

use crate::fake_collections::CollectionTest;
use crate::test_cluster::{DEMO, requeued};

/// Returns a cluster whose queue has no settings yet.
pub async fn queues() -> CollectionTest<FlinQueue> {
    CollectionTest::new(Some(Queue::default()), configure).await
}

/// Applies the settings that are present in `change`.
fn configure(found: Option<Queue>, change: &keys::QueueSettings) -> Queue {
    let mut queue = found.unwrap_or_default();
    queue.settings.merge(&*change.encode_to_vec()).expect("the change was just encoded");
    queue
}

/// Returns a settled FlinQueue named `mails`, with the fields of `more` added to its spec.
async fn mails(more: Value) -> CollectionTest<FlinQueue> {
    let test = queues().await;
    let mut spec = json!({"cluster": "demo"});
    for (field, value) in more.as_object().expect("fields") {
        spec[field] = value.clone();
    }
    test.apply("mails", spec);
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "True Settled");
    test.api().writes();
    test.done();
    test
}

async fn mails_to_delete() -> CollectionTest<FlinQueue> {
    mails(json!({"deletionPolicy": "Delete"})).await
}

#[tokio::test]
async fn queue_gets_the_settings_of_its_spec() {
    let test = queues().await;
    test.apply("mails", json!({"cluster": "demo", "queue": "mails:eu", "visibilitySeconds": 5}));
    assert_eq!(test.pass("mails").await, requeued(30));
    assert_eq!(test.done(), ["change mails:eu"]);
    let queue = test.collections.found.lock().expect("not poisoned").clone().expect("it is there");
    assert_eq!(queue.settings.visibility_ms, Some(5_000));
    assert_eq!(queue.settings.max_deliveries, Some(16));
    assert_eq!(test.condition_summary("mails"), "True Settled");
    assert_eq!(test.api().writes(), ["PUT flinqueues/mails/status"]);
}

#[tokio::test]
async fn unchanged_queue_causes_no_writes() {
    let test = mails_to_delete().await;
    for _ in 0..5 {
        assert_eq!(test.pass("mails").await, requeued(30));
    }
    assert_eq!((test.api().writes(), test.done()), (vec![], vec![]));
}

#[tokio::test]
async fn messages_are_counted_in_the_status() {
    let test = mails(json!({})).await;
    test.collections.found.lock().expect("not poisoned").as_mut().expect("it is there").lengths =
        Lengths { ready: 7, leased: 2, delayed: 1, dead: 3 };
    test.pass("mails").await;
    test.pass("mails").await;
    assert_eq!(test.api().writes(), ["PUT flinqueues/mails/status"]);
    let messages = test.resource("mails").expect("it is there")["status"]["messages"].clone();
    assert_eq!(messages, json!({"ready": 7, "leased": 2, "delayed": 1, "dead": 3}));
}

#[tokio::test]
async fn setting_changed_by_hand_is_reverted() {
    let test = mails(json!({"maxDeliveries": 3})).await;
    test.collections.found.lock().expect("not poisoned").as_mut().expect("it is there").settings =
        keys::QueueSettings::default();
    test.pass("mails").await;
    assert_eq!(test.done(), ["change mails"]);
    let queue = test.collections.found.lock().expect("not poisoned").clone().expect("it is there");
    assert_eq!(queue.settings.max_deliveries, Some(3));
}

#[tokio::test]
async fn shards_added_by_hand_stay() {
    let test = mails(json!({})).await;
    test.collections
        .found
        .lock()
        .expect("not poisoned")
        .as_mut()
        .expect("it is there")
        .settings
        .shards = Some(4);
    test.pass("mails").await;
    assert_eq!((test.condition_summary("mails"), test.done()), ("True Settled".into(), vec![]));
}

#[tokio::test]
async fn resource_waits_for_a_missing_cluster() {
    let test = queues().await;
    test.apply("mails", json!({"cluster": "dmeo"}));
    assert_eq!(test.pass("mails").await, requeued(5));
    assert_eq!(test.condition_summary("mails"), "False ClusterNotFound");
    assert_eq!(test.done(), Vec::<String>::new());
}

#[tokio::test]
async fn unavailable_cluster_is_reported_once_and_counts_stay() {
    let test = mails(json!({})).await;
    test.refuse(Some(Status::unavailable("partition 3 has no leader")));
    test.pass("mails").await;
    test.refuse(Some(Status::deadline_exceeded("2 s")));
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "False ClusterNotAvailable");
    assert_eq!(test.api().writes(), ["PUT flinqueues/mails/status"]);
    assert!(!test.resource("mails").expect("it is there")["status"]["messages"].is_null());
}

/// Makes `demo` a standby whose nodes reject every request.
fn make_standby(test: &CollectionTest<FlinQueue>) {
    test.refuse(Some(Status::unavailable("the cluster is a standby")));
    test.api().change(DEMO, |demo| {
        demo["spec"]["standby"] = json!({"store": {"volume": {"claimName": "backups"}}});
        demo["status"]["standby"] = json!({"phase": "Following"});
    });
}

#[tokio::test]
async fn resource_is_ready_while_its_cluster_rejects_clients_as_its_spec_asks() {
    let test = mails(json!({})).await;
    test.api().change(DEMO, |demo| {
        demo["spec"]["demoted"] = json!(true);
        demo["status"]["demotion"] = json!("Complete");
    });
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "True Demoted");

    test.api().change(DEMO, |demo| demo["spec"]["demoted"] = json!(false));
    make_standby(&test);
    assert_eq!(test.pass("mails").await, requeued(5));
    assert_eq!(test.condition_summary("mails"), "True Standby");

    test.api().change(DEMO, |demo| demo["spec"]["standby"] = Value::Null);
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "False ClusterNotAvailable");
}

#[tokio::test]
async fn resource_of_a_standby_is_deleted_without_the_data() {
    let test = mails_to_delete().await;
    make_standby(&test);
    test.delete("mails");
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn password_that_the_nodes_do_not_accept_yet_is_not_a_rejected_spec() {
    let test = mails(json!({})).await;
    test.refuse(Some(Status::unauthenticated("wrong password")));
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "False ClusterNotAvailable");
}

#[tokio::test]
async fn key_with_another_type_is_never_changed_or_deleted() {
    let test = queues().await;
    test.refuse(Some(Status::failed_precondition("WRONGTYPE")));
    test.apply("mails", json!({"cluster": "demo", "deletionPolicy": "Delete"}));
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "False KeyInUse");
    test.refuse(None);
    test.delete("mails");
    assert_eq!(test.pass("mails").await, Action::await_change());
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn retained_queue_has_no_finalizer() {
    let test = mails(json!({})).await;
    test.delete("mails");
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn queue_is_deleted_with_its_resource_if_the_policy_is_delete() {
    let test = mails_to_delete().await;
    test.delete("mails");
    assert_eq!(test.pass("mails").await, Action::await_change());
    assert_eq!(test.done(), ["delete mails"]);
    assert_eq!(test.resource("mails"), None);
}

#[tokio::test]
async fn queue_stays_after_its_policy_changed_to_retain() {
    let test = mails_to_delete().await;
    test.api().change(&CollectionTest::<FlinQueue>::path("mails"), |mails| {
        mails["spec"]["deletionPolicy"] = json!("Retain");
    });
    test.delete("mails");
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn resource_of_a_deleted_cluster_can_be_deleted() {
    let test = mails_to_delete().await;
    test.api().remove(DEMO);
    test.delete("mails");
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn nothing_is_deleted_in_another_cluster_of_the_same_name() {
    let test = mails_to_delete().await;
    test.api().change(DEMO, |demo| demo["status"]["bootstrap"]["clusterId"] = json!("another"));
    test.delete("mails");
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
}

#[tokio::test]
async fn deletion_waits_for_an_unavailable_cluster_and_explains_how_to_stop_waiting() {
    let test = mails_to_delete().await;
    test.refuse(Some(Status::unavailable("no leader")));
    test.delete("mails");
    for _ in 0..3 {
        assert_eq!(test.pass("mails").await, requeued(5));
    }
    assert_eq!(test.api().writes(), ["PUT flinqueues/mails/status"]);
    let mails = test.resource("mails").expect("it waits");
    let message =
        mails["status"]["conditions"][0]["message"].as_str().expect("the condition has a message");
    assert!(message.contains("set spec.deletionPolicy to Retain"), "{message}");

    test.refuse(None);
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec!["delete mails".to_owned()]));
}

#[tokio::test]
async fn queue_shared_by_two_resources_belongs_to_the_older_until_both_are_deleted() {
    let test = mails_to_delete().await;
    let spec = json!({"cluster": "demo", "queue": "mails", "maxDeliveries": 2});
    test.apply("post", spec);
    test.api().change(&CollectionTest::<FlinQueue>::path("post"), |post| {
        post["metadata"]["creationTimestamp"] = json!("2026-01-01T00:00:01Z");
    });

    test.pass("post").await;
    assert_eq!(test.condition_summary("post"), "False ClaimedTwice");
    test.pass("mails").await;
    assert_eq!(test.condition_summary("mails"), "True Settled");

    test.delete("mails");
    test.pass("mails").await;
    assert_eq!((test.resource("mails"), test.done()), (None, vec![]));
    test.pass("post").await;
    assert_eq!(test.condition_summary("post"), "True Settled");
}

fn topic(shards: usize, settings: StreamSettings) -> Topic {
    let shard = Shard { length: 10, bytes: 1_000, ..Shard::default() };
    let shards = vec![shard; shards];
    let settings = Some(settings);
    let topic = keys::Topic { settings, shards, has_groups: true, ..keys::Topic::default() };
    Topic { topic, groups: Vec::new() }
}

async fn topics(found: Option<Topic>) -> CollectionTest<FlinTopic> {
    let take_effect = |found: Option<Topic>, change: &TopicChange| match (found, change) {
        (None, TopicChange::Create { shards, settings }) => topic(*shards as usize, *settings),
        (Some(found), TopicChange::Configure(settings)) => {
            topic(found.topic.shards.len(), *settings)
        }
        (found, change) => panic!("{change:?} of {found:?}"),
    };
    let test = CollectionTest::new(found, take_effect).await;
    test.apply("orders", json!({"cluster": "demo", "shards": 4, "retentionSeconds": 60}));
    test.pass("orders").await;
    test
}

#[tokio::test]
async fn topic_is_created_once_and_then_only_configured() {
    let test = topics(None).await;
    assert_eq!(test.condition_summary("orders"), "True Settled");
    test.api().change(&CollectionTest::<FlinTopic>::path("orders"), |orders| {
        orders["spec"]["maxLength"] = json!(1_000);
    });
    test.pass("orders").await;
    test.pass("orders").await;
    assert_eq!(test.done(), ["change orders", "change orders"]);
    let orders = test.resource("orders").expect("it is there");
    assert_eq!(
        (&orders["status"]["entries"], &orders["status"]["bytes"]),
        (&json!(40), &json!(4_000))
    );
}

#[tokio::test]
async fn topic_with_another_number_of_shards_is_not_changed() {
    let test = topics(Some(topic(8, StreamSettings::default()))).await;
    assert_eq!(test.condition_summary("orders"), "False ShardsFixed");
    assert_eq!(test.done(), Vec::<String>::new());
}

#[tokio::test]
async fn stream_that_is_not_a_topic_is_not_changed() {
    let mut stream = topic(1, StreamSettings::default());
    stream.topic.has_groups = false;
    let test = topics(Some(stream)).await;
    assert_eq!(test.condition_summary("orders"), "False KeyInUse");
    assert_eq!(test.done(), Vec::<String>::new());
}

#[tokio::test]
async fn groups_are_listed_with_their_lag() {
    let kept = StreamSettings { retention_ms: Some(60_000), ..StreamSettings::default() };
    let mut orders = topic(4, kept);
    let shard = |lag| topic_group::Shard { lag, ..topic_group::Shard::default() };
    let group = |name: &str, members, lags: [u64; 2]| TopicGroup {
        name: name.to_owned(),
        members: vec![topic_group::Member::default(); members],
        shards: lags.map(shard).into(),
    };
    orders.groups = vec![group("billing", 2, [3, 4]), group("mail", 0, [1, 1])];

    let test = topics(Some(orders)).await;
    assert_eq!(test.done(), Vec::<String>::new());
    let status = test.resource("orders").expect("it is there")["status"].clone();
    assert_eq!(status["lag"], 7);
    assert_eq!(status["groups"][0], json!({"name": "billing", "members": 2, "lag": 7}));
}
