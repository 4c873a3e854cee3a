//! Proves that a group can do without certain nodes, so that those nodes may discard their data.
//!
//! A read index shows that this replica is still the leader and therefore knows every committed
//! entry. The proof then waits until a majority that excludes those nodes has acknowledged the
//! entries up to that index.

use std::collections::BTreeSet;

use flin_replica::Status;
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId};
use flin_storage::membership::Configuration;
use tokio::sync::oneshot;

use crate::raft::group::QuorumProof;
use crate::raft::worker::Worker;

/// A proof fails after this many election timeouts.
const ELECTION_TIMEOUTS_MAX: u64 = 3;

impl Worker {
    /// Starts a proof if this node leads `group`.
    pub(crate) fn start_quorum_proof(
        &mut self,
        group: GroupId,
        without: BTreeSet<NodeId>,
        proven: oneshot::Sender<()>,
    ) {
        let context = self.next_context();
        let Some(hosted) = self.groups.get_mut(&group) else { return };

        if hosted.is_leader() && hosted.replica.read_index(context).is_ok() {
            let since = self.tick;
            hosted.quorum_proofs.push(QuorumProof { context, since, index: None, without, proven });
            self.dirty.insert(group);
        }
    }

    /// Records the read index of the proof that requested it with `context`, if there is one.
    pub(crate) fn on_proof_index(&mut self, group: GroupId, context: u64, index: LogIndex) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        for proof in hosted.quorum_proofs.iter_mut().filter(|proof| proof.context == context) {
            proof.index = Some(index);
        }
    }

    /// Completes the proofs that have succeeded, and drops the overdue ones. Called on every tick.
    pub(crate) fn drive_quorum_proofs(&mut self) {
        let election_ticks = u64::from(self.deps.timing.election_ticks);
        for hosted in self.groups.values_mut().filter(|hosted| !hosted.quorum_proofs.is_empty()) {
            // This node's data must be intact, because it will be the source of the new copy.
            let defects = self.deps.cluster_view.defects.own();
            let is_intact = defects.damage.is_empty() && !defects.differs;
            let status = hosted.replica.status();

            for proof in std::mem::take(&mut hosted.quorum_proofs) {
                // Wait for one election timeout. After that, a follower counts as active only if it
                // has sent a message since the request.
                let age = self.tick - proof.since;
                let index =
                    proof.index.filter(|index| age > election_ticks && hosted.applied >= *index);
                let is_proven = index.is_some_and(|index| {
                    let mut holders = followers_with_index(&status, index);
                    holders.insert(hosted.id);
                    is_majority(&hosted.configuration, &holders, &proof.without)
                });

                if is_proven && is_intact {
                    let _ = proof.proven.send(());
                } else if age <= ELECTION_TIMEOUTS_MAX * election_ticks {
                    hosted.quorum_proofs.push(proof);
                }
            }
        }
    }
}

/// Returns the active followers that have acknowledged the entries up to `index`.
fn followers_with_index(status: &Status, index: LogIndex) -> BTreeSet<ReplicaId> {
    let holders = status.peers.iter().filter(|peer| peer.active && peer.matched >= index);
    holders.map(|peer| peer.replica).collect()
}

/// Returns whether the `holders`, excluding those on the nodes in `without`, form a majority of the
/// voters. In a joint configuration, they must be a majority of both the old and the new voters.
fn is_majority(
    configuration: &Configuration,
    holders: &BTreeSet<ReplicaId>,
    without: &BTreeSet<NodeId>,
) -> bool {
    let stays = |replica: &&ReplicaId| {
        configuration.nodes.get(*replica).is_some_and(|node| !without.contains(node))
    };
    let is_majority_of = |voters: &BTreeSet<ReplicaId>| {
        voters.intersection(holders).filter(stays).count() > voters.len() / 2
    };

    is_majority_of(&configuration.voters)
        && (!configuration.is_joint() || is_majority_of(&configuration.voters_outgoing))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the proof holds when node 1 wants to discard its data. Each replica is on
    /// the node with the same id.
    fn holds(voters: &[u64], outgoing: &[u64], holders: &[u64]) -> bool {
        let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect();
        let configuration = Configuration {
            voters: replicas(voters),
            voters_outgoing: replicas(outgoing),
            nodes: (1..=5).map(|id| (ReplicaId(id), NodeId(id))).collect(),
            ..Configuration::default()
        };
        is_majority(&configuration, &replicas(holders), &[NodeId(1)].into())
    }

    #[test]
    fn neither_the_leaving_node_nor_a_learner_counts() {
        assert!(holds(&[1, 2, 3], &[], &[2, 3]));
        assert!(!holds(&[1, 2, 3], &[], &[1, 2, 4]));
        assert!(!holds(&[1], &[], &[1]));
        assert!(!holds(&[1, 2, 3, 4, 5], &[], &[1, 2, 3]));
    }

    #[test]
    fn joint_configuration_needs_both_majorities() {
        assert!(holds(&[2, 3, 4], &[1, 2, 3], &[2, 3]));
        assert!(!holds(&[2, 3, 4], &[1, 2, 3], &[1, 2, 4]));
    }
}
