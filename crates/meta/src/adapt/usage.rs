//! What was measured in a cluster during the last minute.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::ids::{NodeId, PartitionId};

use crate::ClusterState;

/// The shortest time between two changes that load causes.
const LOAD_BALANCING_PAUSE_S: u64 = 300;

/// Group ids are never reused. This number of ids is reserved for scaling and repairs.
const RESERVED_GROUP_IDS: usize = 32_000;

/// The measurements of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Usage {
    /// The wall clock, in seconds since 1970.
    pub now_s: u64,
    /// The time that the rates cover.
    pub observed_s: u64,
    /// Each partition, in order.
    pub partitions: Vec<PartitionUsage>,
    /// The nodes that have reported.
    pub nodes: BTreeMap<NodeId, NodeUsage>,
    /// The partitions whose joint work is steady and has not stopped.
    pub steady: BTreeSet<PartitionId>,
    /// The partitions of recent scripts that cannot finish across Raft groups.
    pub required: BTreeSet<PartitionId>,
}

/// The measurements of a partition. Rates are per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionUsage {
    /// Its live data.
    pub bytes: u64,
    /// Its reads and writes.
    pub operations: f64,
    /// The joint requests that use it.
    pub joint: f64,
    /// The key, hash tag or family prefix that most of its operations use, if that is known.
    pub dominant_name: Option<Vec<u8>>,
}

/// The measurements of a node. Rates are per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeUsage {
    /// The free space of its volume, if that is known.
    pub free_bytes: Option<u64>,
    /// Whether the node rejects writes for lack of space, or soon will.
    pub is_short_of_space: bool,
    /// How busy its event loops are.
    pub busy_percent: f64,
    /// Whether they have been saturated for minutes.
    pub is_saturated: bool,
    /// Its open connections of Redis clients.
    pub connections: f64,
    /// The commands of these clients.
    pub commands: f64,
    /// The commands of cluster-aware clients, on port 6384.
    pub routed_commands: f64,
}

impl Usage {
    /// The measurements of `partitions` together.
    pub(crate) fn sum<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p PartitionId>,
    ) -> PartitionUsage {
        let mut sum = PartitionUsage::default();
        for one in partitions.into_iter().filter_map(|id| self.partitions.get(usize::from(id.0))) {
            sum.bytes = sum.bytes.saturating_add(one.bytes);
            sum.operations += one.operations;
            sum.joint += one.joint;
        }
        sum
    }

    /// The operations of all partitions.
    pub(crate) fn operations(&self) -> f64 {
        self.partitions.iter().map(|partition| partition.operations).sum()
    }

    /// The measurements of `node`; zeros if it has not reported.
    pub(crate) fn node(&self, node: NodeId) -> NodeUsage {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    /// Whether load may change the layout now.
    pub(super) fn may_balance_load(&self, state: &ClusterState) -> bool {
        self.now_s.abs_diff(state.workload.load_balanced_s) >= LOAD_BALANCING_PAUSE_S
            && has_spare_group_ids(state)
    }
}

impl PartitionUsage {
    /// The share of the operations that is joint work.
    pub(super) fn joint_share(&self) -> f64 {
        if self.joint > 0.0 { self.joint / self.operations.max(self.joint) } else { 0.0 }
    }
}

/// Whether the cluster can afford splits that only make it faster.
pub(super) fn has_spare_group_ids(state: &ClusterState) -> bool {
    state.group_ids_left() > RESERVED_GROUP_IDS
}
