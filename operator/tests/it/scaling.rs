use std::collections::BTreeSet;

use flin_crds::{Phase, ScalePhase};
use flin_operator::nodes::AdminCommand;
use flin_proto::admin::Member;
use flin_proto::admin::member::State;
use serde_json::{Value, json};

use crate::test_cluster::{BUDGET, DEMO, TestCluster, requeued};

fn disruptions_allowed(test: &TestCluster) -> Value {
    test.api.get(BUDGET).expect("it is there")["spec"]["maxUnavailable"].clone()
}

fn drain(nodes: &[u64]) -> AdminCommand {
    AdminCommand::UpdateDraining { drain: nodes.iter().copied().collect(), undo: BTreeSet::new() }
}

fn undo(nodes: &[u64]) -> AdminCommand {
    AdminCommand::UpdateDraining { drain: BTreeSet::new(), undo: nodes.iter().copied().collect() }
}

/// Returns a cluster that has been scaled up from three nodes to five.
async fn scaled_to_five() -> TestCluster {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    test.sync_pods();
    test.nodes_join();
    test.passes(1).await;
    test.moves_finish();
    test.passes(2).await;
    test.api.writes();
    test.api.events();
    test.commands();
    test
}

#[tokio::test]
async fn scale_up_adds_pods_immediately_and_ends_when_balanced() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    assert_eq!(test.pass().await.expect("nothing fails here"), requeued(1));
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (5, ScalePhase::Joining));
    assert_eq!(test.status().phase, Some(Phase::Scaling));
    assert_eq!(test.condition_summary("Progressing"), "True Joining");
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
    assert_eq!(disruptions_allowed(&test), 0);

    test.sync_pods();
    test.nodes_join();
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "True Rebalancing");
    let scale = test.status().scale.expect("it is recorded");
    assert_eq!((scale.from, scale.to, scale.replicas_left), (Some(3), Some(5), Some(30)));

    test.moves_finish();
    test.passes(1).await;
    assert_eq!(test.condition_summary("Progressing"), "False Settled");
    assert_eq!(test.status().phase, Some(Phase::Running));
    assert_eq!(test.status().ready.as_deref(), Some("5/5"));
    assert_eq!(test.status().replicas, 5);
    assert_eq!(disruptions_allowed(&test), 1);
    assert_eq!(
        test.api.events(),
        [
            "ScaleUpStarted",
            "NodeJoined demo-3",
            "NodeJoined demo-4",
            "RebalanceStarted",
            "Balanced",
            "ScaleUpFinished",
        ]
    );
    assert_eq!(test.commands(), []);
}

#[tokio::test]
async fn node_that_starts_for_the_first_time_is_not_missing() {
    let test = TestCluster::running().await;
    test.api.event_lines();
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    for ordinal in [3, 4] {
        test.put_pod(ordinal, json!({"ready": false}));
    }
    test.passes(1).await;

    // The new nodes become members before their pods are ready. During one pass, no node responds.
    test.nodes_join();
    test.passes(1).await;
    let report = test.nodes.report.lock().expect("not poisoned").take();
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "Unknown NodesUnreachable");
    *test.nodes.report.lock().expect("not poisoned") = report;
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
    let message = test.condition("Degraded").message;
    assert!(message.ends_with("starting for the first time: demo-3, demo-4"), "{message}");

    test.moves_finish();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Rebalancing);
    let message = test.condition("Progressing").message;
    assert!(message.contains("waiting for demo-3, demo-4 to be ready"), "{message}");
    let notes = test.api.event_lines();
    let is_missed = |note: &String| note.contains("NodesMissing");
    assert!(!notes.iter().any(is_missed), "{notes:?}");

    // Once the new nodes have been healthy, they are reported as missing like any other node, even
    // before the scale-up has finished.
    test.change_report(|report| report.rebalance.replicas_left = 1);
    for ordinal in [3, 4] {
        test.put_pod(ordinal, json!({}));
    }
    test.passes(1).await;
    assert_eq!(test.status().scale.expect("it is recorded").joining, Vec::<String>::new());
    test.put_pod(4, json!({"ready": false}));
    test.passes(1).await;
    assert_eq!(test.condition_summary("Degraded"), "True NodesMissing");
    assert!(test.api.event_lines().iter().any(is_missed));
}

