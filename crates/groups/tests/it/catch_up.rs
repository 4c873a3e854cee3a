//! A follower that was away catches up.

use flin_state::operation::{Expiry, Write};

use crate::GROUP;
use crate::test_cluster::TestCluster;
use crate::test_node::LOG_BUDGET_BYTES;

const VALUE_BYTES: u64 = 60 << 10;

/// Writes about so many bytes, while the nodes keep their logs within their limits.
fn write_bytes(cluster: &mut TestCluster, leader: usize, bytes: u64) {
    let groups = cluster.nodes[leader].groups.clone();
    for _ in 0..bytes / VALUE_BYTES {
        let write = Write::set("large", vec![b'x'; VALUE_BYTES as usize]);
        cluster.wait(groups.write(GROUP, vec![write])).expect("the leader has a majority");
        cluster.nodes.iter_mut().for_each(|node| node.compact_log());
    }
}

/// A cluster with its leader, and a follower that was down while so many bytes were written.
fn cluster_with_lag(bytes: u64) -> (TestCluster, usize, usize) {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "a", "1", Expiry::None);
    cluster.isolated = Some(follower);
    (0..20).for_each(|_| cluster.run_tick());
    write_bytes(&mut cluster, leader, bytes);
    cluster.isolated = None;
    (cluster, leader, follower)
}

fn assert_catches_up(cluster: &mut TestCluster, leader: usize, follower: usize) {
    (0..20).for_each(|_| cluster.run_tick());
    let last = |node: usize| cluster.nodes[node].log.last_index(GROUP);
    assert_eq!(last(follower), last(leader));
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
