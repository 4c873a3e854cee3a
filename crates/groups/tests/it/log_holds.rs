//! Tests how long a node keeps a removed replica's log for a backup.

use std::time::Duration;

use flin_groups::Input;
use flin_groups::membership::log_holds::HOLD_MAX;
use flin_groups::routing::cluster_view::DiskSpace;
use flin_meta::Placement;
use flin_storage::ids::{NodeId, ReplicaId, Timestamp};
use flin_storage::log::GroupRecord;

use crate::report_without;
use crate::test_cluster::GROUP;
use crate::test_cluster::node::TestNode;

/// Renews a backup's hold, as the backup service does.
pub fn hold(node: &TestNode, revision: u64, duration: Duration) {
    let now = Timestamp(node.report().clock_ms);
    node.cluster_view.log_holds.renew("backup", revision, duration, now);
}

fn keeps_log(node: &TestNode) -> bool {
    let mut records = node.log.groups().into_iter();
    records.any(|(group, record)| group == GROUP && matches!(record, GroupRecord::Hosted(_)))
}

/// Returns a node whose replica has moved away while a backup held the log, and the revision that
/// recorded the move.
fn node_after_a_move() -> (TestNode, u64) {
    let mut node = TestNode::member_of(NodeId(1), 4);
    let mut state = node.state();
    state.formed = true;
    node.send(Input::Cluster(state.clone().into()));
    node.run_seconds(4);
    hold(&node, state.revision, HOLD_MAX);

    let replicas = state.replicas_mut(GROUP).expect("the group exists");
    let own = replicas.iter_mut().find(|placed| placed.node == NodeId(1)).expect("a replica");
    let report = report_without(own.replica);
    *own = Placement { replica: ReplicaId(20), node: NodeId(4) };
    state.next_replica_id = ReplicaId(21);
    state.revision += 1;
    node.send(Input::Cluster(state.clone().into()));
    node.apply_report(&report);
    node.run_seconds(5);

    assert!(node.replicas().iter().all(|(group, _)| *group != GROUP), "the replica is retired");
    assert!(keeps_log(&node) && node.report().has_held_log);
    (node, state.revision)
}

fn assert_released_after(node: &mut TestNode, seconds: u64) {
    node.run_seconds(seconds);
    assert!(!keeps_log(node) && !node.report().has_held_log);
}

#[test]
fn log_is_kept_until_the_backup_has_stored_it() {
    let (mut node, revision) = node_after_a_move();
    hold(&node, revision, HOLD_MAX);
    assert_released_after(&mut node, 2);
}

#[test]
fn log_is_kept_until_the_hold_of_a_vanished_backup_expires() {
    let (mut node, _) = node_after_a_move();
    node.run_seconds(HOLD_MAX.as_secs() - 10);
    assert!(keeps_log(&node));
    assert_released_after(&mut node, 10);
}

#[test]
fn backup_that_makes_no_progress_cannot_keep_the_log_forever() {
    let (mut node, revision) = node_after_a_move();
    for _ in 0..9 {
        node.run_seconds(60);
        hold(&node, revision - 1, HOLD_MAX);
    }
    assert!(keeps_log(&node));
    assert_released_after(&mut node, 60);
}

#[test]
fn node_with_a_nearly_full_disk_keeps_no_log() {
    let (mut node, _) = node_after_a_move();
    node.set_disk(DiskSpace { total: 100, free: 5, is_short: true, reserve: 0 });
    assert_released_after(&mut node, 2);
}
