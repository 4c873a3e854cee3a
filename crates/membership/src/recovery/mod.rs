//! Recovers Raft groups that have permanently lost their quorum (docs/internals/membership.md).
//!
//! Recovery is never automatic, because only an administrator can know that the lost nodes will not
//! return. The [`Coordinator`] surveys the surviving nodes ([`survey`]) and decides how to recover
//! each group. If the administrator accepts the loss, the coordinator sends each node an [`Order`]
//! that lists the groups in which the node's replica becomes the only voter. The node stores the
//! order, restarts, and calls [`carry_out`] before it starts Raft.

mod coordinator;
mod force;
pub mod survey;

use std::collections::BTreeMap;

use flin_meta::{ClusterState, Sighting};
use flin_storage::ids::{ClusterId, GroupId, LogIndex, NodeId, ReplicaId, Term};
use serde::{Deserialize, Serialize};

pub use coordinator::{Coordinator, Survivors};
pub use force::{ForceError, carry_out, hosted};

/// The Raft groups that one node must recover the next time it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Order {
    cluster_id: ClusterId,
    node: NodeId,
    /// The groups in which the node's replica becomes the only voter.
    #[serde(rename = "alone")]
    replicas: BTreeMap<GroupId, ForcedReplica>,
    /// The newest cluster state that any node has. It is only set if this node is to host the meta
    /// group. The meta group then uses its replica in `replicas`, or a new replica if `replicas`
    /// has none.
    meta: Option<ClusterState>,
}

/// A replica that becomes the only voter of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ForcedReplica {
    replica: ReplicaId,
    /// The last index in the replica's log at the time that the replica was chosen.
    last: LogIndex,
    /// The term that the replica starts in, which is higher than any term in the survey.
    term: Term,
}

impl Order {
    /// Returns the node that must carry out the order.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Checks that the order is addressed to `node`, and that the node's `replicas` have not
    /// changed since the survey.
    ///
    /// # Errors
    /// Returns the reason why the node must reject the order.
    pub fn check(
        &self,
        cluster_id: ClusterId,
        node: NodeId,
        replicas: &BTreeMap<GroupId, Sighting>,
    ) -> Result<(), String> {
        if (self.node, self.cluster_id) != (node, cluster_id) {
            return Err(format!("the order is for node {} of {}", self.node, self.cluster_id));
        }

        for (group, forced) in &self.replicas {
            let found = replicas.get(group).map(|sighting| (sighting.replica, sighting.last));
            if found != Some((forced.replica, forced.last)) {
                return Err(format!("group {group} has changed since the survey; try again"));
            }
        }
        Ok(())
    }
}
