//! Computes the placement of a cluster with one Raft group per partition, as a pure function of
//! its initial members.
//!
//! The goals, in order of importance, are:
//!
//! 1. A partition's replicas are on different nodes.
//! 2. All nodes host the same number of replicas and lead the same number of partitions, give or
//!    take one.
//! 3. A partition's replicas are in different zones, as far as possible.
//! 4. Partitions that share one node share few other nodes, so that a failed node's load is spread
//!    across all the remaining nodes.

use std::collections::BTreeSet;

use crate::leadership;
use flin_shares::zone_numbers;
use flin_storage::ids::NodeId;

/// Returns the nodes that host each partition, with the preferred leader first. `nodes` lists the
/// members with their zones, and must have at least `replicas` entries.
pub(super) fn place(nodes: &[(NodeId, &str)], partitions: u16, replicas: u8) -> Vec<Vec<NodeId>> {
    let zones: Vec<_> = nodes.iter().map(|(_, zone)| *zone).collect();
    let zones = zone_numbers(&zones);
    let mut sets = choose_replicas(&zones, usize::from(partitions), usize::from(replicas));
    separate_zones(&zones, &mut sets);
    let weights = vec![1; sets.len()];
    leadership::elect(&vec![0; zones.len()], &mut sets, &weights, |_| false);
    let node = |member: usize| nodes[member].0;
    sets.into_iter().map(|set| set.into_iter().map(node).collect()).collect()
}

/// Chooses `replicas` members for each partition. It always picks the members with the fewest
/// replicas, so that their replica counts differ by at most one.
fn choose_replicas(zones: &[usize], partitions: usize, replicas: usize) -> Vec<Vec<usize>> {
    let members = zones.len();
    let mut held = vec![0_usize; members];
    let mut shared = vec![0_usize; members * members];
    let mut sets = Vec::with_capacity(partitions);

    for partition in 0..partitions {
        let mut set: Vec<usize> = Vec::with_capacity(replicas);
        for _ in 0..replicas {
            let least = held.iter().min().copied().unwrap_or(0);
            let mut waiting = vec![0_usize; members];
            (0..members).filter(|m| held[*m] == least).for_each(|m| waiting[zones[m]] += 1);

            // Among the least loaded members, prefer a zone that the set uses least, then the zone
            // with the most such members, then the member that shares the fewest partitions with
            // the set. Break any remaining ties round-robin.
            let cost = |member: usize| {
                let same_zone = set.iter().filter(|m| zones[**m] == zones[member]).count();
                let together: usize = set.iter().map(|m| shared[m * members + member]).sum();
                let turn = (member + members - partition % members) % members;
                let behind = members - waiting[zones[member]];
                (held[member], same_zone, behind, together, turn)
            };

            let free = (0..members).filter(|member| !set.contains(member));
            let next = free.min_by_key(|member| cost(*member));
            let next = next.expect("a valid genesis has at least as many members as replicas");

            for other in &set {
                shared[other * members + next] += 1;
                shared[next * members + other] += 1;
            }
            held[next] += 1;
            set.push(next);
        }
        sets.push(set);
    }
    sets
}

/// Swaps replicas between partitions for as long as that improves their spread across zones. The
/// number of replicas on each member stays the same.
fn separate_zones(zones: &[usize], sets: &mut [Vec<usize>]) {
    let all: BTreeSet<_> = zones.iter().collect();
    for at in 0..sets.len() {
        let share = sets[at].len().div_ceil(all.len());
        while let Some(place) = find_crowded_member(zones, &sets[at], share) {
            let exchange = (0..sets.len()).filter(|other| *other != at).find_map(|other| {
                (0..sets[other].len())
                    .find(|other_place| {
                        swap_improves_zones(zones, &sets[at], place, &sets[other], *other_place)
                    })
                    .map(|other_place| (other, other_place))
            });
            let Some((other, other_place)) = exchange else { break };

            let mine = sets[at][place];
            let theirs = sets[other][other_place];
            sets[at][place] = theirs;
            sets[other][other_place] = mine;
        }
    }
}

/// Returns the index of a member whose zone has more than `share` members in the set, if any.
fn find_crowded_member(zones: &[usize], set: &[usize], share: usize) -> Option<usize> {
    let alike = |zone| move |member: &&usize| zones[**member] == zone;
    (share..set.len()).find(|at| set[..*at].iter().filter(alike(zones[set[*at]])).count() >= share)
}

