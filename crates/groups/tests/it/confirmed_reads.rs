//! Tests of the reads that a majority confirms without a clock, in clusters without leases.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::{Expiry, Read, Reply};
use flin_groups::routing::forward::{Forward, Forwarded, Run, serve};
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::routing::router::Router;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;

use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::{GROUP, PARTITION, TICK, TICKS_MAX, TestCluster};

/// Records the requests that a node forwards, with the indexes of their receivers.
#[derive(Default)]
struct Sent(Mutex<Vec<(usize, Forwarded)>>);

impl Forward for Sent {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        let receiver = usize::try_from(node.0 - 1).expect("one of three");
        self.0.lock().expect("not poisoned").push((receiver, request));
        Ok(())
    }
}

type PendingRead = Pin<Box<dyn Future<Output = BatchResult>>>;

/// A cluster of three nodes in which `a` is `old`. Its Raft workers run only when a test runs them.
struct Test {
    cluster: TestCluster,
    leader: usize,
    follower: usize,
    routers: Vec<Router>,
    sent: Vec<Arc<Sent>>,
}

impl Test {
    fn start(level: FeatureLevel) -> Self {
        let node = |id| TestNode::configured(NodeId(id), 3, |deps| deps.lease_reads = false);
        let (mut cluster, leader, follower) = TestCluster::of((1..=3).map(node).collect(), 1);
        cluster.write(leader, "a", "old", Expiry::None);
        (0..5).for_each(|_| cluster.run_tick());
        cluster.nodes.iter().for_each(|node| node.set_feature_level(level));

        let sent: Vec<Arc<Sent>> = (0..3).map(|_| Arc::default()).collect();
        let routers = cluster.nodes.iter().zip(&sent);
        let routers = routers.map(|(node, sent)| node.router_with(sent.clone())).collect();
        Test { cluster, leader, follower, routers, sent }
    }

    /// Starts a read of `a` on a node, and runs it until it waits for another node.
    fn get(&self, node: usize) -> PendingRead {
        let router = self.routers[node].clone();
        let mut read: PendingRead =
            Box::pin(
                async move { router.read(PARTITION, vec![Read::Get { key: "a".into() }]).await },
            );
        assert_eq!(run(&mut read), None, "a read needs another node");
        read
    }

    fn take_sent(&self, node: usize) -> Vec<(usize, Forwarded)> {
        std::mem::take(&mut self.sent[node].0.lock().expect("not poisoned"))
    }

    /// Answers requests whose receivers need neither their workers nor other nodes for that.
    fn answer(&self, requests: Vec<(usize, Forwarded)>) {
        for (receiver, request) in requests {
            let (request, answer) = request.into_message(0);
            let groups = &self.cluster.nodes[receiver].groups;
            let mut served = Box::pin(serve(groups, request, async |_, _| Ok(Vec::new())));
            let _ = answer.send(Ok(run(&mut served).expect("the receiver answers at once")));
        }
    }

    /// Stops the leader and its clocks, while the others elect a leader and set `a` to `new`.
    fn depose_leader(&mut self) -> usize {
        let old = self.leader;
        self.cluster.isolated = Some(old);
        let others = [(old + 1) % 3, (old + 2) % 3];

        for _ in 0..TICKS_MAX {
            others.iter().for_each(|node| self.cluster.nodes[*node].advance_clock(TICK));
            self.cluster.settle();
            if let Some(new) =
                others.into_iter().find(|node| self.cluster.nodes[*node].leads(GROUP))
            {
                self.cluster.write(new, "a", "new", Expiry::None);
                assert!(self.cluster.nodes[old].leads(GROUP), "the old leader has noticed nothing");
                return new;
            }
        }
        panic!("no leader was elected");
    }
}

/// Polls `work` until it completes, or waits for more than its own yields.
fn run<T>(work: &mut Pin<Box<impl Future<Output = T> + ?Sized>>) -> Option<T> {
    (0..5).find_map(|_| poll(work))
}

fn value(text: &'static str) -> Option<BatchResult> {
    Some(Ok(vec![Reply::Bytes(text.into())]))
}

#[test]
fn leader_confirms_its_reads_while_all_raft_workers_are_blocked() {
    let test = Test::start(FeatureLevel::SIXTH);
    let mut read = test.get(test.leader);
    test.answer(test.take_sent(test.leader));
    assert_eq!(run(&mut read), value("old"));
}

