//! Hand-overs of partitions between the groups of three nodes. The test plays the meta group.

use std::collections::BTreeSet;
use std::sync::Arc;

use flin_data::command::{Committed, Content};
use flin_data::handover::{HandoverStep, Outcome, Ownership};
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::{Read, Reply, Write};
use flin_engine::memory::MemoryEngine;
use flin_meta::{Change, ClusterState, PlannedHandover, apply_cluster};
use flin_storage::ids::{
    FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term,
};
use flin_storage::membership::Configuration;

use crate::test_cluster::{TICKS_MAX, TestCluster};
use crate::test_node::TestNode;
use crate::{GROUP, PARTITION};

/// The second partition, and the group that it begins in.
const OTHER: PartitionId = PartitionId(1);
const OTHER_GROUP: GroupId = GroupId(2);

struct Regrouping {
    cluster: TestCluster,
    engines: Vec<Arc<MemoryEngine>>,
    state: ClusterState,
}

impl Regrouping {
    /// Two partitions, each in a group of its own and with a counter at 1.
    fn start() -> Self {
        let engines = Vec::from_iter((0..3).map(|_| Arc::new(MemoryEngine::new())));
        let node = |(id, engine): (u64, &Arc<MemoryEngine>)| {
            TestNode::configured(NodeId(id), 3, |deps| deps.engine = engine.clone())
        };
        let (cluster, ..) = TestCluster::of((1..).zip(&engines).map(node).collect(), 2);
        let state = ClusterState { feature_level: FeatureLevel::THIRD, ..cluster.nodes[0].state() };
        let mut this = Regrouping { cluster, engines, state };
        this.change(Change::SetRaftGroups { count: Some(1) });
        this.run_until(|this| this.leader(OTHER_GROUP).is_some());
        assert_eq!([PARTITION, OTHER].map(|partition| this.increment(partition)), [1, 1]);
        this
    }

    fn change(&mut self, change: Change) {
        let entry =
            Committed { index: LogIndex(1), term: Term(1), content: Content::Command(change) };
        let mut state = Some(self.state.clone());
        apply_cluster(&mut GroupState::default(), &mut state, &[entry], &mut Default::default())
            .remove(0)
            .expect("it is possible");
        self.state = state.expect("it was there");
        self.cluster.nodes.iter().for_each(|node| node.set_cluster(&self.state));
    }

    /// Begins to hand [`OTHER`] over, to a new group if there is no `target`.
    fn begin(&mut self, target: Option<GroupId>) -> HandoverId {
        let (id, source) = (self.state.next_handover_id, self.state.group_of(OTHER));
        let handovers = vec![PlannedHandover { source, target, partitions: [OTHER].into() }];
        self.change(Change::StartHandovers { based_on: self.state.revision, handovers });
        id
    }

    /// Waits until the source has resolved the hand-over, and finishes it. Returns whether the target has the partition.
    fn finish(&mut self, id: HandoverId) -> bool {
        let source = self.state.handovers[&id].source;
        let resolved = |this: &Self| {
            Some(this.cluster.nodes[this.leader(source)?].ownership(source)?.resolved)
        };
        self.run_until(|this| resolved(this).is_some_and(|outcome| outcome.id == id));
        let taken = resolved(self).expect("it has a leader").is_taken;
        self.change(Change::FinishHandover { id, taken });
        taken
    }

    fn leader(&self, group: GroupId) -> Option<usize> {
        (0..3).find(|at| self.cluster.isolated != Some(*at) && self.cluster.nodes[*at].leads(group))
    }

    /// The node that leads neither of the first groups.
    fn follower(&self) -> usize {
        (0..3)
            .find(|at| [GROUP, OTHER_GROUP].iter().all(|it| self.leader(*it) != Some(*at)))
            .expect("there are three")
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..3 * TICKS_MAX {
            if is_done(self) {
                return;
            }
            self.cluster.run_tick();
            self.exchange_reports();
        }
        panic!("it is never done");
    }

    fn exchange_reports(&mut self) {
        let connected = Vec::from_iter((0..3).filter(|at| self.cluster.isolated != Some(*at)));
        for from in &connected {
            let report = self.cluster.nodes[*from].report();
            connected.iter().for_each(|to| self.cluster.nodes[*to].apply_report(&report));
        }
        self.cluster.settle();
    }

    fn increment(&mut self, partition: PartitionId) -> i64 {
        let leader = self.leader(self.state.group_of(partition)).expect("a leader");
        let written = self.cluster.nodes[leader]
            .write_to(partition, Write::Increment { key: "n".into(), by: 1 });
        match self.cluster.wait(written) {
            Ok(Reply::Int(number)) => number,
            other => panic!("{other:?}"),
        }
    }

    fn record(&self, node: usize) -> Option<PartitionState> {
        PartitionState::load(&*self.engines[node], OTHER).expect("memory does not fail")
    }

