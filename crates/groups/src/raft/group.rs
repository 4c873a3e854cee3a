//! One raft group on this node, as the worker keeps it: the replica, and the requests that wait for
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use flin_data::handover::Ownership;
use flin_data::keys::GroupState;
use flin_meta::Change;
use flin_mutant::{Bug, is_active};
use flin_proto::peer::{GroupMember, JobReport};
use flin_replica::{Message, Ready, Replica, Status};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Timestamp};
use flin_storage::log::INITIAL_TERM;
use flin_storage::membership::Configuration;
use tokio::sync::oneshot;

use crate::executor::progress::Proposal;
use crate::executor::task::{ChangeSender, Permit, Reads};
use crate::raft::flow_control::ApplyBacklog;
use crate::raft::pending::{Pending, UNKNOWN_AFTER_REMOVAL};
use crate::raft::recipient::Recipient;
use crate::read::lease::Lease;
use crate::routing::requests::RequestError;

/// A raft group that has a replica on this node.
pub(crate) struct Group {
    /// The replica's id.
    pub(crate) id: ReplicaId,
    pub(crate) replica: Replica,
    /// The raft configuration as of `applied`.
    pub(crate) configuration: Configuration,
    /// The replica that the placement prefers as leader.
    pub(crate) preferred_leader: Option<ReplicaId>,
    /// The last index that the executor has applied.
    pub(crate) applied: LogIndex,
    /// The group's partitions as of `applied`.
    pub(crate) ownership: Ownership,
    /// An entry at or after their last change.
    pub(crate) ownership_index: LogIndex,
    /// The last step of a hand-over that this replica has proposed in its term.
    pub(crate) proposed_step: LogIndex,
    /// The last entry that it has given to the executor.
    pub(crate) committed: LogIndex,
    /// The last step that it has given to the executor.
    pub(crate) committed_step: LogIndex,
    /// What `applied` was at the last two ticks, the earlier one first.
    pub(crate) applied_at_ticks: [LogIndex; 2],
    /// The commit index at the last two looks, which are at least a tick apart.
    pub(crate) earlier_commits: [LogIndex; 2],
    /// When a step of a transaction was last proposed.
    pub(crate) last_transaction: Option<Timestamp>,
    /// While the executor may make entries. Its `after` is the last of them that was proposed.
    pub(crate) permit: Option<Permit>,
    /// The executor's entries that are not proposed yet.
    pub(crate) proposals: Vec<Proposal>,
    /// The last of them that was proposed, until it is committed.
    pub(crate) uncommitted: Option<LogIndex>,
    /// Changes of the meta state that are not proposed yet.
    pub(crate) changes: Vec<(Change, ChangeSender)>,
    /// Batches of reads for which no read index was requested yet.
    pub(crate) reads: Vec<ReadBatch>,
    /// Read index requests that raft has not answered, by their context.
    pub(crate) read_index_requests: BTreeMap<u64, ReadIndexRequest>,
    /// Until when this replica, while it leads, may answer reads without a read index.
    pub(crate) lease: Arc<Lease>,
    /// How this replica, while it follows, finds out how stale it is.
    pub(crate) freshness_check: FreshnessCheck,
    /// Who waits for changes that were proposed and are not committed yet.
    pub(crate) pending: Pending<ChangeSender>,
    /// Since when a proposal waits for its commit, by the monotonic clock.
    pub(crate) pending_since_us: u64,
    pub(crate) catch_up: CatchUp,
    /// The pre-votes that wait for those of the other voters, in the first election of a copy.
    pub(crate) pre_votes: BTreeMap<ReplicaId, Message>,
    /// While this replica leads: how far the group's job (a move of a replica) is, for the next
    /// report.
    pub(crate) job: Option<JobReport>,
    /// The check that precedes the report of a finished job.
    pub(crate) leadership_check: Option<LeadershipCheck>,
    /// While this replica leads: the proofs that damaged nodes wait for.
    pub(crate) quorum_proofs: Vec<QuorumProof>,
    /// While this replica leads: the followers that need a snapshot, or that the job adds.
    pub(crate) recipients: BTreeMap<ReplicaId, Recipient>,
}

/// A group that takes no part in rounds while other threads work on its state, see
/// [`crate::raft::suspension`].
pub(crate) enum Suspended {
    /// Its state is being replaced by a snapshot, or discarded to make room for one.
    Installing(Box<Installation>),
    /// Its replica was removed, and its state is being deleted.
    Deleting(Receiver<()>),
}

