//! Tests of follower reads in a three-node cluster, where one node may be isolated.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Expiry, Read, Reply};
use flin_groups::STALENESS_MAX;
use flin_groups::routing::forward::{Forward, Forwarded, Run, serve};
use flin_groups::routing::requests::{BatchResult, Requests};
use flin_groups::routing::router::Router;
use flin_storage::ids::NodeId;
use futures::future::{join, join_all};

use crate::test_cluster::node::poll;
use crate::test_cluster::{PARTITION, TICKS_MAX, TestCluster};

fn value(text: &'static str) -> Option<Reply> {
    Some(Reply::Bytes(Bytes::from_static(text.as_bytes())))
}

#[test]
fn isolated_follower_answers_until_it_is_too_stale() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "a", "1", Expiry::None);
    assert_eq!(
        cluster.read(follower, "a"),
        value("1"),
        "the first read waits for a freshness check"
    );

    cluster.write(leader, "a", "2", Expiry::None);
    cluster.isolated = Some(follower);
    cluster.write(leader, "a", "3", Expiry::None);
    let isolated_at = cluster.elapsed;

    let alone = loop {
        let alone = cluster.elapsed - isolated_at;
        let Some(reply) = cluster.read(follower, "a") else { break alone };
        assert_ne!(Some(reply), value("3"), "the follower cannot know this write");
        assert!(alone <= STALENESS_MAX, "a write made {alone:?} ago is missing");
        cluster.run_tick();
    };
    assert!(
        alone > STALENESS_MAX / 2,
        "the follower was fresh, but stopped answering after {alone:?}"
    );

    cluster.isolated = None;
    for _ in 0..TICKS_MAX {
        cluster.run_tick();
        if cluster.read(follower, "a") == value("3") {
            return;
        }
    }
    panic!("the follower has reconnected but does not answer");
}

#[test]
fn follower_leaves_expired_keys_to_the_leader() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "brief", "1", Expiry::In(1_000));
    cluster.write(leader, "lasting", "2", Expiry::None);
    assert_eq!(cluster.read(follower, "brief"), value("1"));
    // Isolate the follower, so that it does not receive the command that removes the key.
    cluster.isolated = Some(follower);
    cluster.nodes.iter().for_each(|node| node.advance_clock(Duration::from_millis(1_000)));
    assert_eq!(cluster.read(follower, "brief"), None);
    assert_eq!(cluster.read(follower, "lasting"), value("2"));
}

/// Records the requests that a router sends to the leader.
#[derive(Default)]
struct Sent(Mutex<Vec<Forwarded>>);

impl Forward for Sent {
    fn forward(&self, _node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        self.0.lock().expect("not poisoned").push(request);
        Ok(())
    }
}

/// A cluster in which `a` is 1 and the leader holds a lease, together with a follower's router.
struct Reading {
    cluster: TestCluster,
    leader: usize,
    follower: usize,
    router: Router,
    sent: Arc<Sent>,
}

impl Reading {
    fn start() -> Self {
        let (mut cluster, leader, follower) = TestCluster::start();
        cluster.write(leader, "a", "1", Expiry::None);
        (0..5).for_each(|_| cluster.run_tick());
        let groups = cluster.nodes[leader].groups.clone();
        cluster
            .wait(groups.read(PARTITION, vec![Read::Get { key: "a".into() }]))
            .expect("it leads");
        let sent = Arc::<Sent>::default();
        let router = cluster.nodes[follower].router_with(sent.clone());
        Reading { cluster, leader, follower, router, sent }
    }

    fn get(&self) -> impl Future<Output = BatchResult> + use<> {
        let router = self.router.clone();
        async move { router.read(PARTITION, vec![Read::Get { key: "a".into() }]).await }
    }

    /// Makes the leader answer the requests sent so far, and returns for each one whether it was a
    /// position query.
    fn answer(&mut self) -> Vec<bool> {
        let groups = self.cluster.nodes[self.leader].groups.clone();
        let answer = |request: Forwarded| {
            let is_question = matches!(request.run, Run::Positions(_));
            let (request, answer) = request.into_message(0);
            let served = serve(&groups, request, async |_, _| Ok(Vec::new()));
            answer.send(Ok(self.cluster.wait(served))).expect("the router waits");
            is_question
        };
        std::mem::take(&mut *self.sent.0.lock().expect("not poisoned"))
            .into_iter()
            .map(answer)
            .collect()
    }

    /// Runs `work` to completion. Returns its result and, for each request sent to the leader,
    /// whether it was a position query.
    fn finish<T>(&mut self, work: impl Future<Output = T>) -> (T, Vec<bool>) {
        let mut work = Box::pin(work);
        let mut requests = Vec::new();
        for _ in 0..TICKS_MAX {
            match poll(&mut work) {
                Some(result) => return (result, requests),
                None => requests.extend(self.answer()),
            }
        }
        panic!("it is never done");
    }
}

fn found(text: &'static str) -> BatchResult {
    Ok(value(text).into_iter().collect::<Vec<_>>())
}

#[test]
fn linearizable_reads_share_one_request_to_the_leader() {
    let mut reading = Reading::start();
    let reads = join_all([(); 5].map(|()| reading.get()));
    assert_eq!(reading.finish(reads), (vec![found("1"); 5], vec![true]));
}

#[test]
fn lagging_follower_forwards_reads_and_soon_stops_requesting_a_read_index() {
    let mut reading = Reading::start();
    reading.cluster.isolated = Some(reading.follower);
    reading.cluster.write(reading.leader, "a", "2", Expiry::None);
    assert_eq!(reading.finish(reading.get()), (found("2"), vec![true, false]));
    assert_eq!(reading.finish(reading.get()), (found("2"), vec![false]));
}

#[test]
fn read_does_not_use_a_read_index_requested_before_it_began() {
    let mut reading = Reading::start();
    let mut early = Box::pin(reading.get());
    assert_eq!([poll(&mut early), poll(&mut early)], [None, None]);
    assert_eq!(reading.answer(), [true]);
    reading.cluster.isolated = Some(reading.follower);
    reading.cluster.write(reading.leader, "a", "2", Expiry::None);

    let mut late = Box::pin(reading.get());
    assert_eq!(poll(&mut late), None);
    assert_eq!(reading.finish(join(early, late)), ((found("1"), found("2")), vec![true, false]));
}
