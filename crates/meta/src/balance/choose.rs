//! Chooses the nodes of all partitions.

use super::cycle::cheapen;
use super::layout::{Layout, PartitionReplicas};
use flin_shares::Shares;

/// Chooses `replicas` nodes for each of `partitions`; there are at least as many nodes, and at least one. `zones` has
/// the zone of each node.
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
    cheapen(&mut layout, shares);
    layout.sets
}
