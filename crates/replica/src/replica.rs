//! The replica: drives raft-rs within the rules that it expects from its callers.

mod leader_stickiness;
mod membership;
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

/// One replica of one raft group. The crate's documentation shows how to drive it.
pub struct Replica {
    raft: RawNode<GroupLog>,
    options: Options,
    read_contexts: ReadContexts,
    /// The hard state in the log, to tell whether term or vote changed since.
    persisted: HardState,
    /// The next ready has to persist at least this commit index.
    required_commit: LogIndex,
    /// The [`crate::Ready`] that the caller is carrying out.
    pending: Option<PendingReady>,
    /// The last committed index that the caller was given.
    handed_out: LogIndex,
    /// Ticks since the start.
    ticks: u64,
    /// Elections that this replica has begun since the start.
    elections: u64,
    /// When each member last sent a message, in ticks since the start.
    last_contact: BTreeMap<ReplicaId, u64>,
    /// The configuration changes in the log, and which of them are durably known as committed.
    conf_changes: ConfChangeTracker,
    /// The data of configuration changes that the caller was given and has not reported as applied.
    unapplied: BTreeMap<LogIndex, Bytes>,
    /// Messages that tell a configuration change as committed. They wait until that is durable
    /// here.
    delayed_messages: Vec<Message>,
    /// The greatest id of a replica that was in a configuration since the start.
    newest_replica: ReplicaId,
    leader_stickiness: LeaderStickiness,
}

struct PendingReady {
    ready: raft::Ready,
    snapshot: Option<SnapshotHead>,
}

