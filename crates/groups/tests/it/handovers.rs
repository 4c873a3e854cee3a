//! Tests of partition handovers between the Raft groups on three nodes.

use flin_data::keys::{EngineKey, GroupState};
use flin_data::operation::{Reply, Write};
use flin_groups::Input;
use flin_groups::membership::log_holds::HOLD_MAX;
use flin_groups::routing::requests::{Operations, Requests, Route};
use flin_meta::{Change, Placement};
use flin_replica::Message;
use flin_storage::engine::Reader;
use flin_storage::ids::{GroupId, NodeId, ReplicaId};
use tokio::sync::oneshot;

use crate::log_holds::hold;
use crate::report_without;
use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::regrouping::{HandoverTest, OTHER, OTHER_GROUP, RETIRED_TICKS};
use crate::test_cluster::transfers::{await_transfer, deliver};
use crate::test_cluster::{GROUP, PARTITION};

#[test]
fn partition_keeps_its_rows_and_its_index_through_a_merge_and_a_split() {
    let mut test = HandoverTest::start();
    let index = test.record(test.leader(OTHER_GROUP).unwrap()).unwrap().applied;
    let id = test.begin(Some(GROUP));
    assert!(test.finish(id));
    assert_eq!((test.increment(OTHER), test.increment(PARTITION)), (2, 2));
    test.run_until(|test| {
        test.cluster
            .nodes
            .iter()
            .all(|node| node.replicas().iter().all(|replica| replica.0 != OTHER_GROUP))
    });

    let id = test.begin(None);
    test.run_until(|test| {
        test.cluster.nodes.iter().for_each(TestNode::flush_if_needed);
        test.leader(test.state.handovers[&id].target).is_some()
    });
    assert!(test.finish(id));
    assert_eq!((test.increment(OTHER), test.state.data_groups().count()), (3, 2));
    test.run_until(|test| {
        (0..3).all(|at| test.record(at).is_some_and(|record| record.applied.0 == index.0 + 2))
    });
}

#[test]
fn write_that_is_not_forwarded_waits_for_a_slow_handover() {
    let mut test = HandoverTest::start();
    let (id, _) = test.freeze_without_a_follower();
    let router = test.cluster.nodes[test.leader(OTHER_GROUP).unwrap()].router();
    let writes = Operations::Writes(vec![Write::set("a", "1")]);
    let mut written = Box::pin(router.run(OTHER, writes, Route::LOCAL));
    for _ in 0..8 {
        assert_eq!(poll(&mut written), None);
        test.cluster.run_tick();
    }
    assert!(!test.finish(id));
    assert_eq!(test.cluster.wait(written), Ok(vec![Reply::Ok]));
}

#[test]
fn node_that_crashes_after_confirming_takes_over_even_if_the_source_is_gone() {
    let mut test = HandoverTest::start();
    let node = test.merge_ahead_of_a_follower();
    test.crash(node);
    test.cluster.nodes[node].set_cluster(&test.state);
    for _ in 0..RETIRED_TICKS {
        test.cluster.run_tick();
        test.cluster.nodes[node].flush_if_needed();
    }
    assert_eq!(test.cluster.nodes[node].ownership(OTHER_GROUP), None, "the source's log is gone");
    test.catch_up(node);
}

#[test]
fn node_that_stops_in_a_handover_catches_up_from_a_snapshot() {
    let mut test = HandoverTest::start();
    let node = test.merge_ahead_of_a_follower();
    test.crash(node);
    test.cluster.starved = None;
    test.send_snapshot(node);
    test.catch_up(node);
}

/// Merges the groups while one follower confirms the freeze, but receives neither the takeover nor
/// the outcome. The follower then learns that the source is dissolved, and keeps its log for a
/// backup. Returns the follower's node.
fn retire_frozen_source(test: &mut HandoverTest) -> usize {
    let node = test.follower();
    hold(&test.cluster.nodes[node], test.state.revision, HOLD_MAX);
    test.cluster.starved = Some((node, GROUP));
    let id = test.begin(Some(GROUP));
    test.run_until(|test| !test.cluster.nodes[node].report().confirmations.is_empty());

    test.cluster.isolated = Some(node);
    let confirmation = test.cluster.nodes[node].report();
    test.cluster.nodes.iter().for_each(|other| other.apply_report(&confirmation));
    assert!(test.finish(id));

    test.cluster.nodes[node].set_cluster(&test.state);
    test.learn_health();
    let follower = &test.cluster.nodes[node];
    assert!(follower.replicas().iter().all(|(group, _)| *group != OTHER_GROUP));
    assert!(follower.ownership(OTHER_GROUP).expect("a retired replica").frozen.is_some());
    assert!(!follower.ownership(GROUP).expect("a replica").lists(OTHER));
    node
}

/// Moves an isolated node's replica of [`GROUP`] to another node, lets the backup catch up, and
/// waits until the replica is removed.
fn move_target_away(test: &mut HandoverTest, node: usize) {
    let replicas = test.state.replicas_mut(GROUP).expect("the group exists");
    let own = replicas.iter_mut().find(|placed| placed.node == NodeId(node as u64 + 1));
    let own = own.expect("a replica");
    let mut report = report_without(own.replica);
    report.node_id = 4;
    report.groups[0].members.retain(|member| member.replica == 20);

    *own = Placement { replica: ReplicaId(20), node: NodeId(4) };
    test.state.next_replica_id = ReplicaId(21);
    test.state.revision += 1;
    test.cluster.isolated = Some(node);
    test.cluster.nodes[node].set_cluster(&test.state);
    hold(&test.cluster.nodes[node], test.state.revision, HOLD_MAX);
    test.run_until(|test| {
        let follower = &test.cluster.nodes[node];
        follower.apply_report(&report);
        follower.flush_if_needed();
        follower.ownership(GROUP).is_none()
    });
}

