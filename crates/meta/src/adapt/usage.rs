//! Summarizes the measurements taken in a cluster during the last minute.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::ids::{GroupId, NodeId, PartitionId};

use crate::ClusterState;

/// The minimum time between two layout changes that are caused by load.
const LOAD_BALANCING_PAUSE_S: u64 = 300;

/// The number of group ids that are reserved for scaling and repairs, since group ids are never
/// reused.
const RESERVED_GROUP_IDS: usize = 32_000;

/// The measurements of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Usage {
    /// The wall clock time, in seconds since 1970.
    pub now_s: u64,
    /// The time span that the rates cover.
    pub observed_s: u64,
    /// The measurements of each partition, indexed by partition id.
    pub partitions: Vec<PartitionUsage>,
    /// The measurements of the nodes that have reported.
    pub nodes: BTreeMap<NodeId, NodeUsage>,
    /// The partitions whose joint work is steady and still ongoing.
    pub steady: BTreeSet<PartitionId>,
    /// The partitions used by recent scripts that cannot finish if they span Raft groups.
    pub required: BTreeSet<PartitionId>,
    /// The groups whose ordered work is heavy enough for a hold, steady and still ongoing.
    pub ordered_groups: BTreeSet<GroupId>,
}

/// The measurements of a partition. Rates are per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionUsage {
    /// The size of the partition's live data.
    pub bytes: u64,
    /// The rate of reads and writes.
    pub operations: f64,
    /// The rate of joint requests that use the partition.
    pub joint: f64,
    /// The key, hash tag or family prefix that most of the partition's operations use, if known.
    pub dominant_name: Option<Vec<u8>>,
}

/// The measurements of a node. Rates are per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeUsage {
    /// The free space on the node's volume, if known.
    pub free_bytes: Option<u64>,
    /// Whether the node rejects writes for lack of space, or soon will.
    pub is_short_of_space: bool,
    /// The utilization of the node's event loops.
    pub busy_percent: f64,
    /// Whether the event loops have been saturated for several minutes.
    pub is_saturated: bool,
    /// The number of open Redis client connections.
    pub connections: f64,
    /// The rate of commands from Redis clients.
    pub commands: f64,
    /// The rate of commands from cluster-aware clients, on port 6384.
    pub routed_commands: f64,
}

impl Usage {
    /// Returns the combined measurements of `partitions`.
    pub(crate) fn sum<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p PartitionId>,
    ) -> PartitionUsage {
        let mut sum = PartitionUsage::default();
        for usage in partitions.into_iter().filter_map(|id| self.partitions.get(usize::from(id.0)))
        {
            sum.bytes = sum.bytes.saturating_add(usage.bytes);
            sum.operations += usage.operations;
            sum.joint += usage.joint;
        }
        sum
    }

    /// Returns the total operation rate of all partitions.
    pub(crate) fn operations(&self) -> f64 {
        self.partitions.iter().map(|partition| partition.operations).sum()
    }

    /// Returns the measurements of `node`, or zeros if it has not reported.
    pub(crate) fn node(&self, node: NodeId) -> NodeUsage {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    /// Returns whether the layout may currently be changed because of load.
    pub(super) fn may_balance_load(&self, state: &ClusterState) -> bool {
        self.now_s.abs_diff(state.workload.load_balanced_s) >= LOAD_BALANCING_PAUSE_S
            && has_spare_group_ids(state)
    }
}

impl PartitionUsage {
    /// Returns the share of the operations that are joint work.
    pub(super) fn joint_share(&self) -> f64 {
        if self.joint > 0.0 { self.joint / self.operations.max(self.joint) } else { 0.0 }
    }
}

/// Returns whether the cluster has enough group ids left for splits that only improve performance.
pub(super) fn has_spare_group_ids(state: &ClusterState) -> bool {
    state.group_ids_left() > RESERVED_GROUP_IDS
}
