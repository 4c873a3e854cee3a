//! The best layout of partitions on nodes, and the one that needs the fewest moves.
//!
//! In order of importance: every partition has its number of replicas on different nodes; each node
//! holds its [share](super::share) of the replicas, or one more; as few replicas as possible share
//! a zone with another one of their partition; and as few as possible are moved. This is a
//! minimum-cost flow from partitions over zones to nodes. As usual for such a problem, the search
//! begins with any layout within the shares and exchanges replicas along negative cycles until
//! there is none.
//!
//! The best layout depends only on the nodes, not on the progress of moves, and every finished move
//! lowers the remaining cost by that of the move. So plans that are made again after every step
//! converge, with no more moves than the first plan had.

use std::collections::BTreeSet;

use flin_shares::Shares;

/// The cost of two replicas of a partition in one zone: more than that of all moves together.
pub(super) const CROWDED: i64 = 1 << 20;

/// What a partition has on a node. It determines the cost of a replica there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaPhase {
    /// A replica that is not being moved.
    Settled,
    /// A replica that a running move adds.
    Arriving,
    /// A replica that a running move removes.
    Leaving,
}

/// The replicas of a partition on nodes that can hold replicas. Nodes are numbered from 0.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionReplicas {
    /// Nodes and what the partition has there.
    pub(super) phases: Vec<(usize, ReplicaPhase)>,
}

impl PartitionReplicas {
    /// It is cheapest to finish a move, then to undo it, then to begin another one.
    pub(super) fn cost(&self, node: usize) -> i64 {
        match self.phases.iter().find(|(there, _)| *there == node) {
            Some((_, ReplicaPhase::Settled)) => 0,
            Some((_, ReplicaPhase::Arriving)) => 1,
            Some((_, ReplicaPhase::Leaving)) => 2,
            None => 4,
        }
    }

    /// The nodes of its replicas once the running move is done.
    pub(super) fn after_move(&self) -> Vec<usize> {
        let stays = |phase: ReplicaPhase| phase != ReplicaPhase::Leaving;
        self.phases.iter().filter(|(_, phase)| stays(*phase)).map(|(node, _)| *node).collect()
    }
}

/// Moves one replica of a partition from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Exchange {
    pub(super) partition: usize,
    pub(super) from: usize,
    pub(super) to: usize,
}

