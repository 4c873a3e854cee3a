//! Tests for how the layout adapts to a simulated workload.

mod hints;
mod holds;

use std::collections::BTreeSet;
use std::ops::Range;

use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{FeatureLevel, NodeId, PartitionId};
use proptest::prelude::*;

use super::simulation::Simulation;
use crate::{
    Change, History, NodeUsage, PartitionUsage, Sample, Separation, UnevenReason, Usage, adapt,
    advice, describe_scale_up,
};

const GIB: u64 = 1 << 30;
const HOUR_S: u64 = 3_600;
const ZONES: [&str; 3] = ["a", "b", "c"];

/// A simulated cluster under a load that the tests can change.
struct Loaded {
    simulation: Simulation,
    partitions: Vec<PartitionUsage>,
    /// The rate of ordered work in each partition.
    ordered: u32,
    disk_bytes: u64,
    /// The operations per second that saturate a leader.
    leader_capacity: f64,
    now_s: u64,
}

impl Loaded {
    fn new(partitions: u16, nodes: usize, seed: u64) -> Self {
        let zones: Vec<_> = ZONES.into_iter().cycle().take(nodes).collect();
        let mut simulation = Simulation::fresh(partitions, 3, &zones, seed);
        simulation.settle();

        let partition = PartitionUsage { bytes: 1 << 20, operations: 10.0, ..Default::default() };
        Loaded {
            simulation,
            partitions: vec![partition; partitions.into()],
            ordered: 0,
            disk_bytes: 100 * GIB,
            leader_capacity: 100_000.0,
            now_s: 1_000_000,
        }
    }

    fn change(&mut self, partitions: Range<usize>, change: impl FnMut(&mut PartitionUsage)) {
        self.partitions.iter_mut().take(partitions.end).skip(partitions.start).for_each(change);
    }

    fn scale(&mut self, nodes: usize) {
        for node in self.simulation.state.members.len()..nodes {
            self.simulation.join(ZONES[node % 3]);
        }
        self.simulation.scale(nodes);
    }

    fn usage(&self) -> Usage {
        let state = &self.simulation.state;
        let mut usage = Usage {
            now_s: self.now_s,
            observed_s: 60,
            partitions: self.partitions.clone(),
            ..Usage::default()
        };
        let all = || (0..state.partitions).map(PartitionId);
        let measured = self.measure();
        usage.steady = measured.steady;
        usage.ordered_groups = measured.ordered_groups;

        for node in state.members.keys().copied() {
            let held: Vec<_> =
                all().filter(|id| state.nodes_of(state.group_of(*id)).contains(&node)).collect();
            let led =
                held.iter().filter(|id| state.preferred_leader(state.group_of(**id)) == Some(node));
            let busy_percent =
                (usage.sum(led).operations / self.leader_capacity * 100.0).min(100.0);
            let reported = NodeUsage {
                free_bytes: Some(self.disk_bytes.saturating_sub(usage.sum(&held).bytes)),
                busy_percent,
                is_saturated: busy_percent >= 85.0,
                ..NodeUsage::default()
            };
            usage.nodes.insert(node, reported);
        }
        usage
    }

    /// Returns what a history reports after 20 seconds of the current load.
    fn measure(&self) -> Usage {
        let mut history = History::default();
        for second in 0..=20_u32 {
            let uses = |partition: &PartitionUsage| {
                let until = |second: u32| (partition.joint * f64::from(second)) as u32;
                until(second + 1) - until(second)
            };
            let sample = Sample {
                operations: self.partitions.iter().map(|usage| usage.operations as u32).collect(),
                joint: self.partitions.iter().map(uses).collect(),
                ordered: vec![self.ordered; self.partitions.len()],
                ..Sample::default()
            };
            history.record(u64::from(second) * 1_000, || sample);
        }
        history.usage(&self.simulation.state)
    }

