use flin_crds::{Phase, StandbyPhase};
use flin_operator::nodes::Role;

use super::restores::serves_clients;
use super::schedules::{self, DEPLOYMENTS, SCHEDULE};
use super::*;
use crate::test_cluster::DEMO;

const TIME: &str = "2026-03-01T03:00:00.250Z";

async fn loading() -> TestCluster {
    let spec = json!({"storage": {"size": "2Gi"}, "standby": {"store": store()}});
    TestCluster::with_spec(spec).started().await
}

pub(super) async fn following() -> TestCluster {
    let test = loading().await;
    test.report_following().await;
    assert_eq!(test.readiness(), "True Settled");
    test
}

impl TestCluster {
    /// Returns the summary of the Ready condition, followed by `, stalled` if that applies.
    pub(super) fn readiness(&self) -> String {
        let stalled = if self.has_condition("Stalled") { ", stalled" } else { "" };
        format!("{}{stalled}", self.condition_summary("Ready"))
    }

    pub(super) fn report_role(&self, role: Role) {
        self.change_report(|report| report.role = Some(role));
    }

    async fn follower_prints(&self, line: Value) {
        self.append_pod_log(&self.only(DEPLOYMENTS), line);
        self.passes(2).await;
    }

    async fn follower_exits(&self, code: i32, result: Value) {
        let ended = json!({"terminated": {"exitCode": code, "message": result.to_string()}});
        self.put_task_pod(&self.only(DEPLOYMENTS), ended);
        self.passes(2).await;
    }

    async fn lose_secret(&self) {
        let waiting = json!({"waiting": {"message": "secret \"key\" not found"}});
        self.put_task_pod(&self.only(DEPLOYMENTS), waiting);
        self.passes(2).await;
    }

    pub(super) async fn report_following(&self) {
        self.report_role(Role::Standby);
        self.follower_prints(json!({"promoted": false, "source": "c", "data_time": TIME})).await;
    }

    pub(super) async fn promote(&self, how: &str) {
        self.change_spec(|spec| spec["standby"]["promote"] = json!(how));
        self.passes(2).await;
    }

    pub(super) async fn complete_promotion(&self) {
        self.change_report(|report| report.successor = None);
        self.report_role(Role::Primary);
        self.follower_exits(0, json!({"promoted": true, "source": "c", "data_time": TIME})).await;
    }

    pub(super) fn follower_arguments(&self) -> Value {
        container(&self.only(DEPLOYMENTS))["args"].clone()
    }
}

#[tokio::test]
async fn standby_is_ready_while_it_follows_and_available_while_it_has_data() {
    let test = loading().await;
    assert_eq!(test.follower_arguments(), json!(["restore", "--follow"]));
    assert_eq!(test.condition_summary("Ready"), "False StandbyLoading");
    assert!(!serves_clients(&test));

    test.report_following().await;
    assert_eq!((test.status().phase, serves_clients(&test)), (Some(Phase::Standby), true));
    test.assert_idle().await;
    test.api.events();
    test.follower_prints(json!({"promoted": false, "data_time": TIME, "problem": "a gap"})).await;
    assert_eq!(test.api.events(), ["StandbyStalled"]);
    assert_eq!(test.readiness(), "False StandbyStalled");
    assert_eq!(test.condition("Available").status, "True");
    assert!(test.condition("Available").message.contains("a gap"));

    test.follower_prints(json!({"partitions_done": 1, "partitions": 4, "bytes": 9})).await;
    assert_eq!(test.condition_summary("Ready"), "False StandbyLoading");
    assert_eq!(test.status().standby.unwrap().followed_until, None);
}

#[tokio::test]
async fn promotion_begins_after_the_load_and_is_not_repeated() {
    for (how, arguments) in
        [("Planned", json!(["promote"])), ("Forced", json!(["promote", "--force"]))]
    {
        let test = loading().await;
        test.promote(how).await;
        assert_eq!(test.follower_arguments()[0], "restore");
        test.report_following().await;
        assert_eq!(test.follower_arguments(), arguments);
        assert_eq!(test.condition_summary("Ready"), "False Promoting");

        test.complete_promotion().await;
        let standby = test.status().standby.unwrap();
        assert_eq!(json!(standby.promoted_as_of), "2026-03-01T03:00:00Z");
        assert_eq!(
            (test.status().phase, &*test.condition("Ready").status),
            (Some(Phase::Running), "True")
        );
        test.change_spec(|spec| spec["standby"]["promote"] = Value::Null);
        test.passes(2).await;
        assert!(test.api.all(DEPLOYMENTS).is_empty() && serves_clients(&test));
    }
}

