//! Tests of how a follower catches up after being unavailable.

use std::sync::Arc;
use std::time::Duration;

use flin_data::operation::{Expiry, Reply, Write};
use flin_fakes::MemoryEngine;
use flin_groups::Input;
use flin_groups::routing::requests::RequestError;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId};

use crate::test_cluster::node::{FLOW_CONTROL_BYTES, LOG_BUDGET_BYTES, TestNode, poll};
use crate::test_cluster::{GROUP, PARTITION, TICK, TICKS_MAX, TestCluster};

const VALUE_BYTES: u64 = 60 << 10;

/// Writes roughly `bytes` bytes while the nodes keep their logs within their limits.
fn write_bytes(cluster: &mut TestCluster, leader: usize, bytes: u64) {
    let groups = cluster.nodes[leader].groups.clone();
    for _ in 0..bytes / VALUE_BYTES {
        let write = Write::set("large", vec![b'x'; VALUE_BYTES as usize]);
        cluster.wait(groups.write(PARTITION, vec![write])).expect("the leader has a majority");
        cluster.nodes.iter_mut().for_each(|node| node.compact_log());
    }
}

/// Returns a cluster, its leader, and a follower that was down while `bytes` bytes were written.
pub fn cluster_with_lag(bytes: u64) -> (TestCluster, usize, usize) {
    let (mut cluster, leader, follower) = TestCluster::start();
    fall_behind(&mut cluster, leader, follower, bytes);
    (cluster, leader, follower)
}

/// Returns a cluster, the leader of [`GROUP`], a follower that lags in that group, and another
/// group with the same leader.
fn cluster_with_lag_in_one_group() -> (TestCluster, usize, usize, GroupId) {
    let (mut cluster, ..) = TestCluster::with_partitions(6);
    (0..60).for_each(|_| cluster.run_tick());
    let leader = cluster.nodes.iter().position(|node| node.leads(GROUP)).expect("a leader");
    let other = (2..=6).map(GroupId).find(|group| cluster.nodes[leader].leads(*group));
    let other = other.expect("each node leads two partitions");
    let follower = (leader + 1) % 3;
    fall_behind(&mut cluster, leader, follower, 10 * FLOW_CONTROL_BYTES);
    (cluster, leader, follower, other)
}

fn fall_behind(cluster: &mut TestCluster, leader: usize, follower: usize, bytes: u64) {
    cluster.write(leader, "a", "1", Expiry::None);
    cluster.isolated = Some(follower);
    (0..20).for_each(|_| cluster.run_tick());
    write_bytes(cluster, leader, bytes);
    cluster.isolated = None;
}

/// Runs one tick after a write that is slow to commit.
fn run_slow_tick(cluster: &mut TestCluster, leader: usize, group: GroupId) {
    let node = &mut cluster.nodes[leader];
    let written = node.write_to(
        group.first_partition().expect("a first group"),
        Write::set("large", vec![b'x'; VALUE_BYTES as usize]),
    );
    node.turn();
    node.advance_clock(Duration::from_millis(20));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
    cluster.run_tick();
}

/// Makes the leader observe slow commits before it can reach `follower` again.
fn slow_down(cluster: &mut TestCluster, leader: usize, follower: usize, group: GroupId) {
    cluster.isolated = Some(follower);
    (0..2).for_each(|_| run_slow_tick(cluster, leader, group));
    cluster.isolated = None;
}

/// Returns the number of entries that `follower` is missing.
fn lag(cluster: &TestCluster, leader: usize, follower: usize) -> u64 {
    let last = |node: usize| cluster.nodes[node].log.last_index(GROUP).0;
    last(leader) - last(follower)
}

pub fn assert_catches_up(cluster: &mut TestCluster, leader: usize, follower: usize) {
    (0..20).for_each(|_| cluster.run_tick());
    assert_eq!(lag(cluster, leader, follower), 0);
}

#[test]
fn compaction_keeps_the_newest_entries() {
    let (mut cluster, leader, _) = TestCluster::start();
    write_bytes(&mut cluster, leader, LOG_BUDGET_BYTES);
    for node in &cluster.nodes {
        let kept = (node.log.last_index(GROUP).0 - node.log.first_index(GROUP).0) * VALUE_BYTES;
        assert!(kept > LOG_BUDGET_BYTES / 2, "{kept}");
        assert!(node.log.size_bytes() <= LOG_BUDGET_BYTES);
    }
}

