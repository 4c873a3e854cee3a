//! Keeps a node from leading while its cluster is below [`FeatureLevel::OLDEST_SERVED`].
//!
//! At such a level, the last release serves clients, but this version writes no entries. A group
//! that this node led would therefore stall until the level is raised, which cannot happen while a
//! member is down. The node avoids the leadership in three ways:
//!
//! - It reports itself as behind, so that no leader transfers a group to it by choice.
//! - It ignores the pre-votes that it is granted, so that it starts no election.
//! - If it leads a group anyway, it transfers that group to a node of the last release.
//!
//! The second rule has an exception. This node may have the longest log, in which case no other
//! replica can win an election. Replacing a lost member needs leaders too, even if all nodes run
//! this version. The node therefore campaigns once a group has had no leader for several election
//! timeouts.
//!
//! The second rule does not apply to the meta group, which has to commit the new level.

use std::collections::BTreeSet;

use flin_replica::Message;
use flin_storage::ids::{FeatureLevel, GroupId};

use crate::raft::worker::Worker;

/// The number of election timeouts for which a group must be without a leader before this node
/// campaigns. The other replicas have tried by then, and waiting requests have not timed out yet.
const LEADERLESS_TIMEOUTS: u64 = 3;

impl Worker {
    /// Returns whether the cluster is known to be below the oldest level that this version serves.
    /// A node that stands in for the last release, as in the simulation, leads at every level.
    pub(crate) fn is_below_served_level(&self) -> bool {
        self.deps.build.feature_level > FeatureLevel::OLDEST_SERVED
            && self.cluster.as_ref().is_some_and(|state| !state.allows(FeatureLevel::OLDEST_SERVED))
    }

    /// Returns whether `message` is a granted pre-vote that Raft must not see yet.
    pub(crate) fn withholds_pre_vote(&self, message: &Message) -> bool {
        if !self.is_below_served_level() || message.group == GroupId::META {
            return false;
        }

        let Some(hosted) = self.groups.get(&message.group) else { return false };
        let ticks_max = LEADERLESS_TIMEOUTS * u64::from(self.deps.timing.election_ticks);
        hosted.replica.ticks_without_leader() < ticks_max && message.grants_pre_vote()
    }

    /// Transfers this node's leaderships to nodes of the last release.
    pub(crate) fn transfer_leaders_to_last_release(&mut self) {
        let Some(cluster) = &self.cluster else { return };

        let mut excluded = BTreeSet::new();
        for node in cluster.members.keys() {
            let level = self.deps.cluster_view.build(*node).map(|build| build.feature_level);
            if level != Some(FeatureLevel::OLDEST_SERVED) {
                excluded.insert(*node);
            }
        }
        self.transfer_leaders_except_to(&excluded);
    }
}
