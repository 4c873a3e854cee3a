//! Tests that a leader executes a request first and replies after the commit.

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_storage::feature_level::FeatureLevel;

use crate::test_batch::{Request, SubmittedBatch, declined_after, done};
use crate::test_cluster::node::poll;
use crate::test_cluster::{GROUP, PARTITION, TICK, TestCluster};

fn increment() -> Write {
    Write::Increment { key: "n".into(), by: 1 }
}

fn get() -> Read {
    Read::Get { key: "n".into() }
}

fn value(text: &'static str) -> Vec<Reply> {
    vec![Reply::Bytes(text.into())]
}

/// Starts three nodes at the newest feature level. Returns the cluster, the leader and the leader's
/// router.
fn start() -> (TestCluster, usize, Router) {
    let (mut cluster, leader, _) = TestCluster::start();
    let router = cluster.nodes[leader].router();
    cluster.nodes[leader].set_feature_level(FeatureLevel::NEWEST);
    (0..20).for_each(|_| cluster.run_tick());
    let written = cluster.nodes[leader].write(increment());
    assert_eq!(cluster.wait(written), Ok(Reply::Int(1)));
    (cluster, leader, router)
}

/// Submits a batch that contains a single script.
fn submit(router: &Router, operations: Vec<Write>) -> SubmittedBatch {
    SubmittedBatch::new(router, vec![Request::script(operations)])
}

#[test]
fn script_runs_on_uncommitted_writes_and_replies_after_their_commit() {
    let (mut cluster, leader, router) = start();
    let groups = cluster.nodes[leader].groups.clone();
    assert_eq!(cluster.wait(groups.read(PARTITION, vec![get()])), Ok(value("1")));
    let mut written = cluster.nodes[leader].write(increment());
    cluster.nodes[leader].turn();
    let mut script = submit(&router, vec![Write::Ask(get())]);
    cluster.nodes[leader].turn();

    assert_eq!(script.results(), [Some(Ok(value("2")))]);
    assert_eq!((poll(&mut written), poll(&mut script.progress)), (None, None));
    assert_eq!(cluster.nodes[leader].read_now("n"), Some(value("1")));

    let last = cluster.nodes[leader].log.last_index(GROUP);
    assert_eq!(cluster.wait(script.progress), done(1));
    assert_eq!(poll(&mut written), Some(Ok(Reply::Int(2))));
    assert_eq!(cluster.nodes[leader].log.last_index(GROUP), last, "it needs no entry");
}

#[test]
fn leader_executes_nothing_more_while_large_replies_wait_for_a_commit() {
    let (mut cluster, leader, router) = start();
    let written = cluster.nodes[leader].write(Write::set("large", vec![0; 1 << 20]));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
    let _uncommitted = cluster.nodes[leader].write(increment());
    let read = || submit(&router, vec![Write::Ask(Read::Get { key: "large".into() })]);
    let scripts: Vec<_> = (0..20).map(|_| read()).collect();
    (0..40).for_each(|_| cluster.nodes[leader].turn());

    assert_eq!(scripts.iter().filter(|script| script.results()[0].is_some()).count(), 8);
    for script in scripts {
        assert_eq!(cluster.wait(script.progress), done(1));
    }
}

#[test]
fn slow_script_is_rolled_back_without_affecting_its_neighbours() {
    let (mut cluster, leader, router) = start();
    let before = cluster.nodes[leader].write(increment());
    let script = submit(&router, vec![increment(); 10_000]);
    let after = cluster.nodes[leader].write(increment());

    assert_eq!(cluster.wait(script.progress), declined_after(0));
    assert_eq!((cluster.wait(before), cluster.wait(after)), (Ok(Reply::Int(2)), Ok(Reply::Int(3))));
    (0..5).for_each(|_| cluster.run_tick());
    assert_eq!(cluster.read((leader + 1) % 3, "n"), value("3").pop());
}

#[test]
fn computation_that_touches_no_rows_counts_against_the_time_slice() {
    let (mut cluster, _, router) = start();
    let computing = |steps| Request { steps, ..Request::script(vec![Write::Ask(get())]) };
    let batch = SubmittedBatch::new(&router, [5_000, 5_000, 10_000].map(computing).into());
    assert_eq!(cluster.wait(batch.progress), declined_after(2));
}

#[test]
fn writes_on_an_isolated_leader_are_not_applied_and_leave_no_rows() {
    let (mut cluster, leader, _) = start();
    cluster.isolated = Some(leader);
    let lost = [(); 2].map(|()| {
        let written = cluster.nodes[leader].write(increment());
        cluster.settle();
        written
    });

    (0..40).for_each(|_| cluster.run_tick());
    cluster.isolated = None;
    for written in lost {
        assert!(matches!(cluster.wait(written), Err(RequestError::NotLeader { .. })));
    }

    (0..60).for_each(|_| cluster.run_tick());
    let leader = cluster.nodes.iter().find(|node| node.leads(GROUP)).expect("a leader");
    let written = leader.write(increment());
    assert_eq!(cluster.wait(written), Ok(Reply::Int(2)));
}

#[test]
fn read_only_script_does_not_reply_on_a_leader_with_an_expired_lease() {
    let (mut cluster, leader, router) = start();
    let groups = cluster.nodes[leader].groups.clone();
    assert_eq!(cluster.wait(groups.read(PARTITION, vec![get()])), Ok(value("1")));
    cluster.isolated = Some(leader);
    let mut under_lease = submit(&router, vec![Write::Ask(get())]);
    cluster.nodes[leader].execute();
    assert_eq!(poll(&mut under_lease.progress), Some(done(1)));

    cluster.nodes[leader].advance_clock(10 * TICK);
    let mut script = submit(&router, vec![Write::Ask(get())]);
    cluster.nodes[leader].execute();
    assert_eq!(script.results(), [Some(Ok(value("1")))], "it has run");
    assert_eq!(poll(&mut script.progress), None);
}

#[test]
fn entry_too_large_for_a_message_is_rejected_and_leaves_nothing_behind() {
    let (mut cluster, leader, _) = TestCluster::start();
    let groups = cluster.nodes[leader].groups.clone();
    let value = Bytes::from(vec![0; 14 << 20]);
    let result = cluster.wait(groups.write(PARTITION, vec![Write::set("n", value); 5]));
    let Err(RequestError::Refused(message)) = result else { panic!("{result:?}") };
    assert!(message.contains("more than 64 MiB"), "{message}");

    let written = cluster.nodes[leader].write(Write::Increment { key: "n".into(), by: 1 });
    assert_eq!(cluster.wait(written), Ok(Reply::Int(1)));
}
