//! Transfers leadership to other replicas: to the preferred leaders, and away from a node that is
//! shutting down or has a defect.
//!
//! Leaders do more work than followers, so they must be spread across the nodes. This is not done
//! by a central balancer (docs/internals/placement.md). Instead, the placement names a preferred
//! leader for each group, chosen so that leaders are spread evenly, and each leader transfers its
//! leadership to the preferred replica as soon as that replica can take over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use flin_replica::{PeerProgress, Status};
use flin_storage::ids::{GroupId, NodeId};
use tracing::info;

use crate::raft::group::RaftGroup;
use crate::raft::worker::Worker;

/// The maximum number of leaderships transferred to preferred leaders in one pass, so that a node
/// that has just started does not receive all its leaderships at the same time.
const TRANSFERS_PER_PASS: usize = 8;

impl Worker {
    /// Starts transferring all leaderships away because this node is shutting down, or cancels that
    /// if `undo` is set.
    pub(crate) fn step_down(&mut self, undo: bool) {
        self.stepping_down = !undo;
        if self.stepping_down {
            info!("transferring all leaderships to other nodes");
            self.transfer_all_leaders();
        }
        self.report();
    }

    /// Transfers every leadership that another replica can take over. The leaderships are spread
    /// across the nodes that are at most one tick behind.
    pub(crate) fn transfer_all_leaders(&mut self) {
        self.transfer_leaders_except_to(&BTreeSet::new());
    }

    /// Transfers every leadership that another replica can take over, but never to the `excluded`
    /// nodes.
    pub(crate) fn transfer_leaders_except_to(&mut self, excluded: &BTreeSet<NodeId>) {
        let mut given = BTreeMap::<NodeId, usize>::new();
        let avoided = self.deps.cluster_view.avoided_leaders();
        let excluded = excluded | &self.leaving_peers;

        for (group, hosted) in self.groups.iter_mut().filter(|(_, hosted)| hosted.is_leader()) {
            let status = hosted.replica.status();

            // Prefer nodes that are not avoided, then nodes that are at most a tick behind, then
            // nodes that have received the fewest leaderships in this pass.
            let rank = |(node, peer): &(NodeId, &PeerProgress)| {
                let closeness = peer.matched.min(hosted.applied_at_ticks[0]);
                let fewest_given = Reverse(given.get(node).copied());
                (!avoided.contains(node), closeness, fewest_given, peer.matched)
            };

            let targets = hosted.healthy_voters(&status);
            let to = targets.filter(|(node, _)| !excluded.contains(node)).max_by_key(rank);
            if let Some((node, peer)) = to
                && status.transferring_to.is_none()
            {
                *given.entry(node).or_default() += 1;
                hosted.transfer_leader(peer.replica);
                self.dirty.insert(*group);
            }
        }
    }

    /// Transfers some leaderships to the replicas that the placement prefers.
    pub(crate) fn transfer_to_preferred(&mut self) {
        let mut transfers = 0;
        let is_misplaced = |hosted: &RaftGroup| {
            hosted.is_leader() && hosted.preferred_leader.is_some_and(|id| id != hosted.id)
        };
        if !self.groups.values().any(is_misplaced) {
            return;
        }

        let excluded = self.groups_losing_preferred_leader();
        let unfit = &(&self.lagging_nodes() | &self.deps.cluster_view.avoided_leaders())
            | &self.leaving_peers;

        for (group, hosted) in &mut self.groups {
            if transfers == TRANSFERS_PER_PASS {
                return;
            }
            let Some(preferred) = hosted.preferred_leader else { continue };
            if !is_misplaced(hosted) || excluded.contains(group) || hosted.sends_snapshot() {
                continue;
            }

            let status = hosted.replica.status();
            let can_lead = hosted
                .healthy_voters(&status)
                .any(|(node, peer)| peer.replica == preferred && !unfit.contains(&node));
            if status.transferring_to.is_none() && can_lead {
                hosted.transfer_leader(preferred);
                self.dirty.insert(*group);
                transfers += 1;
            }
        }
    }

    /// Returns the nodes that are more than one tick behind on the log of a group that this node
    /// leads. If such a node became a leader, writes would have to wait for it.
    fn lagging_nodes(&self) -> BTreeSet<NodeId> {
        let mut lagging = BTreeSet::new();
        for hosted in self.groups.values().filter(|hosted| hosted.is_leader()) {
            let peers = hosted.replica.status().peers.into_iter();
            let behind = peers.filter(|peer| {
                peer.voter && peer.active && peer.matched < hosted.applied_at_ticks[0]
            });
            lagging.extend(behind.filter_map(|peer| hosted.configuration.nodes.get(&peer.replica)));
        }
        lagging
    }

    /// Returns the groups whose preferred leader is about to be removed.
    fn groups_losing_preferred_leader(&self) -> BTreeSet<GroupId> {
        let Some(cluster) = &self.cluster else { return BTreeSet::new() };
        let jobs = cluster.jobs.iter().filter(|(group, job)| {
            job.remove.map(|removed| removed.node) == cluster.preferred_leader(**group)
        });
        jobs.map(|(group, _)| *group).collect()
    }
}

impl RaftGroup {
    /// Returns the other voters that are up and caught up, each with its node. These voters can
    /// take over immediately.
    pub(crate) fn healthy_voters<'a>(
        &self,
        status: &'a Status,
    ) -> impl Iterator<Item = (NodeId, &'a PeerProgress)> {
        let voters = &self.configuration.voters;
        let nodes = &self.configuration.nodes;
        let healthy = status.peers.iter().filter(|peer| peer.active && peer.caught_up);
        let voting = healthy.filter(move |peer| voters.contains(&peer.replica));
        voting.filter_map(move |peer| Some((*nodes.get(&peer.replica)?, peer)))
    }
}
