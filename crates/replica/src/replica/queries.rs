//! Getters for the state of a replica and its peers.

use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::membership::Configuration;
use raft::StateRole;

use super::Replica;
use crate::options::CAUGHT_UP_LAG_MAX;
use crate::status::{PeerProgress, Role, Status};

impl Replica {
    /// Returns the replica's group.
    pub fn group(&self) -> GroupId {
        self.options.group
    }

    /// Returns the leader, if this replica knows one.
    pub fn leader(&self) -> Option<ReplicaId> {
        replica_id(self.raft.raft.leader_id)
    }

    /// Returns the current term.
    pub fn term(&self) -> Term {
        Term(self.raft.raft.term)
    }

    /// Returns whether this replica believes that it is the leader.
    pub fn leading(&self) -> bool {
        self.raft.raft.state == StateRole::Leader
    }

    /// Returns whether this replica is the leader and is not transferring its leadership.
    pub fn accepts_proposals(&self) -> bool {
        self.leading() && self.raft.raft.lead_transferee.is_none()
    }

    /// Returns the index of the last entry in the log.
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.raft.raft.raft_log.last_index())
    }

    /// Returns the index of the last entry that this replica knows to be committed.
    pub fn commit_index(&self) -> LogIndex {
        LogIndex(self.raft.raft.raft_log.committed)
    }

    /// Returns whether this replica knows that an entry of the current term is committed.
    pub fn has_commit_in_term(&self) -> bool {
        self.raft.raft.commit_to_current_term()
    }

    /// Returns whether this replica leads, and may answer a read from its applied state once a
    /// majority of the voters is known to have been in its term after the read arrived.
    ///
    /// Returns false until the leader has applied an entry from its own term, and while the last
    /// configuration change has not settled.
    pub fn may_confirm(&self) -> bool {
        let log = &self.raft.raft.raft_log;
        self.leading()
            && log.term(log.applied).is_ok_and(|applied| applied == self.raft.raft.term)
            && !self.configuration().is_joint()
            && self.configuration_settled()
    }

    /// Returns the configuration as of the last applied entry.
    pub fn configuration(&self) -> &Configuration {
        &self.raft.store().configuration
    }

    /// Returns the current Raft status.
    pub fn status(&self) -> Status {
        let raft = &self.raft.raft;
        Status {
            role: Role::from(raft.state),
            term: self.term(),
            leader: self.leader(),
            commit: self.commit_index(),
            last: self.last_index(),
            applied_to: LogIndex(raft.raft_log.applied),
            configuration_settled: self.configuration_settled(),
            transferring_to: raft.lead_transferee.map(ReplicaId),
            peers: if self.leading() { self.peers() } else { Vec::new() },
        }
    }

    fn peers(&self) -> Vec<PeerProgress> {
        let raft = &self.raft.raft;
        let timeout = u64::from(self.options.election_ticks);

        let mut peers = Vec::new();
        for (id, progress) in raft.prs().iter().filter(|(id, _)| **id != self.options.replica.0) {
            let replica = ReplicaId(*id);
            let last_contact = self.last_contact.get(&replica);
            let in_snapshot = progress.state == raft::ProgressState::Snapshot;
            let is_close = progress.matched + CAUGHT_UP_LAG_MAX >= raft.raft_log.committed;
            // After a lost message, Raft probes a peer until the next append. An idle group may not
            // append anything for hours, so a probed peer counts as caught up if it has the whole
            // log.
            let caught_up = match progress.state {
                raft::ProgressState::Replicate => is_close,
                raft::ProgressState::Probe => progress.matched == raft.raft_log.last_index(),
                raft::ProgressState::Snapshot => false,
            };

            peers.push(PeerProgress {
                replica,
                voter: raft.prs().conf().voters().contains(*id),
                matched: LogIndex(progress.matched),
                active: last_contact.is_some_and(|at| self.ticks - at <= timeout),
                caught_up,
                in_snapshot,
            });
        }

        peers.sort_by_key(|peer| peer.replica);
        peers
    }
}

pub(super) fn replica_id(id: u64) -> Option<ReplicaId> {
    (id != raft::INVALID_ID).then_some(ReplicaId(id))
}
