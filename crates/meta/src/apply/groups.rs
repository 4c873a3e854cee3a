//! Creates and dissolves Raft groups.

use std::collections::BTreeSet;

use crate::apply::Result;
use crate::balance::first_layout;
use crate::{ClusterState, Placement, Rejected};
use flin_storage::ids::{GroupId, NodeId, PartitionId, ReplicaId};

/// Checks that `count` more groups can be created.
pub(super) fn check_ids(cluster: &ClusterState, count: usize) -> Result<()> {
    if count > cluster.group_ids_left() { Err(Rejected::NoGroupIds) } else { Ok(()) }
}

/// Creates a group with new replicas on `nodes`, the first of which is the preferred leader. The
/// group takes `partitions` from their current owners.
pub(super) fn create(
    cluster: &mut ClusterState,
    nodes: &[NodeId],
    partitions: &BTreeSet<PartitionId>,
) -> GroupId {
    let group = cluster.next_group_id;
    cluster.next_group_id = GroupId(group.0 + 1);
    let replicas = nodes.iter().map(|node| place_replica(cluster, *node)).collect();
    cluster.placement.create(group, replicas, partitions);
    group
}

/// Allocates the next replica id for a new replica on `node`.
pub(crate) fn place_replica(cluster: &mut ClusterState, node: NodeId) -> Placement {
    let replica = cluster.next_replica_id;
    cluster.next_replica_id = ReplicaId(replica.0 + 1);
    Placement { replica, node }
}

/// Dissolves a group if it owns no partitions.
pub(crate) fn dissolve_if_empty(cluster: &mut ClusterState, group: GroupId) {
    if cluster.placement.remove_if_empty(group) {
        cluster.jobs.remove(&group);
        cluster.known.remove(&group);
        cluster.begun_anew.remove(&group);
    }
}

/// Creates the groups of a cluster that has no data yet, in the layout that the balancer wants.
pub(crate) fn create_first(cluster: &mut ClusterState) {
    for (nodes, partitions) in first_layout(cluster) {
        create(cluster, &nodes, &partitions);
    }
}