#[test]
fn follower_that_missed_more_than_the_budget_needs_no_snapshot() {
    let (mut cluster, leader, follower) = cluster_with_lag(LOG_BUDGET_BYTES / 2 * 3);
    assert_catches_up(&mut cluster, leader, follower);
    cluster.nodes[leader].compact_log();
    assert!(cluster.nodes[leader].log.size_bytes() <= LOG_BUDGET_BYTES);
}

#[test]
fn log_is_kept_longer_for_a_snapshot_than_for_a_follower_that_is_down() {
    let (mut cluster, leader, _) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let log = cluster.nodes[leader].log.clone();
    assert!(log.size_bytes() <= 2 * LOG_BUDGET_BYTES);
    (0..4).for_each(|_| cluster.run_tick());
    let snapshot_index = log.last_index(GROUP);
    write_bytes(&mut cluster, leader, 3 * LOG_BUDGET_BYTES);
    assert!(log.first_index(GROUP) <= snapshot_index);
}

#[test]
fn leader_sends_old_entries_one_window_at_a_time() {
    let (mut cluster, leader, follower) = cluster_with_lag(10 * FLOW_CONTROL_BYTES);
    assert_catches_up(&mut cluster, leader, follower);
    assert!(cluster.burst_bytes as u64 <= 2 * FLOW_CONTROL_BYTES, "{}", cluster.burst_bytes);
}

#[test]
fn follower_accepts_entries_no_faster_than_it_applies_them() {
    let (mut cluster, leader, follower) = cluster_with_lag(10 * FLOW_CONTROL_BYTES);
    cluster.nodes[follower].is_executor_paused = true;
    (0..20).for_each(|_| cluster.run_tick());
    let taken = cluster.nodes[follower].log.size_bytes();
    assert!((FLOW_CONTROL_BYTES..4 * FLOW_CONTROL_BYTES).contains(&taken), "{taken}");
    cluster.nodes[follower].is_executor_paused = false;
    assert_catches_up(&mut cluster, leader, follower);
}

#[test]
fn follower_catches_up_slowly_while_commits_are_slow() {
    let (mut cluster, leader, follower) = cluster_with_lag(10 * FLOW_CONTROL_BYTES);
    slow_down(&mut cluster, leader, follower, GROUP);
    let missed = lag(&cluster, leader, follower);
    (0..8).for_each(|_| run_slow_tick(&mut cluster, leader, GROUP));
    let left = lag(&cluster, leader, follower);
    assert!((missed / 2..missed).contains(&left), "{left} of {missed}");
    (0..30).for_each(|_| run_slow_tick(&mut cluster, leader, GROUP));
    assert_eq!(lag(&cluster, leader, follower), 0);
}

#[test]
fn follower_needed_for_a_majority_catches_up_at_full_speed() {
    let (mut cluster, leader, follower, other) = cluster_with_lag_in_one_group();
    slow_down(&mut cluster, leader, follower, other);
    cluster.starved = Some(((leader + 2) % 3, GROUP));
    let mut written = cluster.nodes[leader].write(Write::set("a", "2"));
    (0..8).for_each(|_| run_slow_tick(&mut cluster, leader, other));
    assert_eq!(poll(&mut written), Some(Ok(Reply::Ok)));
}

#[test]
fn follower_with_a_backlog_in_one_group_accepts_entries_for_another() {
    let (mut cluster, leader, follower, other) = cluster_with_lag_in_one_group();
    cluster.nodes[follower].is_executor_paused = true;
    (0..10).for_each(|_| cluster.run_tick());

    cluster.starved = Some(((leader + 2) % 3, other));
    let partition = other.first_partition().expect("a first group");
    let written = cluster.nodes[leader].write_to(partition, Write::set("a", "1"));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
    assert!(lag(&cluster, leader, follower) > 0, "its backlog is not full");
}