    /// Sets the rates of ordered work and of all operations in each partition.
    fn pipeline(&mut self, ordered: u32, operations: u32) {
        self.ordered = ordered;
        self.partitions.iter_mut().for_each(|usage| usage.operations = operations.into());
    }

    /// Returns six nodes, of which three are empty because pipelines have run for an hour.
    fn held() -> Self {
        let mut cluster = Loaded::new(64, 3, 1);
        cluster.pipeline(100, 100);
        cluster.run(HOUR_S, 10);
        cluster.scale(6);
        cluster.run(60, 3);
        assert_eq!(cluster.simulation.held(), [64, 64, 64, 0, 0, 0]);
        cluster
    }

    /// Returns the nodes that store each partition.
    fn locations(&self) -> Vec<BTreeSet<NodeId>> {
        let state = &self.simulation.state;
        let nodes = |id| state.nodes_of(state.group_of(PartitionId(id)));
        (0..state.partitions).map(nodes).collect()
    }

    /// Adds the joint work of arq at two jobs per second, averaged over a minute.
    fn add_arq_jobs(&mut self) {
        let partitioner = self.simulation.state.partitioner();
        for id in 0..120 {
            // These transactions add a job, start it and finish it. Each ID is replaced by the
            // job's id.
            for keys in [
                "job:ID queue",
                "job:ID retry:ID",
                "result:ID retry:ID in-progress:ID job:ID abort queue",
            ] {
                let keys = keys.replace("ID", &id.to_string());
                let names = keys.split(' ').map(|key| format!("arq:{key}"));
                let used: BTreeSet<_> =
                    names.map(|name| partitioner.partition_of(name.as_bytes())).collect();
                for partition in used {
                    self.partitions[usize::from(partition.0)].joint += 1.0 / 60.0;
                }
            }
        }
    }

    /// Runs the balancer for `seconds`, divided into `steps`. Returns the number of moves and
    /// handovers that were started.
    fn run(&mut self, seconds: u64, steps: u64) -> u64 {
        let begun = |simulation: &Simulation| {
            simulation.state.next_job_id + simulation.state.next_handover_id.0
        };
        let before = begun(&self.simulation);

        for _ in 0..steps {
            let is_balanced = self.simulation.plan().balanced;
            if let Some(workload) = adapt(&self.simulation.state, &self.usage(), is_balanced) {
                let based_on = self.simulation.state.revision;
                self.simulation.change(Change::SetWorkload { based_on, workload }).unwrap();
            }
            self.simulation.settle();
            self.now_s += seconds / steps;
        }
        begun(&self.simulation) - before
    }

    fn groups_of(&self, partitions: Range<u16>) -> usize {
        let state = &self.simulation.state;
        partitions.map(|id| state.group_of(PartitionId(id))).collect::<BTreeSet<_>>().len()
    }

    fn reason(&self) -> Option<UnevenReason> {
        self.simulation.plan().uneven.map(|uneven| uneven.reason)
    }

    fn summary(&self) -> String {
        describe_scale_up(&self.simulation.state, &self.simulation.plan(), &self.usage()).unwrap()
    }
}

fn joint(partition: &mut PartitionUsage) {
    partition.joint = 5.0;
}

#[test]
fn scale_up_under_scattered_transactions_moves_nothing_and_reports_why() {
    let mut cluster = Loaded::new(64, 3, 1);
    cluster.change(0..64, joint);
    cluster.run(10, 1);

    cluster.scale(6);
    assert_eq!(cluster.run(HOUR_S, 10), 0);
    assert_eq!(cluster.simulation.held(), [64, 64, 64, 0, 0, 0]);
    assert_eq!(cluster.reason(), Some(UnevenReason::KeysUsedTogether));

    let summary = cluster.summary();
    assert!(summary.starts_with(
        "the scale-up from 3 to 6 nodes did not spread any work or data, \
        because"
    ));
    assert!(summary.contains("64 of 64 partitions") && summary.contains("hash tag"), "{summary}");

    // Reconnecting to the empty nodes would not help.
    let mut usage = cluster.usage();
    usage.nodes.values_mut().take(3).for_each(|node| node.connections = 100.0);
    assert_eq!(advice(&cluster.simulation.state, &usage, true), [""; 0]);
}