#[tokio::test]
async fn promotion_is_cancelled_only_once_its_pod_is_replaced() {
    let test = loading().await;
    test.report_following().await;
    test.promote("Planned").await;
    test.report_following().await;
    test.change_spec(|spec| spec["standby"]["promote"] = Value::Null);
    test.passes(2).await;
    assert_eq!(test.status().standby.unwrap().phase, StandbyPhase::Promoting);
    test.report_following().await;
    assert_eq!(test.status().standby.unwrap().phase, StandbyPhase::Following);
}

#[tokio::test]
async fn cluster_in_use_stays_available_with_a_standby_in_its_spec() {
    let test = TestCluster::new().started().await;
    test.change_spec(|spec| spec["standby"] = json!({"store": store()}));
    test.passes(2).await;
    test.follower_prints(json!({"promoted": false, "problem": "the cluster is in use"})).await;
    assert_eq!(test.status().standby.unwrap().phase, StandbyPhase::Pending);
    assert_eq!(test.readiness(), "False ClusterInUse, stalled");
    assert!(test.condition("Available").status == "True" && serves_clients(&test));
}

#[tokio::test]
async fn rejected_deletion_of_the_follower_is_in_the_status() {
    let test = loading().await;
    test.report_following().await;
    test.promote("Forced").await;
    let follower = test.only(DEPLOYMENTS);
    test.complete_promotion().await;
    let path = format!("{DEPLOYMENTS}/{}", follower["metadata"]["name"].as_str().expect("a name"));
    test.api.put(&path, follower);

    test.api.refuse(Some(("DELETE /apis/apps", "deployments are frozen")));
    test.pass().await.expect_err("the follower stays");
    assert_eq!(test.condition("Progressing").message, "deployments are frozen");
}

#[tokio::test]
async fn standby_is_not_ready_until_a_pod_with_its_new_settings_reports() {
    let test = following().await;
    test.change_spec(|spec| spec["standby"]["clusterId"] = json!("other"));
    test.passes(1).await;
    assert_eq!(test.readiness(), "False StandbyLoading");
}

#[tokio::test]
async fn standby_whose_spec_was_removed_is_stalled_until_it_is_added_again() {
    let test = following().await;
    test.change_spec(|spec| spec["standby"] = Value::Null);
    test.passes(2).await;
    assert_eq!(test.readiness(), "False StandbyRemoved, stalled");

    // The role is enough to notice this, as it must be if the volumes were adopted.
    test.api.change(DEMO, |demo| demo["status"]["standby"] = Value::Null);
    test.passes(1).await;
    assert_eq!(test.readiness(), "False StandbyRemoved, stalled");
    test.assert_idle().await;

    test.change_spec(|spec| spec["standby"] = json!({"store": store()}));
    test.passes(1).await;
    test.report_following().await;
    assert_eq!(test.readiness(), "True Settled");
}

#[tokio::test]
async fn promoted_cluster_is_ready_once_its_nodes_report_a_primary() {
    let test = following().await;
    test.promote("Planned").await;
    test.follower_exits(0, json!({"promoted": true, "data_time": TIME})).await;
    assert_eq!(test.readiness(), "False Promoting");

    test.change_spec(|spec| spec["standby"] = Value::Null);
    test.passes(2).await;
    assert_eq!(test.readiness(), "False Promoting");

    test.report_role(Role::Primary);
    test.passes(1).await;
    assert_eq!((test.readiness(), test.status().standby), ("True Settled".to_owned(), None));
}

#[tokio::test]
async fn promotion_that_completes_after_a_rollback_serves_clients_and_says_so() {
    let test = following().await;
    test.promote("Planned").await;
    test.change_spec(|spec| spec["standby"]["promote"] = Value::Null);
    test.passes(1).await;
    assert_eq!(test.follower_arguments(), json!(["restore", "--follow"]));

    test.complete_promotion().await;
    assert_eq!(test.readiness(), "False AlreadyPromoted, stalled");
    assert_eq!(test.condition("Available").status, "True");
    assert!(test.api.all(DEPLOYMENTS).is_empty() && serves_clients(&test));
    test.assert_idle().await;

    test.promote("Planned").await;
    assert_eq!(test.readiness(), "True Settled");
}