/// A replica that waits for the installer.
pub(crate) struct Installation {
    pub(crate) hosted: Group,
    /// What raft wants done once the snapshot is installed; `None` if the state is discarded.
    pub(crate) ready: Option<Ready>,
    pub(crate) installed: Receiver<GroupState>,
    /// Tells the receiver of the snapshot when it is over.
    pub(crate) done: Option<oneshot::Sender<()>>,
}

/// A finished job, to be reported once a read index confirms that this replica still leads. A
/// deposed leader may have missed later steps of the job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipCheck {
    /// The context of the read index request.
    pub(crate) context: u64,
    /// The worker's tick at which it was made.
    pub(crate) since: u64,
    pub(crate) report: JobReport,
}

/// A [proof](super::quorum_proof) in progress. Dropping it tells the requester that it has failed.
pub(crate) struct QuorumProof {
    /// The context of its read index request.
    pub(crate) context: u64,
    /// The worker's tick at which it was requested.
    pub(crate) since: u64,
    /// The read index, once a majority has confirmed it.
    pub(crate) index: Option<LogIndex>,
    pub(crate) without: BTreeSet<NodeId>,
    pub(crate) proven: oneshot::Sender<()>,
}

/// Reads of one request, to be answered at one moment.
pub(crate) struct ReadBatch {
    pub(crate) reads: Reads,
    /// The worker's tick at which it came.
    pub(crate) since: u64,
}

/// A read index request, and the reads that wait for it. There are none if it only renews the
/// lease.
pub(crate) struct ReadIndexRequest {
    pub(crate) batches: Vec<ReadBatch>,
    /// The worker's tick at which it was made.
    pub(crate) since: u64,
    /// From when on the lease counts that the answer grants. `None` if it grants none: this replica
    /// follows, or the voters changed meanwhile.
    pub(crate) lease_from_us: Option<u64>,
}

/// Whether this replica has caught up with its leader since the node started: it has applied an
/// index that the leader confirmed shortly before. Until then its state may be arbitrarily old, and
/// the node does not report itself ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// No read index was requested yet.
    NotRequested,
    /// A read index was requested with this context, at this tick of the worker.
    Requested { context: u64, since: u64 },
    /// This index has to be applied. It was requested at this tick.
    UpTo { index: LogIndex, since: u64 },
    /// It has caught up.
    Done,
}

/// How a follower finds out how stale its state is, see [`crate::read::follower`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FreshnessCheck {
    /// No check is running.
    #[default]
    Idle,
    /// The leader was asked for a read index at `from_us`.
    Requested { context: u64, from_us: u64 },
    /// Once `index` is applied, the state has everything that was committed by `from_us`.
    Confirmed { index: LogIndex, from_us: u64 },
}

impl Group {
    pub(crate) fn new(id: ReplicaId, replica: Replica, state: &GroupState) -> Self {
        let GroupState { applied, configuration, ownership, .. } = state.clone();
        Group {
            id,
            earlier_commits: [replica.commit_index(); 2],
            replica,
            configuration,
            preferred_leader: None,
            applied,
            ownership,
            ownership_index: LogIndex(0),
            proposed_step: LogIndex(0),
            committed: LogIndex(0),
            committed_step: LogIndex(0),
            applied_at_ticks: [applied; 2],
            last_transaction: None,
            permit: None,
            proposals: Vec::new(),
            uncommitted: None,
            changes: Vec::new(),
            reads: Vec::new(),
            read_index_requests: BTreeMap::new(),
            lease: Arc::default(),
            freshness_check: FreshnessCheck::default(),
            pending: Pending::default(),
            pending_since_us: 0,
            catch_up: CatchUp::NotRequested,
            pre_votes: BTreeMap::new(),
            job: None,
            leadership_check: None,
            quorum_proofs: Vec::new(),
            recipients: BTreeMap::new(),
        }
    }

