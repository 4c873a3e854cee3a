use flin_crds::{Demotion, Phase, StandbyPhase};
use flin_operator::nodes::AdminCommand::SetDemoted;

use super::restores::serves_clients;
use super::*;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/flin/deployments";
const TIME: &str = "2026-03-01T03:00:00.250Z";

async fn at_level_4(test: TestCluster) -> TestCluster {
    let test = test.started().await;
    test.run_versions(["0.4.0"; 3]);
    test.change_report(|report| report.feature_level = 4);
    test.passes(2).await;
    test
}

async fn loading() -> TestCluster {
    let spec = json!({"storage": {"size": "2Gi"}, "standby": {"store": store()}});
    at_level_4(TestCluster::with_spec(spec)).await
}

impl TestCluster {
    async fn follower_prints(&self, line: Value) {
        self.append_pod_log(&self.only(DEPLOYMENTS), line);
        self.passes(2).await;
    }

    async fn report_following(&self) {
        self.follower_prints(json!({"promoted": false, "source": "c", "data_time": TIME})).await;
    }

    async fn promote(&self, how: &str) {
        self.change_spec(|spec| spec["standby"]["promote"] = json!(how));
        self.passes(2).await;
    }

    async fn complete_promotion(&self) {
        let result = json!({"promoted": true, "source": "c", "data_time": TIME}).to_string();
        let ended = json!({"terminated": {"exitCode": 0, "message": result}});
        self.put_task_pod(&self.only(DEPLOYMENTS), ended);
        self.passes(2).await;
    }

    fn follower_arguments(&self) -> Value {
        container(&self.only(DEPLOYMENTS))["args"].clone()
    }

    fn demotions(&self) -> Vec<bool> {
        let commands = self.commands().into_iter();
        commands
            .filter_map(
                |command| if let SetDemoted(demoted) = command { Some(demoted) } else { None },
            )
            .collect()
    }
}

#[tokio::test]
async fn standby_is_ready_exactly_while_a_promotion_would_work() {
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
    assert_eq!(test.condition("Ready").status, "True");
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
async fn demotion_is_sent_once_and_can_be_reverted() {
    let test = at_level_4(TestCluster::new()).await;
    test.change_spec(|spec| spec["demoted"] = json!(true));
    test.passes(3).await;
    assert_eq!(
        (test.status().phase, test.status().demotion),
        (Some(Phase::Demoted), Some(Demotion::Complete))
    );
    assert_eq!(test.condition_summary("Ready"), "False Demoted");
    test.change_spec(|spec| spec["demoted"] = json!(false));
    test.passes(3).await;
    assert_eq!((test.demotions(), test.status().phase), (vec![true, false], Some(Phase::Running)));
}

#[tokio::test]
async fn old_source_serves_no_client_between_its_demotion_and_its_own_promotion() {
    let test = at_level_4(TestCluster::new()).await;
    test.change_spec(|spec| spec["demoted"] = json!(true));
    test.passes(2).await;
    test.change_spec(|spec| {
        (spec["demoted"], spec["standby"]) = (json!(false), json!({"store": store()}))
    });
    test.passes(2).await;
    test.report_following().await;
    test.promote("Planned").await;
    test.complete_promotion().await;
    assert_eq!((test.demotions(), test.status().phase), (vec![true], Some(Phase::Running)));
}

#[tokio::test]
async fn promoted_cluster_stays_demoted_when_configured_to_follow_again() {
    let test = loading().await;
    test.report_following().await;
    test.promote("Planned").await;
    test.complete_promotion().await;
    test.change_spec(|spec| spec["demoted"] = json!(true));
    test.passes(2).await;
    test.change_spec(|spec| {
        (spec["demoted"], spec["standby"]) = (json!(false), json!({"store": store()}))
    });
    test.passes(3).await;
    assert_eq!(
        (test.demotions(), test.follower_arguments()),
        (vec![true], json!(["restore", "--follow"]))
    );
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
    let test = at_level_4(TestCluster::new()).await;
    test.change_spec(|spec| spec["standby"] = json!({"store": store()}));
    test.passes(2).await;
    test.follower_prints(json!({"promoted": false, "problem": "the cluster is in use"})).await;
    assert_eq!(test.status().standby.unwrap().phase, StandbyPhase::Pending);
    assert!(test.condition("Ready").message.contains("in use"));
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
