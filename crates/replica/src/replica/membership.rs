//! Applies configuration changes one at a time.
//!
//! If two configurations differ by one change, any two of their majorities share a voter, so they
//! cannot elect two leaders in the same term. This does not hold for configurations that differ by
//! two changes. That matters because raft-rs switches to a new configuration when the entry is
//! *applied*, not when it is appended. A replica that was down, or that forgot its commit index in
//! a crash, can be two changes behind. A majority of the old voters could then elect it alongside a
//! leader elected by the new voters (etcd issue 11284).
//!
//! These rules prevent that:
//! - A replica does not campaign while it knows of a committed change that it has not applied.
//!   raft-rs enforces this rule.
//! - A replica never forgets that a change is committed. The change's commit index is persisted
//!   before any message announces it, and each change is written in the same record as the commit
//!   index of the changes before it.
//! - The next change is proposed only once majorities of both the old and the new voters have
//!   durably recorded the previous change as committed ([`crate::Status::configuration_settled`]).

use std::collections::BTreeSet;

use flin_storage::ids::{LogIndex, ReplicaId};
use flin_storage::membership::{Configuration, ConfigurationChange};
use raft::StateRole;

use super::Replica;
use crate::conf_change;
use crate::convert;
use crate::error::ProposeError;

impl Replica {
    /// Proposes a configuration change and returns the index of its entry, like
    /// [`Replica::propose`].
    ///
    /// # Errors
    /// Returns a [`ProposeError`], in which case the change is definitely not in the log. The error
    /// is [`ProposeError::ConfigurationPending`] while the previous change has not settled.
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
        assert!(self.unapplied.is_empty(), "membership changes must happen one at a time");

        let raft_change = conf_change::to_raft(change);
        self.raft.propose_conf_change(Vec::new(), raft_change).map_err(|_| ProposeError::Busy)?;
        self.reset_election_timeout();

        // raft-rs silently replaces a disallowed change with an empty entry.
        let index = self.raft.raft.raft_log.last_index();
        assert_eq!(self.raft.raft.pending_conf_index, index, "raft accepts a validated change");
        self.conf_changes.add(LogIndex(index));
        Ok(LogIndex(index))
    }

    /// Reports that the configuration change at `index` and all earlier entries have been applied,
    /// resulting in `next`. `next` is the result of [`Configuration::after`], or the unchanged
    /// configuration if the change was not possible.
    ///
    /// This must be called in order for each committed
    /// [`flin_storage::log::EntryKind::Configuration`] entry, before [`Replica::applied`] is called
    /// with that entry's index. Entries that a snapshot has replaced in the meantime are ignored.
    ///
    /// # Panics
    /// Panics if the entry has not been returned to the caller yet, an earlier change was not
    /// reported, or the entry does not result in `next`.
    pub fn apply_configuration(&mut self, index: LogIndex, next: &Configuration) {
        assert!(index <= self.handed_out, "applied {index}, committed {}", self.handed_out);
        self.assert_advanced();
        if self.stopped() || !self.unapplied.contains_key(&index) {
            return;
        }

        let (first, _) = self.unapplied.first_key_value().expect("it contains `index`");
        assert_eq!(*first, index, "an earlier change was not reported");
        assert_eq!(self.configuration_at(index), *next, "the configuration after entry {index}");
        self.apply_change(index, next);
    }

    /// Returns whether the next change may be proposed. See
    /// [`crate::Status::configuration_settled`].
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

    /// Returns whether a configuration change or a required index has been committed, but this
    /// replica has not persisted that commit index yet.
    pub(super) fn must_persist_commit(&self) -> bool {
        self.persisted.commit < self.required_commit
            || self.conf_changes.has_unpersisted_commit(LogIndex(self.raft.raft.raft_log.committed))
    }

    /// Applies the changes up to `index` that were compacted before the caller reported them.
    pub(super) fn apply_compacted_changes(&mut self, index: LogIndex) {
        while let Some((&first, _)) = self.unapplied.first_key_value()
            && first <= index
        {
            let next = self.configuration_at(first);
            self.apply_change(first, &next);
        }
    }

    /// Updates `newest_replica`. This must be called after every configuration change.
    pub(super) fn update_newest_replica(&mut self) {
        let newest_replica = self.configuration().nodes.last_key_value().map(|(id, _)| *id);
        self.newest_replica = self.newest_replica.max(newest_replica.unwrap_or(ReplicaId(0)));
    }

    /// Returns the configuration that results from the first unapplied change, which is at `index`.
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
            // Raft is already using the configuration from a later snapshot, which the next round
            // will install.
            return;
        }

        let changed = self.configuration() != next;
        // Update the storage first, because Raft may immediately need a snapshot that includes this
        // change.
        let storage = self.raft.mut_store();
        storage.applied = index;
        storage.configuration = next.clone();

        if changed {
            let state = self
                .raft
                .apply_conf_change(&conf_change::to_raft(&change))
                .expect("raft accepts every change that `Configuration::after` accepts");
            assert!(
                convert::matches_configuration(state, next),
                "raft and state agree on the voters"
            );
            self.update_newest_replica();
            self.last_contact.retain(|replica, _| next.nodes.contains_key(replica));
            self.step_down_if_removed();
        }

        self.raft.advance_apply_to(index.0);
        self.reset_election_timeout();
    }

    /// Steps down if this replica is a candidate, or is a leader that is not a voter any more.
    /// raft-rs requires the leader to be a voter, and the voters not to change during an election.
    /// A replica can be elected while its own removal is in the log but not yet known to be
    /// committed.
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