    /// Starts a node again, without what its engine has not flushed.
    fn crash(&mut self, at: usize) {
        let (engine, log) = (self.engines[at].clone(), self.cluster.nodes[at].log.clone());
        engine.crash(0);
        self.cluster.nodes[at] = TestNode::configured(NodeId(at as u64 + 1), 3, |deps| {
            (deps.engine, deps.log) = (engine, log)
        });
        self.cluster.nodes[at].advance_clock(self.cluster.elapsed);
    }
}

#[test]
fn partition_keeps_its_rows_and_its_index_through_a_merge_and_a_split() {
    let mut test = Regrouping::start();
    let index = test.record(test.leader(OTHER_GROUP).unwrap()).unwrap().applied;
    let id = test.begin(Some(GROUP));
    assert!(test.finish(id));
    assert_eq!((test.increment(OTHER), test.increment(PARTITION)), (2, 2));
    test.run_until(|test| {
        test.cluster.nodes.iter().all(|node| node.replicas().iter().all(|it| it.0 != OTHER_GROUP))
    });

    let id = test.begin(None);
    test.run_until(|test| {
        test.cluster.nodes.iter().for_each(TestNode::flush_if_needed);
        test.leader(test.state.handovers[&id].target).is_some()
    });
    assert!(test.finish(id));
    assert_eq!((test.increment(OTHER), test.state.data_groups().count()), (3, 2));
    test.run_until(|test| {
        (0..3).all(|at| test.record(at).is_some_and(|it| it.applied.0 == index.0 + 2))
    });
}

#[test]
fn hand_over_without_one_node_is_called_off_and_the_source_serves_again() {
    let mut test = Regrouping::start();
    for _ in 0..20 {
        test.cluster.run_tick();
        test.exchange_reports();
    }
    // The leaders still take the node for healthy, so the source freezes.
    test.cluster.isolated = Some(test.follower());
    let id = test.begin(Some(GROUP));
    let source = test.leader(OTHER_GROUP).unwrap();
    test.run_until(|test| {
        test.cluster.nodes[source].ownership(OTHER_GROUP).unwrap().frozen.is_some()
    });
    let groups = test.cluster.nodes[source].groups.clone();
    assert!(test.cluster.wait(groups.read(OTHER, vec![Read::Get { key: "n".into() }])).is_err());

    assert!(!test.finish(id));
    assert_eq!(test.increment(OTHER), 2);
}

#[test]
fn node_that_has_confirmed_and_crashes_takes_over_although_the_source_is_gone() {
    let mut test = Regrouping::start();
    let node = test.follower();
    // It hears of the freeze, and not of the take-over.
    test.cluster.starved = Some((node, GROUP));
    let id = test.begin(Some(GROUP));
    assert!(test.finish(id));
    assert_eq!(test.increment(OTHER), 2);

    test.crash(node);
    test.cluster.nodes[node].set_cluster(&test.state);
    (0..1_300).for_each(|_| {
        test.cluster.run_tick();
        test.cluster.nodes[node].flush_if_needed();
    });
    assert_eq!(test.cluster.nodes[node].ownership(OTHER_GROUP), None, "the source's log is gone");
    test.cluster.starved = None;
    test.increment(PARTITION);
    let leader = test.leader(GROUP).unwrap();
    test.run_until(|test| test.record(node) == test.record(leader));
}

#[test]
fn steps_that_come_late_or_twice_change_nothing() {
    let members = Configuration::of_voters([(ReplicaId(1), NodeId(1)), (ReplicaId(2), NodeId(2))]);
    let (id, partitions) = (HandoverId(5), BTreeSet::from([OTHER]));
    let freeze = HandoverStep::Freeze { id, target: GROUP, partitions: partitions.clone() };
    let resolve = |is_taken| HandoverStep::Resolve(Outcome { id, is_taken });
    let take = |confirmed: &[u64]| HandoverStep::TakeOver {
        id,
        partitions: partitions.clone(),
        confirmed: confirmed.iter().copied().map(ReplicaId).collect(),
    };
    let call_off = HandoverStep::CallOff { id };
    for (has_it, steps, serves) in [
        (true, vec![freeze.clone()], false),
        (true, vec![freeze.clone(), resolve(false), freeze.clone()], true),
        (true, vec![resolve(false), freeze.clone()], true),
        (true, vec![freeze, resolve(true), resolve(false)], false),
        (false, vec![take(&[1, 2]), call_off.clone()], true),
        (false, vec![call_off, take(&[1, 2])], false),
        (false, vec![take(&[1]), take(&[1, 2])], false),
    ] {
        let first = Ownership {
            partitions: partitions.iter().copied().filter(|_| has_it).collect(),
            ..Ownership::default()
        };
        let last = steps.iter().fold(first, |now, step| now.after(step, &members));
        assert_eq!(last.partitions.contains(&OTHER), serves, "{steps:?}");
    }
}
