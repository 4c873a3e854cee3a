//! The replica, which drives raft-rs while following the rules that raft-rs expects of its callers.

mod durability;
mod leader_stickiness;
mod membership;
mod patience;
mod queries;
mod read_contexts;
mod rounds;
mod snapshot_requests;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flin_storage::ids::{LogIndex, ReplicaId};
use flin_storage::log::{HardState, Log};
use flin_storage::membership::Configuration;
use raft::eraftpb::{self, MessageType};
use raft::{ProgressState, RawNode, SnapshotStatus};

use self::durability::Synced;
use self::leader_stickiness::LeaderStickiness;
use self::read_contexts::ReadContexts;
use crate::catch_up::CatchUpMessages;
use crate::conf_change_tracker::ConfChangeTracker;
use crate::convert;
use crate::error::{Error, ProposeError, ReadIndexError, StepError};
use crate::message::{Message, SnapshotHead};
use crate::options::{Options, READS_PENDING_MAX};
use crate::restore;
use crate::storage::GroupLog;
use crate::timeout::election_timeout;
use crate::validation;

/// One replica of one Raft group. The crate documentation shows how to drive it.
pub struct Replica {
    raft: RawNode<GroupLog>,
    options: Options,
    read_contexts: ReadContexts,
    /// The hard state in the log, which is used to detect changes to the term or vote.
    persisted: HardState,
    /// The durable state that outgoing messages and committed entries are checked against.
    synced: Synced,
    /// The minimum commit index that the next ready has to persist.
    required_commit: LogIndex,
    /// The [`crate::Ready`] that the caller is currently processing.
    pending: Option<PendingReady>,
    /// The index of the last committed entry that was returned to the caller.
    handed_out: LogIndex,
    /// The number of ticks since startup.
    ticks: u64,
    /// The number of elections that this replica has started since startup.
    elections: u64,
    /// The number of ticks by which the leader's next quorum check has been postponed.
    postponed_ticks: u32,
    /// The tick at which each member last sent a message, counted from startup.
    last_contact: BTreeMap<ReplicaId, u64>,
    /// The configuration changes in the log, and which of them are durably known to be committed.
    conf_changes: ConfChangeTracker,
    /// The data of configuration changes that were returned to the caller but not yet reported as
    /// applied.
    unapplied: BTreeMap<LogIndex, Bytes>,
    /// Messages that announce a configuration change as committed. They are held until this replica
    /// has made that commit index durable.
    delayed_messages: Vec<Message>,
    /// The highest replica id that has been in any configuration since startup.
    newest_replica: ReplicaId,
    leader_stickiness: LeaderStickiness,
}

struct PendingReady {
    ready: raft::Ready,
    snapshot: Option<SnapshotHead>,
    must_sync: bool,
}

impl Replica {
    /// Starts the replica from its log. `applied` and `configuration` come from the durable state
    /// machine, which must be consistent with the log (see [`crate::repair_log`]). For a replica
    /// that is waiting for its first snapshot, both have their default values.
    ///
    /// From then on, the group in `log` may be changed only by [`crate::Ready::edits`], and by
    /// compaction between calls. Compaction must not go beyond what is applied and durable.
    ///
    /// # Errors
    /// Returns an [`Error`], in which case the replica must not take part in its group.
    pub fn restore(
        options: Options,
        log: Arc<dyn Log>,
        configuration: Configuration,
        applied: LogIndex,
    ) -> Result<Self, Error> {
        let group = options.group;
        let impossible = |error: raft::Error| Error::Options { group, what: error.to_string() };
        let config = options.raft_config(applied.0);
        config.validate().map_err(impossible)?;

        let persisted = log.hard_state(group);
        let state = restore::hard_state(&options, &*log, &configuration, applied)?;
        let conf_changes = restore::conf_changes(&options, &*log, applied, persisted.commit)?;
        let leader_stickiness = LeaderStickiness::after_restart(state.term, options.election_ticks);
        let synced =
            Synced { term: state.term, vote: state.vote, last_index: log.last_index(group) };

        let storage = GroupLog {
            group,
            log,
            hard_state: convert::hard_state_to_raft(&state),
            applied,
            configuration,
            catch_up: CatchUpMessages::new(options.catch_up_window.clone()).into(),
            failure: OnceLock::new(),
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, storage, &logger).map_err(impossible)?;

        let mut replica = Replica {
            raft,
            read_contexts: ReadContexts::new(options.replica, options.seed),
            options,
            persisted,
            synced,
            required_commit: LogIndex(0),
            pending: None,
            handed_out: applied,
            ticks: 0,
            elections: 0,
            postponed_ticks: 0,
            last_contact: BTreeMap::new(),
            conf_changes,
            unapplied: BTreeMap::new(),
            delayed_messages: Vec::new(),
            newest_replica: ReplicaId(0),
            leader_stickiness,
        };
        replica.assert_vote_restored();
        replica.update_newest_replica();
        replica.settle()?;
        Ok(replica)
    }