#[tokio::test]
async fn events_have_the_amount_to_move_once_it_is_known() {
    let test = scaled_to_five().await;
    test.api.event_lines();
    test.change_report(|report| report.members[4].data_bytes = 734_106);
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(2).await;
    assert_eq!(
        test.api.event_lines(),
        [
            "Normal ScaleDownStarted: from 5 to 3 nodes",
            "Normal DrainStarted: replicas are moving from the leaving nodes to the remaining \
             ones: 130 replicas (716.9 KiB) to move",
        ]
    );
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    assert_eq!(
        test.api.event_lines(),
        [
            "Normal ScaleReversed: spec.replicas changed from 3 to 5",
            "Normal RebalanceStarted: replicas and leaders are being balanced",
        ]
    );
}

#[tokio::test]
async fn events_are_in_order_if_several_steps_happen_between_passes() {
    let test = scaled_to_five().await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(2).await;
    test.api.events();
    test.moves_finish();
    test.change_report(|report| report.members.truncate(3));
    test.passes(1).await;
    test.sync_pods();
    test.passes(1).await;
    let expected = ["Drained", "NodeRemoved demo-3", "NodeRemoved demo-4", "ScaleDownFinished"];
    assert_eq!(test.api.events(), expected);
}

#[tokio::test]
async fn scale_down_drains_then_removes_then_shrinks() {
    let test = scaled_to_five().await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Draining);
    assert_eq!(test.commands(), [], "the status records the drain before the nodes are told");
    test.passes(1).await;
    assert_eq!(test.commands(), [drain(&[10, 11])]);
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (5, ScalePhase::Draining));
    assert_eq!(test.condition_summary("Degraded"), "False AllNodesHealthy");
    assert_eq!(disruptions_allowed(&test), 0);

    test.moves_finish();
    test.passes(1).await;
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (5, ScalePhase::Removing));
    test.passes(1).await;
    assert_eq!(test.commands(), [AdminCommand::RemoveMember(10), AdminCommand::RemoveMember(11)]);
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (3, ScalePhase::Shrinking));

    test.sync_pods();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Idle);
    assert_eq!(test.status().ready.as_deref(), Some("3/3"));
    assert_eq!(test.status().members.len(), 3);
    assert_eq!(
        test.api.events(),
        [
            "ScaleDownStarted",
            "DrainStarted",
            "Drained",
            "NodeRemoved demo-3",
            "NodeRemoved demo-4",
            "ScaleDownFinished",
        ]
    );
}

#[tokio::test]
async fn reverted_scale_down_drains_no_node() {
    let test = scaled_to_five().await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(2).await;
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    assert_eq!(test.commands(), [drain(&[10, 11]), undo(&[10, 11])]);
    assert_eq!((test.statefulset_replicas(), test.scale_phase()), (5, ScalePhase::Rebalancing));
    test.moves_finish();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Idle);
    let events = test.api.events();
    assert!(events.contains(&"ScaleReversed".to_owned()), "{events:?}");
    assert!(!events.iter().any(|event| event.starts_with("NodeRemoved")), "{events:?}");
}

#[tokio::test]
async fn drain_is_cancelled_even_if_its_status_was_lost() {
    let mut test = scaled_to_five().await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(1).await;
    let view = test.demo();
    test.passes(1).await;
    // The operator exited before it wrote the status, and the spec was reverted before the next
    // pass.
    test.api.change(DEMO, |demo| {
        demo["status"] = serde_json::to_value(&view.status).expect("it is JSON");
    });
    test.restart_operator();
    test.change_spec(|spec| spec["replicas"] = json!(5));
    test.passes(1).await;
    assert_eq!(test.commands(), [drain(&[10, 11]), undo(&[10, 11])]);
}

#[tokio::test]
async fn node_drained_by_a_user_stays_drained() {
    let test = TestCluster::running().await;
    test.change_report(|report| report.members[1].set_state(State::Draining));
    test.passes(3).await;
    assert_eq!(test.commands(), []);
    assert_eq!(disruptions_allowed(&test), 1, "no replica is missing or moves");
}

#[tokio::test]
async fn only_the_last_of_several_changes_is_applied() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["replicas"] = json!(4));
    test.passes(1).await;
    test.sync_pods();
    test.change_spec(|spec| spec["replicas"] = json!(6));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 6);
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 3, "no node had joined");
    test.sync_pods();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Idle);
    assert_eq!(test.commands(), []);
}

