//! Hand-overs of partitions between the groups of three nodes. The test plays the meta group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_data::command::{Committed, Content};
use flin_data::handover::{HandoverStep, Outcome, Ownership};
use flin_data::keys::{EngineKey, GroupState, PartitionState};
use flin_data::operation::{Read, Reply, Write};
use flin_fakes::MemoryEngine;
use flin_groups::Input;
use flin_groups::routing::requests::{Operations, Requests, Route};
use flin_meta::{Change, ClusterState, PlannedHandover, apply_cluster};
use flin_proto::peer::FreezeConfirmation;
use flin_replica::Message;
use flin_storage::engine::Reader;
use flin_storage::ids::{
    FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term,
};
use flin_storage::log::LogEdit;
use flin_storage::membership::Configuration;
use tokio::sync::oneshot;

use crate::snapshots::{await_transfer, deliver};
use crate::test_cluster::{TICKS_MAX, TestCluster};
use crate::test_node::{TestNode, poll};
use crate::{GROUP, PARTITION};

/// The second partition, and the group that it begins in.
pub const OTHER: PartitionId = PartitionId(1);
pub const OTHER_GROUP: GroupId = GroupId(2);
/// Longer than a node keeps the log of a dissolved group.
const RETIRED_TICKS: usize = 1_300;

pub struct Regrouping {
    pub cluster: TestCluster,
    pub engines: Vec<Arc<MemoryEngine>>,
    state: ClusterState,
}

impl Regrouping {
    /// Two partitions, each in a group of its own and with a counter at 1.
    pub fn start() -> Self {
        let engines = Vec::from_iter((0..3).map(|_| Arc::new(MemoryEngine::new())));
        let node = |(id, engine): (u64, &Arc<MemoryEngine>)| {
            TestNode::configured(NodeId(id), 3, |deps| deps.engine = engine.clone())
        };
        let (cluster, ..) = TestCluster::of((1..).zip(&engines).map(node).collect(), 2);
        let state = cluster.nodes[0].state();
        let mut this = Regrouping { cluster, engines, state };
        this.change(Change::SetRaftGroups { count: Some(1) });
        this.run_until(|this| this.leader(OTHER_GROUP).is_some());
        assert_eq!([PARTITION, OTHER].map(|partition| this.increment(partition)), [1, 1]);
        this
    }

    /// The same in one group.
    pub fn merged() -> Self {
        let mut this = Regrouping::start();
        let id = this.begin(Some(GROUP));
        assert!(this.finish(id));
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
        self.connected().into_iter().for_each(|at| self.cluster.nodes[at].set_cluster(&self.state));
    }

    /// Begins to hand [`OTHER`] over, to a new group if there is no `target`.
    pub fn begin(&mut self, target: Option<GroupId>) -> HandoverId {
        let (id, source) = (self.state.next_handover_id, self.state.group_of(OTHER));
        let handovers = vec![PlannedHandover { source, target, partitions: [OTHER].into() }];
        self.change(Change::StartHandovers { based_on: self.state.revision, handovers });
        id
    }

    /// Waits until the source has resolved the hand-over, and finishes it. Returns whether the target has the partition.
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

