//! Tests that run a node's Raft store step by step.

mod catch_up;
mod confirmed_reads;
mod defects;
mod disk_reads;
mod engine_failure;
mod event_loop;
mod eviction;
mod executor;
mod follower_batches;
mod follower_reads;
mod handovers;
mod large_removals;
mod large_rounds;
mod log_entries;
mod log_holds;
mod old_level;
mod processes;
mod rare_faults;
mod request_batches;
mod rounds;
mod routing;
mod slow_reads;
mod snapshots;
mod startup;
mod test_batch;
mod test_cluster;

use std::collections::BTreeMap;
use std::time::Duration;

use flin_data::operation::{Condition, Expiry, Reply, Write};
use flin_groups::Input;
use flin_groups::routing::cluster_view::DiskSpace;
use flin_groups::routing::requests::RequestError;
use flin_meta::{MoveJob, Placement};
use flin_proto::peer::{GroupMember, LeaderReport, LedGroup};
use flin_storage::ids::{NodeId, ReplicaId, Term};
use test_cluster::node::{TestNode, poll};
use test_cluster::{GROUP, TestCluster};

/// Executes a write on a node that forms a majority on its own.
fn query(node: &mut TestNode, write: Write) -> Result<Reply, RequestError> {
    let mut answer = node.write(write);
    node.turn();
    node.turn();
    poll(&mut answer).expect("a single voter commits immediately")
}

/// Returns a report from a leader on another node, whose group does not include `gone`.
fn report_without(gone: ReplicaId) -> LeaderReport {
    let others = [1, 2, 3, 20].into_iter().filter(|replica| *replica != gone.0);
    let members = others.map(|replica| GroupMember { replica, node: replica, votes: true });
    let led = LedGroup {
        group: GROUP.0.into(),
        term: 9,
        members: members.collect(),
        ..LedGroup::default()
    };
    LeaderReport { node_id: 3, groups: vec![led], ..LeaderReport::default() }
}

#[test]
fn node_creates_a_new_replica_of_a_group_after_it_has_removed_the_old_one() {
    let mut node = TestNode::member_of(NodeId(1), 4);
    let before = node.state();
    node.send(Input::Cluster(before.clone().into()));
    node.turn();
    let old = before.replicas_of(GROUP).iter().find(|placed| placed.node == NodeId(1));
    let old = old.expect("three of four nodes hold it").replica;
    assert!(node.replicas().contains(&(GROUP, old)));

    // Remove the old replica from the placement, and add a job that creates a new one on this node.
    let mut after = before;
    let elsewhere = ReplicaId(20);
    let here = ReplicaId(21);
    for placed in after
        .replicas_mut(GROUP)
        .expect("it exists")
        .iter_mut()
        .filter(|placed| placed.replica == old)
    {
        *placed = Placement { replica: elsewhere, node: NodeId(4) };
    }
    let add = Some(Placement { replica: here, node: NodeId(1) });
    after.jobs = BTreeMap::from([(GROUP, MoveJob { id: 1, add, remove: None, undo: false })]);
    after.next_replica_id = ReplicaId(22);
    after.next_job_id = 2;
    after.revision += 1;
    node.send(Input::Cluster(after.into()));
    node.turn();
    assert!(
        node.replicas().contains(&(GROUP, old)),
        "the replica has not been reported as unneeded"
    );

    // The removed replica campaigns forever, in terms that no other member knows about.
    node.update_leader(GROUP, Term(14));
    node.apply_report(&report_without(old));
    node.run_seconds(2);
    assert!(!node.replicas().contains(&(GROUP, old)));
    assert!(node.replicas().contains(&(GROUP, here)), "{:?}", node.replicas());

    // After the removal, those terms do not mask the leader.
    node.apply_report(&report_without(old));
    let known = node.cluster_view.leadership(GROUP);
    assert_eq!((known.term, known.leader), (Term(9), Some(NodeId(3))));
}

#[test]
fn leader_serves_reads_immediately_until_its_lease_expires() {
    let (mut cluster, leader, _) = TestCluster::start();
    (0..5).for_each(|_| cluster.run_tick());

    assert_eq!(cluster.nodes[leader].read_now("a"), None, "no read index is confirmed yet");
    cluster.settle();
    let node = &cluster.nodes[leader];
    assert_eq!(node.read_now("a"), Some(vec![Reply::Nil]));
    node.advance_clock(Duration::from_millis(500));
    assert_eq!(node.read_now("a"), Some(vec![Reply::Nil]));
    node.advance_clock(Duration::from_millis(100));
    assert_eq!(node.read_now("a"), None, "the lease has expired");

    // The lease is renewed as long as there are reads.
    for _ in 0..20 {
        cluster.run_tick();
        cluster.nodes[leader].read_now("a");
    }
    assert_eq!(cluster.nodes[leader].read_now("a"), Some(vec![Reply::Nil]));
}