    /// Whether this replica leads the group, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.replica.leading()
    }

    /// Whether a round would have something to do for this group.
    pub(crate) fn has_work(&self) -> bool {
        self.has_proposals()
            || self.permit.is_some() != self.allows_permit()
            || !self.reads.is_empty()
            || !self.changes.is_empty()
            || self.replica.has_ready()
    }

    /// Whether the group waits for room in the executors' `backlog`
    /// ([`flow_control`](super::flow_control)).
    pub(crate) fn is_throttled(&self, backlog: &ApplyBacklog) -> bool {
        self.applied < self.committed && backlog.is_full()
    }

    /// Whether entries that were committed at the last look but one are not applied yet.
    pub(crate) fn is_behind(&self) -> bool {
        self.applied < self.earlier_commits[0] && !self.is_removed()
    }

    /// Whether something that was proposed here waits for its commit.
    pub(crate) fn awaits_commit(&self) -> bool {
        self.uncommitted.is_some() || !self.pending.is_empty()
    }

    /// The state machine has reached `index`, by entries or by a snapshot.
    pub(crate) fn set_applied(&mut self, index: LogIndex) {
        self.applied = index;
        if matches!(self.catch_up, CatchUp::UpTo { index: target, .. } if index >= target) {
            self.catch_up = CatchUp::Done;
        }
        self.update_freshness();
    }

    /// The state machine has applied the configuration change at `index`.
    pub(crate) fn apply_configuration(&mut self, index: LogIndex, configuration: Configuration) {
        self.replica.apply_configuration(index, &configuration);
        self.configuration = configuration;
        // The majority that answered may not be one of the new voters.
        self.lease.revoke();
        for request in self.read_index_requests.values_mut() {
            request.lease_from_us = None;
        }
    }

    /// The state machine has applied a step of a hand-over at `index`, or a snapshot.
    pub(crate) fn set_ownership(&mut self, index: LogIndex, ownership: Ownership) {
        (self.ownership, self.ownership_index) = (ownership, index);
        if !is_active(Bug::ConfirmBeforeSync) {
            self.replica.persist_commit(index);
        }
    }

    /// What it counts as in the numbers of replicas and leaders that people see: its partitions, or
    /// one for the meta group.
    pub(crate) fn weight(&self) -> usize {
        self.ownership.partitions.len() + usize::from(self.replica.group() == GroupId::META)
    }

    /// Begins to transfer the leadership to another replica.
    pub(crate) fn transfer_leader(&mut self, to: ReplicaId) {
        self.lease.revoke();
        self.replica.transfer_leader(to);
    }

    /// The preferred leader of a group that never had one need not wait for an election timeout. It
    /// asks again at every tick, since the other replicas may not exist yet.
    pub(crate) fn campaign_if_new(&mut self) {
        if self.preferred_leader == Some(self.id) && self.replica.term() == INITIAL_TERM {
            self.replica.campaign();
        }
    }

    /// Whether the configuration no longer has this replica.
    pub(crate) fn is_removed(&self) -> bool {
        !self.is_uninitialized() && !self.configuration.nodes.contains_key(&self.id)
    }

    /// Whether this replica was just created and waits for its first snapshot; it has no
    /// configuration before.
    pub(crate) fn is_uninitialized(&self) -> bool {
        self.configuration.nodes.is_empty()
    }

    /// The members of the group, for this node's reports; empty while a configuration change is not
    /// settled.
    pub(crate) fn members(&self, status: &Status) -> Vec<GroupMember> {
        if self.configuration.is_joint() || !status.configuration_settled {
            return Vec::new();
        }
        let member = |(replica, node): (&ReplicaId, &NodeId)| GroupMember {
            replica: replica.0,
            node: node.0,
            votes: self.configuration.voters.contains(replica),
        };
        self.configuration.nodes.iter().map(member).collect()
    }

    /// Ends all requests because the replica is removed: with `not_done` what was not proposed, and
    /// with [`RequestError::Unknown`] what was.
    pub(crate) fn fail_requests(mut self, not_done: &RequestError) {
        self.lease.invalidate();
        for (_, answer) in self.changes {
            let _ = answer.send(Err(not_done.clone()));
        }
        let waiting = self.read_index_requests.into_values().flat_map(|request| request.batches);
        for batch in self.reads.into_iter().chain(waiting) {
            let _ = batch.reads.answer.send(Err(not_done.clone()));
        }
        for answer in self.pending.skip(LogIndex(u64::MAX - 1)) {
            let _ = answer.send(Err(RequestError::Unknown(UNKNOWN_AFTER_REMOVAL.into())));
        }
    }

    /// The error for a request that only a leader can take.
    pub(crate) fn not_leader(&self) -> RequestError {
        let leader = self.replica.leader().filter(|leader| *leader != self.id);
        let leader = leader.and_then(|replica| self.configuration.nodes.get(&replica).copied());
        RequestError::NotLeader { leader }
    }
}
