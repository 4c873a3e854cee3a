//! A cluster whose groups hand over a partition. The test acts as the meta group.

use std::sync::Arc;

use flin_data::command::{Committed, Content};
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::{Reply, Write};
use flin_fakes::MemoryEngine;
use flin_meta::{Change, ClusterState, PlannedHandover, apply_cluster};
use flin_storage::ids::{GroupId, HandoverId, LogIndex, NodeId, PartitionId, Term};
use flin_storage::log::LogEdit;

use super::node::TestNode;
use super::transfers::{await_transfer, deliver};
use super::{GROUP, PARTITION, TICKS_MAX, TestCluster};

/// The second partition, and the group that initially owns it.
pub const OTHER: PartitionId = PartitionId(1);
pub const OTHER_GROUP: GroupId = GroupId(2);
/// A number of ticks that exceeds the time for which a node keeps the log of a dissolved group.
pub const RETIRED_TICKS: usize = 1_300;

pub struct HandoverTest {
    pub cluster: TestCluster,
    pub engines: Vec<Arc<MemoryEngine>>,
    pub state: ClusterState,
}

impl HandoverTest {
    /// Starts a cluster with two partitions, each in its own group and with a counter set to 1.
    pub fn start() -> Self {
        let engines: Vec<_> = (0..3).map(|_| Arc::new(MemoryEngine::new())).collect();
        let node = |(id, engine): (u64, &Arc<MemoryEngine>)| {
            TestNode::configured(NodeId(id), 3, |deps| deps.engine = engine.clone())
        };
        let (cluster, ..) = TestCluster::of((1..).zip(&engines).map(node).collect(), 2);
        let state = cluster.nodes[0].state();
        let mut this = HandoverTest { cluster, engines, state };
        this.change(Change::SetRaftGroups { count: Some(1) });
        this.run_until(|this| this.leader(OTHER_GROUP).is_some());
        assert_eq!([PARTITION, OTHER].map(|partition| this.increment(partition)), [1, 1]);
        this
    }

    /// Works like `start`, but merges the two partitions into one group.
    pub fn merged() -> Self {
        let mut this = HandoverTest::start();
        let id = this.begin(Some(GROUP));
        assert!(this.finish(id));
        this
    }

    pub fn change(&mut self, change: Change) {
        let entry =
            Committed { index: LogIndex(1), term: Term(1), content: Content::Command(change) };
        let mut state = Some(self.state.clone());
        apply_cluster(&mut GroupState::default(), &mut state, &[entry], &mut Default::default())
            .remove(0)
            .expect("it is possible");
        self.state = state.expect("it was there");
        self.connected().into_iter().for_each(|at| self.cluster.nodes[at].set_cluster(&self.state));
    }

    /// Starts a handover of [`OTHER`] to `target`, or to a new group if `target` is `None`.
    pub fn begin(&mut self, target: Option<GroupId>) -> HandoverId {
        let id = self.state.next_handover_id;
        let source = self.state.group_of(OTHER);
        let handovers = vec![PlannedHandover { source, target, partitions: [OTHER].into() }];
        self.change(Change::StartHandovers { based_on: self.state.revision, handovers });
        id
    }

    /// Waits until the source has resolved the handover, and then finishes it. Returns whether the
    /// target took the partition.
    pub fn finish(&mut self, id: HandoverId) -> bool {
        let source = self.state.handovers[&id].source;
        let resolved = |this: &Self| {
            Some(this.cluster.nodes[this.leader(source)?].ownership(source)?.resolved)
        };
        self.run_until(|this| resolved(this).is_some_and(|outcome| outcome.id == id));
        let taken = resolved(self).expect("it has a leader").is_taken;
        self.change(Change::FinishHandover { id, taken });
        taken
    }

    pub fn leader(&self, group: GroupId) -> Option<usize> {
        (0..3).find(|at| self.cluster.isolated != Some(*at) && self.cluster.nodes[*at].leads(group))
    }

    /// Returns a node that leads neither of the initial groups.
    pub fn follower(&self) -> usize {
        (0..3)
            .find(|at| [GROUP, OTHER_GROUP].iter().all(|group| self.leader(*group) != Some(*at)))
            .expect("there are three")
    }