    /// Processes a message from a peer.
    ///
    /// # Errors
    /// Returns the reason why the message was dropped. Only [`StepError::LostLog`] and
    /// [`StepError::Stopped`] indicate a failure of this replica.
    pub fn step(&mut self, message: Message) -> Result<(), StepError> {
        if !self.begin_call() {
            return Err(StepError::Stopped);
        }

        let inner = validation::validate(&message, &self.raft.raft, self.newest_replica)?;
        if self.is_premature_vote_request(&inner) {
            return Err(StepError::LeaderAlive);
        }

        self.record_leader_contact(&inner);
        let known = self.raft.raft.prs().get(inner.from).is_some();
        if known && inner.term >= self.raft.raft.term {
            self.last_contact.insert(message.from, self.ticks);
        }

        if let Some(matched) = self.matched_by_responder(&inner) {
            self.raft.mut_store().catch_up.get_mut().record_response(&inner, matched);
            if self.handle_snapshot_request(&inner) || self.handle_late_rejection(&inner) {
                return Ok(());
            }
        }

        // For a validated message, raft-rs only rejects responses from replicas that are not in the
        // configuration.
        let stepped = self.step_or_request(inner).map_err(|_| StepError::NotMember(message.from));
        self.reset_election_timeout();
        stepped
    }

    /// Advances the replica by one tick. Call this at regular intervals, and only once after a
    /// pause, because a burst of ticks triggers elections.
    ///
    /// The replica tolerates `extra_ticks` more of silence from the leader or from the followers.
    pub fn tick(&mut self, extra_ticks: u32) {
        if !self.begin_call() {
            return;
        }

        self.ticks += 1;
        self.raft.mut_store().catch_up.get_mut().tick(self.options.election_ticks);

        let leading = self.leading();
        if leading {
            self.postpone_quorum_check(extra_ticks);
        } else if self.must_persist_before_election() || self.postpone_election(extra_ticks) {
            return;
        }

        let fired = self.raft.tick();
        if fired && !leading {
            self.elections += 1;
        }
        self.reset_election_timeout();
    }

    /// Starts an election immediately if this replica is a voter and is not the leader. Because of
    /// pre-vote, this has no effect while the other replicas are hearing from a leader.
    pub fn campaign(&mut self) {
        let can_campaign = self.begin_call() && self.raft.raft.promotable() && !self.leading();
        if !can_campaign || self.has_live_leader() || self.must_persist_before_election() {
            return;
        }
        self.elections += 1;
        // Raft does not campaign while committed configuration changes are waiting to be applied.
        let _ = self.raft.campaign();
        self.reset_election_timeout();
    }

    /// Proposes an entry containing `data` and returns its index.
    ///
    /// The proposal has succeeded if the entry that is committed at this index has the current term
    /// ([`crate::Status::term`]). If it has a different term, a new leader has replaced the
    /// proposal.
    ///
    /// # Errors
    /// Returns a [`ProposeError`], in which case the entry is definitely not in the log.
    pub fn propose(&mut self, data: Bytes) -> Result<LogIndex, ProposeError> {
        self.propose_all(vec![data])
    }

