//! What each node last reported about itself, such as its build, its load and its disk.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use flin_proto::peer::{NodeLoad, WorkReport};
use flin_storage::ids::NodeId;

use super::{ClusterView, DiskSpace};
use crate::membership::build::Build;

impl ClusterView {
    /// Returns the time since `node` last reported, or `None` if it has not reported since this
    /// node started. Returns 0 for this node.
    pub fn unresponsive_ms(&self, node: NodeId, now_ms: u64) -> Option<u64> {
        if node == self.node {
            return Some(0);
        }
        let observed = self.observed();
        observed.reported_ms.get(&node).map(|at| now_ms.saturating_sub(*at))
    }

    /// Returns the shortest lease length that any node allows, according to the nodes' last
    /// reports.
    pub(crate) fn shortest_lease_us(&self) -> Option<u64> {
        self.observed().lease_us.values().copied().min()
    }

    /// Returns the build that a node last reported, or `None` if it has not reported since this
    /// node started.
    pub fn build(&self, node: NodeId) -> Option<Build> {
        self.observed().builds.get(&node).cloned()
    }

    /// Returns the client load that a node last reported.
    pub fn load(&self, node: NodeId) -> Option<NodeLoad> {
        self.observed().loads.get(&node).copied()
    }

    /// Sets the client load to include in this node's next report.
    pub fn set_own_load(&self, load: NodeLoad) {
        self.observed_mut().loads.insert(self.node, load);
    }

    /// Returns the cross-partition work and the dominant key names that a node last reported.
    pub(crate) fn work(&self, node: NodeId) -> Option<Arc<WorkReport>> {
        self.observed().work.get(&node).cloned()
    }

    /// Returns the revision of the cluster state that `node` has stored durably, or 0 if it is
    /// unknown.
    pub fn stored_revision(&self, node: NodeId) -> u64 {
        self.observed().stored_revisions.get(&node).copied().unwrap_or(0)
    }

    /// Records that this node has stored the cluster state of `revision` durably.
    pub fn set_stored_revision(&self, revision: u64) {
        self.observed_mut().stored_revisions.insert(self.node, revision);
    }

    /// Returns the data volume space that a node last reported.
    pub fn disk(&self, node: NodeId) -> DiskSpace {
        self.observed().disks.get(&node).copied().unwrap_or_default()
    }

    /// Publishes the space on this node's data volume.
    pub fn set_own_disk(&self, disk: DiskSpace) {
        if self.observed_mut().set_disk(self.node, disk) {
            self.refresh_topology();
        }
    }

    /// Returns whether any node last reported a nearly full disk. This call is cheap.
    pub fn is_any_disk_low(&self) -> bool {
        self.space_is_short.load(Relaxed)
    }

    /// Returns the first of `nodes` that is alive and has a nearly full disk.
    pub fn first_low_on_space(
        &self,
        mut nodes: impl Iterator<Item = NodeId>,
        now_ms: u64,
    ) -> Option<NodeId> {
        nodes.find(|node| self.disk(*node).is_short && self.is_alive(*node, now_ms))
    }
}
