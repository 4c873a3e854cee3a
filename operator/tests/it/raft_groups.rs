//! Tests `spec.raftGroups` and how splits and merges appear in the status.

use flin_crds::condition::{PROGRESSING, READY, REBALANCING};
use flin_operator::nodes::AdminCommand;
use serde_json::{Value, json};

use crate::test_cluster::{BUDGET, TestCluster};

async fn with_one_group() -> TestCluster {
    let test = TestCluster::running().await;
    test.one_group_led_by(0);
    test.passes(2).await;
    test.api.events();
    test
}

fn count(test: &TestCluster) -> i32 {
    test.status().raft_groups.expect("the nodes have reported").count
}

#[tokio::test]
async fn one_node_that_leads_all_partitions_is_balanced() {
    let test = with_one_group().await;
    assert_eq!(count(&test), 1);
    assert_eq!(test.condition_summary(REBALANCING), "False Balanced");
    assert_eq!(test.condition_summary(READY), "True Settled");
    assert_eq!(test.commands(), []);
    test.assert_idle().await;
}

#[tokio::test]
async fn group_count_is_set_once_and_the_cluster_is_ready_after_the_splits() {
    let test = with_one_group().await;
    test.change_spec(|spec| spec["raftGroups"] = json!(3));
    for _ in 0..2 {
        test.passes(1).await;
        assert_eq!(test.condition_summary(READY), "False Rebalancing");
    }
    assert_eq!(test.commands(), [AdminCommand::SetRaftGroups(Some(3))]);
    assert_eq!(test.condition_summary(REBALANCING), "True RaftGroupsChanging");
    let message = "2 splits or merges left (Raft groups: 1 now, 3 wanted)";
    assert_eq!(test.condition(REBALANCING).message, message);

    test.change_report(|report| {
        report.raft_groups.count = 3;
        report.rebalance.handovers_left = 0;
    });
    test.moves_finish();
    test.passes(1).await;
    assert_eq!((count(&test), test.condition_summary(READY).as_str()), (3, "True Settled"));
    let events = test.api.events();
    assert!(events.iter().any(|event| event.contains("RaftGroupsSplit")), "{events:?}");
    test.assert_idle().await;
}

#[tokio::test]
async fn unsetting_the_group_count_lets_it_follow_the_node_count() {
    let test = with_one_group().await;
    for number in [json!(1), Value::Null] {
        test.change_spec(|spec| spec["raftGroups"] = number);
        test.passes(2).await;
    }
    assert_eq!(test.commands(), [Some(1), None].map(AdminCommand::SetRaftGroups));
}

#[tokio::test]
async fn more_groups_than_partitions_are_invalid() {
    let test = with_one_group().await;
    test.change_spec(|spec| spec["raftGroups"] = json!(65));
    test.passes(1).await;
    assert_eq!(test.condition_summary(PROGRESSING), "False InvalidSpec");
    assert_eq!(test.commands(), []);
}

#[tokio::test]
async fn too_few_groups_are_explained_and_the_unused_node_can_be_evicted() {
    let test = with_one_group().await;
    test.change_report(|report| {
        report.raft_groups.uneven = Some("demo-2 holds nothing".to_owned());
        report.members[2].replicas = 0;
        report.members[2].holds = 0;
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary(REBALANCING), "False TooFewRaftGroups");
    assert_eq!(test.condition(REBALANCING).message, "demo-2 holds nothing");
    assert_eq!(test.condition_summary(READY), "True Settled");
    assert!(test.field(BUDGET, "/spec/selector").to_string().contains("demo-2"));
    test.assert_idle().await;
}

#[tokio::test]
async fn status_explains_why_a_scale_up_did_not_help_and_suggests_a_remedy() {
    let test = with_one_group().await;
    test.change_report(|report| {
        let groups = &mut report.raft_groups;
        groups.uneven = Some("keys are tied".to_owned());
        groups.uneven_reason = "KeysUsedTogether".to_owned();
        groups.last_scale_up = Some("it spread nothing".to_owned());
        groups.advice = vec!["reconnect".to_owned(), "delete".to_owned()];
    });
    test.passes(1).await;

    let groups = test.status().raft_groups.unwrap();
    assert_eq!(test.condition_summary(REBALANCING), "False KeysUsedTogether");
    assert_eq!(groups.last_scale_up.as_deref(), Some("it spread nothing"));
    assert_eq!(groups.hint.as_deref(), Some("reconnect; delete"));
    let events = test.api.events().join(" ");
    assert!(events.contains("KeysUsedTogether") && events.contains("ScalingAdvice"), "{events}");
    test.assert_idle().await;

    test.change_report(|report| report.raft_groups.uneven_reason = "SplitForSpace".to_owned());
    test.passes(1).await;
    assert!(test.api.events().join(" ").contains("SplitForSpace"));
}

#[tokio::test]
async fn key_families_reach_the_nodes_only_if_they_match_the_cluster() {
    let test = with_one_group().await;
    let config =
        || test.field("/api/v1/namespaces/flin/configmaps/demo-config", "/data").to_string();
    test.change_report(|report| {
        report.feature_level = 5;
        report.key_families = vec!["a:*:".to_owned(), "b:*:".to_owned()];
    });
    test.passes(1).await;
    assert_eq!(test.status().key_families.unwrap(), ["a:*:", "b:*:"]);

    for (families, reason) in
        [(json!([]), "cannot be changed"), (json!(["a*:", "ab*:"]), "overlap")]
    {
        test.change_spec(|spec| spec["keyFamilies"] = families);
        test.passes(2).await;
        assert_eq!(test.condition_summary(PROGRESSING), "False InvalidSpec");
        assert!(test.condition(PROGRESSING).message.contains(reason));
        assert!(!config().contains("key_families"), "{}", config());
    }

    test.change_spec(|spec| spec["keyFamilies"] = json!(["b:*:", "a:*:"]));
    test.passes(2).await;
    assert!(config().contains(r#"key_families = \"a:*:,b:*:\""#), "{}", config());
}

#[tokio::test]
async fn rollout_waits_for_a_running_split() {
    let test = with_one_group().await;
    test.change_report(|report| report.raft_groups.handovers_running = 1);
    test.change_spec(|spec| spec["restartedAt"] = json!("now"));
    test.passes(3).await;
    assert_eq!(test.pods(), [0, 1, 2]);
    let message = test.status().rollout.and_then(|rollout| rollout.message);
    assert_eq!(message.as_deref(), Some("NothingMoves: Raft groups are being split or merged"));
}