    /// Works like [`Replica::propose`], but for one or more entries, which followers receive in a
    /// single message. Returns the index of the last entry.
    ///
    /// # Errors
    /// Returns a [`ProposeError`], in which case none of the entries is in the log.
    pub fn propose_all(&mut self, entries: Vec<Bytes>) -> Result<LogIndex, ProposeError> {
        if !self.begin_call() || !self.leading() {
            return Err(ProposeError::NotLeader { leader: self.leader() });
        }
        if entries.is_empty() || entries.iter().any(Bytes::is_empty) {
            return Err(ProposeError::Empty);
        }
        if self.raft.raft.lead_transferee.is_some() {
            return Err(ProposeError::Transferring);
        }

        let entry = |data| eraftpb::Entry { data: Vec::from(data), ..eraftpb::Entry::default() };
        let proposal = eraftpb::Message {
            msg_type: MessageType::MsgPropose.into(),
            from: self.options.replica.0,
            entries: entries.into_iter().map(entry).collect(),
            ..eraftpb::Message::default()
        };

        self.raft.raft.step(proposal).map_err(|_| ProposeError::Busy)?;
        self.reset_election_timeout();
        Ok(self.last_index())
    }

    /// Sets whether followers are notified of each commit immediately, instead of with the next
    /// append or heartbeat.
    pub fn set_eager_commit(&mut self, is_eager: bool) {
        self.raft.skip_bcast_commit(!is_eager);
    }

    /// Makes the next ready persist a commit index of at least `index`, which must already be
    /// applied. Otherwise, the commit index is only written together with other data.
    pub fn persist_commit(&mut self, index: LogIndex) {
        self.required_commit = index;
    }

    /// Returns whether this replica is sending applied entries to a follower that is missing them,
    /// or is waiting to do so.
    pub fn is_catching_up_follower(&self) -> bool {
        // If there are no new entries, Raft retries on each heartbeat response.
        self.raft.store().catch_up.borrow().is_active(self.options.heartbeat_ticks + 1)
    }

    /// Allows about `bytes` bytes of applied entries to be sent until the next call. `None` removes
    /// the limit.
    pub fn limit_old_entries(&mut self, bytes: Option<u64>) {
        self.raft.mut_store().catch_up.get_mut().limit(bytes);
    }

    /// Requests a read index, which is an index that is at least as high as the commit index at the
    /// time of this call. The leader confirms its leadership with a round of heartbeats. A follower
    /// forwards the request to the leader.
    ///
    /// The response arrives in [`crate::Ready::reads`], but it may never arrive. Use a timeout, and
    /// retry the request after [`crate::Ready::role_changed`]. One request can serve any number of
    /// reads.
    ///
    /// # Errors
    /// Returns a [`ReadIndexError`], in which case `context` may be reused.
    pub fn read_index(&mut self, context: u64) -> Result<(), ReadIndexError> {
        if !self.begin_call() || self.leader().is_none() {
            return Err(ReadIndexError::NoLeader);
        }
        if self.leading() {
            if !self.raft.raft.commit_to_current_term() {
                return Err(ReadIndexError::TryLater);
            }
            if self.raft.raft.pending_read_count() >= READS_PENDING_MAX {
                return Err(ReadIndexError::Busy);
            }
        }

        let context = self.read_contexts.encode(context)?;
        self.raft.read_index(context);
        self.reset_election_timeout();
        Ok(())
    }

    /// Starts a leadership transfer to `to`. Proposals are rejected until the transfer succeeds or
    /// `election_ticks` have passed. Returns false if no transfer was started, either because this
    /// replica is not the leader or because `to` is not another voter in the current or incoming
    /// configuration.
    pub fn transfer_leader(&mut self, to: ReplicaId) -> bool {
        let leading = self.begin_call() && self.leading();
        let voter = self.configuration().voters.contains(&to);
        if !leading || !voter || to == self.options.replica {
            return false;
        }

        self.raft.transfer_leader(to.0);
        self.leader_stickiness.record_transfer(self.term());
        self.reset_election_timeout();
        self.raft.raft.lead_transferee == Some(to.0)
    }

