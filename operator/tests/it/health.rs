use flin_crds::Phase;
use serde_json::{Value, json};

use crate::test_cluster::{BUDGET, TestCluster, requeued};

fn refusing(message: &str) -> Value {
    json!({"ready": false, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
           "lastState": {"terminated": {"exitCode": 78, "message": message}}})
}

fn disruptions_allowed(test: &TestCluster) -> Value {
    test.api.get(BUDGET).expect("it is there")["spec"]["maxUnavailable"].clone()
}

#[tokio::test]
async fn leaderless_partitions_make_the_cluster_unavailable() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        report.leaderless = 3;
        report.under_replicated = 20;
    });
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(5));
    assert_eq!(test.condition_summary("Available"), "False PartitionsLeaderless");
    assert_eq!(test.condition("Available").message, "3 of 64 partitions have no leader");
    assert_eq!(test.status().phase, Some(Phase::Unavailable));
    let partitions = test.status().partitions.expect("they are reported");
    let numbers = (partitions.total, partitions.under_replicated, partitions.leaderless);
    assert_eq!(numbers, (64, 20, 3));
}

#[tokio::test]
async fn missing_node_degrades_the_cluster_and_disallows_disruptions() {
    let test = TestCluster::running().await;
    assert_eq!(disruptions_allowed(&test), 1);

    test.put_pod(1, json!({"ready": false}));
    test.change_report(|report| {
        report.members[1].alive = false;
        report.under_replicated = 64;
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.condition_summary("Degraded"), "True NodesMissing");
    assert_eq!(test.condition("Degraded").message, "demo-1 not ready: 2 of 3 nodes are ready");
    assert_eq!(test.status().phase, Some(Phase::Degraded));
    assert_eq!(test.status().ready.as_deref(), Some("2/3"));
    assert_eq!(disruptions_allowed(&test), 0);

    test.put_pod(1, json!({}));
    test.change_report(|report| {
        report.members[1].alive = true;
        report.under_replicated = 0;
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
    assert_eq!(disruptions_allowed(&test), 1);
}

#[tokio::test]
async fn availability_is_unknown_if_ready_nodes_do_not_respond() {
    let test = TestCluster::running().await;
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "Unknown NodesUnreachable");
    assert_eq!(test.status().phase, Some(Phase::Unavailable));
    assert!(test.status().partitions.is_some(), "what was known is kept");
}

#[tokio::test]
async fn lost_disk_is_reported_with_the_message_of_the_node() {
    let test = TestCluster::running().await;
    test.put_pod(2, refusing("starting\nthis member's data is gone"));
    test.change_report(|report| report.members[2].alive = false);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True MemberDataLost");
    let message = test.condition("Degraded").message;
    assert_eq!(message, "demo-2 cannot use its volume: this member's data is gone");
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
}

#[tokio::test]
async fn loss_of_all_disks_is_reported_and_never_bootstraps_again() {
    let test = TestCluster::running().await;
    let id = test.cluster_id();
    for ordinal in 0..3 {
        test.put_pod(ordinal, refusing("this member's data is gone"));
    }
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(3).await;
    assert_eq!(test.status().phase, Some(Phase::DataLost));
    for condition in ["Available", "Progressing"] {
        assert_eq!(test.condition_summary(condition), "False DataLost");
    }
    assert_eq!(test.condition_summary("Degraded"), "True DataLost");
    assert_eq!((test.cluster_id(), test.published_phase()), (id, "Formed".to_owned()));
}

#[tokio::test]
async fn full_volumes_are_not_reported_as_data_loss() {
    let test = TestCluster::running().await;
    let full = json!({"ready": false, "lastState": {"terminated": {"exitCode": 73}}});
    test.put_pod(0, full.clone());
    test.put_pod(1, full.clone());
    test.put_pod(2, full);
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(3).await;
    assert_eq!(test.status().phase, Some(Phase::Unavailable));
    assert_eq!(test.condition_summary("Degraded"), "True DisksFull");
    let message = test.condition("Degraded").message;
    assert!(message.contains("demo-2") && message.contains("raise spec.storage.size"), "{message}");
}

#[tokio::test]
async fn condition_keeps_its_transition_time() {
    let test = TestCluster::running().await;
    let before = test.condition("Available").last_transition_time;
    test.change_report(|report| report.under_replicated = 2);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True PartitionsUnderReplicated");
    assert_eq!(test.condition("Available").last_transition_time, before);
}

#[tokio::test]
async fn nearly_full_disk_is_reported_with_its_node() {
    let test = TestCluster::running().await;
    let mut name = String::new();
    test.change_report(|report| {
        let member = &mut report.members[1];
        member.disk_is_short = true;
        name.clone_from(&member.name);
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.condition_summary("Degraded"), "True DisksNearlyFull");
    assert!(test.condition("Degraded").message.contains(&name));
}

#[tokio::test]
async fn nodes_that_start_within_the_first_minute_are_not_missing() {
    let test = TestCluster::new();
    test.passes(1).await;
    test.start_pods();
    test.put_pod(2, json!({"ready": false}));
    test.respond();

    test.passes(3).await;
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.condition_summary("Degraded"), "False NodesStarting");
    assert_eq!(test.condition_summary("Progressing"), "True NodesStarting");
    assert_eq!(test.status().phase, Some(Phase::Forming));

    test.start_pods();
    test.passes(2).await;
    assert_eq!(test.status().phase, Some(Phase::Running));
    assert_eq!(test.api.events(), ["Forming", "Formed", "AllPartitionsLed"]);
}

#[tokio::test]
async fn node_that_never_starts_is_missing_after_a_minute() {
    let test = TestCluster::new();
    test.passes(1).await;
    test.start_pods();
    test.put_pod(2, json!({"ready": false}));
    test.respond();
    test.passes(2).await;
    test.api.change(crate::test_cluster::DEMO, |demo| {
        demo["status"]["conditions"][0]["lastTransitionTime"] = json!("2026-01-01T00:00:00Z");
    });
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True NodesMissing");
    assert_eq!(test.status().phase, Some(Phase::Degraded));
}

#[tokio::test]
async fn lost_quorum_is_reported_with_the_missing_nodes_and_the_remedy() {
    let test = TestCluster::running().await;
    for ordinal in [1, 2] {
        test.put_pod(ordinal, json!({"ready": false}));
    }
    test.change_report(|report| {
        report.members[1].alive = false;
        report.members[2].alive = false;
        report.leaderless = 64;
        report.meta_led = false;
    });

    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "False PartitionsLeaderless");
    let message = test.condition("Available").message;
    assert!(message.contains("while demo-1, demo-2 are missing"), "{message}");
    assert!(message.contains("bring the nodes back"), "{message}");
}

#[tokio::test]
async fn meta_group_without_a_leader_has_its_own_reason() {
    let test = TestCluster::running().await;
    test.change_report(|report| report.meta_led = false);
    test.passes(1).await;
    assert_eq!(test.condition_summary("Available"), "True AllPartitionsLed");
    assert_eq!(test.condition_summary("Degraded"), "True MetaLeaderless");
    assert_eq!(disruptions_allowed(&test), 0);
}

#[tokio::test]
async fn moves_without_scaling_are_reported_as_progressing() {
    let test = TestCluster::running().await;
    assert_eq!(test.condition_summary("Rebalancing"), "False Balanced");

    test.change_report(|report| {
        report.rebalance.balanced = false;
        report.rebalance.moving = 2;
        report.rebalance.replicas_left = 7;
    });
    test.passes(1).await;
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(5));
    assert_eq!(test.condition_summary("Rebalancing"), "True ReplicasMoving");
    assert_eq!(test.condition_summary("Progressing"), "True Rebalancing");
    let message = "7 replicas left to move, 2 in progress";
    assert_eq!(test.condition("Rebalancing").message, message);
    assert_eq!(test.condition("Progressing").message, message);
    assert_eq!(disruptions_allowed(&test), 0);

    test.moves_finish();
    test.passes(2).await;
    assert_eq!(test.condition_summary("Rebalancing"), "False Balanced");
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
}

