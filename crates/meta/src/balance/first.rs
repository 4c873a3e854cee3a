//! The groups of a cluster that has no data yet.
//!
//! The nodes form a ring in which zones alternate. Each node leads one group, whose other replicas
//! are on the next nodes of the ring. Neighbouring groups have their share of partitions together,
//! within one, and so has each node.

use std::collections::{BTreeMap, BTreeSet};

use super::goals::Candidates;
use super::layout::{PartitionReplicas, ReplicaPhase};
use super::spread::spread;
use crate::{ClusterState, leadership};
use flin_shares::Shares;
use flin_storage::ids::{NodeId, PartitionId};

/// The nodes of each group, the preferred leader first, and its partitions. All nodes get equal
/// shares, so the balancer finds nothing to improve unless a zone has too many nodes.
///
/// The state machine uses the result, so every version must compute the same once feature level 3
/// is released.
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

/// The nodes of a group, its leader first, and its number of partitions.
type SizedSet = (Vec<usize>, usize);

fn ring_groups(candidates: &Candidates, partitions: usize) -> Vec<SizedSet> {
    let ring = ring(&candidates.zones);
    let group = |at: usize| {
        let set = (at..at + candidates.replicas).map(|place| ring[place % ring.len()]).collect();
        (set, (at + 1) * partitions / ring.len() - at * partitions / ring.len())
    };
    (0..ring.len()).map(group).filter(|(_, size)| *size > 0).collect()
}

/// All nodes in an order in which those of one zone are at equal distances.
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

/// Zones of different sizes can be neighbours in the ring. The balancer separates them as far as
/// possible.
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

/// Joins groups with the same nodes.
fn joined(groups: Vec<SizedSet>) -> Vec<SizedSet> {
    let mut places: BTreeMap<BTreeSet<usize>, usize> = BTreeMap::new();
    let mut joined: Vec<SizedSet> = Vec::new();
    for (set, size) in groups {
        let place = *places.entry(set.iter().copied().collect()).or_insert(joined.len());
        match joined.get_mut(place) {
            Some((_, together)) => *together += size,
            None => joined.push((set, size)),
        }
    }
    joined
}
