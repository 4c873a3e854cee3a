//! Tests for changes to a schedule's cluster, store or Secrets.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::schedules::{DEPLOYMENTS, SCHEDULE, backups, finish, pass, schedule_in, set};
use super::*;
use crate::test_cluster::DEMO;

const CLAIM: &str = "/api/v1/namespaces/flin/persistentvolumeclaims/backups";
const SECRETS: &str = "/api/v1/namespaces/flin/secrets";

type Change = fn(&TestCluster);

fn bucket() -> Value {
    json!({
        "s3": {"bucket": "b", "credentialsSecretName": "keys"},
        "encryptionSecretName": "phrase",
    })
}

fn gcs_bucket() -> Value {
    json!({"gcs": {"bucket": "b", "credentialsSecretName": "keys"}})
}

fn azure_container() -> Value {
    json!({"azure": {"account": "a", "container": "c", "sasSecretName": "keys"}})
}

fn put_secret(test: &TestCluster, name: &str, key: &str, value: &str) {
    let secret = json!({"data": {key: BASE64_STANDARD.encode(value)}});
    test.api.put(&format!("{SECRETS}/{name}"), secret);
}

fn set_passphrase(test: &TestCluster, passphrase: &str) {
    put_secret(test, "phrase", "passphrase", passphrase);
}

fn set_store(test: &TestCluster, field: &str, value: Value) {
    test.api.change(SCHEDULE, |schedule| schedule["spec"]["store"][field] = value);
}

fn succeed(test: &TestCluster) {
    finish(test, json!({"phase": "Succeeded"}));
}

fn report_archived(test: &TestCluster, time: &str) {
    test.append_pod_log(
        &test.only(DEPLOYMENTS),
        json!({"archived_until": format!("2026-03-{time}:00Z")}),
    );
}

/// Returns a cluster whose schedule has a log archive and is ready at 12:02.
async fn ready(store: Value) -> TestCluster {
    let spec = json!({"storage": {"size": "2Gi"}, "image": "flin-node:0.5.0"});
    let test = TestCluster::with_spec(spec).started().await;
    test.api.put(CLAIM, json!({}));
    set_passphrase(&test, "first");
    put_secret(&test, "keys", "AWS_SECRET_ACCESS_KEY", "first");
    let test = schedule_in(test, json!({"store": store, "logArchive": {}})).await;
    report_archived(&test, "01T12:02");
    assert_eq!(pass(&test, "01T12:02").await, "Settled");
    test.api.event_lines();
    test
}

#[tokio::test]
async fn change_needs_a_new_backup_and_then_a_new_archive() {
    let changes: [(&str, Value, Change); 12] = [
        ("passphrase", bucket(), |test| set_passphrase(test, "second")),
        ("keys", bucket(), |test| put_secret(test, "keys", "AWS_SECRET_ACCESS_KEY", "second")),
        ("gcs key", gcs_bucket(), |test| {
            put_secret(test, "keys", "GOOGLE_SERVICE_ACCOUNT_KEY", "2")
        }),
        ("signature", azure_container(), |test| {
            put_secret(test, "keys", "AZURE_STORAGE_SAS_TOKEN", "2")
        }),
        ("gcs bucket", gcs_bucket(), |test| {
            test.api.change(SCHEDULE, |own| own["spec"]["store"]["gcs"]["bucket"] = json!("x"));
        }),
        ("account", azure_container(), |test| {
            test.api.change(SCHEDULE, |own| own["spec"]["store"]["azure"]["account"] = json!("x"));
        }),
        ("lost Secret", bucket(), |test| test.api.remove(&format!("{SECRETS}/phrase"))),
        ("path", bucket(), |test| set_store(test, "path", json!("other"))),
        ("encryption", store(), |test| set_store(test, "encryptionSecretName", json!("phrase"))),
        ("claim", store(), |test| test.api.put(CLAIM, json!({}))),
        ("login", store(), |test| put_secret(test, "demo-internal", "operator-password", "new")),
        ("cluster", store(), |test| {
            test.api.change(DEMO, |demo| demo["status"]["bootstrap"]["clusterId"] = json!("new"));
        }),
    ];

    for (what, store, change) in changes {
        let test = ready(store).await;
        let old_archive = test.only(DEPLOYMENTS);
        change(&test);
        for time in ["01T12:03", "01T12:04"] {
            assert_eq!(pass(&test, time).await, "WaitingForBackup", "{what}");
        }
        assert_eq!(backups(&test).len(), 2, "{what}");
        assert_eq!(test.only(DEPLOYMENTS), old_archive, "{what}");

        succeed(&test);
        test.append_pod_log(&old_archive, json!({"archived_until": "2026-03-01T12:05:00Z"}));
        assert_eq!(pass(&test, "01T12:05").await, "ArchiveBehind", "{what}");
        assert_eq!(test.field(SCHEDULE, "/status/archivedUntil"), Value::Null, "{what}");
        report_archived(&test, "01T12:05");
        assert_eq!(pass(&test, "01T12:05").await, "Settled", "{what}");
        assert_eq!(test.api.event_lines(), [""; 0], "{what}");
    }
}