#[tokio::test]
async fn paused_moves_cause_no_writes_while_clients_write() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["rebalance"] = json!({"paused": true}));
    test.change_report(|report| {
        report.rebalance.balanced = false;
        report.rebalance.replicas_left = 7;
        report.rebalance.blocked = "moves are paused, 7 replicas are waiting".to_owned();
    });
    test.passes(3).await;

    assert_eq!(test.condition_summary("Rebalancing"), "True MovesPaused");
    test.api.writes();
    for bytes in [1_000, 2_000] {
        test.change_report(|report| report.rebalance.bytes_left = bytes);
        test.passes(1).await;
    }
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn stalled_move_is_reported_once_with_its_cause() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        let now = &mut report.rebalance;
        now.balanced = false;
        now.moving = 1;
        now.replicas_left = 7;
        now.stalled = "no room".to_owned();
    });
    test.passes(3).await;
    assert_eq!(test.condition_summary("Rebalancing"), "True MovesStalled");
    let message = "7 replicas left to move, 1 in progress; no room";
    assert_eq!(test.condition("Rebalancing").message, message);
    assert_eq!(test.condition("Progressing").message, message);
    assert_eq!(test.api.events(), ["MovesStalled"]);

    test.api.writes();
    test.change_report(|report| report.rebalance.bytes_left = 1_000);
    test.passes(1).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn stalled_snapshot_of_a_follower_is_reported_without_a_move() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        report.under_replicated = 1;
        report.rebalance.stalled = "no room".to_owned();
    });
    test.passes(2).await;
    assert_eq!(test.condition_summary("Rebalancing"), "True MovesStalled");
    assert!(test.condition("Degraded").message.ends_with("are missing a replica; no room"));
}

#[tokio::test]
async fn shared_zones_are_reported_once_and_reject_nothing() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        for (member, zone) in report.members.iter_mut().zip(["a", "a", "b"]) {
            member.zone = zone.to_owned();
        }
    });

    test.passes(3).await;
    assert_eq!(test.condition_summary("Rebalancing"), "False ZonesShared");
    let message = test.condition("Rebalancing").message;
    assert!(message.contains("3 nodes are in 2 zones"), "{message}");
    assert_eq!(test.api.events(), ["ZonesShared"]);
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert_eq!(test.status().phase, Some(Phase::Running));

    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 4);
}

#[tokio::test]
async fn rebalancing_is_unknown_while_no_node_responds() {
    let test = TestCluster::running().await;
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(1).await;
    assert_eq!(test.condition_summary("Rebalancing"), "Unknown NodesUnreachable");
}