#[test]
fn retired_source_keeps_no_copy_of_a_partition_that_has_left_the_node() {
    for has_taken_over in [true, false] {
        let mut test = HandoverTest::start();
        let node = retire_frozen_source(&mut test);
        if has_taken_over {
            test.catch_up(node);
        }

        move_target_away(&mut test, node);
        assert!(test.cluster.nodes[node].ownership(OTHER_GROUP).is_none(), "the log is released");
        assert_eq!(test.record(node), None, "taken over on the node: {has_taken_over}");
    }
}

#[test]
fn retired_source_leaves_its_frozen_partition_to_a_lagging_target_even_after_a_crash() {
    let mut test = HandoverTest::start();
    let node = retire_frozen_source(&mut test);
    test.crash(node);
    test.cluster.nodes[node].set_cluster(&test.state);
    test.learn_health();

    assert!(test.record(node).is_some() && has_counter(&test, node));
    test.catch_up(node);
}

/// Sets up a merged group with a follower that is missing entries that the leader has
/// compacted away. Returns the test, the leader and the follower.
fn cluster_needing_snapshot() -> (HandoverTest, usize, usize) {
    let mut test = HandoverTest::merged();
    test.learn_health();
    let leader = test.leader(GROUP).expect("a leader");
    let follower = (leader + 1) % 3;
    test.cluster.isolated = Some(follower);
    assert_eq!(test.increment(OTHER), 2);
    test.learn_health();
    test.cluster.isolated = None;
    test.compact_log(leader);
    (test, leader, follower)
}

/// Tells a node that it does not have enough free space for a transfer alongside its data. Returns
/// whether the node discarded its data.
fn request_discard(test: &mut HandoverTest, node: usize, message: Message) -> bool {
    let (done, mut discarded) = oneshot::channel();
    test.cluster.nodes[node].send(Input::DiscardForSnapshot { message, done });
    test.cluster.settle();
    discarded.try_recv().is_ok()
}

fn has_counter(test: &HandoverTest, node: usize) -> bool {
    test.engines[node]
        .get(&EngineKey::Data(b"n").to_bytes(OTHER))
        .expect("memory does not fail")
        .is_some()
}

#[test]
fn follower_without_space_discards_its_data_serves_no_reads_and_installs_snapshot() {
    let (mut test, leader, follower) = cluster_needing_snapshot();
    let transfer = await_transfer(&mut test.cluster, leader);
    assert!(request_discard(&mut test, follower, transfer.message.clone()));
    assert!(!has_counter(&test, follower));
    test.learn_health();
    assert_eq!(test.cluster.read(follower, "n"), None);
    assert!(!test.cluster.nodes[follower].is_ready());

    deliver(&mut test.cluster, &transfer, leader, follower);
    test.catch_up(follower);
    assert!(has_counter(&test, follower));
}

#[test]
fn follower_keeps_its_data_if_it_already_has_the_snapshot() {
    let (mut test, leader, follower) = cluster_needing_snapshot();
    let transfer = await_transfer(&mut test.cluster, leader);
    deliver(&mut test.cluster, &transfer, leader, follower);
    assert!(!request_discard(&mut test, follower, transfer.message));
    assert!(has_counter(&test, follower));
}

#[test]
fn follower_that_has_discarded_its_data_elects_a_leader_and_gets_a_snapshot_from_it() {
    let (mut test, leader, follower) = cluster_needing_snapshot();
    // The other follower has the last entry, but does not learn that it is committed.
    test.cluster.isolated = Some(follower);
    assert_eq!(test.increment(OTHER), 3);
    let other = (leader + 2) % 3;
    test.cluster.isolated = Some(other);
    let transfer = await_transfer(&mut test.cluster, leader);
    assert!(request_discard(&mut test, follower, transfer.message));
    test.crash(follower);
    test.cluster.nodes[follower].set_cluster(&test.state);

    // The new leader's log would be enough for the follower, had the follower not discarded its
    // data.
    test.cluster.isolated = Some(leader);
    let transfer = await_transfer(&mut test.cluster, other);
    deliver(&mut test.cluster, &transfer, other, follower);
    assert_eq!(test.increment(OTHER), 4);
    test.run_until(|test| test.record(follower) == test.record(other));
    assert!(has_counter(&test, follower));
}

#[test]
fn new_leader_reports_itself_before_the_next_tick_and_its_group_stays_healthy() {
    let mut test = HandoverTest::start();
    test.learn_health();
    let old = test.leader(OTHER_GROUP).unwrap();
    test.cluster.step_down(old, false);
    test.cluster.settle();

    let new = test.leader(OTHER_GROUP).filter(|new| *new != old).unwrap();
    let led = test.cluster.nodes[new].report().groups;
    let led = led.iter().find(|report| report.group == u32::from(OTHER_GROUP.0)).unwrap();
    assert_eq!((led.healthy, led.replicas), (3, 3));
}

#[test]
fn followers_of_the_meta_group_apply_a_change_before_the_next_heartbeat() {
    let mut test = HandoverTest::start();
    test.run_until(|test| test.leader(GroupId::META).is_some());
    let leader = &test.cluster.nodes[test.leader(GroupId::META).unwrap()];
    let groups = leader.groups.clone();
    let index = leader.log.last_index(GroupId::META).next();
    // Even a rejected change is logged as an entry.
    test.cluster.wait(groups.change(Change::SetRaftGroups { count: None })).unwrap_err();
    for engine in &test.engines {
        assert_eq!(GroupState::load(&**engine, GroupId::META).unwrap().unwrap().applied, index);
    }
}
