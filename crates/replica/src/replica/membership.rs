//! Configuration changes, one at a time.
//!
//! Two configurations that differ by one change share a voter in any two majorities, so they cannot
//! elect two leaders of one term. Configurations that differ by two changes need not. That matters
//! because raft-rs uses a new configuration from when the entry is *applied*, not from when it is
//! appended: a replica that was down, or lost in a crash what it knew as committed, may be two
//! changes behind, and be elected by a majority of the old voters beside a leader of the new ones
//! (etcd issue 11284).
//!
//! These rules prevent it:
//! - A replica does not campaign while it knows a change as committed that is not applied (raft-rs
//!   does that).
//! - It does not forget what it knows. The commit index of a change is persisted before any message
//!   that tells it, and a change is written in one record with the commit index of those before it.
//! - The next change is proposed only when majorities of the old and of the new voters have durably
//!   recorded the last one as committed ([`crate::Status::configuration_settled`]).

use std::collections::BTreeSet;

use flin_storage::ids::{LogIndex, ReplicaId};
use flin_storage::membership::{Configuration, ConfigurationChange};
use raft::StateRole;

use super::Replica;
use crate::conf_change;
use crate::convert;
use crate::error::ProposeError;

impl Replica {
    /// Proposes a configuration change, and returns the index of its entry, as [`Replica::propose`]
    /// does.
    ///
    /// # Errors
    /// [`ProposeError`]; then it is certainly not in the log.
    /// [`ProposeError::ConfigurationPending`] while the last change is not settled.
    pub fn propose_configuration(
        &mut self,
        change: &ConfigurationChange,
    ) -> Result<LogIndex, ProposeError> {
        if !self.begin_call() || !self.leading() {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        if self.raft.raft.lead_transferee.is_some() {
            return Err(ProposeError::Transferring);
        }
        if !self.configuration_settled() {
            return Err(ProposeError::ConfigurationPending);
        }
        self.configuration().after(change)?;
        let raft_change = conf_change::to_raft(change);
        self.raft.propose_conf_change(Vec::new(), raft_change).map_err(|_| ProposeError::Busy)?;
        self.reset_election_timeout();
        // raft-rs silently replaces a change that it does not allow by an empty entry.
        let index = self.raft.raft.raft_log.last_index();
        assert_eq!(self.raft.raft.pending_conf_index, index, "raft allows what was checked before");
        self.conf_changes.add(LogIndex(index));
        Ok(LogIndex(index))
    }

    /// Reports that the configuration change at `index` is applied, with everything before it, and
    /// has led to `next`. That is the result of [`Configuration::after`], or the unchanged
    /// configuration if the change was not possible.
    ///
    /// Has to be called for each committed entry of kind
    /// [`flin_storage::log::EntryKind::Configuration`], in order, and before [`Replica::applied`]
    /// with its index. Entries that a snapshot has replaced meanwhile are ignored.
    ///
    /// # Panics
    /// When the entry was not returned yet, an earlier change was not reported, or the entry does
    /// not lead to `next`.
    pub fn apply_configuration(&mut self, index: LogIndex, next: &Configuration) {
        assert!(index <= self.handed_out, "applied {index}, committed {}", self.handed_out);
        self.assert_advanced();
        if self.stopped() || !self.unapplied.contains_key(&index) {
            return;
        }
        let (first, _) = self.unapplied.first_key_value().expect("it contains `index`");
        assert_eq!(*first, index, "an earlier change was not reported");
        assert_eq!(self.configuration_at(index), *next, "what the change at {index} leads to");
        self.apply_change(index, next);
    }

    /// Whether the next change may be proposed, see [`crate::Status::configuration_settled`].
    pub(super) fn configuration_settled(&self) -> bool {
        let raft = &self.raft.raft;
        let Some(last) = self.conf_changes.last_if_all_persisted() else { return false };
        if !self.leading() || !raft.commit_to_current_term() || raft.has_pending_conf() {
            return false;
        }
        let knows = |replica: &ReplicaId| {
            let peer = || raft.prs().get(replica.0).map(|progress| progress.committed_index);
            *replica == self.options.replica || peer() >= Some(last.0)
        };
        let majority_of = |voters: &BTreeSet<ReplicaId>| {
            voters.iter().filter(|voter| knows(voter)).count() * 2 > voters.len()
        };
        let configuration = self.configuration();
        let outgoing = &configuration.voters_outgoing;
        last.0 <= raft.raft_log.applied
            && majority_of(&configuration.voters)
            && (outgoing.is_empty() || majority_of(outgoing))
    }

    /// Whether a configuration change or a required index is committed, and that is not persisted
    /// here yet.
    pub(super) fn must_persist_commit(&self) -> bool {
        self.persisted.commit < self.required_commit
            || self.conf_changes.has_unpersisted_commit(LogIndex(self.raft.raft.raft_log.committed))
    }

    /// Applies the changes up to `index`, which were compacted before the caller reported them.
    pub(super) fn apply_compacted_changes(&mut self, index: LogIndex) {
        while let Some((&first, _)) = self.unapplied.first_key_value()
            && first <= index
        {
            let next = self.configuration_at(first);
            self.apply_change(first, &next);
        }
    }

    /// Has to follow every change of the configuration.
    pub(super) fn update_newest_replica(&mut self) {
        let newest_replica = self.configuration().nodes.last_key_value().map(|(id, _)| *id);
        self.newest_replica = self.newest_replica.max(newest_replica.unwrap_or(ReplicaId(0)));
    }

    /// What the first unapplied change leads to, which is at `index`.
    fn configuration_at(&self, index: LogIndex) -> Configuration {
        let change = self.change_at(index);
        self.configuration().after(&change).unwrap_or_else(|_| self.configuration().clone())
    }

    fn change_at(&self, index: LogIndex) -> ConfigurationChange {
        let data = &self.unapplied[&index];
        conf_change::configuration_change(data).expect("the entry was decoded before")
    }

    fn apply_change(&mut self, index: LogIndex, next: &Configuration) {
        let change = self.change_at(index);
        self.unapplied.remove(&index);
        if self.raft.snap().is_some() {
            // Raft already uses the configuration of a later snapshot, which the next round
            // installs.
            return;
        }
        let changed = self.configuration() != next;
        // Raft may need a snapshot at once, and that has to include this change.
        let storage = self.raft.mut_store();
        storage.applied = index;
        storage.configuration = next.clone();
        if changed {
            let state = self
                .raft
                .apply_conf_change(&conf_change::to_raft(&change))
                .expect("raft allows what `Configuration::after` does");
            assert!(convert::is_state_of(state, next), "raft and state agree on the voters");
            self.update_newest_replica();
            self.last_contact.retain(|replica, _| next.nodes.contains_key(replica));
            self.step_down_if_removed();
        }
        self.raft.advance_apply_to(index.0);
        self.reset_election_timeout();
    }

    /// raft-rs requires that a leader is a voter, and that voters do not change during an election.
    /// A replica may be elected while its own removal is in the log and not known as committed; it
    /// steps down here.
    fn step_down_if_removed(&mut self) {
        let raft = &mut self.raft.raft;
        let may_stay = match raft.state {
            StateRole::Follower => true,
            StateRole::Leader => raft.promotable(),
            StateRole::PreCandidate | StateRole::Candidate => false,
        };
        if !may_stay {
            let term = raft.term;
            raft.become_follower(term, raft::INVALID_ID);
        }
    }
}
