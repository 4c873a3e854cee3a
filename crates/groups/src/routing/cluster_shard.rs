//! Describes a node in the terms of Redis Cluster, whose clients scan, count and subscribe on each
//! primary and combine the results.
//!
//! A node that leads partitions is a *primary*, and its *shard* consists of these partitions. A
//! node that leads none, but has all partitions of some primary, is a replica and has the same
//! shard. In a cluster with one Raft group, every node's shard is therefore the whole keyspace, and
//! a client gets complete answers no matter which node it takes for the primary.

use std::collections::{BTreeMap, BTreeSet};

use flin_data::slot::{partition_of, slot_of};
use flin_storage::ids::{NodeId, PartitionId};

use super::requests::Topology;

/// The partitions for which a node answers the per-node requests of cluster clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterShard {
    /// The partitions in the shard.
    pub partitions: BTreeSet<PartitionId>,
    /// How often the shard has lost partitions since the node started. A client that has seen an
    /// earlier generation may not know where these partitions are now.
    pub generation: u64,
    /// The primary of each node that has one. A primary is its own primary.
    primaries: BTreeMap<NodeId, NodeId>,
}

impl ClusterShard {
    /// Returns the shard of the node that sees `topology`, which had this shard before.
    pub(super) fn successor(&self, topology: &Topology) -> ClusterShard {
        let primaries = topology.primaries();
        let mut partitions = BTreeSet::new();
        if let Some(&primary) = primaries.get(&topology.node) {
            let all = (0..topology.partitions()).map(PartitionId);
            partitions.extend(all.filter(|id| topology.advertised_leader(*id) == Some(primary)));
        }

        let has_lost = !self.partitions.is_subset(&partitions);
        ClusterShard { partitions, generation: self.generation + u64::from(has_lost), primaries }
    }
}

impl Topology {
    /// Returns the node that cluster clients are told leads `partition`. While no leader is known,
    /// this is the preferred leader, because clients treat a missing slot as a broken cluster.
    pub fn advertised_leader(&self, partition: PartitionId) -> Option<NodeId> {
        let cluster = self.cluster.as_ref()?;
        self.leader_of(partition).or_else(|| cluster.preferred_leader(cluster.group_of(partition)))
    }

    /// Returns the primary of each node. A node that has all partitions of several primaries, and
    /// leads none, is a replica of the first one.
    fn primaries(&self) -> BTreeMap<NodeId, NodeId> {
        let Some(cluster) = &self.cluster else { return BTreeMap::new() };

        // Find the nodes that have all partitions of each primary.
        let mut holders = BTreeMap::new();
        for partition in (0..self.partitions()).map(PartitionId) {
            let Some(leader) = self.advertised_leader(partition) else { continue };
            let group = cluster.group_of(partition);
            let replicas = cluster.replicas_of(group);
            let nodes = holders.entry(leader).or_insert_with(|| cluster.nodes_of(group));
            nodes.retain(|node| replicas.iter().any(|placed| placed.node == *node));
        }

        let mut primaries: BTreeMap<_, _> = holders.keys().map(|node| (*node, *node)).collect();
        for (primary, nodes) in holders {
            for node in nodes {
                primaries.entry(node).or_insert(primary);
            }
        }
        primaries
    }

    /// Returns `node` if it is a primary, and otherwise the primary whose replica it is, if any.
    pub fn primary_of(&self, node: NodeId) -> Option<NodeId> {
        self.shard.primaries.get(&node).copied()
    }

    /// Returns the partition that owns the hash slot of a key or channel. Key families do not
    /// affect it, because cluster clients know nothing about them.
    pub fn slot_partition(&self, name: &[u8]) -> PartitionId {
        partition_of(slot_of(name), self.partitions())
    }

    /// Returns whether the hash slot of a key or channel is in this node's shard.
    pub fn shard_contains(&self, name: &[u8]) -> bool {
        self.shard.partitions.contains(&self.slot_partition(name))
    }
}
