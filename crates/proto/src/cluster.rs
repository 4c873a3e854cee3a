//! Helpers for looking up parts of the cluster state.

use crate::admin::{Cluster, Member, Rebalance, RebalanceSettings};

impl Cluster {
    /// Returns the member with the given node id.
    pub fn member(&self, node_id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == node_id)
    }

    /// Returns the node's name, or its id if the node is not a member.
    pub fn node_name(&self, node_id: u64) -> String {
        self.member(node_id).map_or_else(|| node_id.to_string(), |member| member.name.clone())
    }
}

impl Rebalance {
    /// Returns the settings in effect. They are all zero if the node did not send any.
    pub fn settings(&self) -> RebalanceSettings {
        self.settings.unwrap_or_default()
    }
}
