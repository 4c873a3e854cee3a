//! Extends the election timeout while a leader is known to be slow.
//!
//! A patient follower campaigns later, and a patient leader steps down later when its followers are
//! silent. Raft's safety does not depend on either timeout, and leases only need a lower bound. A
//! follower grants votes as early as usual, so it never delays another replica's election.

use raft::StateRole;

use super::Replica;

impl Replica {
    /// Counts a tick without running Raft's timer, and returns true, unless this follower has not
    /// heard from its leader for `extra_ticks` beyond its election timeout.
    pub(super) fn postpone_election(&mut self, extra_ticks: u32) -> bool {
        let raft = &mut self.raft.raft;
        let timeout = raft.randomized_election_timeout() + extra_ticks as usize;
        let is_postponed = raft.state == StateRole::Follower && raft.election_elapsed + 1 < timeout;
        if is_postponed {
            raft.election_elapsed += 1;
        }
        is_postponed
    }

    /// Moves this leader's quorum check to a later tick if the check is due and would fail. Each
    /// check is postponed by at most `extra_ticks`.
    pub(super) fn postpone_quorum_check(&mut self, extra_ticks: u32) {
        let raft = &mut self.raft.raft;
        if raft.election_elapsed + 1 < raft.election_timeout() {
            self.postponed_ticks = 0;
            return;
        }

        // The same timer ends a leadership transfer, during which no write is accepted.
        if self.postponed_ticks >= extra_ticks || raft.lead_transferee.is_some() {
            return;
        }

        let active = raft.prs().iter().filter(|(id, peer)| **id == raft.id || peer.recent_active);
        if !raft.prs().has_quorum(&active.map(|(id, _)| *id).collect()) {
            raft.election_elapsed -= 1;
            self.postponed_ticks += 1;
        }
    }
}
