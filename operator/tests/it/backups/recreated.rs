//! Tests for FlinBackups and schedules that are recreated by Velero, GitOps or an administrator.

use flin_crds::TransferPhase::{Running, Skipped, Succeeded};

use super::schedules::{self, SCHEDULE};
use super::single::{BACKUP, create, pass};
use super::*;
use crate::test_cluster::DEMO;

const HISTORY: &str = "/api/v1/namespaces/flin/configmaps/demo-backup-history";

/// Returns a cluster in which a FlinBackup with a retention policy has succeeded and its Job is
/// gone.
async fn finished() -> TestCluster {
    let test = TestCluster::running().await;
    create(&test, store());
    pass(&test).await;
    test.finish_job(0, &result("2026-03-01T03:00:00.250Z"));
    pass(&test).await;
    test.remove_job();
    test.api.events();
    test
}

/// Returns the parts of an object that Velero saves.
fn saved(object: &Value) -> Value {
    let labels = &object["metadata"]["labels"];
    let annotations = &object["metadata"]["annotations"];
    json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": object["spec"]})
}

#[tokio::test]
async fn saved_copy_shows_the_earlier_backup_and_reports_that_no_new_one_was_made() {
    let test = finished().await;
    for _ in 0..2 {
        test.api.put(BACKUP, saved(&test.api.get(BACKUP).unwrap()));
        let status = pass(&test).await;
        assert_eq!((status.phase, status.backup.unwrap().keys), (Succeeded, 7));
        assert_eq!(status.message.matches("no new backup was made").count(), 1);
        assert_eq!(test.api.events(), ["BackupRecreated"]);
        assert!(test.api.all(JOBS).is_empty());
    }
}

#[tokio::test]
async fn edited_copy_is_a_separate_backup() {
    let test = finished().await;
    let mut copy = saved(&test.api.get(BACKUP).unwrap());
    copy["spec"]["store"]["path"] = json!("elsewhere");
    test.api.put(BACKUP, copy);
    assert_eq!(pass(&test).await.phase, Running);
}

#[tokio::test]
async fn reapplied_manifest_makes_a_backup_and_reports_that_retention_was_skipped() {
    let test = finished().await;
    create(&test, store());
    pass(&test).await;
    assert_is_exempt_from_retention(&test.only(JOBS));

    let mut made = result("2026-03-02T03:00:00Z");
    made["name"] = json!(format!("gap-{}", name(&test.only(JOBS))));
    test.finish_job(0, &made);
    assert!(pass(&test).await.message.contains("spec.retention was not applied"));
    assert_eq!(test.api.events(), ["BackupRecreated"]);
}

#[tokio::test]
async fn backup_that_an_older_operator_finished_is_remembered() {
    let test = TestCluster::running().await;
    create(&test, store());
    test.api.change(BACKUP, |backup| backup["status"] = json!({"phase": "Succeeded"}));
    pass(&test).await;
    create(&test, store());
    pass(&test).await;
    assert_is_exempt_from_retention(&test.only(JOBS));
}

#[tokio::test]
async fn backup_that_comes_back_with_an_adopting_cluster_deletes_nothing() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["adopt"] = json!(true));
    create(&test, store());
    for (path, time) in [(DEMO, "2026-03-01T12:00:00Z"), (BACKUP, "2026-03-01T12:05:00Z")] {
        test.api.change(path, |object| object["metadata"]["creationTimestamp"] = json!(time));
    }
    pass(&test).await;
    assert_is_exempt_from_retention(&test.only(JOBS));
}

#[tokio::test]
async fn history_forgets_the_oldest_name_when_it_is_full() {
    let test = finished().await;
    let full = (0..5000).map(|index| (format!("b{index}"), json!(format!("{index:04}"))));
    test.api.change(HISTORY, |history| history["data"] = full.collect());
    test.api.change(BACKUP, |backup| backup["metadata"]["annotations"] = json!({}));
    pass(&test).await;
    let names = test.field(HISTORY, "/data");
    assert_eq!(names.as_object().unwrap().len(), 5000);
    assert!(names["b0"].is_null() && names["manual"].is_string());
}

#[tokio::test]
async fn copy_of_a_scheduled_backup_does_not_run() {
    let test = schedules::scheduled().await;
    let original = test.only(BACKUPS);
    let mut without_annotations = saved(&original);
    without_annotations["metadata"]["annotations"] = json!({});
    without_annotations["metadata"]["ownerReferences"] =
        original["metadata"]["ownerReferences"].clone();

    for copy in [saved(&original), without_annotations] {
        test.api.put(BACKUP, copy);
        assert_eq!(pass(&test).await.phase, Skipped);
        assert_eq!(schedules::pass(&test, "01T13:00").await, "Settled");
    }
    assert!(test.api.all(JOBS).is_empty());

    let mut as_created = original;
    as_created["status"] = Value::Null;
    test.api.put(BACKUP, as_created);
    assert_eq!(pass(&test).await.phase, Running);
}

#[tokio::test]
async fn recreated_schedule_deletes_nothing_prematurely() {
    let test = schedules::scheduled().await;
    schedules::set(&test, "retention", json!({"count": 1}));
    test.api.put(SCHEDULE, saved(&test.api.get(SCHEDULE).unwrap()));
    assert_eq!(schedules::pass(&test, "01T15:00").await, "WaitingForBackup");
    schedules::finish(&test, json!({"phase": "Succeeded"}));
    schedules::pass(&test, "02T03:00").await;
    let counts: Vec<_> = test
        .api
        .all(BACKUPS)
        .iter()
        .map(|backup| backup["spec"]["retention"]["count"].as_i64())
        .collect();
    assert_eq!(counts, [None, None, Some(1)]);
}
