//! Tests that a node becomes ready without waiting for ticks.

use flin_storage::ids::NodeId;

use crate::test_cluster::GROUP;
use crate::test_cluster::node::TestNode;

/// Tells a node its cluster state, and runs it until it is idle. The clock stands still.
fn start_without_ticks(mut node: TestNode) -> TestNode {
    node.set_cluster(&node.state());
    while node.is_busy() {
        node.turn();
    }
    node
}

#[test]
fn only_node_of_a_cluster_is_ready_before_its_first_tick_even_after_a_restart() {
    let node = start_without_ticks(TestNode::member_of(NodeId(1), 1));
    assert!(node.is_ready() && node.leads(GROUP));

    let restarted = TestNode::with(NodeId(1), 1, node.log.clone(), node.engine.clone());
    let restarted = start_without_ticks(restarted);
    assert!(restarted.is_ready() && restarted.leads(GROUP));
}

#[test]
fn only_replica_waits_for_leases_to_expire_if_the_cluster_has_other_members() {
    let node = start_without_ticks(TestNode::member_of(NodeId(1), 2));
    assert!(node.leads(GROUP));

    let restarted = TestNode::with(NodeId(1), 2, node.log.clone(), node.engine.clone());
    assert!(!start_without_ticks(restarted).leads(GROUP));
}