    pub fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..3 * TICKS_MAX {
            if is_done(self) {
                return;
            }
            self.cluster.run_tick();
            self.exchange_reports();
        }
        panic!("it is never done");
    }

    fn connected(&self) -> Vec<usize> {
        (0..3).filter(|at| self.cluster.isolated != Some(*at)).collect()
    }

    /// Runs until the leaders have reported all replicas as healthy.
    pub fn learn_health(&mut self) {
        for _ in 0..20 {
            self.cluster.run_tick();
            self.exchange_reports();
        }
    }

    /// Starts a merge while the leaders still consider an isolated follower healthy, and waits for
    /// the freeze. Returns the handover id and the isolated node.
    pub fn freeze_without_a_follower(&mut self) -> (HandoverId, usize) {
        self.learn_health();
        let node = self.follower();
        let source = self.leader(OTHER_GROUP).expect("a leader");
        self.cluster.isolated = Some(node);
        let id = self.begin(Some(GROUP));
        self.run_until(|this| {
            this.cluster.nodes[source]
                .ownership(OTHER_GROUP)
                .is_some_and(|owned| owned.frozen.is_some())
        });
        (id, node)
    }

    /// Merges the groups while one follower receives the freeze but not the takeover. Returns that
    /// follower's node.
    pub fn merge_ahead_of_a_follower(&mut self) -> usize {
        let node = self.follower();
        self.cluster.starved = Some((node, GROUP));
        let id = self.begin(Some(GROUP));
        assert!(self.finish(id));
        assert_eq!(self.increment(OTHER), 2);
        node
    }

    /// Clears all faults, and waits until the state of [`OTHER`] on `node` matches its state on the
    /// leader of [`GROUP`].
    pub fn catch_up(&mut self, node: usize) {
        self.cluster.starved = None;
        self.cluster.isolated = None;
        self.cluster.nodes[node].set_cluster(&self.state);
        self.increment(OTHER);
        let leader = self.leader(GROUP).expect("a leader");
        self.run_until(|this| this.record(node) == this.record(leader));
    }

    /// Compacts away the leader's log of [`GROUP`], and delivers the snapshot that `node` needs as
    /// a result.
    pub fn send_snapshot(&mut self, node: usize) {
        let leader = self.leader(GROUP).expect("a leader");
        self.compact_log(leader);
        let transfer = await_transfer(&mut self.cluster, leader);
        deliver(&mut self.cluster, &transfer, leader, node);
    }

    pub fn compact_log(&self, node: usize) {
        let log = &self.cluster.nodes[node].log;
        log.write(&[LogEdit::Compact { group: GROUP, index: log.last_index(GROUP) }])
            .expect("memory does not fail");
    }

    fn exchange_reports(&mut self) {
        let connected = self.connected();
        for from in &connected {
            let report = self.cluster.nodes[*from].report();
            connected.iter().for_each(|to| self.cluster.nodes[*to].apply_report(&report));
        }
        self.cluster.settle();
    }

    pub fn increment(&mut self, partition: PartitionId) -> i64 {
        let leader = self.leader(self.state.group_of(partition)).expect("a leader");
        let written = self.cluster.nodes[leader]
            .write_to(partition, Write::Increment { key: "n".into(), by: 1 });
        match self.cluster.wait(written) {
            Ok(Reply::Int(number)) => number,
            other => panic!("{other:?}"),
        }
    }

    pub fn record(&self, node: usize) -> Option<PartitionState> {
        PartitionState::load(&*self.engines[node], OTHER).expect("memory does not fail")
    }

    /// Restarts a node, discarding everything that its engine has not flushed.
    pub fn crash(&mut self, at: usize) {
        let engine = self.engines[at].clone();
        let log = self.cluster.nodes[at].log.clone();
        engine.crash(0);
        self.cluster.nodes[at] = TestNode::configured(NodeId(at as u64 + 1), 3, |deps| {
            (deps.engine, deps.log) = (engine, log)
        });
        self.cluster.nodes[at].advance_clock(self.cluster.elapsed);
    }
}