    /// The node that leads neither of the first groups.
    fn follower(&self) -> usize {
        (0..3)
            .find(|at| [GROUP, OTHER_GROUP].iter().all(|it| self.leader(*it) != Some(*at)))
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
    fn learn_health(&mut self) {
        for _ in 0..20 {
            self.cluster.run_tick();
            self.exchange_reports();
        }
    }

    /// Begins a merge while the leaders still take an isolated follower for healthy, and waits for the freeze. Returns that node.
    fn freeze_without_a_follower(&mut self) -> (HandoverId, usize) {
        self.learn_health();
        let (node, source) = (self.follower(), self.leader(OTHER_GROUP).expect("a leader"));
        self.cluster.isolated = Some(node);
        let id = self.begin(Some(GROUP));
        self.run_until(|this| {
            this.cluster.nodes[source].ownership(OTHER_GROUP).is_some_and(|it| it.frozen.is_some())
        });
        (id, node)
    }

    /// Merges the groups while a follower hears of the freeze, and not of the take-over. Returns that node.
    fn merge_ahead_of_a_follower(&mut self) -> usize {
        let node = self.follower();
        self.cluster.starved = Some((node, GROUP));
        let id = self.begin(Some(GROUP));
        assert!(self.finish(id));
        assert_eq!(self.increment(OTHER), 2);
        node
    }

    /// Ends all faults, and waits until `node` has [`OTHER`] as the leader of [`GROUP`] has it.
    fn catch_up(&mut self, node: usize) {
        (self.cluster.starved, self.cluster.isolated) = (None, None);
        self.cluster.nodes[node].set_cluster(&self.state);
        self.increment(OTHER);
        let leader = self.leader(GROUP).expect("a leader");
        self.run_until(|this| this.record(node) == this.record(leader));
    }

    /// Drops the log of [`GROUP`] on its leader, and delivers the snapshot that `node` then needs.
    fn send_snapshot(&mut self, node: usize) {
        let leader = self.leader(GROUP).expect("a leader");
        self.compact_log(leader);
        let transfer = await_transfer(&mut self.cluster, leader);
        deliver(&mut self.cluster, &transfer, leader, node);
    }

    fn compact_log(&self, node: usize) {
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
    let (id, _) = test.freeze_without_a_follower();
    let groups = test.cluster.nodes[test.leader(OTHER_GROUP).unwrap()].groups.clone();
    // The first read may get the group a lease.
    for _ in 0..2 {
        let read = test.cluster.wait(groups.read(OTHER, vec![Read::Get { key: "n".into() }]));
        assert!(read.is_err(), "a frozen partition was read");
    }

    assert!(!test.finish(id));
    assert_eq!(test.increment(OTHER), 2);
}

#[test]
fn write_that_is_not_forwarded_waits_for_a_slow_hand_over() {
    let mut test = Regrouping::start();
    let (id, _) = test.freeze_without_a_follower();
    let router = test.cluster.nodes[test.leader(OTHER_GROUP).unwrap()].router();
    let writes = Operations::Writes(vec![Write::set("a", "1")]);
    let mut written = Box::pin(router.run(OTHER, writes, Route::LOCAL));
    for _ in 0..8 {
        assert_eq!(poll(&mut written), None);
        test.cluster.run_tick();
    }
    assert!(!test.finish(id));
    assert_eq!(test.cluster.wait(written), Ok(vec![Reply::Ok]));
}

#[test]
fn groups_repeat_the_steps_that_a_recovery_has_taken_back() {
    let mut test = Regrouping::start();
    let (id, _) = test.freeze_without_a_follower();
    // Only the meta state has kept the outcome.
    test.change(Change::FinishHandover { id, taken: true });
    let leader = test.leader(GROUP).unwrap();
    test.run_until(|test| test.cluster.nodes[leader].ownership(GROUP).unwrap().lists(OTHER));
    assert_eq!(test.increment(OTHER), 2);
}

#[test]
fn node_that_has_confirmed_and_crashes_takes_over_although_the_source_is_gone() {
    let mut test = Regrouping::start();
    let node = test.merge_ahead_of_a_follower();
    test.crash(node);
    test.cluster.nodes[node].set_cluster(&test.state);
    for _ in 0..RETIRED_TICKS {
        test.cluster.run_tick();
        test.cluster.nodes[node].flush_if_needed();
    }
    assert_eq!(test.cluster.nodes[node].ownership(OTHER_GROUP), None, "the source's log is gone");
    test.catch_up(node);
}

#[test]
fn node_whose_engine_has_not_flushed_the_freeze_keeps_the_log_of_the_source() {
    let mut test = Regrouping::start();
    let node = test.merge_ahead_of_a_follower();
    (0..RETIRED_TICKS).for_each(|_| test.cluster.run_tick());
    test.crash(node);
    test.catch_up(node);
}

#[test]
fn node_that_stops_in_a_hand_over_catches_up_from_a_snapshot() {
    let mut test = Regrouping::start();
    let node = test.merge_ahead_of_a_follower();
    test.crash(node);
    test.cluster.starved = None;
    test.send_snapshot(node);
    test.catch_up(node);
}

/// A merged group at `level`, and a follower that lacks entries which the leader has dropped. Returns leader and follower.
fn needing_a_snapshot(level: FeatureLevel) -> (Regrouping, usize, usize) {
    let mut test = Regrouping::merged();
    test.state.feature_level = level;
    test.state.revision += 1;
    test.cluster.nodes.iter().for_each(|node| node.set_cluster(&test.state));
    test.learn_health();
    let leader = test.leader(GROUP).expect("a leader");
    let follower = (leader + 1) % 3;
    test.cluster.isolated = Some(follower);
    assert_eq!(test.increment(OTHER), 2);
    test.learn_health();
    test.cluster.isolated = None;
    test.compact_log(leader);
    (test, leader, follower)
}

/// Tells a node that it has no room for a transfer beside its data. Returns whether it has discarded them.
fn make_room(test: &mut Regrouping, node: usize, message: Message) -> bool {
    let (done, mut discarded) = oneshot::channel();
    test.cluster.nodes[node].tell(Input::MakeRoom { message, done });
    test.cluster.settle();
    discarded.try_recv().is_ok()
}

fn has_counter(test: &Regrouping, node: usize) -> bool {
    test.engines[node]
        .get(&EngineKey::Data(b"n").to_bytes(OTHER))
        .expect("memory does not fail")
        .is_some()
}

#[test]
fn follower_without_room_discards_its_data_serves_no_read_and_installs_the_snapshot() {
    let (mut test, leader, follower) = needing_a_snapshot(FeatureLevel::FOURTH);
    let transfer = await_transfer(&mut test.cluster, leader);
    assert!(make_room(&mut test, follower, transfer.message.clone()));
    assert!(!has_counter(&test, follower));
    test.learn_health();
    assert_eq!(test.cluster.read(follower, "n"), None);
    assert!(!test.cluster.nodes[follower].is_ready());

    deliver(&mut test.cluster, &transfer, leader, follower);
    test.catch_up(follower);
    assert!(has_counter(&test, follower));
}

#[test]
fn follower_keeps_its_data_below_level_four_and_for_a_snapshot_that_it_has() {
    let (mut test, leader, follower) = needing_a_snapshot(FeatureLevel::THIRD);
    let transfer = await_transfer(&mut test.cluster, leader);
    assert!(!make_room(&mut test, follower, transfer.message));
    assert!(has_counter(&test, follower));

    let (mut test, leader, follower) = needing_a_snapshot(FeatureLevel::FOURTH);
    let transfer = await_transfer(&mut test.cluster, leader);
    deliver(&mut test.cluster, &transfer, leader, follower);
    assert!(!make_room(&mut test, follower, transfer.message));
    assert!(has_counter(&test, follower));
}

#[test]
fn follower_that_has_discarded_its_data_elects_a_leader_and_gets_a_snapshot_from_it() {
    let (mut test, leader, follower) = needing_a_snapshot(FeatureLevel::FOURTH);
    // The other follower has the last entry, and does not hear that it is committed.
    test.cluster.isolated = Some(follower);
    assert_eq!(test.increment(OTHER), 3);
    let other = (leader + 2) % 3;
    test.cluster.isolated = Some(other);
    let transfer = await_transfer(&mut test.cluster, leader);
    assert!(make_room(&mut test, follower, transfer.message));
    test.crash(follower);
    test.cluster.nodes[follower].set_cluster(&test.state);

    // Its log would be enough for the follower.
    test.cluster.isolated = Some(leader);
    let transfer = await_transfer(&mut test.cluster, other);
    deliver(&mut test.cluster, &transfer, other, follower);
    assert_eq!(test.increment(OTHER), 4);
    test.run_until(|test| test.record(follower) == test.record(other));
    assert!(has_counter(&test, follower));
}

#[test]
fn snapshot_waits_until_a_replica_that_has_missed_the_hand_over_is_removed() {
    let mut test = Regrouping::start();
    let (id, node) = test.freeze_without_a_follower();
    // The others go on without the node, as they do once its replica of the source has moved away.
    let replicas = BTreeMap::from_iter(test.cluster.nodes[node].replicas());
    let (source_replica, target_replica) = (replicas[&OTHER_GROUP].0, replicas[&GROUP].0);
    let mut report = test.cluster.nodes[node].report();
    report.confirmations =
        vec![FreezeConfirmation { handover: id.0, source_replica, target_replica }];
    test.cluster.nodes[test.leader(GROUP).unwrap()].apply_report(&report);
    assert!(test.finish(id));
    assert_eq!(test.increment(OTHER), 2);

    test.cluster.isolated = None;
    test.send_snapshot(node);
    let serves =
        |group| test.cluster.nodes[node].ownership(group).unwrap().partitions.contains(&OTHER);
    assert_eq!([OTHER_GROUP, GROUP].map(serves), [true, false], "the partition has two owners");

    test.cluster.nodes[node].set_cluster(&test.state);
    test.cluster.nodes[node].flush_if_needed();
    test.run_until(|test| test.cluster.nodes[node].ownership(OTHER_GROUP).is_none());
    test.send_snapshot(node);
    test.catch_up(node);
}

#[test]
fn new_leader_reports_itself_before_the_next_tick_and_its_group_stays_healthy() {
    let mut test = Regrouping::start();
    test.learn_health();
    let old = test.leader(OTHER_GROUP).unwrap();
    test.cluster.step_down(old, false);
    test.cluster.settle();

    let new = test.leader(OTHER_GROUP).filter(|new| *new != old).unwrap();
    let led = test.cluster.nodes[new].report().groups;
    let led = led.iter().find(|it| it.group == u32::from(OTHER_GROUP.0)).unwrap();
    assert_eq!((led.healthy, led.replicas), (3, 3));
}

#[test]
fn followers_of_the_meta_group_apply_a_change_before_the_next_heartbeat() {
    let mut test = Regrouping::start();
    test.run_until(|test| test.leader(GroupId::META).is_some());
    let leader = &test.cluster.nodes[test.leader(GroupId::META).unwrap()];
    let (groups, index) = (leader.groups.clone(), leader.log.last_index(GroupId::META).next());
    // A change that is refused is an entry too.
    test.cluster.wait(groups.change(Change::SetRaftGroups { count: None })).unwrap_err();
    for engine in &test.engines {
        assert_eq!(GroupState::load(&**engine, GroupId::META).unwrap().unwrap().applied, index);
    }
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

/// The deliberate bugs that random faults do not reach. Each has to fail its scenario with these words.
#[cfg(feature = "mutants")]
mod mutants {
    use flin_mutant::{Bug, activate};

    macro_rules! detected {
        ($($bug:ident: $scenario:ident, $words:literal;)*) => {
            $(#[test]
            #[should_panic(expected = $words)]
            fn $scenario() {
                activate(Some(Bug::$bug));
                super::$scenario();
            })*
        };
    }

    detected! {
        FreezeAgain: steps_that_come_late_or_twice_change_nothing, "Freeze";
        ReadFrozenPartitions: hand_over_without_one_node_is_called_off_and_the_source_serves_again, "was read";
        ForgetLostSteps: groups_repeat_the_steps_that_a_recovery_has_taken_back, "never done";
        RemoveBeforeFlush: node_whose_engine_has_not_flushed_the_freeze_keeps_the_log_of_the_source, "never done";
        InstallOverOtherGroup: snapshot_waits_until_a_replica_that_has_missed_the_hand_over_is_removed, "two owners";
    }
}
