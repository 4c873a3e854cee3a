use flin_operator::backup::{Context, schedule};

use super::*;

pub(super) const SCHEDULE: &str =
    "/apis/flin.io/v1alpha1/namespaces/flin/flinbackupschedules/nightly";
pub(super) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/flin/deployments";

/// Returns a cluster with a schedule for 03:00, whose first backup succeeded at noon on March 1.
pub(super) async fn scheduled() -> TestCluster {
    schedule_in(TestCluster::running().await, json!({"store": store()})).await
}

pub(super) async fn schedule_in(test: TestCluster, mut spec: Value) -> TestCluster {
    spec["cluster"] = json!("demo");
    spec["schedule"] = json!("0 3 * * *");
    test.api.put(SCHEDULE, json!({"spec": spec}));
    assert_eq!(pass(&test, "01T12:00").await, "WaitingForBackup");
    finish(&test, json!({"phase": "Succeeded", "backup": result("2026-03-01T12:00:05Z")}));
    pass(&test, "01T12:01").await;
    test
}

/// Runs a reconcile pass at the given day and time in March, and returns the reason of the Ready
/// condition.
pub(super) async fn pass(test: &TestCluster, time: &str) -> Value {
    let now = format!("2026-03-{time}:00Z");
    let context = Context::new(&test.context);
    schedule::reconcile(test.resource(SCHEDULE), context, now.parse().expect("a time"))
        .await
        .expect("nothing fails");
    for name in backups(test) {
        test.api.change(&format!("{BACKUPS}/{name}"), |backup| {
            let metadata = backup["metadata"].as_object_mut().expect("it has metadata");
            metadata.entry("creationTimestamp").or_insert(json!(now));
        });
    }
    test.field(SCHEDULE, "/status/conditions/0/reason")
}

pub(super) fn backups(test: &TestCluster) -> Vec<String> {
    test.api.all(BACKUPS).iter().map(|backup| name(backup).to_owned()).collect()
}

pub(super) fn finish(test: &TestCluster, status: Value) {
    let newest = backups(test).pop().expect("there is a backup");
    test.api.change(&format!("{BACKUPS}/{newest}"), |backup| backup["status"] = status);
}

pub(super) fn set(test: &TestCluster, field: &str, value: Value) {
    test.api.change(SCHEDULE, |schedule| schedule["spec"][field] = value);
}

#[tokio::test]
async fn backups_never_overlap_and_missed_runs_trigger_a_single_backup() {
    let test = scheduled().await;
    test.api.writes();
    assert_eq!(pass(&test, "02T02:59").await, "Settled");
    assert_eq!(test.api.writes(), [""; 0]);
    assert_eq!(pass(&test, "02T03:00").await, "Settled");
    assert_eq!(pass(&test, "05T08:00").await, "WaitingForBackup");
    for time in ["05T09:00", "05T10:00"] {
        finish(&test, json!({"phase": "Succeeded"}));
        pass(&test, time).await;
    }
    assert_eq!(
        backups(&test),
        ["nightly-20260301-1200", "nightly-20260302-0300", "nightly-20260305-0900"]
    );
}

#[tokio::test]
async fn last_good_backup_outlives_the_history() {
    let test = scheduled().await;
    for day in 2..6 {
        pass(&test, &format!("0{day}T03:00")).await;
        finish(&test, json!({"phase": "Failed"}));
    }
    assert_eq!(pass(&test, "05T04:00").await, "BackupFailed");
    assert_eq!(backups(&test).len(), 3);
    assert_eq!(test.field(SCHEDULE, "/status/lastBackup/time"), "2026-03-01T12:00:05Z");
}

#[tokio::test]
async fn invalid_expression_and_missing_cluster_start_nothing() {
    let test = scheduled().await;
    test.api.remove(crate::test_cluster::DEMO);
    assert_eq!(pass(&test, "02T03:00").await, "ClusterNotAvailable");
    set(&test, "schedule", json!("at night"));
    assert_eq!(pass(&test, "02T03:00").await, "InvalidSpec");
    assert_eq!(backups(&test).len(), 1);
}

#[tokio::test]
async fn archive_is_watched_until_the_schedule_is_suspended() {
    let test = scheduled().await;
    set(&test, "logArchive", json!({}));
    assert_eq!(pass(&test, "01T13:00").await, "ArchiveBehind");
    test.append_pod_log(
        &test.only(DEPLOYMENTS),
        json!({"archived_until": "2026-03-01T13:00:30.5Z"}),
    );
    assert_eq!(pass(&test, "01T13:01").await, "Settled");
    test.api.writes();
    pass(&test, "01T13:02").await;
    assert_eq!(test.api.writes(), [""; 0]);
    assert_eq!(pass(&test, "01T13:10").await, "ArchiveBehind");
    set(&test, "suspend", json!(true));
    assert_eq!(pass(&test, "02T03:00").await, "Suspended");
    assert_eq!(test.field(SCHEDULE, "/status/conditions/0/status"), "True");
    assert_eq!((test.api.all(DEPLOYMENTS).len(), backups(&test).len()), (0, 1));
}

#[tokio::test]
async fn changed_store_replaces_an_unfinished_backup() {
    let test = scheduled().await;
    pass(&test, "02T03:00").await;
    set(&test, "store", json!({"volume": {"claimName": "corrected"}}));
    for time in ["02T03:00", "02T03:01", "02T03:02"] {
        pass(&test, time).await;
    }
    assert_eq!(backups(&test), ["nightly-20260301-1200", "nightly-260302-030000"]);
}

#[tokio::test]
async fn backup_that_vanishes_from_the_store_is_made_again() {
    let test = scheduled().await;
    pass(&test, "01T12:02").await;
    let watcher = test.only(DEPLOYMENTS);
    assert_eq!(container(&watcher)["args"], json!(["watch", "b"]));

    for (watched, exists, reason) in
        [("b", true, "Settled"), ("a", false, "Settled"), ("b", false, "BackupFailed")]
    {
        test.append_pod_log(&watcher, json!({"watched": watched, "exists": exists}));
        assert_eq!(pass(&test, "01T12:03").await, reason);
    }
    assert_eq!(pass(&test, "01T12:04").await, "WaitingForBackup");
    assert_eq!((backups(&test).len(), test.api.all(DEPLOYMENTS).len()), (2, 0));

    let mut second = result("2026-03-01T12:04:05Z");
    second["name"] = json!("c");
    finish(&test, json!({"phase": "Succeeded", "backup": second}));
    assert_eq!(pass(&test, "01T12:05").await, "Settled");
    assert_eq!(container(&test.only(DEPLOYMENTS))["args"], json!(["watch", "c"]));
}

#[tokio::test]
async fn pass_does_not_readopt_the_archive_of_a_concurrently_deleted_schedule() {
    let test = scheduled().await;
    set(&test, "logArchive", json!({}));
    pass(&test, "01T13:00").await;
    let archive = format!("{DEPLOYMENTS}/{}", name(&test.only(DEPLOYMENTS)));
    let at_start_of_pass = test.resource(SCHEDULE);

    test.api.remove(SCHEDULE);
    test.api.change(&archive, |archive| archive["metadata"]["ownerReferences"] = Value::Null);
    let now = "2026-03-01T13:01:00Z".parse().expect("a time");
    let result = schedule::reconcile(at_start_of_pass, Context::new(&test.context), now).await;

    assert!(result.is_err());
    assert_eq!(test.field(&archive, "/metadata/ownerReferences"), Value::Null);
}