#[test]
fn entries_to_apply_after_a_crash_wait_in_the_log_and_not_in_memory() {
    const ENTRIES: u64 = 600;
    let engine = Arc::new(MemoryEngine::new());
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.engine = engine.clone());
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    engine.flush().unwrap();

    for _ in 0..ENTRIES {
        let mut written = node.write(Write::set("large", vec![b'x'; VALUE_BYTES as usize]));
        (0..4).for_each(|_| node.turn());
        assert_eq!(poll(&mut written), Some(Ok(Reply::Ok)));
    }
    engine.crash(0);

    let mut node = TestNode::with(NodeId(1), 1, node.log.clone(), engine);
    node.send(Input::Cluster(node.state().into()));
    let mut max_waiting = 0;
    for tick in 0..200 {
        // The executor is paused for the first second, and then runs normally.
        node.is_executor_paused = tick < 10;
        node.advance_clock(TICK);
        node.turn();
        let waiting = node.metrics.entries_committed.get() - node.metrics.entries_applied.get();
        max_waiting = max_waiting.max(waiting);
    }

    assert!(node.metrics.entries_applied.get() >= ENTRIES);
    // One round reads two pages of 4 MiB each.
    assert!(max_waiting * VALUE_BYTES < 12 << 20, "{max_waiting}");
}

#[test]
fn restarted_node_is_ready_only_once_it_is_close_to_its_leaders() {
    let (mut cluster, leader, follower) = cluster_with_lag(LOG_BUDGET_BYTES / 2 * 3);
    slow_down(&mut cluster, leader, follower, GROUP);
    let TestNode { log, engine, .. } = &cluster.nodes[follower];
    let restarted = TestNode::with(NodeId(follower as u64 + 1), 3, log.clone(), engine.clone());
    restarted.send(Input::Cluster(restarted.state().into()));
    cluster.nodes[follower] = restarted;

    let is_ready = (0..TICKS_MAX).any(|_| {
        run_slow_tick(&mut cluster, leader, GROUP);
        cluster.nodes[follower].is_ready()
    });

    assert!(is_ready);
    // About 25 more entries are written while the follower receives the ones that it missed.
    let lag = lag(&cluster, leader, follower);
    assert!(lag <= 10, "{lag}");
}

#[test]
fn leader_whose_executor_is_stuck_transfers_leadership_and_leads_again_once_it_has_caught_up() {
    let (mut cluster, leader, _) = TestCluster::start();
    cluster.write(leader, "a", "1", Expiry::None);
    let large = Write::set("large", vec![b'x'; FLOW_CONTROL_BYTES as usize]);
    let committed = cluster.nodes[leader].write(large);
    cluster.nodes[leader].execute();
    cluster.nodes[leader].is_executor_paused = true;
    cluster.settle();

    let waiting = cluster.nodes[leader].write(Write::set("a", "2"));
    assert_eq!(cluster.wait(waiting), Err(RequestError::NotLeader { leader: None }));

    (0..30).for_each(|_| cluster.run_tick());
    let next = cluster.nodes.iter().position(|node| node.leads(GROUP)).expect("a leader");
    assert_ne!(next, leader);
    cluster.write(next, "a", "3", Expiry::None);

    cluster.nodes[leader].is_executor_paused = false;
    assert_eq!(cluster.wait(committed), Ok(Reply::Ok));
    (0..30).for_each(|_| cluster.run_tick());
    assert!(cluster.nodes[leader].leads(GROUP));
}

#[test]
fn node_leads_again_only_once_it_has_caught_up_in_all_groups() {
    let (mut cluster, ..) = TestCluster::with_partitions(3);
    let preferred = cluster.run_with_reports();
    cluster.step_down(preferred, false);
    let deputy = cluster.run_with_reports();
    cluster.nodes[preferred].is_executor_paused = true;
    cluster.write(deputy, "a", "1", Expiry::None);
    cluster.run_with_reports();
    assert_eq!(lag(&cluster, deputy, preferred), 0);

    cluster.step_down(preferred, true);
    assert_eq!(cluster.run_with_reports(), deputy);
    cluster.nodes[preferred].is_executor_paused = false;
    assert_eq!(cluster.run_with_reports(), preferred);
}

#[test]
fn node_that_steps_down_spreads_its_leaderships() {
    let (mut cluster, ..) = TestCluster::with_partitions(18);
    let run_and_count = |cluster: &mut TestCluster| {
        (0..60).for_each(|_| cluster.run_tick());
        [0, 1, 2].map(|at| (1..=18).filter(|id| cluster.nodes[at].leads(GroupId(*id))).count())
    };
    assert_eq!(run_and_count(&mut cluster), [6, 6, 6]);
    cluster.step_down(0, false);
    assert_eq!(run_and_count(&mut cluster), [0, 9, 9]);
}
