//! Requests that do not find their leader at once.

use flin_data::operation::{Expiry, Write};
use flin_groups::Input;
use flin_groups::routing::requests::{BatchResult, Operations, RequestError, Requests, Route};
use flin_groups::routing::router::Router;
use flin_storage::ids::{NodeId, PartitionId};

use crate::GROUP;
use crate::test_cluster::TestCluster;
use crate::test_node::{TestNode, poll};

async fn set(router: Router, route: Route) -> BatchResult {
    router.run(PartitionId(0), Operations::Writes(vec![Write::set("a", "1")]), route).await
}

#[test]
fn request_during_a_leader_transfer_is_redirected_to_the_next_leader() {
    let (mut cluster, leader, _) = TestCluster::start();
    cluster.write(leader, "a", "0", Expiry::None);
    for node in &cluster.nodes {
        node.tell(Input::Leaving { node: NodeId(leader as u64 + 1), leaving: true });
    }
    cluster.nodes[leader].tell(Input::StepDown { undo: false });
    let result = cluster.wait(set(cluster.nodes[leader].router(), Route::LOCAL));
    let next = cluster.nodes.iter().position(|node| node.leads(GROUP)).expect("a leader");
    assert_ne!(next, leader);
    assert_eq!(result, Err(RequestError::NotLeader { leader: Some(NodeId(next as u64 + 1)) }));
}

#[test]
fn request_that_is_not_forwarded_fails_if_no_leader_is_elected() {
    let mut node = TestNode::member_of(NodeId(1), 3);
    let mut request = Box::pin(set(node.router(), Route::LOCAL));
    assert_eq!(poll(&mut request), None);
    node.run_seconds(1);
    assert_eq!(poll(&mut request), Some(Err(RequestError::NotLeader { leader: None })));
}

#[test]
fn leader_that_cannot_be_reached_is_named() {
    let (mut cluster, leader, follower) = TestCluster::start();
    let result = cluster.wait(set(cluster.nodes[follower].router(), Route::LEADER));
    let Err(RequestError::TryLater(words)) = result else { panic!("{result:?}") };
    assert!(words.contains(&format!("node m{}", leader + 1)), "{words}");
}
