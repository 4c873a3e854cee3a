//! Chooses the nodes of all partitions.

use super::cycle::cheapen;
use super::layout::{Layout, PartitionReplicas};

/// Chooses `replicas` nodes for each of `partitions`; there are at least as many nodes. `zones` has
/// the zone of each node.
pub(super) fn choose(
    zones: &[usize],
    partitions: &[PartitionReplicas],
    replicas: usize,
) -> Vec<Vec<usize>> {
    if zones.is_empty() {
        return vec![Vec::new(); partitions.len()];
    }
    let mut layout = Layout::new(zones, partitions);
    let full = layout.sets.iter().all(|set| set.len() == replicas);
    let cost: i64 = (0..partitions.len()).map(|partition| layout.cost(partition)).sum();
    if full && cost == 0 && layout.is_even() {
        return layout.sets;
    }
    let share = partitions.len() * replicas / zones.len();
    (0..partitions.len()).for_each(|partition| layout.trim(partition, replicas, share));
    (0..partitions.len()).for_each(|partition| layout.fill(partition, replicas, share));
    layout.even_out();
    cheapen(&mut layout, share);
    layout.sets
}
