//! Property tests that check the balancer under arbitrary sequences of events.

use proptest::prelude::*;

use super::simulation::Simulation;
use crate::Change;
use flin_storage::ids::{GroupId, NodeId};

/// An event that can happen to a cluster.
#[derive(Clone, Debug)]
enum Event {
    Join(&'static str),
    Drain(Vec<u64>),
    Lose(u64),
    Find(u64),
    Replicate(u8),
    Pause(bool),
    FixGroups(Option<u16>),
    /// These nodes become unresponsive, and all other nodes respond.
    Down(Vec<u64>),
    Upgrade,
    /// The given number of jobs or handovers finish.
    Work(usize),
}

const ZONES: [&str; 4] = ["", "a", "b", "c"];

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        2 => prop::sample::select(ZONES.to_vec()).prop_map(Event::Join),
        3 => prop::collection::vec(1_u64..12, 0..4).prop_map(Event::Drain),
        1 => (1_u64..12).prop_map(Event::Lose),
        1 => (1_u64..12).prop_map(Event::Find),
        1 => prop::sample::select(vec![1_u8, 3, 5]).prop_map(Event::Replicate),
        1 => any::<bool>().prop_map(Event::Pause),
        5 => (1_usize..20).prop_map(Event::Work),
    ]
}

fn any_event_with_regrouping() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => any_event(),
        2 => prop::option::of(prop_oneof![1_u16..8, 1_u16..70]).prop_map(Event::FixGroups),
        1 => prop::collection::vec(1_u64..12, 0..2).prop_map(Event::Down),
        1 => Just(Event::Upgrade),
    ]
}

impl Simulation {
    /// Clears all faults and lets the cluster settle.
    fn recover(&mut self) {
        let all: Vec<_> = self.state.members.keys().copied().collect();
        for node in all {
            self.change(Change::SetLost { node, lost: false }).expect("found");
        }
        self.down.clear();
        self.pause(false).expect("resumes");
        self.settle();
    }

