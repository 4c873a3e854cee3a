//! Determines from the cluster state which nodes each whole group should end up on.

use std::collections::{BTreeMap, BTreeSet};

use super::cycle::minimize_cost;
use super::layout::{Layout, PartitionReplicas, ReplicaPhase};
use crate::ClusterState;
use flin_shares::{Shares, zone_numbers};
use flin_storage::ids::{GroupId, NodeId};

/// The nodes that each group should end up on.
pub(super) type Goals = BTreeMap<GroupId, BTreeSet<NodeId>>;

/// The nodes that can receive replicas, numbered from 0. Their order breaks ties between equally
/// good nodes.
pub(super) struct Candidates {
    pub(super) nodes: Vec<NodeId>,
    numbers: BTreeMap<NodeId, usize>,
    /// The zone of each node.
    pub(super) zones: Vec<usize>,
    /// The number of nodes per group. This is the replication factor, or the number of nodes if
    /// that is lower.
    pub(super) replicas: usize,
}

impl Candidates {
    pub(super) fn new(state: &ClusterState, nodes: Vec<NodeId>) -> Candidates {
        let zone = |node| state.members.get(node).map_or("", |member| member.zone.as_str());
        Candidates {
            zones: zone_numbers(&nodes.iter().map(zone).collect::<Vec<_>>()),
            numbers: nodes.iter().enumerate().map(|(number, node)| (*node, number)).collect(),
            replicas: usize::from(state.replication_factor).min(nodes.len()),
            nodes,
        }
    }

    pub(super) fn serving(state: &ClusterState) -> Candidates {
        Candidates::new(state, state.serving().collect())
    }

    /// Returns each node's share of the given number of partitions, or of equally sized groups.
    /// There must be at least one node.
    pub(super) fn shares(&self, partitions: usize) -> Shares {
        Shares::by_zones(&self.zones, partitions, self.replicas)
    }

    pub(super) fn named(&self, set: &[usize]) -> BTreeSet<NodeId> {
        set.iter().map(|number| self.nodes[*number]).collect()
    }

    /// Chooses the nodes that each group should end up on, so that every node hosts its share of
    /// the groups.
    pub(super) fn choose(&self, state: &ClusterState, groups: &[GroupId]) -> Goals {
        if self.nodes.is_empty() {
            return groups.iter().map(|group| (*group, BTreeSet::new())).collect();
        }
        let holdings: Vec<_> = groups.iter().map(|group| self.replicas_of(state, *group)).collect();
        let sets = choose(&self.zones, &holdings, self.replicas, &self.shares(groups.len()));
        groups.iter().copied().zip(sets.iter().map(|set| self.named(set))).collect()
    }

    /// Returns a group's replicas, including the effects of a running move unless it is being
    /// rolled back.
    pub(super) fn replicas_of(&self, state: &ClusterState, group: GroupId) -> PartitionReplicas {
        let job = state.jobs.get(&group).filter(|job| !job.undo);
        let leaving = job.and_then(|job| job.remove);
        let placed = state.replicas_of(group).iter().map(|placement| {
            let leaves = Some(*placement) == leaving;
            (placement.node, if leaves { ReplicaPhase::Leaving } else { ReplicaPhase::Settled })
        });
        let arriving =
            job.and_then(|job| job.add).map(|added| (added.node, ReplicaPhase::Arriving));
        let numbered = |(node, phase)| Some((*self.numbers.get(&node)?, phase));
        PartitionReplicas { phases: placed.chain(arriving).filter_map(numbered).collect() }
    }
}

/// Returns the nodes that the meta group should end up on. If the group has to move, it goes to the
/// serving nodes with the lowest `loads`.
pub(super) fn meta_goal(state: &ClusterState, loads: &BTreeMap<NodeId, usize>) -> BTreeSet<NodeId> {
    let mut nodes: Vec<_> = loads.keys().copied().collect();
    nodes.sort_by_key(|node| loads[node]);
    let mut goals = Candidates::new(state, nodes).choose(state, &[GroupId::META]);
    goals.remove(&GroupId::META).unwrap_or_default()
}

/// Chooses `replicas` nodes for each of the `partitions`. `zones` holds the zone of each node.
/// There must be at least `replicas` nodes, and at least one.
pub(super) fn choose(
    zones: &[usize],
    partitions: &[PartitionReplicas],
    replicas: usize,
    shares: &Shares,
) -> Vec<Vec<usize>> {
    let mut layout = Layout::new(zones, partitions);
    let full = layout.sets.iter().all(|set| set.len() == replicas);
    let cost: i64 = (0..partitions.len()).map(|partition| layout.cost(partition)).sum();
    if full && cost == 0 && layout.is_even(shares) {
        return layout.sets;
    }

    (0..partitions.len()).for_each(|partition| layout.trim(partition, replicas, shares));
    (0..partitions.len()).for_each(|partition| layout.fill(partition, replicas, shares));
    layout.even_out(shares);
    minimize_cost(&mut layout, shares);
    layout.sets
}
