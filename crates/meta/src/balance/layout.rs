//! Searches for the best layout of partitions on nodes. Among equally good layouts, it chooses the
//! one that needs the fewest moves.
//!
//! The goals, in order of importance, are:
//!
//! 1. Every partition has the right number of replicas, all on different nodes.
//! 2. Each node holds its [share](super::share) of the replicas, or one more.
//! 3. As few replicas as possible share a zone with another replica of the same partition.
//! 4. As few replicas as possible are moved.
//!
//! This is a minimum-cost flow problem, with flow going from partitions through zones to nodes. As
//! usual for such problems, the search starts from any layout that satisfies the shares, and
//! exchanges replicas along negative cycles until no such cycle remains.
//!
//! The best layout depends only on the nodes, not on the progress of moves, and every finished move
//! reduces the remaining cost by that move's cost. Replanning after every step therefore converges,
//! and never needs more moves than the first plan.

use std::collections::BTreeSet;

use flin_shares::Shares;

/// The cost of having two replicas of a partition in the same zone. It exceeds the cost of all
/// moves combined.
pub(super) const SAME_ZONE_COST: i64 = 1 << 20;

/// The state of a partition's replica on a node, which determines the cost of placing a replica
/// there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaPhase {
    /// A replica that is not being moved.
    Settled,
    /// A replica that a running move is adding.
    Arriving,
    /// A replica that a running move is removing.
    Leaving,
}

/// A partition's replicas on the nodes that can host replicas. Nodes are numbered from 0.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionReplicas {
    /// The node and phase of each replica.
    pub(super) phases: Vec<(usize, ReplicaPhase)>,
}

impl PartitionReplicas {
    /// Returns the cost of placing a replica on `node`. Finishing a move is cheapest, followed by
    /// rolling it back, and then by starting a new move.
    pub(super) fn cost(&self, node: usize) -> i64 {
        match self.phases.iter().find(|(host, _)| *host == node) {
            Some((_, ReplicaPhase::Settled)) => 0,
            Some((_, ReplicaPhase::Arriving)) => 1,
            Some((_, ReplicaPhase::Leaving)) => 2,
            None => 4,
        }
    }

    /// Returns the nodes that will have a replica once the running move is done.
    pub(super) fn after_move(&self) -> Vec<usize> {
        let stays = |phase: ReplicaPhase| phase != ReplicaPhase::Leaving;
        self.phases.iter().filter(|(_, phase)| stays(*phase)).map(|(node, _)| *node).collect()
    }
}

/// A move of one partition replica from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Exchange {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

