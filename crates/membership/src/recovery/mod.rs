//! Recovers groups that have lost their quorum permanently (ADR 12).
//!
//! Only a person can know that the lost nodes will not return, so a recovery is never automatic.
//! The [`Coordinator`] surveys the remaining nodes ([`survey`]) and judges each group. If the loss
//! is accepted, it sends each node an [`Order`] with the groups in which its replica becomes the
//! only voter. The node stores the order, restarts, and calls [`carry_out`] before it runs Raft.

mod coordinator;
mod force;
pub mod survey;

use std::collections::BTreeMap;

use flin_meta::{ClusterState, Sighting};
use flin_storage::ids::{ClusterId, GroupId, LogIndex, NodeId, ReplicaId, Term};
use serde::{Deserialize, Serialize};

pub use coordinator::{Coordinator, Survivors};
pub use force::{ForceError, carry_out, hosted};

/// The groups that one node has to recover at its next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Order {
    cluster_id: ClusterId,
    node: NodeId,
    /// The groups whose only voter the node's replica becomes.
    #[serde(rename = "alone")]
    replicas: BTreeMap<GroupId, ForcedReplica>,
    /// The newest cluster state that any node has, if this node is to hold the meta group. It uses
    /// its replica in `replicas`, or else a new one.
    meta: Option<ClusterState>,
}

/// A replica that becomes the only voter of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ForcedReplica {
    replica: ReplicaId,
    /// The last entry of its log when it was chosen.
    last: LogIndex,
    /// The term that it starts with, above all that were seen.
    term: Term,
}

impl Order {
    /// The node that has to carry the order out.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Checks that the order is for `node`, and that its `replicas` are as the survey found them.
    ///
    /// # Errors
    /// Why the node must reject the order.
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