#[tokio::test]
async fn forced_promotion_without_its_secret_waits_until_the_store_is_skipped() {
    let store = json!({"volume": {"claimName": "backups"}, "encryptionSecretName": "key"});
    let spec = json!({"storage": {"size": "2Gi"}, "standby": {"store": store}});
    let test = TestCluster::with_spec(spec).started().await;
    test.report_following().await;
    test.lose_secret().await;
    assert_eq!(test.readiness(), "False StandbyStalled");

    test.promote("Forced").await;
    test.lose_secret().await;
    let message = test.condition("Ready").message;
    assert!(message.contains("\"key\" not found") && message.contains("skipStore"), "{message}");
    assert_eq!(test.follower_arguments(), json!(["promote", "--force"]));

    test.change_spec(|spec| spec["standby"]["skipStore"] = json!(true));
    test.passes(1).await;
    let follower = test.only(DEPLOYMENTS);
    assert_eq!(variable(&follower, "FLIN_BACKUP_KEY"), None);
    assert!(!follower.to_string().contains("claimName"), "{follower}");
}

#[tokio::test]
async fn store_is_skipped_on_request() {
    let test = following().await;
    test.change_spec(|spec| {
        spec["standby"] = json!({"store": store(), "promote": "Forced", "skipStore": true});
    });
    test.passes(2).await;
    assert_eq!(test.follower_arguments(), json!(["promote", "--force", "--skip-store"]));
}

#[tokio::test]
async fn failed_promotion_is_stalled_only_if_a_retry_cannot_help() {
    for (code, readiness) in [(65, "False PromotionFailed, stalled"), (1, "False Promoting")] {
        let test = following().await;
        test.promote("Forced").await;
        test.follower_exits(code, json!({"error": "the cause"})).await;
        assert_eq!(test.readiness(), readiness);
        assert!(test.condition("Ready").message.contains("the cause"));
    }
}

#[tokio::test]
async fn promotion_states_what_it_left_behind() {
    let test = following().await;
    test.promote("Forced").await;
    test.report_role(Role::Primary);
    let result = json!({"promoted": true, "data_time": TIME, "left_behind": "7 chunks"});
    test.follower_exits(0, result).await;

    assert!(test.status().standby.unwrap().left_behind.unwrap().contains("7 chunks"));
    let events = test.api.event_lines();
    let promoted = events.iter().find(|line| line.starts_with("Normal Promoted")).unwrap();
    assert!(promoted.contains("7 chunks"), "{promoted}");
}

#[tokio::test]
async fn status_shows_what_the_follower_waits_for_and_who_succeeded_its_source() {
    let test = following().await;
    let report = json!({
        "promoted": false, "data_time": TIME, "waiting": "a backup", "successor": "s",
    });
    test.follower_prints(report).await;

    let standby = test.status().standby.unwrap();
    assert!(standby.message.ends_with("; waiting for a backup"), "{}", standby.message);
    assert_eq!(standby.successor.as_deref(), Some("s"));
}

#[tokio::test]
async fn standby_with_restore_from_is_rejected_before_anything_is_created() {
    let test = TestCluster::with_spec(json!({
        "storage": {"size": "2Gi"},
        "standby": {"store": store()},
        "bootstrap": {"restoreFrom": {"store": store()}},
    }));
    test.passes(2).await;

    assert_eq!(test.readiness(), "False InvalidSpec, stalled");
    assert!(test.condition("Ready").message.starts_with("standby excludes bootstrap.restoreFrom"));
    assert_eq!(test.api.writes(), ["PUT flinclusters/demo/status"]);
}

#[tokio::test]
async fn existing_cluster_can_become_a_standby_with_restore_from_in_its_spec() {
    let test = TestCluster::new().started().await;
    test.change_spec(|spec| {
        spec["bootstrap"] = json!({"restoreFrom": {"store": store()}});
        spec["standby"] = json!({"store": store()});
    });

    for _ in 0..3 {
        test.passes(1).await;
        assert_eq!(test.readiness(), "False StandbyLoading");
    }
    assert_eq!(test.follower_arguments(), json!(["restore", "--follow"]));
}

#[tokio::test]
async fn schedule_of_a_standby_is_ready_and_has_no_backup_due_until_the_promotion() {
    let test = following().await;
    let spec = json!({"cluster": "demo", "schedule": "0 3 * * *", "store": store()});
    test.api.put(SCHEDULE, json!({"spec": spec}));

    assert_eq!(schedules::pass(&test, "01T12:00").await, "Standby");
    assert_eq!(test.field(SCHEDULE, "/status/conditions/0/status"), "True");
    assert_eq!(test.field(SCHEDULE, "/status/nextScheduleTime"), Value::Null);
    assert_eq!(schedules::backups(&test).len(), 0);

    test.promote("Forced").await;
    test.complete_promotion().await;
    assert_eq!(schedules::pass(&test, "01T12:01").await, "WaitingForBackup");
    assert_eq!(schedules::backups(&test).len(), 1);
}