#[test]
fn free_partitions_spread_around_a_small_home_group() {
    let mut cluster = Loaded::new(64, 3, 1);
    cluster.change(30..34, joint);
    cluster.run(10, 1);

    cluster.scale(6);
    cluster.run(60, 3);
    assert_eq!(cluster.groups_of(30..34), 1);
    assert!(cluster.simulation.held().iter().all(|held| held.abs_diff(32) <= 1));
    assert_eq!(cluster.reason(), None);
    assert!(cluster.summary().contains("one node stores from 100% to 5"), "{}", cluster.summary());
}

#[test]
fn cache_spreads_beside_arq_at_two_jobs_per_second_with_or_without_families() {
    for families in [KeyFamilies::default_for_new_cluster(), KeyFamilies::default()] {
        let mut cluster = Loaded::new(64, 3, 1);
        cluster.simulation.state.key_families = families.clone();
        cluster.add_arq_jobs();
        cluster.run(HOUR_S, 10);

        cluster.scale(6);
        cluster.run(HOUR_S, 10);
        let state = &cluster.simulation.state;
        let tied = state.workload.tied();
        assert!(tied.len() <= 6, "{families}: {tied:?}");
        assert!(tied.contains(&state.partitioner().partition_of(b"arq:queue")), "{families}");

        let held = cluster.simulation.held();
        assert!(held.iter().all(|held| held.abs_diff(32) <= 4), "{families}: {held:?}");
    }
}

#[test]
fn daily_load_that_falls_to_a_trickle_at_night_moves_a_partition_at_most_once() {
    let mut cluster = Loaded::new(64, 6, 1);
    cluster.change(0..64, |partition| partition.bytes = 1 << 10);
    let mut moves = [0; 64];

    for hour in 0..4 * 24 {
        let rate = if hour % 24 < 16 { 0.25 } else { 5.0 };
        cluster.change(0..64, |partition| partition.joint = rate);

        let before = cluster.locations();
        cluster.run(HOUR_S, 1);
        for (partition, nodes) in cluster.locations().iter().enumerate() {
            moves[partition] += usize::from(*nodes != before[partition]);
        }

        // The first night's trickle gathers nothing, and the later nights spread nothing.
        assert_eq!(cluster.groups_of(0..64) == 1, hour >= 16, "hour {hour}");
    }
    assert_eq!(moves.into_iter().max(), Some(1));
}

#[test]
fn scale_up_claims_no_relief_while_one_partition_gets_most_requests() {
    let mut cluster = Loaded::new(64, 3, 1);
    cluster.change(0..64, |partition| partition.operations = 0.0);
    cluster.scale(6);
    cluster.run(60, 3);
    assert!(cluster.summary().contains("partitions that one node leads from 100%"));

    cluster.change(7..8, |partition| partition.operations = 400.0);
    cluster.run(HOUR_S, 10);
    let summary = cluster.summary();
    assert!(summary.contains("did not relieve") && !summary.contains("leads"), "{summary}");
}

#[test]
fn ties_are_gathered_after_ten_times_the_move_time_and_spread_when_they_end() {
    let mut cluster = Loaded::new(64, 6, 1);
    cluster.change(0..64, |partition| partition.bytes = 32 << 20);
    cluster.change(0..64, joint);

    cluster.run(1_200, 12);
    assert!(cluster.groups_of(0..64) > 1);
    let hints = advice(&cluster.simulation.state, &cluster.usage(), true);
    assert!(hints[0].contains("Flin moves them into one Raft group"), "{hints:?}");

    cluster.run(1_200, 12);
    assert_eq!(cluster.groups_of(0..64), 1);

    cluster.change(0..64, |partition| partition.joint = 0.0);
    assert_eq!(cluster.run(5 * HOUR_S, 5), 0);
    cluster.run(3 * HOUR_S, 3);
    assert!(cluster.simulation.held().iter().all(|held| held.abs_diff(32) <= 1));
}