/// Partitions on nodes.
pub(super) struct Layout<'a> {
    zones: &'a [usize],
    partitions: &'a [PartitionReplicas],
    /// The nodes of each partition.
    pub(super) sets: Vec<Vec<usize>>,
    /// The partitions of each node.
    held: Vec<BTreeSet<usize>>,
    /// How many partitions two nodes share, by `one * nodes + other`.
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

    /// How many replicas of the partition are in the zone of `node`, not counting one on `except`.
    fn crowd(&self, partition: usize, node: usize, except: usize) -> i64 {
        let alike = |other: &&usize| **other != except && self.zones[**other] == self.zones[node];
        self.sets[partition].iter().filter(alike).count() as i64
    }

    /// By how much an exchange raises the total cost.
    pub(super) fn cost_of(&self, Exchange { partition, from, to }: Exchange) -> i64 {
        let partition_replicas = &self.partitions[partition];
        let crowd = self.crowd(partition, to, from) - self.crowd(partition, from, from);
        crowd * CROWDED + partition_replicas.cost(to) - partition_replicas.cost(from)
    }

    /// By how much a further replica of a partition on `to` raises the total cost.
    pub(super) fn cost_of_adding(&self, partition: usize, to: usize) -> i64 {
        self.crowd(partition, to, to) * CROWDED + self.partitions[partition].cost(to)
    }

    /// How many pairs of a partition's replicas share a zone.
    pub(super) fn crowded_in(&self, partition: usize) -> i64 {
        self.sets[partition].iter().map(|node| self.crowd(partition, *node, *node)).sum::<i64>() / 2
    }

    /// As [`Layout::crowded_in`], for all partitions.
    pub(super) fn crowded(&self) -> i64 {
        (0..self.sets.len()).map(|partition| self.crowded_in(partition)).sum()
    }

    /// How many partitions each node holds.
    pub(super) fn loads(&self) -> Vec<usize> {
        self.held.iter().map(BTreeSet::len).collect()
    }

    /// The cost of a partition's replicas.
    pub(super) fn cost(&self, partition: usize) -> i64 {
        let set = &self.sets[partition];
        let moved: i64 = set.iter().map(|node| self.partitions[partition].cost(*node)).sum();
        self.crowded_in(partition) * CROWDED + moved
    }

    /// How much more than its share a node holds.
    pub(super) fn excess(&self, node: usize, shares: &Shares) -> isize {
        shares.excess(node, self.held[node].len())
    }

    /// Whether each node holds its share, or one more.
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

    /// How many partitions the other nodes of this partition share with `node`. Nodes that share
    /// few are preferred, so that the load of a failed node is spread over many others, and a
    /// drained node finds more nodes that lack its partitions.
    fn together(&self, partition: usize, node: usize) -> usize {
        self.sets[partition].iter().map(|other| self.shared[node * self.zones.len() + other]).sum()
    }

    pub(super) fn apply(&mut self, Exchange { partition, from, to }: Exchange) {
        self.remove(partition, from);
        self.add(partition, to);
    }

    /// Removes replicas until at most `replicas` are left, from the fullest nodes first.
    pub(super) fn trim(&mut self, partition: usize, replicas: usize, shares: &Shares) {
        while self.sets[partition].len() > replicas {
            let cost = |node: usize| {
                let excess = self.excess(node, shares);
                let crowd = self.crowd(partition, node, node);
                (excess.clamp(0, 2), crowd, self.partitions[partition].cost(node), excess)
            };
            let worst =
                self.sets[partition].iter().copied().max_by_key(|node| (cost(*node), *node));
            let Some(node) = worst else { return };
            self.remove(partition, node);
        }
    }

    /// Adds replicas until there are `replicas`, to the emptiest nodes first.
    pub(super) fn fill(&mut self, partition: usize, replicas: usize, shares: &Shares) {
        while self.sets[partition].len() < replicas {
            let cost = |node: usize| {
                let excess = self.excess(node, shares);
                let full = (excess + 1).clamp(0, 2);
                let crowd = self.crowd(partition, node, node);
                let cost = self.partitions[partition].cost(node);
                (full, crowd, cost, excess, self.together(partition, node))
            };
            let free = (0..self.nodes()).filter(|node| !self.has(partition, *node));
            let Some(node) = free.min_by_key(|node| (cost(*node), *node)) else { return };
            self.add(partition, node);
        }
    }

    /// Moves the cheapest replicas from the nodes that are furthest above their share to those
    /// furthest below it, until the layout is even. All partitions have equally many replicas.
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

    /// The exchanges that move one replica's worth from a node to one of `takers`.
    fn path(&self, from: usize, takers: &[usize]) -> Option<Vec<Exchange>> {
        let mut cheapest: Option<(i64, Exchange)> = None;
        for to in takers {
            let found = self.cheapest_between(from, *to);
            if found.is_some_and(|(cost, _)| cheapest.is_none_or(|(least, _)| cost < least)) {
                cheapest = found;
            }
            // Another taker may be slightly better, but the search takes time.
            if cheapest.is_some_and(|(cost, _)| cost < CROWDED) {
                break;
            }
        }
        if let Some((_, exchange)) = cheapest {
            return Some(vec![exchange]);
        }

        // A taker with a larger share can have all partitions of `from`. Any partition that it
        // lacks is then on a node that lacks one of those.
        let to = *takers.first()?;
        let through = |third: usize| {
            let first = self.cheapest_between(from, third)?;
            let second = self.cheapest_between(third, to)?;
            Some((first.0 + second.0, vec![first.1, second.1]))
        };
        (0..self.nodes()).filter_map(through).min_by_key(|(cost, _)| *cost).map(|(_, path)| path)
    }

    fn cheapest_between(&self, from: usize, to: usize) -> Option<(i64, Exchange)> {
        let able = self.held[from].iter().filter(|partition| !self.has(**partition, to));
        let exchanges = able.map(|partition| Exchange { partition: *partition, from, to });
        exchanges
            .map(|exchange| (self.cost_of(exchange), exchange))
            .min_by_key(|(cost, exchange)| (*cost, self.together(exchange.partition, to)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::balance::goals::choose;

    /// The least that any even layout costs, found by trying all.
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

    fn any_holding(nodes: usize) -> impl Strategy<Value = PartitionReplicas> {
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
            let holdings = prop::collection::vec(any_holding(nodes), 1..5);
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
            prop_assert_eq!(cost(&zones, &holdings, &sets), least(&zones, &holdings, replicas, &shares));
        }
    }
}
