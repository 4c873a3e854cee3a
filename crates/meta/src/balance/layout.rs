//! The best layout of partitions on nodes, and the one that needs the fewest moves.
//!
//! In order of importance: every partition has its number of replicas on different nodes; all nodes hold equally
//! many replicas, within one; as few replicas as possible share a zone with another one of their partition; and as
//! few as possible are moved. This is a minimum-cost flow from partitions over zones to nodes. As usual for such a
//! problem, the search begins with any even layout and exchanges replicas along negative cycles until there is none.
//!
//! The best layout depends only on the nodes, not on the progress of moves, and every finished move lowers the
//! remaining cost by that of the move. So plans that are made again after every step converge, with no more moves
//! than the first plan had.

use std::collections::BTreeSet;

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

impl ReplicaPhase {
    /// It is cheapest to finish a move, then to undo it, then to begin another one.
    pub(super) fn cost(phase: Option<ReplicaPhase>) -> i64 {
        match phase {
            Some(ReplicaPhase::Settled) => 0,
            Some(ReplicaPhase::Arriving) => 1,
            Some(ReplicaPhase::Leaving) => 2,
            None => 4,
        }
    }
}

/// The replicas of a partition on nodes that can hold replicas. Nodes are numbered from 0.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionReplicas {
    /// Nodes and what the partition has there.
    pub(super) phases: Vec<(usize, ReplicaPhase)>,
}

impl PartitionReplicas {
    pub(super) fn cost(&self, node: usize) -> i64 {
        let mut phases = self.phases.iter();
        ReplicaPhase::cost(phases.find(|(there, _)| *there == node).map(|(_, phase)| *phase))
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
        for (partition, partition_replicas) in partitions.iter().enumerate() {
            partition_replicas
                .after_move()
                .into_iter()
                .for_each(|node| layout.add(partition, node));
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

    pub(super) fn is_even(&self) -> bool {
        let loads = || self.held.iter().map(BTreeSet::len);
        loads().max() <= loads().min().map(|least| least + 1)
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

    /// How many partitions the other nodes of this partition share with `node`. Nodes that share few are preferred, so
    /// that the load of a failed node is spread over many others, and a drained node finds more nodes that lack its
    /// partitions.
    fn together(&self, partition: usize, node: usize) -> usize {
        self.sets[partition].iter().map(|other| self.shared[node * self.zones.len() + other]).sum()
    }

    pub(super) fn apply(&mut self, Exchange { partition, from, to }: Exchange) {
        self.remove(partition, from);
        self.add(partition, to);
    }

    /// Removes replicas until at most `replicas` are left, from the fullest nodes first.
    pub(super) fn trim(&mut self, partition: usize, replicas: usize, share: usize) {
        while self.sets[partition].len() > replicas {
            let cost = |node: usize| {
                let load = self.held[node].len();
                let crowd = self.crowd(partition, node, node);
                (load.clamp(share, share + 2), crowd, self.partitions[partition].cost(node), load)
            };
            let worst =
                self.sets[partition].iter().copied().max_by_key(|node| (cost(*node), *node));
            let Some(node) = worst else { return };
            self.remove(partition, node);
        }
    }

    /// Adds replicas until there are `replicas`, to the emptiest nodes first.
    pub(super) fn fill(&mut self, partition: usize, replicas: usize, share: usize) {
        while self.sets[partition].len() < replicas {
            let cost = |node: usize| {
                let load = self.held[node].len();
                let full = (load + 1).clamp(share, share + 2);
                let crowd = self.crowd(partition, node, node);
                let cost = self.partitions[partition].cost(node);
                (full, crowd, cost, load, self.together(partition, node))
            };
            let free = (0..self.nodes()).filter(|node| !self.has(partition, *node));
            let Some(node) = free.min_by_key(|node| (cost(*node), *node)) else { return };
            self.add(partition, node);
        }
    }

    /// Moves the cheapest replicas from the fullest to the emptiest nodes until all differ by at most one.
    /// A node that holds more always has a partition that the other lacks.
    pub(super) fn even_out(&mut self) {
        while !self.is_even() {
            let load = |node: &usize| self.held[*node].len();
            let least = (0..self.nodes()).map(|node| load(&node)).min();
            let Some(from) = (0..self.nodes()).max_by_key(|node| (load(node), *node)) else {
                return;
            };
            let mut cheapest: Option<(i64, Exchange)> = None;
            for to in (0..self.nodes()).filter(|node| Some(load(node)) == least) {
                let found = self.cheapest_between(from, to);
                if found.is_some_and(|(cost, _)| cheapest.is_none_or(|(least, _)| cost < least)) {
                    cheapest = found;
                }
                // Another of the emptiest nodes may be slightly better, but the search takes time.
                if cheapest.is_some_and(|(cost, _)| cost < CROWDED) {
                    break;
                }
            }
            let Some((_, exchange)) = cheapest else { return };
            self.apply(exchange);
        }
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
    use crate::balance::choose::choose;

    /// The least that any even layout costs, found by trying all.
    fn least(zones: &[usize], partitions: &[PartitionReplicas], replicas: usize) -> i64 {
        let masks = 0..1_usize << zones.len();
        let masks = masks.filter(|mask| mask.count_ones() as usize == replicas);
        let sets: Vec<Vec<usize>> =
            masks.map(|mask| (0..zones.len()).filter(|n| mask >> n & 1 == 1).collect()).collect();
        let mut layout = Layout::new(zones, &[]);
        layout.partitions = partitions;
        layout.sets = vec![Vec::new(); partitions.len()];
        fn rest(layout: &mut Layout<'_>, sets: &[Vec<usize>], partition: usize) -> i64 {
            if partition == layout.partitions.len() {
                return if layout.is_even() { 0 } else { i64::MAX };
            }
            let tries = sets.iter().map(|set| {
                set.iter().for_each(|node| layout.add(partition, *node));
                let cost = layout.cost(partition).saturating_add(rest(layout, sets, partition + 1));
                set.iter().for_each(|node| layout.remove(partition, *node));
                cost
            });
            tries.min().expect("some set")
        }
        rest(&mut layout, &sets, 0)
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
        fn no_even_layout_is_cheaper((zones, holdings, replicas) in any_case()) {
            let sets = choose(&zones, &holdings, replicas);
            prop_assert!(sets.iter().all(|set| set.len() == replicas));
            prop_assert_eq!(cost(&zones, &holdings, &sets), least(&zones, &holdings, replicas));
        }
    }
}