/// Returns whether swapping the two replicas reduces the number of replica pairs that share a zone.
fn swap_improves_zones(zones: &[usize], a: &[usize], at: usize, b: &[usize], there: usize) -> bool {
    let mine = a[at];
    let theirs = b[there];
    if a.contains(&theirs) || b.contains(&mine) {
        return false;
    }

    let count = |set: &[usize], zone| set.iter().filter(|member| zones[**member] == zone).count();
    let pairs = |set: &[usize], leaving: usize, coming: usize| {
        if zones[leaving] == zones[coming] {
            return 0;
        }
        let before = count(set, zones[leaving]) as isize - 1;
        count(set, zones[coming]) as isize - before
    };
    pairs(a, mine, theirs) + pairs(b, theirs, mine) < 0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::Genesis;
    use crate::genesis::tests::genesis;

    fn place(genesis: &Genesis) -> Vec<Vec<NodeId>> {
        let nodes: Vec<_> =
            genesis.members.iter().map(|member| (member.node_id, &member.zone[..])).collect();
        super::place(&nodes, genesis.partitions, genesis.replication_factor)
    }

    /// Counts how often each member occurs in `nodes`, and returns the minimum and maximum count.
    fn spread(genesis: &Genesis, nodes: impl Iterator<Item = NodeId>) -> (usize, usize) {
        let mut counts: BTreeMap<_, _> = genesis.members.iter().map(|m| (m.node_id, 0)).collect();
        nodes.for_each(|node| *counts.get_mut(&node).expect("a member") += 1);
        (*counts.values().min().expect("members"), *counts.values().max().expect("members"))
    }

    fn zone_of(genesis: &Genesis, node: NodeId) -> &str {
        &genesis.members.iter().find(|m| m.node_id == node).expect("a member").zone
    }

    fn any_genesis() -> impl Strategy<Value = Genesis> {
        let zone = prop::sample::select(vec!["", "a", "b", "c", "d"]);
        (1_u16..200, prop::sample::select(vec![1_u8, 3, 5]), prop::collection::vec(zone, 5..14))
            .prop_map(|(partitions, factor, zones)| genesis(partitions, factor, &zones))
    }

    proptest! {
        #[test]
        fn replicas_and_leaders_are_each_balanced_within_one(genesis in any_genesis()) {
            let placement = place(&genesis);
            prop_assert_eq!(placement.len(), usize::from(genesis.partitions));
            for nodes in &placement {
                let different: BTreeSet<_> = nodes.iter().collect();
                prop_assert_eq!(different.len(), usize::from(genesis.replication_factor));
            }
            let (least, most) = spread(&genesis, placement.iter().flatten().copied());
            prop_assert!(most - least <= 1, "replicas {}..{}", least, most);
            let (least, most) = spread(&genesis, placement.iter().map(|nodes| nodes[0]));
            prop_assert!(most - least <= 1, "leaders {}..{}", least, most);
        }

        #[test]
        fn the_same_genesis_gives_the_same_placement(genesis in any_genesis()) {
            prop_assert_eq!(place(&genesis), place(&genesis.clone()));
        }

        #[test]
        fn equal_zones_never_hold_two_replicas_of_a_partition_needlessly(
            partitions in 1_u16..200,
            factor in prop::sample::select(vec![1_u8, 3, 5]),
            zone_count in 1_usize..6,
            size in 1_usize..5,
            mixed: bool,
        ) {
            let names = ["a", "b", "c", "d", "e"];
            let total = zone_count * size;
            prop_assume!(total >= usize::from(factor));
            let zones: Vec<_> = (0..total)
                .map(|m| names[if mixed { m % zone_count } else { m / size }])
                .collect();
            let genesis = genesis(partitions, factor, &zones);
            for nodes in place(&genesis) {
                let used: BTreeSet<_> = nodes.iter().map(|n| zone_of(&genesis, *n)).collect();
                prop_assert_eq!(used.len(), zone_count.min(usize::from(factor)), "{:?}", nodes);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn partition_never_has_two_replicas_in_a_zone_that_is_within_its_share(
            partitions in 1_u16..100,
            factor in prop::sample::select(vec![1_u8, 3, 5]),
            zones in prop::collection::vec(0_usize..6, 5..16),
        ) {
            let names = ["a", "b", "c", "d", "e", "f"];
            let size = |zone: &usize| zones.iter().filter(|other| *other == zone).count();
            prop_assume!(zones.iter().all(|z| size(z) * usize::from(factor) < zones.len()));
            let named: Vec<_> = zones.iter().map(|zone| names[*zone]).collect();
            let genesis = genesis(partitions, factor, &named);
            for nodes in place(&genesis) {
                let used: BTreeSet<_> = nodes.iter().map(|n| zone_of(&genesis, *n)).collect();
                prop_assert_eq!(used.len(), usize::from(factor), "{:?}", nodes);
            }
        }
    }

    #[test]
    fn three_nodes_hold_everything_and_lead_a_third_each() {
        let genesis = genesis(64, 3, &[""; 3]);
        let placement = place(&genesis);
        assert_eq!(spread(&genesis, placement.iter().map(|nodes| nodes[0])), (21, 22));
    }

    #[test]
    fn leaderships_of_a_failed_node_are_spread_over_many_nodes() {
        let genesis = genesis(128, 3, &[""; 8]);
        let placement = place(&genesis);
        for failed in genesis.members.iter().map(|m| m.node_id) {
            let others: BTreeSet<_> = placement
                .iter()
                .filter(|nodes| nodes[0] == failed)
                .flat_map(|nodes| nodes[1..].iter())
                .collect();
            assert!(others.len() >= 5, "node {failed} shares only with {others:?}");
        }
    }

    #[test]
    fn the_largest_cluster_is_placed() {
        let zones: Vec<_> = (0..100).map(|m| ["a", "b", "c"][m % 3]).collect();
        let genesis = genesis(1024, 5, &zones);
        let placement = place(&genesis);
        let (least, most) = spread(&genesis, placement.iter().flatten().copied());
        assert!(most - least <= 1);
    }
}