#[tokio::test]
async fn fingerprints_of_s3_and_volume_stores_are_those_of_earlier_operators() {
    for (store, expected) in [
        (bucket(), "8121ee7a1265f389edaf0bf0a7fd7aff"),
        (store(), "886bb4441a8e184666fc9453063fb634"),
    ] {
        let test = ready(store).await;
        test.api.remove(CLAIM);
        put_secret(&test, "demo-internal", "operator-password", "password");
        test.api.change(DEMO, |demo| demo["status"]["bootstrap"]["clusterId"] = json!("id"));
        pass(&test, "01T12:03").await;

        let backup = test.api.all(BACKUPS).pop().unwrap();
        assert_eq!(backup["metadata"]["annotations"]["flin.io/backup-fingerprint"], expected);
    }
}

#[tokio::test]
async fn change_that_does_not_affect_restores_starts_nothing() {
    let test = ready(bucket()).await;
    set_passphrase(&test, "first\n");
    put_secret(&test, "demo-auth", "client-password", "second");
    set_store(&test, "bytesPerSecond", json!("5Mi"));
    assert_eq!(pass(&test, "01T12:03").await, "Settled");
    assert_eq!(backups(&test).len(), 1);
}

#[tokio::test]
async fn return_to_the_old_passphrase_needs_a_backup_too() {
    let test = ready(bucket()).await;
    set_passphrase(&test, "second");
    pass(&test, "01T12:03").await;
    succeed(&test);
    set_passphrase(&test, "first");
    assert_eq!(pass(&test, "01T12:04").await, "WaitingForBackup");
    assert_eq!(backups(&test).len(), 3);
}

#[tokio::test]
async fn backup_after_a_settings_change_does_not_count_towards_retention() {
    let test = ready(bucket()).await;
    set(&test, "retention", json!({"count": 2}));
    set_passphrase(&test, "second");
    pass(&test, "01T12:03").await;
    test.api.put(single::BACKUP, test.api.all(BACKUPS).pop().unwrap());
    single::pass(&test).await;
    assert_is_exempt_from_retention(&test.only(JOBS));
    assert_eq!(variable(&test.only(JOBS), "FLIN_BACKUP_SERIES").unwrap()["value"], "nightly");
}

#[tokio::test]
async fn missing_backup_is_retried_with_backoff() {
    let test = ready(bucket()).await;
    set_passphrase(&test, "second");
    let mut started = Vec::new();
    for minute in 10..30 {
        let before = backups(&test).pop();
        pass(&test, &format!("01T12:{minute}")).await;
        started.extend((backups(&test).pop() != before).then_some(minute));
        finish(&test, json!({"phase": "Failed", "message": "refused"}));
    }
    assert_eq!(started, [10, 11, 12, 14, 18, 26]);
    assert!(test.api.event_lines()[0].starts_with("Warning BackupFailed"));
}

#[tokio::test]
async fn schedule_from_an_older_operator_makes_one_backup_while_keeping_its_archive() {
    let test = ready(store()).await;
    let first = format!("{BACKUPS}/{}", backups(&test)[0]);
    test.api.change(&first, |backup| backup["metadata"]["annotations"] = json!({}));
    test.api.change(SCHEDULE, |schedule| schedule["status"]["fingerprint"] = Value::Null);
    assert_eq!(pass(&test, "01T12:03").await, "WaitingForBackup");
    assert_eq!(test.api.all(DEPLOYMENTS).len(), 1);
    succeed(&test);
    report_archived(&test, "01T12:04");
    assert_eq!(pass(&test, "01T12:04").await, "Settled");
    assert_eq!(backups(&test).len(), 2);
}

#[tokio::test]
async fn template_reaches_backups_and_archive_and_replaces_a_backup_that_hangs() {
    let test = ready(store()).await;
    pass(&test, "02T03:00").await;
    set(&test, "podTemplate", json!({"spec": {"restartPolicy": "Never"}}));
    assert_eq!(pass(&test, "02T03:01").await, "InvalidSpec");

    let template = json!({"metadata": {"labels": {"team": "shop"}}});
    set(&test, "podTemplate", template.clone());
    for time in ["02T03:02", "02T03:03"] {
        pass(&test, time).await;
    }
    assert_eq!(backups(&test), ["nightly-20260301-1200", "nightly-20260302-0302"]);
    assert_eq!(test.api.all(BACKUPS)[1]["spec"]["podTemplate"], template);
    assert_eq!(test.only(DEPLOYMENTS)["spec"]["template"]["metadata"]["labels"]["team"], "shop");
}

#[tokio::test]
async fn archive_without_a_pod_names_the_quota_in_one_warning() {
    let test = ready(store()).await;
    test.api.remove(POD);
    let refused = json!({"type": "ReplicaFailure", "status": "True", "message": "exceeded quota"});
    let path = format!("{DEPLOYMENTS}/{}", name(&test.only(DEPLOYMENTS)));
    test.api.change(&path, |archive| archive["status"] = json!({"conditions": [refused]}));
    for time in ["01T12:03", "01T12:04"] {
        assert_eq!(pass(&test, time).await, "ArchiveBehind");
    }
    assert_eq!(test.api.event_lines(), ["Warning ArchiveBehind: exceeded quota"]);
}