/// An assignment of partitions to nodes.
pub(super) struct Layout<'a> {
    zones: &'a [usize],
    partitions: &'a [PartitionReplicas],
    /// The nodes of each partition.
    pub(super) sets: Vec<Vec<usize>>,
    /// The partitions on each node.
    held: Vec<BTreeSet<usize>>,
    /// The number of partitions that each pair of nodes shares, indexed by `one * nodes + other`.
    shared: Vec<usize>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(zones: &'a [usize], partitions: &'a [PartitionReplicas]) -> Self {
        let nodes = zones.len();
        let mut layout = Layout {
            zones,
            partitions,
            sets: vec![Vec::new(); partitions.len()],
            held: vec![BTreeSet::new(); nodes],
            shared: vec![0; nodes * nodes],
        };
        for (partition, replicas) in partitions.iter().enumerate() {
            replicas.after_move().into_iter().for_each(|node| layout.add(partition, node));
        }
        layout
    }

    pub(super) fn nodes(&self) -> usize {
        self.zones.len()
    }

    pub(super) fn held(&self, node: usize) -> &BTreeSet<usize> {
        &self.held[node]
    }

    pub(super) fn has(&self, partition: usize, node: usize) -> bool {
        self.sets[partition].contains(&node)
    }

    /// Returns how many of the partition's replicas are in the zone of `node`, ignoring any replica
    /// on `except`.
    fn replicas_in_zone(&self, partition: usize, node: usize, except: usize) -> i64 {
        let alike = |other: &&usize| **other != except && self.zones[**other] == self.zones[node];
        self.sets[partition].iter().filter(alike).count() as i64
    }

    /// Returns how much an exchange increases the total cost.
    pub(super) fn cost_of(&self, Exchange { partition, from, to }: Exchange) -> i64 {
        let partition_replicas = &self.partitions[partition];
        let crowd = self.replicas_in_zone(partition, to, from)
            - self.replicas_in_zone(partition, from, from);
        crowd * SAME_ZONE_COST + partition_replicas.cost(to) - partition_replicas.cost(from)
    }

    /// Returns how much the total cost increases if the partition gets an additional replica on
    /// `to`.
    pub(super) fn cost_of_adding(&self, partition: usize, to: usize) -> i64 {
        self.replicas_in_zone(partition, to, to) * SAME_ZONE_COST
            + self.partitions[partition].cost(to)
    }

    /// Returns how many pairs of a partition's replicas share a zone.
    pub(super) fn same_zone_pairs_in(&self, partition: usize) -> i64 {
        self.sets[partition]
            .iter()
            .map(|node| self.replicas_in_zone(partition, *node, *node))
            .sum::<i64>()
            / 2
    }

    /// Returns the sum of [`Layout::same_zone_pairs_in`] over all partitions.
    pub(super) fn crowded(&self) -> i64 {
        (0..self.sets.len()).map(|partition| self.same_zone_pairs_in(partition)).sum()
    }

    /// Returns the number of partitions on each node.
    pub(super) fn loads(&self) -> Vec<usize> {
        self.held.iter().map(BTreeSet::len).collect()
    }

    /// Returns the cost of a partition's replicas.
    pub(super) fn cost(&self, partition: usize) -> i64 {
        let set = &self.sets[partition];
        let moved: i64 = set.iter().map(|node| self.partitions[partition].cost(*node)).sum();
        self.same_zone_pairs_in(partition) * SAME_ZONE_COST + moved
    }

    /// Returns how many replicas a node holds beyond its share.
    pub(super) fn excess(&self, node: usize, shares: &Shares) -> isize {
        shares.excess(node, self.held[node].len())
    }

    /// Returns whether each node holds its share, or one more.
    pub(super) fn is_even(&self, shares: &Shares) -> bool {
        (0..self.nodes()).all(|node| (0..=1).contains(&self.excess(node, shares)))
    }

    pub(super) fn add(&mut self, partition: usize, node: usize) {
        for other in self.sets[partition].iter().copied() {
            self.shared[node * self.zones.len() + other] += 1;
            self.shared[other * self.zones.len() + node] += 1;
        }
        self.sets[partition].push(node);
        self.held[node].insert(partition);
    }

    fn remove(&mut self, partition: usize, node: usize) {
        self.sets[partition].retain(|other| *other != node);
        self.held[node].remove(&partition);
        for other in self.sets[partition].iter().copied() {
            self.shared[node * self.zones.len() + other] -= 1;
            self.shared[other * self.zones.len() + node] -= 1;
        }
    }

    /// Returns how many partitions `node` shares with this partition's other nodes. Nodes that
    /// share few partitions are preferred. This spreads a failed node's load over many nodes, and
    /// gives a draining node more targets that do not already have its partitions.
    fn shared_partitions(&self, partition: usize, node: usize) -> usize {
        self.sets[partition].iter().map(|other| self.shared[node * self.zones.len() + other]).sum()
    }

    pub(super) fn apply(&mut self, Exchange { partition, from, to }: Exchange) {
        self.remove(partition, from);
        self.add(partition, to);
    }

    /// Removes replicas until at most `replicas` remain, starting with the fullest nodes.
    pub(super) fn trim(&mut self, partition: usize, replicas: usize, shares: &Shares) {
        while self.sets[partition].len() > replicas {
            let cost = |node: usize| {
                let excess = self.excess(node, shares);
                let crowd = self.replicas_in_zone(partition, node, node);
                (excess.clamp(0, 2), crowd, self.partitions[partition].cost(node), excess)
            };
            let worst =
                self.sets[partition].iter().copied().max_by_key(|node| (cost(*node), *node));
            let Some(node) = worst else { return };
            self.remove(partition, node);
        }
    }

    /// Adds replicas until the partition has `replicas` of them, starting with the emptiest nodes.
    pub(super) fn fill(&mut self, partition: usize, replicas: usize, shares: &Shares) {
        while self.sets[partition].len() < replicas {
            let cost = |node: usize| {
                let excess = self.excess(node, shares);
                let full = (excess + 1).clamp(0, 2);
                let crowd = self.replicas_in_zone(partition, node, node);
                let cost = self.partitions[partition].cost(node);
                (full, crowd, cost, excess, self.shared_partitions(partition, node))
            };
            let free = (0..self.nodes()).filter(|node| !self.has(partition, *node));
            let Some(node) = free.min_by_key(|node| (cost(*node), *node)) else { return };
            self.add(partition, node);
        }
    }

    /// Moves the cheapest replicas from the nodes that are furthest above their share to the nodes
    /// that are furthest below it, until the layout is even. All partitions must have the same
    /// number of replicas.
    pub(super) fn even_out(&mut self, shares: &Shares) {
        while !self.is_even(shares) {
            let excess = |node: &usize| self.excess(*node, shares);
            let has_room = |node: &usize| self.held[*node].len() < self.sets.len();
            let least = (0..self.nodes()).filter(has_room).map(|node| excess(&node)).min();
            let emptiest =
                (0..self.nodes()).filter(|node| has_room(node) && Some(excess(node)) == least);
            let emptiest: Vec<_> = emptiest.into_iter().collect();
            let Some(from) = (0..self.nodes()).max_by_key(|node| (excess(node), *node)) else {
                return;
            };

            let Some(path) = self.path(from, &emptiest) else { return };
            path.into_iter().for_each(|exchange| self.apply(exchange));
        }
    }

    /// Returns exchanges whose net effect is to move one replica from `from` to one of the
    /// `takers`.
    fn path(&self, from: usize, takers: &[usize]) -> Option<Vec<Exchange>> {
        let mut cheapest: Option<(i64, Exchange)> = None;
        for to in takers {
            let found = self.cheapest_between(from, *to);
            if found.is_some_and(|(cost, _)| cheapest.is_none_or(|(least, _)| cost < least)) {
                cheapest = found;
            }
            // Settle for this target node. Another one may be slightly better, but searching is
            // expensive.
            if cheapest.is_some_and(|(cost, _)| cost < SAME_ZONE_COST) {
                break;
            }
        }

        if let Some((_, exchange)) = cheapest {
            return Some(vec![exchange]);
        }

        // There is no direct exchange if a target node with a larger share already has all the
        // partitions of `from`. Go through a third node instead: any partition that the target
        // lacks is on a node that lacks one of the partitions of `from`.
        let to = *takers.first()?;
        let through = |third: usize| {
            let first = self.cheapest_between(from, third)?;
            let second = self.cheapest_between(third, to)?;
            Some((first.0 + second.0, vec![first.1, second.1]))
        };
        (0..self.nodes()).filter_map(through).min_by_key(|(cost, _)| *cost).map(|(_, path)| path)
    }

    fn cheapest_between(&self, from: usize, to: usize) -> Option<(i64, Exchange)> {
        let movable = self.held[from].iter().filter(|partition| !self.has(**partition, to));
        let exchanges = movable.map(|partition| Exchange { partition: *partition, from, to });
        exchanges
            .map(|exchange| (self.cost_of(exchange), exchange))
            .min_by_key(|(cost, exchange)| (*cost, self.shared_partitions(exchange.partition, to)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::balance::goals::choose;

    /// Returns the minimum cost of any even layout, by exhaustive search.
    fn least(
        zones: &[usize],
        partitions: &[PartitionReplicas],
        replicas: usize,
        shares: &Shares,
    ) -> i64 {
        let masks = 0..1_usize << zones.len();
        let masks = masks.filter(|mask| mask.count_ones() as usize == replicas);
        let sets: Vec<Vec<usize>> =
            masks.map(|mask| (0..zones.len()).filter(|n| mask >> n & 1 == 1).collect()).collect();

        let mut layout = Layout::new(zones, &[]);
        layout.partitions = partitions;
        layout.sets = vec![Vec::new(); partitions.len()];

        fn rest(
            layout: &mut Layout<'_>,
            sets: &[Vec<usize>],
            partition: usize,
            shares: &Shares,
        ) -> i64 {
            if partition == layout.partitions.len() {
                return if layout.is_even(shares) { 0 } else { i64::MAX };
            }
            let tries = sets.iter().map(|set| {
                set.iter().for_each(|node| layout.add(partition, *node));
                let cost = layout.cost(partition).saturating_add(rest(
                    layout,
                    sets,
                    partition + 1,
                    shares,
                ));
                set.iter().for_each(|node| layout.remove(partition, *node));
                cost
            });
            tries.min().expect("some set")
        }

        rest(&mut layout, &sets, 0, shares)
    }

    fn cost(zones: &[usize], partitions: &[PartitionReplicas], sets: &[Vec<usize>]) -> i64 {
        let mut layout = Layout::new(zones, &[]);
        layout.partitions = partitions;
        layout.sets = sets.to_vec();
        (0..sets.len()).map(|partition| layout.cost(partition)).sum()
    }

    fn any_partition_replicas(nodes: usize) -> impl Strategy<Value = PartitionReplicas> {
        let phase = prop_oneof![
            4 => Just(ReplicaPhase::Settled),
            1 => Just(ReplicaPhase::Arriving),
            1 => Just(ReplicaPhase::Leaving),
        ];
        prop::collection::btree_map(0..nodes, phase, 0..=nodes)
            .prop_map(|phases| PartitionReplicas { phases: phases.into_iter().collect() })
    }

    fn any_case() -> impl Strategy<Value = (Vec<usize>, Vec<PartitionReplicas>, usize)> {
        (2_usize..6).prop_flat_map(|nodes| {
            let zones = prop_oneof![
                Just((0..nodes).collect::<Vec<_>>()),
                prop::collection::vec(0_usize..3, nodes)
            ];
            let holdings = prop::collection::vec(any_partition_replicas(nodes), 1..5);
            (zones, holdings, 1..nodes.min(4))
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(400))]

        #[test]
        fn no_even_layout_is_cheaper((zones, holdings, replicas) in any_case(), is_by_zones: bool) {
            let zones: Vec<_> = zones.iter().map(|zone| zone % zones.len()).collect();
            let shares = match is_by_zones {
                true => Shares::by_zones(&zones, holdings.len(), replicas),
                false => Shares::equal(zones.len(), holdings.len(), replicas),
            };
            let sets = choose(&zones, &holdings, replicas, &shares);
            prop_assert!(sets.iter().all(|set| set.len() == replicas));
            prop_assert_eq!(
                cost(&zones, &holdings, &sets),
                least(&zones, &holdings, replicas, &shares)
            );
        }
    }
}
