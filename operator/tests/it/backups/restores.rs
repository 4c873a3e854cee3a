use flin_crds::{Phase, TransferPhase};

use super::*;
use crate::fake_api_server::Fault;
use crate::test_cluster::{DEMO, SERVICE};

fn bootstrap() -> Value {
    json!({
        "restoreFrom": {
            "store": store(),
            "backupName": "b",
            "time": "latest",
            "scratchClaimName": "room",
        },
    })
}

fn new_cluster() -> TestCluster {
    TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "bootstrap": bootstrap()}))
}

pub(super) fn serves_clients(test: &TestCluster) -> bool {
    test.field(SERVICE, "/spec/selector") == json!(flin_crds::names::selector("demo"))
}

async fn lose_status(test: &TestCluster) {
    test.api.change(DEMO, |demo| demo["status"] = Value::Null);
    test.passes(3).await;
}

#[tokio::test]
async fn restore_includes_the_archive_unless_a_backup_is_named() {
    for (from, expected) in [
        (json!({"store": store()}), json!(["restore", "--time=latest"])),
        (json!({"store": store(), "backupName": "b"}), json!(["restore", "b"])),
    ] {
        let spec = json!({"storage": {"size": "2Gi"}, "bootstrap": {"restoreFrom": from}});
        let test = TestCluster::with_spec(spec).started().await;
        assert_eq!(container(&test.only(JOBS))["args"], expected);
    }
}

#[tokio::test]
async fn clients_are_served_only_after_the_success_is_recorded() {
    let test = new_cluster();
    test.passes(1).await;
    assert!(!serves_clients(&test) && test.api.all(JOBS).is_empty());
    let test = test.started().await;
    assert_eq!(container(&test.only(JOBS))["args"], json!(["restore", "b", "--time=latest"]));
    let scratch = json!({"name": "scratch", "persistentVolumeClaim": {"claimName": "room"}});
    assert_eq!(test.only(JOBS)["spec"]["template"]["spec"]["volumes"][0], scratch);
    assert_eq!(test.status().phase, Some(Phase::Restoring));
    test.assert_idle().await;

    test.finish_job(0, &result("2026-03-01T03:00:00.250Z"));
    test.api.fail(Some(Fault { after_writes: 0, takes_effect: false }));
    test.pass().await.unwrap_err();
    test.passes(1).await;
    assert!(!serves_clients(&test));
    assert_eq!(test.condition_summary("Ready"), "False Restoring");

    test.passes(1).await;
    assert!(serves_clients(&test));
    assert_eq!(test.condition("Ready").status, "True");
}

#[tokio::test]
async fn restore_is_not_repeated_when_job_spec_and_status_change() {
    let test = new_cluster().started().await;
    test.finish_job(0, &result("2026-03-01T03:00:00.250Z"));
    test.passes(2).await;
    test.remove_job();
    test.change_spec(|spec| spec["bootstrap"]["restoreFrom"]["backupName"] = json!("other"));
    test.passes(2).await;
    test.assert_idle().await;
    lose_status(&test).await;
    assert!(serves_clients(&test) && test.api.all(JOBS).is_empty());
}

#[tokio::test]
async fn running_cluster_is_never_restored() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["bootstrap"] = bootstrap());
    test.passes(2).await;
    assert_eq!(test.status().restore.unwrap().phase, TransferPhase::Skipped);
    assert!(serves_clients(&test) && test.api.all(JOBS).is_empty());
}

#[tokio::test]
async fn half_restored_cluster_stays_closed_even_without_status_and_spec() {
    let test = new_cluster().started().await;
    lose_status(&test).await;
    assert_eq!(test.condition_summary("Available"), "False Restoring");
    test.change_spec(|spec| spec["bootstrap"] = Value::Null);
    test.passes(2).await;
    assert_eq!(test.condition_summary("Available"), "False RestoreFailed");
    assert!(!serves_clients(&test));
}

#[tokio::test]
async fn failed_restore_starts_again_after_a_correction_once_its_pod_is_gone() {
    let test = new_cluster().started().await;
    test.finish_job(65, &json!({"error": "no such backup"}));
    test.passes(1).await;
    assert!(test.condition("Ready").message.contains("no such backup"));
    test.change_spec(|spec| spec["bootstrap"]["restoreFrom"]["backupName"] = json!("other"));
    test.passes(2).await;
    assert!(!serves_clients(&test) && test.api.all(JOBS).is_empty());
    test.api.remove(POD);
    test.passes(1).await;
    assert_eq!(container(&test.only(JOBS))["args"][1], "other");
}

async fn restoring(mut from: Value) -> TestCluster {
    from["store"] = store();
    let spec = json!({"storage": {"size": "2Gi"}, "bootstrap": {"restoreFrom": from}});
    TestCluster::with_spec(spec).started().await
}

#[tokio::test]
async fn scratch_volume_has_a_request_and_a_limit() {
    for (fields, request, limit) in
        [(json!({}), "1Gi", "20Gi"), (json!({"scratchSize": "70Gi"}), "70Gi", "70Gi")]
    {
        let job = restoring(fields).await.only(JOBS);
        let resources = &container(&job)["resources"];
        assert_eq!(resources["requests"]["ephemeral-storage"], request);
        assert_eq!(resources["limits"]["ephemeral-storage"], limit);
        assert_eq!(job["spec"]["template"]["spec"]["volumes"][0]["emptyDir"]["sizeLimit"], limit);
    }
}

#[tokio::test]
async fn rejected_restore_pod_is_reported_once_and_again_at_the_deadline() {
    let template = json!({"metadata": {"labels": {"team": "shop"}}});
    let test = restoring(json!({"deadlineSeconds": 90, "podTemplate": template})).await;
    assert_eq!(test.only(JOBS)["spec"]["template"]["metadata"]["labels"]["team"], "shop");
    test.put_warning(&test.only(JOBS), "denied by policy");
    test.api.events();
    test.passes(2).await;
    assert_eq!(test.api.events(), ["RestoreStalled"]);

    test.exceed_deadline();
    test.passes(2).await;
    let message = test.condition("Ready").message;
    assert!(message.contains("after 90 s (deadlineSeconds): denied by policy"), "{message}");
    test.assert_idle().await;
}
