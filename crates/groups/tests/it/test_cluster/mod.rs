//! An in-memory cluster of three nodes, one of which may be isolated.

pub mod node;
pub mod regrouping;
pub mod transfers;

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, Read, Reply, Write};
use flin_groups::Input;
use flin_groups::routing::requests::{Operations, Requests, Route};
use flin_storage::ids::{GroupId, NodeId, PartitionId};

use self::node::TestNode;

/// The first partition, and the group that initially owns it.
pub const PARTITION: PartitionId = PartitionId(0);
pub const GROUP: GroupId = GroupId(1);

pub const TICK: Duration = Duration::from_millis(100);
/// A limit on ticks that is far higher than any test needs.
pub const TICKS_MAX: usize = 100;

pub struct TestCluster {
    pub nodes: Vec<TestNode>,
    /// The node whose incoming and outgoing messages are dropped.
    pub isolated: Option<usize>,
    /// A node that receives only heartbeats, and no entries, from the given group.
    pub starved: Option<(usize, GroupId)>,
    /// The largest number of bytes that one node has sent to another in a single burst.
    pub burst_bytes: usize,
    /// The time since the cluster started.
    pub elapsed: Duration,
}

impl TestCluster {
    /// Starts three nodes. Returns the cluster and the indexes of the partition's leader and of a
    /// follower.
    pub fn start() -> (TestCluster, usize, usize) {
        Self::with_partitions(1)
    }

    /// Works like `start`, but with `count` partitions. The returned leader is the leader of
    /// [`GROUP`].
    pub fn with_partitions(count: u16) -> (TestCluster, usize, usize) {
        Self::of((1..=3).map(|node| TestNode::member_of(NodeId(node), 3)).collect(), count)
    }

    /// Works like `with_partitions`, but uses the given nodes.
    pub fn of(mut nodes: Vec<TestNode>, count: u16) -> (TestCluster, usize, usize) {
        nodes.iter_mut().for_each(|node| node.genesis.partitions = count);
        nodes.iter().for_each(|node| node.send(Input::Cluster(node.state().into())));
        let mut cluster = TestCluster {
            nodes,
            isolated: None,
            starved: None,
            burst_bytes: 0,
            elapsed: Duration::ZERO,
        };

        for _ in 0..TICKS_MAX {
            cluster.run_tick();
            if let Some(leader) = cluster.nodes.iter().position(|node| node.leads(GROUP)) {
                return (cluster, leader, (leader + 1) % 3);
            }
        }
        panic!("no leader was elected");
    }

    /// Makes a node step down, or allows it to lead again if `undo` is true. The other nodes are
    /// notified, as they would be by the transport.
    pub fn step_down(&self, at: usize, undo: bool) {
        let node = NodeId(at as u64 + 1);
        for (index, receiver) in self.nodes.iter().enumerate() {
            receiver.send(match index == at {
                true => Input::StepDown { undo },
                false => Input::Leaving { node, leaving: !undo },
            });
        }
    }

    pub fn run_tick(&mut self) {
        self.elapsed += TICK;
        self.nodes.iter().for_each(|node| node.advance_clock(TICK));
        self.nodes.iter_mut().for_each(TestNode::turn);
        self.settle();
    }

    /// Runs the cluster for four seconds while the nodes exchange reports, and returns the leader
    /// of [`GROUP`].
    pub fn run_with_reports(&mut self) -> usize {
        for _ in 0..40 {
            self.run_tick();
            let reports: Vec<_> = self.nodes.iter().map(TestNode::report).collect();
            reports
                .iter()
                .for_each(|report| self.nodes.iter().for_each(|to| to.apply_report(report)));
        }
        self.nodes.iter().position(|node| node.leads(GROUP)).expect("a leader")
    }

    /// Delivers messages until none are left and all nodes are idle.
    pub fn settle(&mut self) {
        loop {
            let mut busy = false;
            for at in 0..self.nodes.len() {
                busy |= self.nodes[at].is_busy();
                self.nodes[at].turn();
                for (to, mut messages) in self.nodes[at].take_messages() {
                    let to = usize::try_from(to.0 - 1).expect("one of three");
                    messages
                        .retain(|sent| !sent.is_append() || self.starved != Some((to, sent.group)));
                    let bytes = messages.iter().map(|message| message.bytes.len()).sum();
                    self.burst_bytes = self.burst_bytes.max(bytes);
                    if ![Some(at), Some(to)].contains(&self.isolated) {
                        self.nodes[to].send(Input::Messages(messages));
                        busy = true;
                    }
                }
            }
            if !busy {
                return;
            }
        }
    }

    /// Runs the cluster until `work` completes.
    pub fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        for _ in 0..TICKS_MAX {
            for _ in 0..2 {
                if let Poll::Ready(outcome) =
                    work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
                {
                    return outcome;
                }
                self.settle();
            }
            self.run_tick();
        }
        panic!("it is never done");
    }

    pub fn write(&mut self, node: usize, key: &'static str, value: &'static str, expiry: Expiry) {
        let key = Bytes::from_static(key.as_bytes());
        let value = Bytes::from_static(value.as_bytes());
        let set =
            Write::Set { key, value, expiry, condition: Condition::Always, return_old: false };
        let groups = self.nodes[node].groups.clone();
        let replies = self.wait(groups.write(PARTITION, vec![set]));
        assert_eq!(replies.expect("the leader has a majority"), [Reply::Ok]);
    }

    /// Reads a key from a follower. Returns `None` if the follower defers to the leader.
    pub fn read(&mut self, node: usize, key: &'static str) -> Option<Reply> {
        let router = self.nodes[node].router();
        let reads = Operations::Reads(vec![Read::Get { key: Bytes::from_static(key.as_bytes()) }]);
        let route = Route { forward: false, stale_reads: true };
        self.wait(router.run(PARTITION, reads, route)).ok()?.pop()
    }
}