#[test]
fn reads_that_arrive_during_a_round_share_the_next_one_which_asks_one_voter() {
    let test = Test::start(FeatureLevel::SIXTH);
    let mut first = test.get(test.leader);
    let mut later = [test.get(test.leader), test.get(test.leader)];

    test.answer(test.take_sent(test.leader));
    assert_eq!(run(&mut first), value("old"));
    assert_eq!(later.each_mut().map(run), [None, None]);

    let second_round = test.take_sent(test.leader);
    assert_eq!(second_round.len(), 1);
    test.answer(second_round);
    assert_eq!(later.each_mut().map(run), [value("old"), value("old")]);
}

#[test]
fn leader_turns_to_the_other_voter_when_one_stops_answering() {
    let test = Test::start(FeatureLevel::SIXTH);
    let mut read = test.get(test.leader);
    test.answer(test.take_sent(test.leader));
    assert_eq!(run(&mut read), value("old"));

    let mut read = test.get(test.leader);
    let unanswered = test.take_sent(test.leader);
    test.cluster.nodes[test.leader].advance_clock(Duration::from_millis(5));
    assert_eq!(run(&mut read), None);
    test.answer(test.take_sent(test.leader));
    assert_eq!(run(&mut read), value("old"));

    let _next = test.get(test.leader);
    let asked: Vec<usize> = test.take_sent(test.leader).iter().map(|(node, _)| *node).collect();
    assert_eq!(asked, [3 - test.leader - unanswered[0].0]);
}

#[test]
fn read_through_a_follower_needs_no_further_message() {
    let test = Test::start(FeatureLevel::SIXTH);
    let mut read = test.get(test.follower);
    test.answer(test.take_sent(test.follower));
    assert_eq!(run(&mut read), value("old"));
    assert!(test.take_sent(test.leader).is_empty());
}

#[test]
fn leader_whose_clocks_stood_still_serves_no_stale_read() {
    let mut test = Test::start(FeatureLevel::SIXTH);
    test.depose_leader();

    let mut read = test.get(test.leader);
    let queries = test.take_sent(test.leader);
    assert_eq!(queries.len(), 2);
    test.answer(queries);
    assert_eq!(run(&mut read), None);
    test.cluster.settle();
    assert_eq!(run(&mut read), None);
}

#[test]
fn deposed_leader_does_not_answer_a_forwarded_read_from_a_later_term() {
    let mut test = Test::start(FeatureLevel::SIXTH);
    let new = test.depose_leader();
    let follower = 3 - test.leader - new;

    let _read = test.get(follower);
    let (_, mut request) = test.take_sent(follower).pop().unwrap();
    assert_eq!(request.terms.len(), 1);
    request.run = Run::Read(Read::encode_all(&[Read::Get { key: "a".into() }]));

    let groups = &test.cluster.nodes[test.leader].groups;
    let (request, _) = request.into_message(0);
    let mut served = Box::pin(serve(groups, request, async |_, _| Ok(Vec::new())));
    assert_eq!(run(&mut served), None);
    test.answer(test.take_sent(test.leader));
    assert_eq!(run(&mut served), None);
}

#[test]
fn nodes_below_level_6_send_no_terms_and_use_a_read_index() {
    let mut test = Test::start(FeatureLevel::FIFTH);
    let _forwarded = test.get(test.follower);
    assert!(test.take_sent(test.follower).pop().unwrap().1.terms.is_empty());

    let read = test.get(test.leader);
    assert_eq!(Some(test.cluster.wait(read)), value("old"));
    assert!(test.take_sent(test.leader).is_empty());
}

#[test]
fn former_leader_does_not_answer_a_waiting_read_with_the_writes_of_its_successor() {
    let mut test = Test::start(FeatureLevel::FIFTH);
    let old = test.leader;
    test.cluster.nodes[old].is_executor_paused = true;
    let groups = test.cluster.nodes[old].groups.clone();
    let mut read = Box::pin(groups.read(PARTITION, vec![Read::Get { key: "a".into() }]));
    assert_eq!(run(&mut read), None);
    test.cluster.settle();

    test.depose_leader();
    test.cluster.isolated = None;
    (0..5).for_each(|_| test.cluster.run_tick());
    test.cluster.nodes[old].is_executor_paused = false;
    test.cluster.settle();
    assert_eq!(run(&mut read), Some(Err(RequestError::NotLeader { leader: None })));
}
