//! Describes how the nodes' zones affect the data, for the cluster status.

use std::collections::BTreeMap;

use super::goals::Candidates;
use crate::ClusterState;
use flin_shares::zone_sizes;
use flin_storage::ids::NodeId;

impl ClusterState {
    /// Returns a member's zone, if it has one.
    pub(super) fn zone_of(&self, node: NodeId) -> Option<&str> {
        self.members.get(&node).map(|member| member.zone.as_str()).filter(|zone| !zone.is_empty())
    }
}

/// Returns a message with a remedy if zones of different sizes cause nodes to store different
/// shares of the data.
pub fn uneven_zones(state: &ClusterState) -> Option<String> {
    let candidates =
        Some(Candidates::serving(state)).filter(|serving| !serving.nodes.is_empty())?;
    let each = candidates.shares(state.partitions.into()).each;
    let emptiest = (0..each.len()).min_by_key(|node| each[*node])?;
    let least = each[emptiest];
    let most = *each.iter().max()?;

    let size = zone_sizes(&candidates.zones)[candidates.zones[emptiest]];
    let zone = state.zone_of(candidates.nodes[emptiest]).filter(|_| most > least + 1)?;
    Some(format!(
        "zone {zone} has {size} of the {} nodes: to keep replicas in different zones, nodes hold \
         from {least} to {most} partitions. For even data, give each zone the same number of nodes",
        each.len()
    ))
}

/// Returns a warning if the loss of a single zone would cost some partitions their majority.
pub fn exposed_to_zone(state: &ClusterState) -> Option<String> {
    let mut exposed = BTreeMap::<&str, usize>::new();
    for group in state.data_groups() {
        let replicas = state.replicas_of(group);
        let zones: Vec<_> =
            replicas.iter().filter_map(|placed| state.zone_of(placed.node)).collect();
        let has_majority = |zone: &&&str| {
            zones.iter().filter(|other| other == zone).count() > (replicas.len() / 2).max(1)
        };
        if let Some(zone) = zones.iter().find(has_majority) {
            *exposed.entry(zone).or_default() += state.weight(group);
        }
    }

    let (zone, count) = exposed.into_iter().max_by_key(|(_, count)| *count)?;
    Some(format!(
        "{count} of {} partitions have their majority in zone {zone} and are unavailable while \
         that zone is down",
        state.partitions
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::balance::simulation::Simulation;

    const ZONES: [&str; 3] = ["a", "b", "c"];

    fn three_zones(partitions: u16, seed: u64) -> Simulation {
        Simulation::fresh(partitions, 3, &ZONES, seed)
    }

    /// Scales the cluster, assigning zones round-robin, and checks after each step that no zone has
    /// a majority. Returns the number of replicas that moved, and the minimum number that the
    /// shares require.
    fn scale(simulation: &mut Simulation, nodes: usize) -> (usize, usize) {
        for node in simulation.state.members.len()..nodes {
            simulation.join(ZONES[node % 3]);
        }
        simulation.scale(nodes);
        let needed = least_additions(simulation);
        let meta =
            simulation.state.meta.iter().filter(|placed| !simulation.state.serves(placed.node));
        let before = simulation.added + meta.count();

        for _ in 0..10_000 {
            if simulation.follow().balanced {
                break;
            }
            simulation.end_one();
            assert_eq!(exposed_to_zone(&simulation.state), None);
        }

        simulation.assert_no_work_left();
        assert_eq!(simulation.crowded(), 0);
        simulation.remove_empty();
        (simulation.added.saturating_sub(before), needed)
    }

    /// Returns the minimum number of replicas to add so that each zone stores every partition once,
    /// spread evenly over its nodes.
    fn least_additions(simulation: &Simulation) -> usize {
        let state = &simulation.state;
        let serving = state.members.keys().filter(|node| state.serves(**node));
        let held: Vec<_> = serving.zip(simulation.held()).collect();
        let in_zone = |zone: &str| {
            let alike = held.iter().filter(|(node, _)| state.zone_of(**node) == Some(zone));
            let mut loads: Vec<_> = alike.map(|(_, load)| *load).collect();
            loads.sort_unstable_by(|one, other| other.cmp(one));
            let share =
                |at: usize| (usize::from(state.partitions) + loads.len() - 1 - at) / loads.len();
            (0..loads.len()).map(|at| share(at).saturating_sub(loads[at])).sum::<usize>()
        };
        ZONES.into_iter().map(in_zone).sum()
    }

    #[test]
    fn five_nodes_in_three_zones_survive_a_zone_loss_and_report_why_they_are_uneven() {
        let mut simulation = three_zones(64, 7);
        assert_eq!(uneven_zones(&simulation.state), None);

        scale(&mut simulation, 5);
        let held = simulation.held();
        assert!(
            held.iter().zip([32, 32, 64, 32, 32]).all(|(load, share)| load.abs_diff(share) <= 1),
            "{held:?}"
        );
        let message = "zone a has 2 of the 5 nodes: to keep replicas in different zones, nodes \
            hold from 32 to 64 partitions. For even data, give each zone the same number of nodes";
        assert_eq!(uneven_zones(&simulation.state).as_deref(), Some(message));

        scale(&mut simulation, 6);
        assert_eq!(uneven_zones(&simulation.state), None);
    }

    #[test]
    fn status_names_an_exposed_zone_until_the_planner_has_corrected_the_first_layout() {
        let mut simulation = Simulation::fresh(64, 3, &["a", "b", "c", "a"], 7);
        let message = "32 of 64 partitions have their majority in zone a and are unavailable while \
            that zone is down";
        assert_eq!(exposed_to_zone(&simulation.state).as_deref(), Some(message));

        simulation.settle();
        assert_eq!((exposed_to_zone(&simulation.state), simulation.crowded()), (None, 0));
    }

    #[test]
    fn fixed_number_of_groups_is_not_blamed_for_the_zones() {
        let mut simulation = three_zones(64, 7);
        simulation.set_group_count(Some(8)).expect("at most the partitions");
        scale(&mut simulation, 5);
        assert_eq!(simulation.plan().uneven, None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn scaling_keeps_zone_fault_tolerance_and_moves_close_to_the_minimum(
            partitions in 16_u16..130,
            scales in prop::collection::vec(3_usize..12, 1..5),
            seed: u64,
        ) {
            let mut simulation = three_zones(partitions, seed);
            for nodes in scales {
                let (moved, needed) = scale(&mut simulation, nodes);
                prop_assert!(moved * 10 <= needed * 11 + 10, "{} of {}", moved, needed);
            }
        }

        #[test]
        fn three_zones_of_any_size_leave_no_majority_in_one(
            partitions in 1_u16..70,
            factor in prop::sample::select(vec![3_u8, 5]),
            more in prop::collection::vec(
                prop::sample::select(vec!["", "a", "a", "b", "c", "d"]),
                0..7,
            ),
            count in prop::option::of(0_u16..70),
            seed: u64,
        ) {
            let zones = [&["a", "b", "c", "a", "b"][..], &more].concat();
            let mut simulation = Simulation::fresh(partitions, factor, &zones, seed);
            simulation
                .set_group_count(count.map(|count| 1 + count % partitions))
                .expect("at most the partitions");
            simulation.settle();
            simulation.assert_no_work_left();
            prop_assert_eq!(exposed_to_zone(&simulation.state), None);
        }
    }
}
