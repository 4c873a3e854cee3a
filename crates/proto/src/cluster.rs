//! Look-ups in the state of a cluster.

use crate::admin::{Cluster, Member, Rebalance, RebalanceSettings};

impl Cluster {
    /// The member with this id.
    pub fn member(&self, node_id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == node_id)
    }

    /// The name of a node, or the id of one that is not a member.
    pub fn node_name(&self, node_id: u64) -> String {
        self.member(node_id).map_or_else(|| node_id.to_string(), |member| member.name.clone())
    }
}

impl Rebalance {
    /// The settings in effect. They are all zero if the node sent none.
    pub fn settings(&self) -> RebalanceSettings {
        self.settings.unwrap_or_default()
    }
}
