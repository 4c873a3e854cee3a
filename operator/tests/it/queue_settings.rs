//! Tests the limits and the schedule of a FlinQueue, and pauses that are made by hand.

use flin_crds::FlinQueue;
use flin_proto::keys::QueueSettings;
use serde_json::{Value, json};
use tonic::Status;

use crate::collections::queues;
use crate::fake_collections::CollectionTest;

type Test = CollectionTest<FlinQueue>;

/// Returns a FlinQueue named `mails` after its first pass.
async fn mails(fields: Value) -> Test {
    let test = queues().await;
    test.apply("mails", json!({}));
    set_spec(&test, fields);
    test.pass("mails").await;
    test
}

/// Replaces the spec, but keeps the status.
fn set_spec(test: &Test, mut fields: Value) {
    fields["cluster"] = json!("demo");
    test.api().change(&Test::path("mails"), |mails| mails["spec"] = fields.clone());
}

fn settings(test: &Test) -> QueueSettings {
    test.collections.found.lock().expect("not poisoned").clone().expect("it exists").settings
}

fn pause_by_hand(test: &Test, paused: bool) {
    let mut queue = test.collections.found.lock().expect("not poisoned");
    queue.as_mut().expect("it exists").settings.paused = Some(paused);
}

fn is_paused(test: &Test) -> bool {
    settings(test).paused == Some(true)
}

fn message(test: &Test) -> String {
    let mails = test.resource("mails").expect("it exists");
    mails["status"]["conditions"][0]["message"].as_str().expect("it has a message").to_owned()
}

async fn assert_no_more_writes(test: &Test) {
    test.api().writes();
    test.done();
    test.pass("mails").await;
    assert_eq!((test.api().writes(), test.done()), (vec![], vec![]));
}

#[tokio::test]
async fn limits_and_schedule_are_applied_once_and_removed_with_their_fields() {
    let fields = json!({
        "maxLeased": 8, "deadLetterRetentionSeconds": 60, "timeoutSeconds": 5,
        "schedule": {"cron": "@daily\n", "payload": "report"},
    });
    let test = mails(fields).await;
    let limits = |all: QueueSettings| [all.max_leased, all.dead_retention_ms, all.timeout_ms];
    assert_eq!(limits(settings(&test)), [8, 60_000, 5_000].map(Some));
    assert_eq!(settings(&test).schedule.as_deref(), Some("@daily"));
    assert_eq!(settings(&test).schedule_payload, Some("report".into()));
    assert_no_more_writes(&test).await;

    set_spec(&test, json!({}));
    test.pass("mails").await;
    assert_eq!(limits(settings(&test)), [Some(0); 3]);
    assert_eq!(settings(&test).schedule.as_deref(), Some(""));
    assert_no_more_writes(&test).await;
}

#[tokio::test]
async fn manual_pause_outlasts_passes_and_changes_to_other_fields() {
    let test = mails(json!({})).await;
    pause_by_hand(&test, true);
    assert_no_more_writes(&test).await;

    set_spec(&test, json!({"maxLeased": 2}));
    test.pass("mails").await;
    assert_eq!(settings(&test).max_leased, Some(2));
    assert!(is_paused(&test));
}

#[tokio::test]
async fn explicit_paused_field_reverts_manual_changes() {
    for paused in [true, false] {
        let test = mails(json!({"paused": paused})).await;
        assert_no_more_writes(&test).await;

        pause_by_hand(&test, !paused);
        test.pass("mails").await;
        assert_eq!(is_paused(&test), paused);
    }
}

#[tokio::test]
async fn removing_the_paused_field_resumes_the_queue_only_once() {
    let test = mails(json!({"paused": true})).await;
    assert!(is_paused(&test));

    set_spec(&test, json!({}));
    test.refuse(Some(Status::unavailable("no leader")));
    test.pass("mails").await;
    test.refuse(None);
    test.pass("mails").await;
    assert!(!is_paused(&test));

    pause_by_hand(&test, true);
    assert_no_more_writes(&test).await;
}

#[tokio::test]
async fn pause_whose_response_was_lost_is_lifted_with_its_field() {
    let test = mails(json!({})).await;
    set_spec(&test, json!({"paused": true}));
    test.refuse(Some(Status::unknown("the connection broke")));
    test.pass("mails").await;
    pause_by_hand(&test, true);

    test.refuse(None);
    set_spec(&test, json!({}));
    test.pass("mails").await;
    assert!(!is_paused(&test));
}

#[tokio::test]
async fn rejected_change_shows_the_reason_of_the_nodes() {
    for refusal in [
        Status::invalid_argument("the minute must be between 0 and 59"),
        Status::failed_precondition("shards cannot be added"),
    ] {
        let test = mails(json!({})).await;
        *test.collections.change_refusal.lock().expect("not poisoned") = Some(refusal.clone());
        set_spec(&test, json!({"shards": 2, "schedule": {"cron": "61 * * * *"}}));
        test.pass("mails").await;

        assert_eq!(test.condition_summary("mails"), "False RefusedByNodes");
        assert!(message(&test).ends_with(refusal.message()), "{}", message(&test));
        assert_no_more_writes(&test).await;
    }
}