    /// Applies an event. Events that the state machine rejects are ignored.
    fn happen(&mut self, event: Event) {
        let _rejected = match event {
            Event::Join(zone) => {
                self.join(zone);
                Ok(())
            }
            Event::Drain(nodes) => {
                let members: Vec<_> = nodes
                    .into_iter()
                    .filter(|n| self.state.members.contains_key(&NodeId(*n)))
                    .collect();
                self.drain(members)
            }
            Event::Lose(node) => self.change(Change::SetLost { node: NodeId(node), lost: true }),
            Event::Find(node) => self.change(Change::SetLost { node: NodeId(node), lost: false }),
            Event::Replicate(replication_factor) => {
                self.change(Change::SetReplicationFactor { replication_factor })
            }
            Event::Pause(paused) => self.pause(paused),
            Event::FixGroups(count) => self.set_group_count(count),
            Event::Down(nodes) => {
                self.down = nodes.into_iter().map(NodeId).collect();
                Ok(())
            }
            Event::Upgrade => {
                self.upgrade();
                Ok(())
            }
            Event::Work(steps) => {
                for _ in 0..steps {
                    self.follow();
                    self.end_one();
                }
                Ok(())
            }
        };
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn layout_settles_and_stays_stable_after_any_history(
        partitions in 1_u16..40,
        factor in prop::sample::select(vec![1_u8, 3, 5]),
        zones in prop::collection::vec(prop::sample::select(ZONES.to_vec()), 5..9),
        events in prop::collection::vec(any_event(), 0..20),
        seed: u64,
    ) {
        let mut simulation = Simulation::new(partitions, factor, &zones, seed);
        events.into_iter().for_each(|event| simulation.happen(event));
        simulation.recover();
        simulation.assert_settled();
        simulation.remove_empty();
        simulation.assert_settled();
    }

    #[test]
    fn scaling_performs_the_planned_moves_and_close_to_the_minimum(
        partitions in 16_u16..100,
        factor in prop::sample::select(vec![1_u8, 3, 5]),
        nodes in 5_usize..9,
        scales in prop::collection::vec(5_usize..12, 1..4),
        seed: u64,
    ) {
        let mut simulation = Simulation::new(partitions, factor, &vec![""; nodes], seed);
        for scale in scales {
            (simulation.state.members.len()..scale).for_each(|_| simulation.join(""));
            let surplus: Vec<_> =
                simulation.state.members.keys().skip(scale).map(|n| n.0).collect();
            simulation.drain(surplus).expect("enough remain");

            let meta =
                simulation.state.meta.iter().filter(|p| !simulation.state.serves(p.node)).count();
            let needed = simulation.additions_needed();
            let planned = simulation.additions_planned();
            prop_assert_eq!(simulation.settle(), planned);
            prop_assert!((planned - meta) * 10 <= needed * 11 + 10, "{} of {}", planned, needed);
            simulation.assert_settled();
            simulation.remove_empty();
            prop_assert_eq!(simulation.state.members.len(), scale);
        }
    }

    #[test]
    fn group_never_has_two_replicas_in_a_zone_that_is_within_its_share(
        partitions in 1_u16..60,
        zones in prop::collection::vec(prop::sample::select(vec!["a", "b", "c", "d", "e"]), 3..10),
        joining in prop::collection::vec(prop::sample::select(vec!["a", "b", "c", "d", "e"]), 0..6),
        seed: u64,
    ) {
        let mut simulation = Simulation::new(partitions, 3, &zones, seed);
        joining.iter().for_each(|zone| simulation.join(zone));
        let all: Vec<_> = zones.iter().chain(&joining).collect();
        let size = |zone: &&str| all.iter().filter(|other| **other == zone).count();
        prop_assume!(all.iter().all(|zone| size(zone) * 3 <= all.len()));
        simulation.settle();
        simulation.assert_settled();
        prop_assert_eq!(simulation.crowded(), 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn splits_and_merges_settle_after_any_history(
        partitions in 1_u16..70,
        factor in prop::sample::select(vec![1_u8, 3, 3, 5]),
        zones in prop::collection::vec(prop::sample::select(ZONES.to_vec()), 3..9),
        events in prop::collection::vec(any_event_with_regrouping(), 0..20),
        fresh: bool,
        seed: u64,
    ) {
        let begin = if fresh { Simulation::fresh } else { Simulation::new };
        let mut simulation =
            begin(partitions, if zones.len() < 5 { factor.min(3) } else { factor }, &zones, seed);
        simulation.called_off_percent = 25;

        events.into_iter().for_each(|event| simulation.happen(event));
        simulation.upgrade();
        simulation.recover();
        simulation.assert_regrouped();
        simulation.remove_empty();
        simulation.assert_regrouped();
    }

    #[test]
    fn a_new_cluster_is_balanced_with_about_a_group_for_each_node(
        partitions in 1_u16..200,
        factor in prop::sample::select(vec![1_u8, 3, 5]),
        zones in prop::collection::vec(prop::sample::select(ZONES.to_vec()), 5..14),
    ) {
        let simulation = Simulation::fresh(partitions, factor, &zones, 0);
        prop_assert!(simulation.sizes().len() <= zones.len() * 2, "{:?}", simulation.sizes());

        // The first layout has equal shares, which the planner corrects if the zones require it.
        let (_, are_equal) = simulation.shares();
        prop_assume!(are_equal);
        let plan = simulation.plan();
        prop_assert!(plan.moves.iter().all(|planned| planned.group == GroupId::META), "{:?}", plan);
        // If the partitions do not divide evenly, a group may still be split to balance the
        // leaders.
        let only_splits = plan.handovers.iter().all(|planned| planned.target.is_none());
        prop_assert!(plan.leaders.is_empty() && only_splits, "{:?}", plan);
    }

    #[test]
    fn scaling_with_splits_moves_close_to_the_minimum_and_leaves_few_groups(
        partitions in 16_u16..130,
        factor in prop::sample::select(vec![1_u8, 3, 3]),
        nodes in 3_usize..9,
        scales in prop::collection::vec(3_usize..12, 1..4),
        seed: u64,
    ) {
        let mut simulation = Simulation::fresh(partitions, factor, &vec![""; nodes], seed);
        simulation.called_off_percent = 25;
        for scale in scales {
            let groups = simulation.sizes().len();
            let nodes = simulation.state.members.len().max(scale);
            simulation.scale(scale);

            let meta =
                simulation.state.meta.iter().filter(|p| !simulation.state.serves(p.node)).count();
            let needed = simulation.additions_needed();
            let moved = simulation.settle() - meta;
            prop_assert!(moved * 10 <= needed * 11 + 10, "{} of {}", moved, needed);
            prop_assert!(
                simulation.sizes().len() <= groups + 2 * nodes,
                "{:?}",
                simulation.sizes()
            );
            simulation.assert_regrouped();
            simulation.remove_empty();
        }
    }

    #[test]
    fn fixed_group_count_is_reached_from_any_starting_count(
        partitions in 1_u16..70,
        nodes in 3_usize..9,
        counts in prop::collection::vec(0_u16..70, 1..4),
        seed: u64,
    ) {
        let mut simulation = Simulation::fresh(partitions, 3, &vec![""; nodes], seed);
        simulation.called_off_percent = 25;
        for count in counts {
            simulation
                .set_group_count(Some(1 + count % partitions))
                .expect("at most the partitions");
            let moved = simulation.settle();
            prop_assert!(nodes > 3 || moved == 0);
            simulation.assert_regrouped();
        }
    }

    #[test]
    fn splits_and_moves_separate_zones_that_are_within_their_share(
        partitions in 1_u16..100,
        rounds in 1_usize..4,
        seed: u64,
    ) {
        let mut simulation = Simulation::fresh(partitions, 3, &["a", "b", "c"], seed);
        for zone in ["a", "b", "c"].repeat(rounds) {
            simulation.join(zone);
            simulation.happen(Event::Work(5));
        }
        simulation.settle();
        simulation.assert_regrouped();
        prop_assert_eq!(simulation.crowded(), 0);
    }
}
