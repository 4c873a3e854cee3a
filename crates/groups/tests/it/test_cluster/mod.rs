//! Three nodes in memory, of which one may be isolated.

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

/// The first partition, and the group that it begins in.
pub const PARTITION: PartitionId = PartitionId(0);
pub const GROUP: GroupId = GroupId(1);

pub const TICK: Duration = Duration::from_millis(100);
/// Far more than any test needs.
pub const TICKS_MAX: usize = 100;

pub struct TestCluster {
    pub nodes: Vec<TestNode>,
    /// The node whose messages are lost, to it and from it.
    pub isolated: Option<usize>,
    /// The node that gets no entries of a group, only its heartbeats.
    pub starved: Option<(usize, GroupId)>,
    /// The most bytes that one node has sent to another at once.
    pub burst_bytes: usize,
    /// The time since the start.
    pub elapsed: Duration,
}

impl TestCluster {
    /// Starts three nodes; returns the indexes of the partition's leader and of a follower.
    pub fn start() -> (TestCluster, usize, usize) {
        Self::with_partitions(1)
    }

    /// The same with more partitions than that of [`GROUP`].
    pub fn with_partitions(count: u16) -> (TestCluster, usize, usize) {
        Self::of((1..=3).map(|node| TestNode::member_of(NodeId(node), 3)).collect(), count)
    }

    /// The same with these three nodes.
    pub fn of(mut nodes: Vec<TestNode>, count: u16) -> (TestCluster, usize, usize) {
        nodes.iter_mut().for_each(|node| node.genesis.partitions = count);
        nodes.iter().for_each(|node| node.tell(Input::Cluster(node.state().into())));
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

    /// Lets a node step down, or lead again. The others learn of it, as from its transport.
    pub fn step_down(&self, at: usize, undo: bool) {
        let node = NodeId(at as u64 + 1);
        for (index, told) in self.nodes.iter().enumerate() {
            told.tell(match index == at {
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

    /// Runs four seconds in which the nodes exchange their reports, and returns the leader of
    /// [`GROUP`].
    pub fn run_with_reports(&mut self) -> usize {
        for _ in 0..40 {
            self.run_tick();
            let reports: Vec<_> = self.nodes.iter().map(TestNode::report).collect();
            reports.iter().for_each(|it| self.nodes.iter().for_each(|to| to.apply_report(it)));
        }
        self.nodes.iter().position(|node| node.leads(GROUP)).expect("a leader")
    }

    /// Delivers messages until there are none, and no node has anything to do.
    pub fn settle(&mut self) {
        loop {
            let mut busy = false;
            for at in 0..self.nodes.len() {
                busy |= self.nodes[at].is_busy();
                self.nodes[at].turn();
                for (to, mut messages) in self.nodes[at].take_messages() {
                    let to = usize::try_from(to.0 - 1).expect("one of three");
                    messages.retain(|it| !it.is_append() || self.starved != Some((to, it.group)));
                    let bytes = messages.iter().map(|message| message.bytes.len()).sum();
                    self.burst_bytes = self.burst_bytes.max(bytes);
                    if ![Some(at), Some(to)].contains(&self.isolated) {
                        self.nodes[to].tell(Input::Messages(messages));
                        busy = true;
                    }
                }
            }
            if !busy {
                return;
            }
        }
    }

    /// Lets time pass until `work` is done.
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

    /// Reads a key from a follower; `None` if it leaves that to the leader.
    pub fn read(&mut self, node: usize, key: &'static str) -> Option<Reply> {
        let router = self.nodes[node].router();
        let reads = Operations::Reads(vec![Read::Get { key: Bytes::from_static(key.as_bytes()) }]);
        let route = Route { forward: false, stale_reads: true };
        self.wait(router.run(PARTITION, reads, route)).ok()?.pop()
    }
}