#[test]
fn least_tied_partitions_move_out_at_70_percent_disk_usage_and_do_not_return() {
    let mut cluster = Loaded::new(64, 3, 1);
    cluster.disk_bytes = 64 * GIB;
    cluster.change(0..64, |partition| partition.joint = 2.0);
    cluster.change(56..64, joint);
    cluster.run(10, 1);
    cluster.scale(6);

    cluster.change(0..64, |partition| partition.bytes = GIB * 69 / 100);
    assert_eq!(cluster.run(HOUR_S, 10), 0);

    cluster.change(0..64, |partition| partition.bytes = GIB * 71 / 100);
    cluster.run(60, 3);
    assert_eq!(cluster.reason(), Some(UnevenReason::SplitForSpace));
    assert_eq!(cluster.simulation.held().into_iter().max(), Some(45));
    assert!((56..64).all(|id| cluster.simulation.state.workload.home.contains(&PartitionId(id))));
    assert_eq!(cluster.run(72 * HOUR_S, 72), 0);
}

#[test]
fn saturated_leader_keeps_its_partitions_only_if_10_percent_of_its_work_is_joint() {
    for (joint, groups) in [(200.0, 1..2), (20.0, 2..8)] {
        let mut cluster = Loaded::new(64, 3, 1);
        cluster
            .change(0..64, |partition| (partition.operations, partition.joint) = (1_500.0, joint));
        cluster.run(10, 1);
        cluster.scale(6);

        cluster.run(HOUR_S, 10);
        assert!(groups.contains(&cluster.groups_of(0..64)), "{joint}");
    }
}

#[test]
fn daily_load_changes_the_layout_only_on_its_first_day() {
    let mut cluster = Loaded::new(64, 6, 1);
    let mut day = || {
        cluster.change(0..64, |partition| (partition.operations, partition.joint) = (50.0, 20.0));
        let at_night = cluster.run(12 * HOUR_S, 24);
        cluster.change(0..64, |partition| partition.operations = 1_500.0);
        at_night + cluster.run(12 * HOUR_S, 24)
    };

    assert!(day() > 0);
    assert_eq!([day(), day(), day()], [0; 3]);
    assert_eq!(cluster.simulation.state.workload.separation, Some(Separation::Load));
}

#[test]
fn eight_busy_queues_get_leaders_on_all_nodes_that_hold_them() {
    let mut cluster = Loaded::new(64, 6, 1);
    let queues = [0, 1, 2, 3, 32, 33, 34, 35];
    queues.iter().for_each(|id| cluster.partitions[*id].operations = 1_000.0);
    let moved = cluster.simulation.added;

    cluster.run(60, 3);
    let state = &cluster.simulation.state;
    let led = |node: &NodeId| {
        let leader = |id: &&usize| state.preferred_leader(state.group_of(PartitionId(**id as u16)));
        queues.iter().filter(|id| leader(id) == Some(*node)).count()
    };
    assert_eq!(state.members.keys().map(led).max(), Some(2));
    assert_eq!(cluster.simulation.added, moved, "no data is copied");
    assert_eq!(cluster.run(24 * HOUR_S, 24), 0);
}

#[test]
fn fixed_number_of_groups_takes_priority_and_ties_are_reported() {
    let mut cluster = Loaded::new(64, 6, 1);
    cluster.simulation.set_group_count(Some(6)).unwrap();
    cluster.change(0..64, joint);

    cluster.run(HOUR_S, 10);
    assert_eq!(cluster.groups_of(0..64), 6);
    let hints = advice(&cluster.simulation.state, &cluster.usage(), true);
    assert!(hints[0].contains("unset spec.raftGroups"), "{hints:?}");
}