impl Replica {
    /// Starts the replica from its log. `applied` and `configuration` are those of the durable
    /// state machine, which has to fit the log (see [`crate::repair_log`]). Both are default for a
    /// replica that waits for its first snapshot.
    ///
    /// From then on, the group in `log` is only changed by [`crate::Ready::edits`], and between two
    /// calls by compaction up to what is applied and durable.
    ///
    /// # Errors
    /// [`Error`]; the replica must then not take part in its group.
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
        let leader_stickiness = LeaderStickiness::after_start(state.term, options.election_ticks);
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
            required_commit: LogIndex(0),
            pending: None,
            handed_out: applied,
            ticks: 0,
            elections: 0,
            last_contact: BTreeMap::new(),
            conf_changes,
            unapplied: BTreeMap::new(),
            delayed_messages: Vec::new(),
            newest_replica: ReplicaId(0),
            leader_stickiness,
        };
        replica.update_newest_replica();
        replica.settle()?;
        Ok(replica)
    }

    /// Takes a message from a peer.
    ///
    /// # Errors
    /// Why the message was dropped. Only [`StepError::LostLog`] and [`StepError::Stopped`] tell of
    /// a failure of this replica.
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
            self.raft.mut_store().catch_up.get_mut().answered(&inner, matched);
            if self.handle_snapshot_request(&inner) || self.handle_late_rejection(&inner) {
                return Ok(());
            }
        }
        // After validation, raft-rs only refuses responses of replicas that are not in the
        // configuration.
        let stepped = self.step_or_request(inner).map_err(|_| StepError::NotMember(message.from));
        self.reset_election_timeout();
        stepped
    }

    /// Lets one tick pass. Call it at regular intervals, and once after a pause: a burst of ticks
    /// starts elections.
    pub fn tick(&mut self) {
        if !self.begin_call() {
            return;
        }
        self.ticks += 1;
        self.raft.mut_store().catch_up.get_mut().tick(self.options.election_ticks);
        let leading = self.leading();
        if !leading && self.must_persist_before_election() {
            return;
        }
        let fired = self.raft.tick();
        if fired && !leading {
            self.elections += 1;
        }
        self.reset_election_timeout();
    }

    /// Begins an election now if this replica is a voter and does not lead. Because of pre-vote it
    /// has no effect while the others hear a leader.
    pub fn campaign(&mut self) {
        let can_campaign = self.begin_call() && self.raft.raft.promotable() && !self.leading();
        if !can_campaign || self.has_live_leader() || self.must_persist_before_election() {
            return;
        }
        self.elections += 1;
        // Raft refuses while committed configuration changes wait to be applied.
        let _ = self.raft.campaign();
        self.reset_election_timeout();
    }

    /// Proposes an entry with `data`, and returns its index.
    ///
    /// The proposal is accepted if the entry that is committed at this index has the current term
    /// ([`crate::Status::term`]). If it has another one, a new leader has replaced the proposal.
    ///
    /// # Errors
    /// [`ProposeError`]; then it is certainly not in the log.
    pub fn propose(&mut self, data: Bytes) -> Result<LogIndex, ProposeError> {
        self.propose_all(vec![data])
    }

    /// As [`Replica::propose`] for one or more entries, which followers get in one message. Returns
    /// the index of the last.
    ///
    /// # Errors
    /// [`ProposeError`]; then none of them is in the log.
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

    /// Whether followers are told of each commit at once, and not only with the next append or
    /// heartbeat.
    pub fn set_eager_commit(&mut self, is_eager: bool) {
        self.raft.skip_bcast_commit(!is_eager);
    }

    /// Has the next ready persist that the entries up to `index`, which are applied, are committed.
    /// Otherwise the commit index is written only with something else.
    pub fn persist_commit(&mut self, index: LogIndex) {
        self.required_commit = index;
    }

    /// Whether this replica sends applied entries to a follower that lacks them, or waits to do so.
    pub fn sends_old_entries(&self) -> bool {
        // Without new entries, raft tries again at the response to each heartbeat.
        self.raft.store().catch_up.borrow().is_active(self.options.heartbeat_ticks + 1)
    }

    /// Allows about so many bytes of applied entries to be sent until the next call; `None` is no
    /// limit.
    pub fn limit_old_entries(&mut self, bytes: Option<u64>) {
        self.raft.mut_store().catch_up.get_mut().limit(bytes);
    }

    /// Requests a read index: an index that is at least what was committed when this was called.
    /// The leader confirms its leadership with a round of heartbeats; a follower forwards the
    /// request to it.
    ///
    /// The answer comes as [`crate::Ready::reads`], or never. So use a timeout, and repeat the
    /// request after [`crate::Ready::role_changed`]. One request can serve any number of reads.
    ///
    /// # Errors
    /// [`ReadIndexError`]; `context` may then be used again.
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

    /// Begins to transfer the leadership to `to`. Proposals are refused until that has succeeded,
    /// or `election_ticks` have passed. Returns false if nothing begins: this replica does not
    /// lead, or `to` is no other voter of the configuration that is in force or about to be.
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

    /// Reports that messages to `to` were lost. The leader then probes it instead of sending ahead.
    pub fn report_unreachable(&mut self, to: ReplicaId) {
        if self.begin_call() {
            self.raft.report_unreachable(to.0);
            self.reset_election_timeout();
        }
    }

    /// Reports whether a snapshot has reached `to` and was stepped there. Before this report the
    /// leader sends nothing else to `to`.
    pub fn report_snapshot(&mut self, to: ReplicaId, delivered: bool) {
        if self.begin_call() {
            let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            self.raft.report_snapshot(to.0, status);
            self.reset_election_timeout();
        }
    }

    /// What the sender of `message` has acknowledged so far, if it responds to an append of this
    /// leader.
    fn matched_by_responder(&self, message: &eraftpb::Message) -> Option<u64> {
        let raft = &self.raft.raft;
        let responds =
            message.msg_type() == MessageType::MsgAppendResponse && message.term == raft.term;
        (responds && self.leading()).then(|| Some(raft.prs().get(message.from)?.matched))?
    }

    /// Handles the rejection of a probe whose hint is below what the follower has acknowledged
    /// since, and returns whether `response` is one. raft-rs 0.7 would go back to the hint, or send
    /// a snapshot (tikv/raft-rs#557).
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

    /// Whether this replica is the only voter and has entries that are not persisted. It would win
    /// an election at once, but raft-rs asserts that a new leader's log is persisted. With more
    /// voters it always is, since vote requests wait for the sync.
    fn must_persist_before_election(&self) -> bool {
        let raft = &self.raft.raft;
        raft.prs().is_singleton() && !raft.raft_log.unstable_entries().is_empty()
    }

    /// Has to follow every call in which raft-rs may have drawn a new timeout, see
    /// [`crate::timeout`].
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

    /// Has to precede every call that may change raft. Returns false if the log has failed.
    ///
    /// The caller compacts only what is applied, but may do so before it reports that. raft-rs
    /// panics if entries are missing that it considers unapplied, so what is compacted counts as
    /// applied here.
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