#[test]
fn writes_that_add_data_are_rejected_while_the_disk_is_nearly_full() {
    let mut node = TestNode::member_of(NodeId(1), 1);
    node.send(Input::Cluster(node.state().into()));
    node.learn_state();
    node.run_seconds(3);
    let delete = || Write::Delete { keys: vec!["a".into()] };
    assert_eq!(query(&mut node, Write::set("a", "1")), Ok(Reply::Ok));

    node.set_disk(DiskSpace { total: 100, free: 5, is_short: true, reserve: 0 });
    let refused = query(&mut node, Write::set("b", "2"));
    let Err(RequestError::NoSpace(message)) = &refused else { panic!("{refused:?}") };
    assert!(message.contains("m1"), "{message}");
    assert!(query(&mut node, Write::Atomic(vec![delete(), Write::set("a", "2")])).is_err());
    assert_eq!(query(&mut node, delete()), Ok(Reply::Int(1)));

    node.set_disk(DiskSpace { total: 100, free: 50, is_short: false, reserve: 0 });
    assert_eq!(query(&mut node, Write::set("b", "2")), Ok(Reply::Ok));
}

#[test]
fn large_writes_wait_until_earlier_ones_are_applied() {
    let mut node = TestNode::member_of(NodeId(1), 1);
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);

    // The limit allows only one large write at a time.
    let value = |byte: u8| vec![byte; 1 << 20];
    let mut answers: Vec<_> =
        (0..4).map(|byte| node.write(Write::set("large", value(byte)))).collect();
    let mut small = node.write(Write::set("small", "1"));

    let mut decided = Vec::new();
    for _ in 0..20 {
        node.turn();
        decided.push(answers.iter_mut().filter_map(poll).inspect(|a| assert!(a.is_ok())).count());
        answers.drain(..*decided.last().expect("it was pushed"));
        if answers.is_empty() {
            break;
        }
    }

    assert_eq!(decided.iter().sum::<usize>(), 4, "{decided:?}");
    assert!(decided.iter().all(|count| *count <= 1), "{decided:?}");
    node.turn();
    assert_eq!(poll(&mut small), Some(Ok(Reply::Ok)));
}

#[test]
fn full_cache_evicts_keys_that_expire_soonest_and_none_without_a_ttl() {
    let mut node = TestNode::new_cache("volatile-ttl", 200 << 10);
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);

    let hours = |hours: i64| Expiry::In(hours * 3_600_000);
    let kinds = [("for-ever", Expiry::None), ("late", hours(2)), ("soon", hours(1))];
    for (kind, expiry) in kinds {
        for number in 0..100 {
            let key = format!("{kind}-{number}").into();
            let value = vec![b'x'; 1 << 10].into();
            let condition = Condition::Always;
            let write = Write::Set { key, value, expiry, condition, return_old: false };
            assert_eq!(query(&mut node, write), Ok(Reply::Ok));
        }
    }
    node.run_seconds(10);

    let mut left = |kind| {
        let keys = (0..100).map(|number| format!("{kind}-{number}").into()).collect();
        match query(&mut node, Write::Delete { keys }) {
            Ok(Reply::Int(left)) => left,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((left("for-ever"), left("soon")), (100, 0));
    let late = left("late");
    assert!((80..100).contains(&late), "{late}");
}

/// Returns whether the leader of three nodes still answers a read locally when `time` has passed
/// since its leadership was confirmed. Another node allows leases of 50 ms.
fn has_lease_after(lease_reads: bool, time: Duration) -> bool {
    let node = |id| TestNode::configured(NodeId(id), 3, |deps| deps.lease_reads = lease_reads);
    let (mut cluster, leader, follower) = TestCluster::of((1..=3).map(node).collect(), 1);
    let report = LeaderReport { lease_us: 50_000, ..cluster.nodes[follower].report() };
    cluster.nodes[leader].apply_report(&report);
    (0..5).for_each(|_| cluster.run_tick());

    cluster.nodes[leader].read_now("a");
    cluster.settle();
    cluster.nodes[leader].advance_clock(time);
    cluster.nodes[leader].read_now("a").is_some()
}

#[test]
fn lease_is_shortened_to_fit_the_election_timeout_of_another_node() {
    assert!(has_lease_after(true, Duration::from_millis(49)));
    assert!(!has_lease_after(true, Duration::from_millis(50)));
}

#[test]
fn leader_without_lease_reads_does_not_trust_a_stopped_clock() {
    assert!(!has_lease_after(false, Duration::ZERO));
}

#[test]
fn only_voter_reads_without_its_worker_or_a_clock() {
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.lease_reads = false);
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    node.advance_clock(Duration::from_secs(3_600));
    assert_eq!(node.read_now("a"), Some(vec![Reply::Nil]));
}
