//! Replays the founding of clusters that are older than feature level 6.
//!
//! Such a cluster was founded at level 1 with one Raft group per partition. If it reached level 3
//! before it was formed, those groups were replaced by the final ones. Both steps are entries in
//! the meta group's log, so every version must compute the same states from them.

mod placement;

use flin_storage::ids::{NodeId, ReplicaId};

use crate::apply::groups::{create_first, dissolve_if_empty, place_replica};
use crate::{ClusterState, DataGroups, Genesis};

/// Gives each partition of a new cluster a Raft group of its own.
pub(crate) fn create_group_per_partition(cluster: &mut ClusterState, genesis: &Genesis) {
    let members: Vec<(NodeId, &str)> =
        genesis.members.iter().map(|member| (member.node_id, &member.zone[..])).collect();

    cluster.next_replica_id = ReplicaId(1 + u64::from(genesis.replication_factor));
    let mut groups = Vec::new();
    for nodes in placement::place(&members, genesis.partitions, genesis.replication_factor) {
        groups.push(nodes.into_iter().map(|node| place_replica(cluster, node)).collect());
    }
    cluster.placement = DataGroups::from_genesis(groups);
}

/// Replaces the groups of [`create_group_per_partition`] with the final ones. No handovers are
/// needed, because the cluster has no data yet.
pub(crate) fn replace_groups(cluster: &mut ClusterState) {
    let replaced: Vec<_> = cluster.data_groups().collect();
    create_first(cluster);
    for group in replaced {
        dissolve_if_empty(cluster, group);
    }
}