    /// Reports that messages to `to` were lost. The leader then probes that replica instead of
    /// pipelining entries to it.
    pub fn report_unreachable(&mut self, to: ReplicaId) {
        if self.begin_call() {
            self.raft.report_unreachable(to.0);
            self.reset_election_timeout();
        }
    }

    /// Reports whether a snapshot reached `to` and was stepped there. The leader sends nothing else
    /// to `to` until this report.
    pub fn report_snapshot(&mut self, to: ReplicaId, delivered: bool) {
        if self.begin_call() {
            let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            self.raft.report_snapshot(to.0, status);
            self.reset_election_timeout();
        }
    }

    /// Returns the index that the sender of `message` has acknowledged so far, if `message` is a
    /// response to an append from this leader.
    fn matched_by_responder(&self, message: &eraftpb::Message) -> Option<u64> {
        let raft = &self.raft.raft;
        let responds =
            message.msg_type() == MessageType::MsgAppendResponse && message.term == raft.term;
        (responds && self.leading()).then(|| Some(raft.prs().get(message.from)?.matched))?
    }

    /// Handles a late probe rejection, whose hint is below the index that the follower has since
    /// acknowledged. Returns whether `response` is such a rejection. raft-rs 0.7 would go back to
    /// the hint or send a snapshot (tikv/raft-rs#557).
    fn handle_late_rejection(&mut self, response: &eraftpb::Message) -> bool {
        let Some(progress) = self.raft.raft.mut_prs().get_mut(response.from) else { return false };
        let is_late = response.reject
            && progress.state == ProgressState::Probe
            && response.index + 1 == progress.next_idx
            && response.reject_hint < progress.matched;
        if is_late {
            progress.become_probe();
            self.raft.raft.send_append(response.from);
        }
        is_late
    }

    /// Returns whether this replica is the only voter and has unpersisted entries. It would win an
    /// election immediately, but raft-rs asserts that a new leader's log is persisted. With more
    /// voters, that always holds because vote requests wait for the sync.
    fn must_persist_before_election(&self) -> bool {
        let raft = &self.raft.raft;
        raft.prs().is_singleton() && !raft.raft_log.unstable_entries().is_empty()
    }

    /// Overwrites the election timeout. This must follow every call in which raft-rs may have drawn
    /// a new timeout. See [`crate::timeout`].
    fn reset_election_timeout(&mut self) {
        let ticks = election_timeout(&self.options, self.raft.raft.term, self.elections);
        self.raft.raft.set_randomized_election_timeout(ticks);
    }

    fn settle(&mut self) -> Result<(), Error> {
        self.reset_election_timeout();
        self.check_log()
    }

    fn stopped(&self) -> bool {
        self.raft.store().failure.get().is_some()
    }

    fn check_log(&self) -> Result<(), Error> {
        let failure = self.raft.store().failure.get().cloned();
        failure.map_or(Ok(()), |source| Err(Error::Log { group: self.options.group, source }))
    }

    fn assert_advanced(&self) {
        assert!(self.pending.is_none(), "the last ready must be advanced first");
    }

    /// Prepares for a call that may change Raft's state, and must precede every such call. Returns
    /// false if the log has failed.
    ///
    /// The caller compacts only applied entries, but may do so before it reports them as applied.
    /// raft-rs panics if entries that it considers unapplied are missing, so compacted entries are
    /// marked as applied here.
    fn begin_call(&mut self) -> bool {
        self.assert_advanced();
        if self.stopped() {
            return false;
        }
        let first = self.raft.store().log.first_index(self.options.group);
        let compacted = LogIndex(first.0.saturating_sub(1));
        self.apply_compacted_changes(compacted);
        self.applied(compacted);
        true
    }
}
