//! The ready loop, in which the replica hands its caller work to persist, send and apply, and the
//! caller reports back.

use flin_storage::ids::{LogIndex, Term};
use flin_storage::log::{Entry, EntryKind, LogEdit};
use flin_storage::mutant::{Bug, is_active};
use raft::eraftpb;

use super::queries::replica_id;
use super::{PendingReady, Replica};
use crate::conf_change_tracker::ConfChangeTracker;
use crate::convert;
use crate::error::Error;
use crate::message::{self, Message, SnapshotHead};
use crate::ready::{Advanced, Ready, RoleChange};
use crate::status::Role;

impl Replica {
    /// Returns whether [`Replica::ready`] would return work or an error.
    pub fn has_ready(&self) -> bool {
        self.stopped() || self.raft.has_ready() || self.must_persist_commit()
    }

    /// Limits each page of committed entries to a single entry while `is_throttled` is true. Raft
    /// cannot withhold committed entries altogether.
    pub fn throttle_committed(&mut self, is_throttled: bool) {
        let bytes = if is_throttled { 0 } else { self.options.committed_page_bytes_max };
        self.raft.raft.set_max_committed_size_per_ready(bytes);
    }

    /// Returns the pending work, if there is any. It must be followed by a call to
    /// [`Replica::advance`].
    ///
    /// # Errors
    /// Returns [`Error::Log`] if the log could not be read. All later calls fail in the same way.
    pub fn ready(&mut self) -> Result<Option<Ready>, Error> {
        self.begin_call();
        self.check_log()?;
        if !self.has_ready() {
            return Ok(None);
        }
        let mut ready = self.raft.ready();
        self.check_log()?;

        let snapshot = self.take_snapshot(&ready);
        self.track_conf_changes(&ready, snapshot.as_ref());

        let must_persist_commit = self.must_persist_commit();
        let must_sync = ready.must_sync() || must_persist_commit;

        let delayed_messages = std::mem::take(&mut self.delayed_messages);
        // In these cases, even the messages that Raft wants to send immediately have to wait for
        // the sync.
        let all_wait =
            self.has_unpersisted_vote() || must_persist_commit || !delayed_messages.is_empty();
        let edits = if must_sync { self.edits(&mut ready, snapshot.as_ref()) } else { Vec::new() };
        let immediate = join(delayed_messages, self.encode(ready.take_messages()));
        let after_sync = self.encode(ready.take_persisted_messages());
        let (messages, messages_after_sync) = match (must_sync, all_wait) {
            // There is nothing to persist, and all earlier writes have been durable since the last
            // advance.
            (false, _) => (join(immediate, after_sync), Vec::new()),
            _ if is_active(Bug::SendBeforeSync) => (join(immediate, after_sync), Vec::new()),
            (true, true) => (Vec::new(), join(immediate, after_sync)),
            (true, false) => (immediate, after_sync),
        };
        self.assert_sendable(&messages);

        let role_changed = ready.ss().map(|soft| RoleChange {
            role: Role::from(soft.raft_state),
            term: Term(self.raft.raft.term),
            leader: replica_id(soft.leader_id),
        });
        let reads = ready.take_read_states().into_iter();
        let handed_out = Ready {
            number: ready.number(),
            role_changed,
            messages,
            snapshot: snapshot.clone(),
            edits,
            must_sync,
            messages_after_sync,
            committed: self.record_returned_entries(ready.take_committed_entries()),
            reads: reads.filter_map(|state| self.read_contexts.decode(state)).collect(),
        };
        self.pending = Some(PendingReady { ready, snapshot, must_sync });
        Ok(Some(handed_out))
    }

    /// Reports that everything up to ready `number` is durable and that its snapshot has been
    /// installed.
    ///
    /// # Errors
    /// Returns [`Error::Log`] in the same cases as [`Replica::ready`].
    ///
    /// # Panics
    /// Panics if `number` does not belong to the last [`Replica::ready`], or if that ready's edits
    /// are not in the log.
    pub fn advance(&mut self, number: u64) -> Result<Advanced, Error> {
        let pending = self.pending.take().expect("advance follows ready");
        assert_eq!(pending.ready.number(), number, "another ready was handed out");
        if pending.must_sync {
            self.record_sync();
        }

        let mut light = self.raft.advance_append(pending.ready);
        self.conf_changes.set_persisted_commit(self.persisted.commit);

        if let Some(head) = pending.snapshot {
            self.raft.advance_apply_to(head.index.0);
            let storage = self.raft.mut_store();
            storage.applied = head.index;
            storage.configuration = head.configuration;
            self.handed_out = head.index;
            self.options.needed_snapshot = None;
            self.unapplied = self.unapplied.split_off(&head.index.next());
            self.update_newest_replica();
        }

        let mut messages = self.encode(light.take_messages());
        // These messages announce a committed configuration change. Hold them until the commit
        // index is on disk.
        if self.must_persist_commit() {
            self.delayed_messages = std::mem::take(&mut messages);
        }
        self.assert_sendable(&messages);

        let committed = self.record_returned_entries(light.take_committed_entries());
        self.settle()?;
        Ok(Advanced { messages, committed })
    }