#[tokio::test]
async fn scale_down_without_capacity_is_rejected_with_numbers() {
    let test = scaled_to_five().await;
    test.change_report(|report| {
        for member in &mut report.members {
            member.data_bytes = 3 << 30;
            member.disk_total_bytes = 10 << 30;
            member.disk_free_bytes = 2 << 30;
        }
    });

    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(3).await;

    assert_eq!(test.condition_summary("Progressing"), "False InsufficientCapacity");
    let message = test.condition("Progressing").message;
    assert!(
        message.contains("would have to take in 2.0 GiB and has room for 1.0 GiB"),
        "{message}"
    );
    assert_eq!((test.statefulset_replicas(), test.commands()), (5, vec![]));
    assert_eq!(test.status().phase, Some(Phase::Running));
    assert_eq!(test.api.events(), ["InsufficientCapacity"]);
    test.api.writes();
    test.passes(3).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn rejection_by_the_nodes_is_reported_with_their_message() {
    let test = scaled_to_five().await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(1).await;
    *test.nodes.refuse_orders.lock().expect("not poisoned") = Some("too few nodes: 2".to_owned());
    test.passes(2).await;
    let message = test.condition("Progressing").message;
    assert!(message.contains("the nodes rejected the change: too few nodes: 2"), "{message}");
    *test.nodes.refuse_orders.lock().expect("not poisoned") = None;
    test.passes(1).await;
    assert_eq!(test.commands(), [drain(&[10, 11])]);
}

#[tokio::test]
async fn replication_factor_and_rebalance_settings_are_applied() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| {
        spec["replicationFactor"] = json!(1);
        spec["rebalance"] =
            json!({"maxMoves": 2, "bytesPerSecond": "1Mi", "replaceAfterSeconds": 0});
    });

    test.passes(2).await;
    let commands = test.commands();
    assert!(matches!(
        commands[..],
        [AdminCommand::SetRebalance(_), AdminCommand::SetReplicationFactor(1)]
    ));
    let AdminCommand::SetRebalance(pace) = &commands[0] else { unreachable!() };
    assert_eq!(
        (pace.max_moves, pace.bytes_per_second, pace.replace_after_seconds),
        (2, 1 << 20, 0)
    );

    assert_eq!(test.scale_phase(), ScalePhase::Rebalancing);
    test.moves_finish();
    test.passes(1).await;
    assert_eq!(test.scale_phase(), ScalePhase::Idle);
    test.change_spec(|spec| spec["replicationFactor"] = json!(3));
    test.passes(2).await;
    assert_eq!(test.commands(), [AdminCommand::SetReplicationFactor(3)]);
}

#[tokio::test]
async fn statefulset_deleted_or_scaled_by_hand_is_restored() {
    let test = scaled_to_five().await;
    test.api.change(crate::test_cluster::STATEFULSET, |set| set["spec"]["replicas"] = json!(1));
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 5);
    test.api.remove(crate::test_cluster::STATEFULSET);
    *test.nodes.report.lock().expect("not poisoned") = None;
    test.passes(1).await;
    assert_eq!(test.statefulset_replicas(), 5);
}

#[tokio::test]
async fn scaled_cluster_causes_no_writes() {
    let mut test = scaled_to_five().await;
    for _ in 0..5 {
        assert_eq!(test.pass().await.expect("nothing fails here"), requeued(10));
    }
    test.restart_operator();
    test.passes(2).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
    assert_eq!((test.api.events(), test.commands()), (vec![], vec![]));
}

#[tokio::test]
async fn waiting_for_a_missing_node_is_reported_once() {
    let test = scaled_to_five().await;
    test.put_pod(1, json!({"ready": false}));
    test.change_report(|report| report.members[1].alive = false);
    test.passes(2).await;
    test.change_spec(|spec| spec["replicas"] = json!(3));
    test.passes(2).await;
    assert_eq!(test.statefulset_replicas(), 5);
    assert_eq!(test.condition_summary("Progressing"), "True ScaleWaiting");
    let message = test.condition("Progressing").message;
    assert!(message.contains("waiting for demo-1, which must be ready"), "{message}");
    test.api.writes();
    test.passes(3).await;
    assert_eq!(test.api.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn node_with_an_empty_disk_replaces_the_old_one() {
    let test = TestCluster::running().await;
    test.change_report(|report| {
        report.members[1].set_state(State::Replaced);
        report.members[1].alive = false;
        report.under_replicated = 64;
        report.rebalance.balanced = false;
        report.rebalance.replicas_left = 64;
        let fresh =
            Member { name: "demo-1".to_owned(), node_id: 4, alive: true, ..Default::default() };
        report.members.push(fresh);
    });

    test.passes(2).await;
    let members = test.status().members;
    assert_eq!(members.len(), 3);
    assert_eq!((members[1].node_id, members[1].alive), (Some(4), true));
    let events = test.api.events();
    assert!(events.contains(&"NodeReplaced demo-1".to_owned()), "{events:?}");
    assert_eq!(test.commands(), []);
}
