//! Transfers leaderships to other replicas: to the preferred leaders, and away from a node that shuts down.
//!
//! Leaders do more work than followers, so they have to be spread over the nodes. No central balancer does that
//! (ADR-0004): the placement names a preferred leader for each group, such that they are spread evenly, and
//! each leader transfers to it as soon as that replica can take over.

use std::collections::BTreeSet;

use flin_replica::{PeerProgress, Status};
use flin_state::ids::{GroupId, NodeId, ReplicaId};
use flin_state::membership::Configuration;
use tracing::info;

use crate::worker::Worker;

/// The most leaderships that are transferred to preferred leaders at a time, so that a node that has just
/// started is not given all of its own at once.
const TRANSFERS_PER_PASS: usize = 8;

impl Worker {
    /// Begins to transfer all leaderships away because this node shuts down, or ends that.
    pub(crate) fn step_down(&mut self, undo: bool) {
        self.stepping_down = !undo;
        if self.stepping_down {
            info!("transferring all leaderships to other nodes");
            self.transfer_all_leaders();
        }
        self.report();
    }

    /// Transfers every leadership for which there is another replica that can take over.
    pub(crate) fn transfer_all_leaders(&mut self) {
        for (group, hosted) in &mut self.groups {
            if !hosted.is_leader() {
                continue;
            }
            let status = hosted.replica.status();
            let to = best_target(&status, &hosted.configuration, hosted.id, &self.leaving_peers);
            if let Some(to) = to
                && status.transferring_to.is_none()
            {
                hosted.transfer_leader(to);
                self.dirty.insert(*group);
            }
        }
    }

    /// Transfers some leaderships to the replicas that the placement prefers.
    pub(crate) fn transfer_to_preferred(&mut self) {
        let mut transfers = 0;
        let excluded = self.groups_losing_preferred_leader();
        for (group, hosted) in &mut self.groups {
            if transfers == TRANSFERS_PER_PASS {
                return;
            }
            let preferred = hosted.preferred_leader.filter(|preferred| *preferred != hosted.id);
            let Some(preferred) = preferred else { continue };
            if !hosted.is_leader() || excluded.contains(group) {
                continue;
            }
            let status = hosted.replica.status();
            let can_lead =
                can_take_over(&status, &hosted.configuration, preferred, &self.leaving_peers);
            // Writes wait until the next leader has the whole log, so it may be a tick behind, however few entries that are.
            let is_close = status.peers.iter().any(|peer| {
                peer.replica == preferred && peer.matched >= hosted.applied_at_ticks[0]
            });
            if status.transferring_to.is_none() && can_lead && is_close {
                hosted.transfer_leader(preferred);
                self.dirty.insert(*group);
                transfers += 1;
            }
        }
    }

    /// The groups whose preferred leader is about to be removed.
    fn groups_losing_preferred_leader(&self) -> BTreeSet<GroupId> {
        let Some(cluster) = &self.cluster else { return BTreeSet::new() };
        let jobs = cluster.jobs.iter().filter(|(group, job)| {
            job.remove.map(|removed| removed.node) == cluster.preferred_leader(**group)
        });
        jobs.map(|(group, _)| *group).collect()
    }
}

/// Whether `replica` can lead at once, and is not on a node that shuts down.
fn can_take_over(
    status: &Status,
    configuration: &Configuration,
    replica: ReplicaId,
    leaving: &BTreeSet<NodeId>,
) -> bool {
    let node = configuration.nodes.get(&replica);
    status.peers.iter().any(|peer| peer.replica == replica && can_lead(peer, configuration))
        && node.is_some_and(|node| !leaving.contains(node))
}

/// Of the replicas that can take over from `own`, the one with the longest log.
pub(crate) fn best_target(
    status: &Status,
    configuration: &Configuration,
    own: ReplicaId,
    leaving: &BTreeSet<NodeId>,
) -> Option<ReplicaId> {
    let stays =
        |replica| configuration.nodes.get(&replica).is_some_and(|node| !leaving.contains(node));
    let able =
        status.peers.iter().filter(|peer| peer.replica != own && can_lead(peer, configuration));
    able.filter(|peer| stays(peer.replica)).max_by_key(|peer| peer.matched).map(|peer| peer.replica)
}

fn can_lead(peer: &PeerProgress, configuration: &Configuration) -> bool {
    peer.active && peer.caught_up && configuration.voters.contains(&peer.replica)
}
