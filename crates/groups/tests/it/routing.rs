//! Tests of requests that do not find their leader immediately.

use std::sync::{Arc, Mutex};

use flin_data::operation::{Expiry, Read, Reply, Write};
use flin_data::transaction::{TransactionId, TransactionWrite};
use flin_groups::Input;
use flin_groups::routing::forward::{Forward, Forwarded};
use flin_groups::routing::requests::{BatchResult, Operations, RequestError, Requests, Route};
use flin_groups::routing::router::Router;
use flin_meta::{ClusterState, MemberState};
use flin_proto::peer::LeaderReport;
use flin_storage::ids::{NodeId, PartitionId, Timestamp};

use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::{GROUP, TestCluster};

async fn set(router: Router, route: Route) -> BatchResult {
    router.run(PartitionId(0), Operations::Writes(vec![Write::set("a", "1")]), route).await
}

#[test]
fn request_during_a_leader_transfer_is_redirected_to_the_next_leader() {
    let (mut cluster, leader, _) = TestCluster::start();
    cluster.write(leader, "a", "0", Expiry::None);
    for node in &cluster.nodes {
        node.send(Input::Leaving { node: NodeId(leader as u64 + 1), leaving: true });
    }
    cluster.nodes[leader].send(Input::StepDown { undo: false });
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
fn unreachable_leader_is_reported() {
    let (mut cluster, leader, follower) = TestCluster::start();
    let result = cluster.wait(set(cluster.nodes[follower].router(), Route::LEADER));
    let Err(RequestError::TryLater(message)) = result else { panic!("{result:?}") };
    assert!(message.contains(&format!("node m{}", leader + 1)), "{message}");
}

/// Peers that accept requests but never respond.
#[derive(Default)]
struct Frozen(Mutex<Vec<(NodeId, Forwarded)>>);

impl Forward for Frozen {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        self.0.lock().expect("one thread").push((node, request));
        Ok(())
    }
}

#[test]
fn only_a_write_that_cannot_be_settled_waits_for_a_frozen_leader() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "a", "0", Expiry::None);
    let peers = Arc::new(Frozen::default());
    let node = &cluster.nodes[follower];
    // Creating a router makes the node start serving.
    drop(node.router());
    let router = node.router_with(peers.clone());
    let get = Operations::Reads(vec![Read::Get { key: "a".into() }]);
    let mut read = Box::pin(router.run(PartitionId(0), get, Route::LEADER));
    let mut write = Box::pin(set(router.clone(), Route::LEADER));
    let id = TransactionId { started: Timestamp(1), nonce: 1 };
    let finish = Write::Transaction { id, write: TransactionWrite::Finish { commit: true } };
    let mut step = Box::pin(router.write(PartitionId(0), vec![finish]));
    assert_eq!((poll(&mut read), poll(&mut write), poll(&mut step)), (None, None, None));

    // Only the follower can win the election, because the third node is missing an entry.
    cluster.isolated = Some((leader + 2) % 3);
    cluster.write(leader, "a", "2", Expiry::None);
    cluster.isolated = Some(leader);
    let before = cluster.elapsed;
    assert_eq!(cluster.wait(read), Ok(vec![Reply::Bytes("2".into())]));
    assert!((cluster.elapsed - before).as_secs() < 5);
    assert!(matches!(poll(&mut step), Some(Err(RequestError::Unknown(_)))));
    assert_eq!(poll(&mut write), None);
}

#[test]
fn full_disk_of_a_node_that_was_replaced_or_removed_does_not_count() {
    let node = TestNode::member_of(NodeId(1), 3);
    let router = node.router();
    let mut state = ClusterState::clone(router.topology().cluster.as_ref().expect("it is known"));
    let full = LeaderReport { disk_total_bytes: 1, disk_is_short: true, ..Default::default() };
    node.apply_report(&LeaderReport { node_id: 3, ..full });
    assert!(node.cluster_view.is_any_disk_low());

    state.members.get_mut(&NodeId(3)).expect("a member").state = MemberState::Replaced;
    for _ in 0..2 {
        state.revision += 1;
        node.set_cluster(&state);
        assert!(!node.cluster_view.is_any_disk_low());
        state.members.remove(&NodeId(3));
    }
}
