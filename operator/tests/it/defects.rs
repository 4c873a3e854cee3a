use flin_crds::{Phase, RolloutPhase, ScalePhase};
use flin_proto::admin::Defect;
use serde_json::json;

use crate::rolling::{expect_restart, rollout};
use crate::test_cluster::{BUDGET, TestCluster};

const WORST_FIRST: [&str; 4] = ["ReplicaDiffers", "DataDamaged", "TimeAhead", "ClockSkew"];

fn add_defect(test: &TestCluster, ordinal: usize, reason: &str) {
    let message = format!("demo-{ordinal} has {reason}");
    let defect = Defect { reason: reason.to_owned(), message };
    test.change_report(|report| report.members[ordinal].defects.push(defect));
}

async fn with_every_defect() -> TestCluster {
    let test = TestCluster::running().await;
    for reason in WORST_FIRST.into_iter().rev() {
        add_defect(&test, 1, reason);
    }
    test
}

#[tokio::test]
async fn defect_degrades_the_cluster_until_it_ends() {
    let test = TestCluster::running().await;
    add_defect(&test, 1, "DataDamaged");
    test.passes(2).await;
    assert_eq!(test.condition_summary("Degraded"), "True DataDamaged");
    assert_eq!(test.condition("Degraded").message, "demo-1 has DataDamaged");
    assert_eq!(test.condition_summary("Ready"), "False DataDamaged");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.status().phase, Some(Phase::Degraded));
    assert_eq!(test.api.events(), ["DataDamaged"]);

    test.change_report(|report| report.members[1].defects.clear());
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
}

#[tokio::test]
async fn worst_defect_is_the_reason() {
    let test = with_every_defect().await;
    for reason in WORST_FIRST {
        test.passes(1).await;
        assert_eq!(test.condition_summary("Degraded"), format!("True {reason}"));
        test.change_report(|report| {
            report.members[1].defects.retain(|defect| defect.reason != reason)
        });
    }
}

#[tokio::test]
async fn condition_names_each_node_with_its_reason_and_members_show_all_defects() {
    let test = TestCluster::running().await;
    add_defect(&test, 0, "TimeAhead");
    add_defect(&test, 2, "TimeAhead");
    add_defect(&test, 2, "ClockSkew");
    test.passes(1).await;
    assert_eq!(test.condition("Degraded").message, "demo-0 has TimeAhead; demo-2 has TimeAhead");
    let members = test.status().members;
    assert_eq!(members[1].message, None);
    assert_eq!(members[2].message.as_deref(), Some("demo-2 has TimeAhead; demo-2 has ClockSkew"));
}

#[tokio::test]
async fn missing_replicas_rank_between_data_defects_and_clock_defects() {
    let test = TestCluster::running().await;
    test.change_report(|report| report.under_replicated = 2);
    add_defect(&test, 0, "TimeAhead");
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True PartitionsUnderReplicated");
    add_defect(&test, 0, "DataDamaged");
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True DataDamaged");
}

#[tokio::test]
async fn defect_of_a_newer_node_is_shown_with_its_message() {
    let test = TestCluster::running().await;
    add_defect(&test, 1, "SomethingNew");
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True NodeDefective");
    assert_eq!(test.condition("Degraded").message, "demo-1 has SomethingNew");
}

#[tokio::test(start_paused = true)]
async fn defects_do_not_block_a_rollout() {
    let test = with_every_defect().await;
    test.change_spec(|spec| spec["image"] = json!("flin-node:2"));
    test.passes(1).await;
    for ordinal in [2, 1, 0] {
        expect_restart(&test, ordinal).await;
        test.sync_pods();
    }
    test.passes(2).await;
    assert_eq!(rollout(&test).phase, RolloutPhase::Idle);
}

#[tokio::test]
async fn defects_block_neither_evictions_nor_scaling() {
    let test = with_every_defect().await;
    test.passes(1).await;
    assert_eq!(test.field(BUDGET, "/spec/maxUnavailable"), 1);

    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    test.sync_pods();
    test.nodes_join();
    test.passes(1).await;
    test.moves_finish();
    test.passes(2).await;
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (5, ScalePhase::Idle));
}

#[tokio::test]
async fn node_that_has_repaired_itself_is_not_blamed_for_its_last_exit() {
    let test = TestCluster::running().await;
    let ended = json!({"terminated": {"exitCode": 78, "message": "the log is damaged"}});
    test.put_pod(2, json!({"ready": false, "state": {"running": {}}, "lastState": ended}));
    test.change_report(|report| report.members[2].alive = false);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True MemberDataLost");

    test.change_report(|report| report.members[2].alive = true);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True NodesMissing");
}