    /// Reports that all entries up to `index` have been applied. An index below an earlier report
    /// is ignored.
    ///
    /// # Panics
    /// Panics if the entry at `index` has not been returned to the caller yet, or if a
    /// configuration change up to that index was not reported with
    /// [`Replica::apply_configuration`].
    pub fn applied(&mut self, index: LogIndex) {
        assert!(index <= self.handed_out, "applied {index}, committed {}", self.handed_out);
        self.assert_advanced();
        if index > self.raft.store().applied && !self.stopped() {
            if let Some((change, _)) = self.unapplied.first_key_value() {
                assert!(index < *change, "the change at {change} was not reported");
            }
            self.raft.advance_apply_to(index.0);
            self.raft.mut_store().applied = index;
        }
    }

    /// Updates the configuration change tracker with this ready's changes to the log.
    fn track_conf_changes(&mut self, ready: &raft::Ready, snapshot: Option<&SnapshotHead>) {
        if let Some(head) = snapshot {
            self.conf_changes = ConfChangeTracker::new(head.index);
        }
        let entries = ready.entries();
        if let Some(first) = entries.first() {
            self.conf_changes.truncate(LogIndex(first.index));
        }
        for entry in entries.iter().filter(|entry| convert::changes_configuration(entry)) {
            self.conf_changes.add(LogIndex(entry.index));
        }
    }

    /// Returns whether the term or vote differs from the one in the log. No message for the new
    /// term may be sent until they are persisted.
    fn has_unpersisted_vote(&self) -> bool {
        let raft = &self.raft.raft;
        raft.term != self.persisted.term.0 || raft.vote != self.persisted.vote.0
    }

    fn take_snapshot(&self, ready: &raft::Ready) -> Option<SnapshotHead> {
        let snapshot = ready.snapshot();
        if snapshot.is_empty() {
            return None;
        }
        let head = message::decode_head(Some(snapshot), self.raft.raft.term);
        Some(head.expect("it was read when the message was validated"))
    }

    fn edits(&mut self, ready: &mut raft::Ready, snapshot: Option<&SnapshotHead>) -> Vec<LogEdit> {
        let group = self.options.group;
        let mut edits = Vec::with_capacity(3);
        if let Some(head) = snapshot {
            edits.push(LogEdit::Reset { group, index: head.index, term: head.term });
        }

        let entries = ready.take_entries();
        if let Some(first) = entries.first() {
            assert!(first.index > self.handed_out.0, "a committed entry must never be replaced");
            let entries = entries.into_iter().map(convert::entry_from_raft).collect();
            edits.push(LogEdit::Append { group, entries });
        }

        let state = convert::hard_state_from_raft(&self.raft.raft.hard_state());
        if state != self.persisted {
            assert!(state.commit >= self.persisted.commit, "the commit index must never decrease");
            if !is_active(Bug::ForgetHardState) {
                edits.push(LogEdit::HardState { group, state });
            }
            self.persisted = state;
        }
        edits
    }

    fn record_returned_entries(&mut self, entries: Vec<eraftpb::Entry>) -> Vec<Entry> {
        let entries: Vec<Entry> = entries.into_iter().map(convert::entry_from_raft).collect();
        let changes = entries.iter().filter(|entry| entry.kind == EntryKind::Configuration);
        self.unapplied.extend(changes.map(|change| (change.index, change.data.clone())));

        for entry in &entries {
            assert_eq!(entry.index, self.handed_out.next(), "entries commit in order and once");
            self.handed_out = entry.index;
        }
        assert!(
            self.handed_out <= self.synced.last_index,
            "an entry must be synced on this node before it is applied"
        );
        entries
    }

    fn encode(&self, messages: Vec<eraftpb::Message>) -> Vec<Message> {
        messages.iter().map(|message| message::encode(self.options.group, message)).collect()
    }
}

fn join(mut first: Vec<Message>, second: Vec<Message>) -> Vec<Message> {
    first.extend(second);
    first
}