#[derive(Clone, Debug)]
enum Event {
    Scale(usize),
    Lose(u64),
    /// Sets the operation rate, joint work rate and data size in MiB of the given partitions.
    Load(Range<usize>, u32, u32, u64),
    /// Runs the given number of balancer steps, which may leave work unfinished.
    Work(usize),
    Hours(u64),
}

fn any_event() -> impl Strategy<Value = Event> {
    let rate = || prop_oneof![Just(0_u32), 1_u32..50, 1_000_u32..9_000];
    let load = (0_usize..40, 1_usize..40, rate(), rate(), 0_u64..4_000);
    prop_oneof![
        2 => (3_usize..10).prop_map(Event::Scale),
        1 => (1_u64..8).prop_map(Event::Lose),
        4 => load
            .prop_map(|(at, count, all, joint, mib)| Event::Load(at..at + count, all, joint, mib)),
        3 => (1_usize..12).prop_map(Event::Work),
        1 => (1_u64..30).prop_map(Event::Hours),
    ]
}

impl Loaded {
    fn happen(&mut self, event: Event) {
        match event {
            Event::Scale(nodes) => {
                self.clear_lost_members();
                self.scale(nodes);
            }
            Event::Lose(node) => {
                let _unknown =
                    self.simulation.change(Change::SetLost { node: NodeId(node), lost: true });
            }
            Event::Load(partitions, all, joint, mib) => self.change(partitions, |partition| {
                partition.operations = (all + joint).into();
                partition.joint = joint.into();
                partition.bytes = mib << 20;
            }),
            Event::Work(steps) => (0..steps).for_each(|_| self.step()),
            Event::Hours(hours) => self.now_s += hours * HOUR_S,
        }
    }

    fn clear_lost_members(&mut self) {
        for node in self.simulation.state.members.clone().into_keys() {
            self.simulation.change(Change::SetLost { node, lost: false }).unwrap();
        }
    }

    /// Runs one pass of the balancer, and checks that it never separates home partitions that share
    /// a group.
    fn step(&mut self) {
        let is_balanced = self.simulation.plan().balanced;
        if let Some(workload) = adapt(&self.simulation.state, &self.usage(), is_balanced) {
            let based_on = self.simulation.state.revision;
            self.simulation.change(Change::SetWorkload { based_on, workload }).unwrap();
        }

        let state = self.simulation.state.clone();
        for handover in self.simulation.follow().handovers {
            let together = state.partitions_of(handover.source) & &state.workload.home;
            let is_whole = together.is_subset(&handover.partitions)
                || together.is_disjoint(&handover.partitions);
            assert!(is_whole || !state.groups_follow_workload(), "{handover:?} of {together:?}");
        }
        self.simulation.end_one();
        self.now_s += 10;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn layout_settles_after_any_load_and_is_stable_under_steady_load(
        partitions in 1_u16..50,
        nodes in 3_usize..9,
        disk_gib in 20_u64..200,
        events in prop::collection::vec(any_event(), 0..16),
        seed: u64,
    ) {
        let mut cluster = Loaded::new(partitions, nodes, seed);
        cluster.disk_bytes = disk_gib * GIB;
        cluster.simulation.called_off_percent = 20;
        events.into_iter().for_each(|event| cluster.happen(event));

        cluster.clear_lost_members();
        cluster.run(96 * HOUR_S, 24);
        cluster.simulation.assert_no_work_left();
        prop_assert_eq!(cluster.run(60 * HOUR_S, 10), 0);

        let state = &cluster.simulation.state;
        let groups: BTreeSet<_> =
            state.workload.home.iter().map(|id| state.group_of(*id)).collect();
        prop_assert!(groups.len() <= 1);
        prop_assert!(
            state.workload.separation.is_some() || state.workload.home == state.workload.tied()
        );
    }
}
