//! Tests that a node with a defect leads only if no other node can.

use flin_data::operation::{Expiry, Read, Reply};
use flin_groups::routing::requests::RequestError;
use flin_storage::ids::NodeId;

use crate::test_cluster::node::TestNode;
use crate::test_cluster::{PARTITION, TestCluster};

#[test]
fn leadership_leaves_corrupted_nodes_until_none_is_intact() {
    let (mut cluster, ..) = TestCluster::start();
    let mut leaders = vec![cluster.run_with_reports()];
    for damaged in 0..3 {
        cluster.nodes[leaders[damaged]].cluster_view.defects.record_corruption("a wrong checksum");
        leaders.push(cluster.run_with_reports());
    }
    assert_eq!(leaders.pop(), leaders.last().copied());
    leaders.sort_unstable();
    assert_eq!(leaders, [0, 1, 2]);
}

/// Starts three nodes. Each one starts out knowing that it has diverged, unless it is listed in
/// `intact`.
fn differing_cluster(intact: &[u64]) -> (TestCluster, usize) {
    let node = |node| {
        TestNode::configured(NodeId(node), 3, |deps| {
            if !intact.contains(&node) {
                deps.cluster_view.defects.record_divergence();
            }
        })
    };
    let (mut cluster, ..) = TestCluster::of((1..=3).map(node).collect(), 1);
    let leader = cluster.run_with_reports();
    cluster.write(leader, "a", "1", Expiry::None);
    (cluster, leader)
}

fn read_as_leader(cluster: &mut TestCluster, node: usize) -> Result<Vec<Reply>, RequestError> {
    let groups = cluster.nodes[node].groups.clone();
    cluster.wait(groups.read(PARTITION, vec![Read::Get { key: "a".into() }]))
}

#[test]
fn node_that_diverged_before_starting_neither_leads_nor_serves_reads() {
    for intact in 0..3 {
        let (mut cluster, leader) = differing_cluster(&[intact as u64 + 1]);
        assert_eq!(leader, intact);
        assert_eq!(cluster.read((leader + 1) % 3, "a"), None);
    }
}

#[test]
fn diverged_leader_serves_reads_only_while_no_other_node_can_lead() {
    let (mut cluster, leader) = differing_cluster(&[]);
    assert_eq!(read_as_leader(&mut cluster, leader), Ok(vec![Reply::Bytes("1".into())]));

    let mut intact = cluster.nodes[(leader + 1) % 3].report();
    intact.defects = None;
    cluster.nodes[leader].apply_report(&intact);
    assert_eq!(read_as_leader(&mut cluster, leader), Err(RequestError::NotLeader { leader: None }));
}
