//! Computes the groups of a cluster that has no data yet.
//!
//! The nodes are arranged in a ring with alternating zones. Each node leads one group, whose other
//! replicas are on the following nodes in the ring. Any run of adjacent groups has its share of the
//! partitions, give or take one, and therefore so does each node.

use std::collections::{BTreeMap, BTreeSet};

use super::goals::Candidates;
use super::layout::{PartitionReplicas, ReplicaPhase};
use super::spread::spread;
use crate::{ClusterState, leadership};
use flin_shares::Shares;
use flin_storage::ids::{NodeId, PartitionId};

/// Returns the nodes and partitions of each group, with the preferred leader first. All nodes get
/// equal shares, so the balancer has nothing to improve unless a zone has too many nodes.
///
/// The state machine uses this result, so every version must compute the same layout.
pub(crate) fn first_layout(state: &ClusterState) -> Vec<(Vec<NodeId>, BTreeSet<PartitionId>)> {
    let mut candidates = Candidates::serving(state);
    if candidates.replicas < usize::from(state.replication_factor) {
        candidates = Candidates::new(state, state.members.keys().copied().collect());
    }

    let ring = ring_groups(&candidates, usize::from(state.partitions));
    let (mut sets, sizes): (Vec<_>, Vec<_>) =
        joined(separate_zones(&candidates, ring)).into_iter().unzip();
    leadership::balance(&vec![0; candidates.nodes.len()], &mut sets, &sizes);

    let mut partitions = (0..state.partitions).map(PartitionId);
    let group = |(set, size): (Vec<usize>, usize)| {
        let nodes = set.into_iter().map(|number| candidates.nodes[number]).collect();
        (nodes, partitions.by_ref().take(size).collect())
    };
    sets.into_iter().zip(sizes).map(group).collect()
}

/// A group's nodes, with the leader first, and its number of partitions.
type SizedSet = (Vec<usize>, usize);

fn ring_groups(candidates: &Candidates, partitions: usize) -> Vec<SizedSet> {
    let ring = ring(&candidates.zones);
    let group = |at: usize| {
        let set = (at..at + candidates.replicas).map(|place| ring[place % ring.len()]).collect();
        (set, (at + 1) * partitions / ring.len() - at * partitions / ring.len())
    };
    (0..ring.len()).map(group).filter(|(_, size)| *size > 0).collect()
}

/// Orders all nodes so that each zone's nodes are evenly spaced.
fn ring(zones: &[usize]) -> Vec<usize> {
    let alike =
        |node: usize, end: usize| zones[..end].iter().filter(|zone| **zone == zones[node]).count();
    let mut ring: Vec<_> = (0..zones.len()).collect();
    ring.sort_by_cached_key(|node| {
        let rank = alike(*node, *node);
        let size = alike(*node, zones.len());
        (((2 * rank + 1) << 20) / size, zones[*node])
    });
    ring
}

/// Uses the balancer to spread replicas across zones as far as possible. This is needed because
/// nodes in the same zone can be adjacent in the ring if the zones differ in size.
fn separate_zones(candidates: &Candidates, groups: Vec<SizedSet>) -> Vec<SizedSet> {
    let settled = |(set, size): &SizedSet| {
        let phases = set.iter().map(|node| (*node, ReplicaPhase::Settled)).collect();
        (PartitionReplicas { phases }, *size)
    };
    let sized: Vec<_> = groups.iter().map(settled).collect();
    let partitions = groups.iter().map(|(_, size)| size).sum();
    let shares = Shares::equal(candidates.nodes.len(), partitions, candidates.replicas);
    let Some(pieces) = spread(&candidates.zones, &sized, candidates.replicas, &shares) else {
        return groups;
    };

    let mut separated = Vec::new();
    for ((before, _), pieces) in groups.iter().zip(pieces) {
        for mut piece in pieces {
            piece.set.sort_by_key(|node| *node != before[0]);
            separated.push((piece.set, piece.size));
        }
    }
    separated
}

/// Merges groups that are on the same nodes.
fn joined(groups: Vec<SizedSet>) -> Vec<SizedSet> {
    let mut places: BTreeMap<BTreeSet<usize>, usize> = BTreeMap::new();
    let mut joined: Vec<SizedSet> = Vec::new();
    for (set, size) in groups {
        let place = *places.entry(set.iter().copied().collect()).or_insert(joined.len());
        match joined.get_mut(place) {
            Some((_, total)) => *total += size,
            None => joined.push((set, size)),
        }
    }
    joined
}
