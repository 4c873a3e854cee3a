use flin_crds::TransferPhase::{Failed, Pending, Running, Succeeded};
use flin_crds::{FlinBackup, TransferStatus};
use flin_operator::backup::{Context, single};
use jiff::Timestamp;

use super::*;

pub(super) const BACKUP: &str = "/apis/flin.io/v1alpha1/namespaces/flin/flinbackups/manual";

pub(super) fn create(test: &TestCluster, store: Value) {
    let spec = json!({"cluster": "demo", "store": store, "retention": {"count": 2, "days": 7}});
    test.api.put(BACKUP, json!({"spec": spec}));
}

pub(super) async fn pass(test: &TestCluster) -> TransferStatus {
    let context = Context::new(&test.context);
    single::reconcile(test.resource(BACKUP), context, Timestamp::now())
        .await
        .expect("nothing fails");
    test.resource::<FlinBackup>(BACKUP).status.clone().expect("it is written").transfer
}

#[tokio::test]
async fn backup_waits_for_its_cluster_shows_progress_and_runs_once() {
    let test = TestCluster::new();
    create(&test, store());
    assert_eq!(pass(&test).await.phase, Pending);
    let test = test.started().await;
    assert_eq!(pass(&test).await.phase, Running);

    test.append_pod_log(
        &test.only(JOBS),
        json!({"partitions_done": 3, "partitions": 64, "bytes": 5}),
    );
    assert_eq!(pass(&test).await.message, "3 of 64 partitions");
    test.assert_idle().await;

    test.finish_job(0, &result("2026-03-01T03:00:00.250Z"));
    assert_eq!(pass(&test).await.backup.unwrap().stored_bytes, Some(99));

    test.remove_job();
    test.api.writes();
    assert_eq!(pass(&test).await.phase, Succeeded);
    assert_eq!(test.api.writes(), [""; 0]);
}

#[tokio::test]
async fn status_says_why_old_backups_were_not_deleted() {
    let test = TestCluster::running().await;
    create(&test, store());
    pass(&test).await;
    let mut result = result("2026-03-01T03:00:00.250Z");
    result["prune_error"] = json!("AccessDenied");
    test.finish_job(0, &result);
    let status = pass(&test).await;
    assert_eq!(status.phase, Succeeded);
    assert!(status.message.ends_with("old backups were not deleted: AccessDenied"), "{status:?}");
}

#[tokio::test]
async fn status_says_why_a_backup_does_not_start_or_has_failed() {
    let test = TestCluster::running().await;
    create(&test, store());
    pass(&test).await;
    test.put_task_pod(&test.only(JOBS), json!({"waiting": {"message": "secret not found"}}));
    assert!(pass(&test).await.message.ends_with("keeps retrying: secret not found"));
    test.finish_job(1, &json!({"error": "the store is full"}));
    let status = pass(&test).await;
    assert!(status.phase == Failed && status.message.ends_with("failed: the store is full"));
}

#[tokio::test]
async fn backup_with_a_reused_name_is_a_new_one_in_the_store() {
    let test = TestCluster::running().await;
    for _ in 0..2 {
        create(&test, store());
        pass(&test).await;
    }
    let jobs = test.api.all(JOBS);
    assert_ne!(container(&jobs[0])["args"], container(&jobs[1])["args"]);
}

#[tokio::test]
async fn job_gets_retention_bucket_and_only_the_named_credentials() {
    let test = TestCluster::running().await;
    let s3 =
        json!({"bucket": "b", "endpoint": "http://s3.invalid", "credentialsSecretName": "keys"});
    create(&test, json!({"s3": s3, "path": "daily/", "encryptionSecretName": "phrase"}));
    pass(&test).await;

    let job = test.only(JOBS);
    let arguments =
        json!(["create", format!("--name={}", name(&job)), "--keep=2", "--keep-for=7d"]);
    assert_eq!(container(&job)["args"], arguments);
    let variable = |name: &str| variable(&job, name);
    assert_eq!(variable("FLIN_BACKUP_STORE").unwrap()["value"], "s3://b/daily");
    assert_eq!(variable("FLIN_BACKUP_IF_NOT_EXISTS").unwrap()["value"], "true");
    assert_eq!(variable("AWS_ENDPOINT_URL").unwrap()["value"], "http://s3.invalid");
    assert_eq!(variable("AWS_ACCESS_KEY_ID").unwrap()["valueFrom"]["secretKeyRef"]["name"], "keys");
    assert_eq!(
        variable("FLIN_BACKUP_KEY").unwrap()["valueFrom"]["secretKeyRef"]["optional"],
        false
    );
    assert_eq!(variable("FLIN_BACKUP_AMBIENT_CREDENTIALS"), None);
    assert_eq!(variable("FLIN_BACKUP_SERIES"), None);
}
