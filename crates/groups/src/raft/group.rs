//! The worker's state for one Raft group on this node: the replica and the requests that are
//! waiting for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use flin_data::handover::Ownership;
use flin_data::keys::GroupState;
use flin_meta::Change;
use flin_proto::peer::{GroupMember, JobReport};
use flin_replica::{Message, Ready, Replica, Status};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Timestamp};
use flin_storage::log::INITIAL_TERM;
use flin_storage::membership::Configuration;
use flin_storage::mutant::{Bug, is_active};
use tokio::sync::oneshot;

use crate::executor::progress::Proposal;
use crate::executor::task::{ChangeSender, Permit, Reads};
use crate::raft::flow_control::ApplyBacklog;
use crate::raft::pending::{Pending, UNKNOWN_AFTER_REMOVAL};
use crate::raft::recipient::Recipient;
use crate::read::lease::Lease;
use crate::read::standing::Standing;
use crate::routing::requests::RequestError;

/// A Raft group that has a replica on this node.
pub(crate) struct RaftGroup {
    /// The replica's id.
    pub(crate) id: ReplicaId,
    pub(crate) replica: Replica,
    /// The Raft configuration as of `applied`.
    pub(crate) configuration: Configuration,
    /// The replica that the placement prefers as leader.
    pub(crate) preferred_leader: Option<ReplicaId>,
    /// The last index that the executor has applied.
    pub(crate) applied: LogIndex,
    /// The group's partitions as of `applied`.
    pub(crate) ownership: Ownership,
    /// An index at or after the last change to `ownership`.
    pub(crate) ownership_index: LogIndex,
    /// The index of the last handover step that this replica proposed in its current term.
    pub(crate) proposed_step: LogIndex,
    /// The index of the last entry handed to the executor.
    pub(crate) committed: LogIndex,
    /// The index of the last handover step handed to the executor.
    pub(crate) committed_step: LogIndex,
    /// The value of `applied` at the last two ticks, oldest first.
    pub(crate) applied_at_ticks: [LogIndex; 2],
    /// The last two samples of the commit index, which are taken at least one tick apart.
    pub(crate) commit_index_samples: [LogIndex; 2],
    /// When a transaction step was last proposed.
    pub(crate) last_transaction: Option<Timestamp>,
    /// The executor's permit to create entries, if it has one. The permit's `after` tracks the last
    /// of those entries that was proposed.
    pub(crate) permit: Option<Permit>,
    /// The executor's entries that have not been proposed yet.
    pub(crate) proposals: Vec<Proposal>,
    /// The index of the last executor entry that was proposed, until it is committed.
    pub(crate) uncommitted: Option<LogIndex>,
    /// The changes to the meta state that have not been proposed yet.
    pub(crate) changes: Vec<(Change, ChangeSender)>,
    /// The batches of reads for which no read index has been requested yet.
    pub(crate) reads: Vec<ReadBatch>,
    /// The read index requests that Raft has not answered yet, keyed by context.
    pub(crate) read_index_requests: BTreeMap<u64, ReadIndexRequest>,
    /// The lease during which this replica, as the leader, may serve reads without a read index.
    pub(crate) lease: Arc<Lease>,
    /// The check with which this replica, as a follower, determines how stale it is.
    pub(crate) freshness_check: FreshnessCheck,
    /// The waiters for changes that have been proposed but not committed yet.
    pub(crate) pending: Pending<ChangeSender>,
    /// The monotonic time since which a proposal has been waiting for its commit.
    pub(crate) pending_since_us: u64,
    pub(crate) catch_up: CatchUp,
    /// The pre-votes that are held back until all voters have granted one, during the first
    /// election in a copied cluster.
    pub(crate) pre_votes: BTreeMap<ReplicaId, Message>,
    /// The progress of the group's job (a replica move), for the next report. Set only on the
    /// leader.
    pub(crate) job: Option<JobReport>,
    /// The leadership check that must succeed before a finished job is reported.
    pub(crate) leadership_check: Option<LeadershipCheck>,
    /// The quorum proofs that nodes with corrupted data are waiting for. Used only on the leader.
    pub(crate) quorum_proofs: Vec<QuorumProof>,
    /// The followers that need a snapshot or that the job is adding. Used only on the leader.
    pub(crate) recipients: BTreeMap<ReplicaId, Recipient>,
}

/// A group that is excluded from rounds while other threads work on its state. See
/// [`crate::raft::suspension`].
pub(crate) enum Suspended {
    /// The group's state is being replaced by a snapshot, or discarded to free space for one.
    Installing(Box<Installation>),
    /// The group's replica was removed, and its state is being deleted.
    Deleting(Receiver<()>),
}

/// A replica that is waiting for the installer.
pub(crate) struct Installation {
    pub(crate) hosted: RaftGroup,
    /// The work that Raft wants done once the snapshot is installed, or `None` if the state is
    /// being discarded.
    pub(crate) ready: Option<Ready>,
    pub(crate) installed: Receiver<GroupState>,
    /// The channel that notifies the snapshot's receiver when the installation has finished.
    pub(crate) done: Option<oneshot::Sender<()>>,
}

/// A finished job, to be reported once a read index confirms that this replica still leads. A
/// deposed leader may have missed later steps of the job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipCheck {
    /// The context of the read index request.
    pub(crate) context: u64,
    /// The worker tick at which the request was made.
    pub(crate) since: u64,
    pub(crate) report: JobReport,
}

/// A [proof](super::quorum_proof) in progress. Dropping it tells the requester that the proof
/// failed.
pub(crate) struct QuorumProof {
    /// The context of the proof's read index request.
    pub(crate) context: u64,
    /// The worker tick at which the proof was requested.
    pub(crate) since: u64,
    /// The read index, once a majority has confirmed it.
    pub(crate) index: Option<LogIndex>,
    pub(crate) without: BTreeSet<NodeId>,
    pub(crate) proven: oneshot::Sender<()>,
}

/// The reads of one request, which must all see the same state.
pub(crate) struct ReadBatch {
    pub(crate) reads: Reads,
    /// The worker tick at which the batch arrived.
    pub(crate) since: u64,
}

/// A read index request and the reads that are waiting for it. A request that only renews the lease
/// has no reads.
pub(crate) struct ReadIndexRequest {
    pub(crate) batches: Vec<ReadBatch>,
    /// The worker tick at which the request was made.
    pub(crate) since: u64,
    /// The start time of the lease that the response grants. `None` if it grants no lease, because
    /// this replica is a follower or the voters have changed since the request.
    pub(crate) lease_from_us: Option<u64>,
}

/// Whether this replica has caught up with its leader since the node started, meaning that it has
/// applied an index that the leader confirmed recently. Until then, its state may be arbitrarily
/// old, and the node does not report itself as ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// No read index has been requested yet.
    NotRequested,
    /// A read index was requested with `context` at the worker tick `since`.
    Requested { context: u64, since: u64 },
    /// The replica must apply `index`, which was requested at the tick `since`.
    UpTo { index: LogIndex, since: u64 },
    /// The replica has caught up.
    Done,
}

/// The state of the check with which a follower determines how stale it is. See
/// [`crate::read::follower`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FreshnessCheck {
    /// No check is running.
    #[default]
    Idle,
    /// The leader was asked for a read index at `from_us`.
    Requested { context: u64, from_us: u64 },
    /// Once `index` is applied, the state includes everything that was committed by `from_us`.
    Confirmed { index: LogIndex, from_us: u64 },
}

impl RaftGroup {
    pub(crate) fn new(id: ReplicaId, replica: Replica, state: &GroupState) -> Self {
        let GroupState { applied, configuration, ownership, .. } = state.clone();
        RaftGroup {
            id,
            commit_index_samples: [replica.commit_index(); 2],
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

    /// Returns whether this replica believes that it leads the group.
    pub(crate) fn is_leader(&self) -> bool {
        self.replica.leading()
    }

    /// Returns whether a round would have any work to do for this group.
    pub(crate) fn has_work(&self) -> bool {
        self.has_proposals()
            || self.permit.is_some() != self.allows_permit()
            || !self.reads.is_empty()
            || !self.changes.is_empty()
            || self.replica.has_ready()
    }

    /// Returns whether the group is waiting for capacity in the executors' `backlog`
    /// ([`flow_control`](super::flow_control)).
    pub(crate) fn is_throttled(&self, backlog: &ApplyBacklog) -> bool {
        self.applied < self.committed && backlog.is_full()
    }

    /// Returns whether entries that were committed as of the older of the last two samples have not
    /// been applied yet.
    pub(crate) fn is_behind(&self) -> bool {
        self.applied < self.commit_index_samples[0] && !self.is_removed()
    }

    /// Returns whether anything proposed on this node is waiting for its commit.
    pub(crate) fn awaits_commit(&self) -> bool {
        self.uncommitted.is_some() || !self.pending.is_empty()
    }

    /// Records that the state machine has reached `index`, either by applying entries or by
    /// installing a snapshot.
    pub(crate) fn set_applied(&mut self, index: LogIndex) {
        assert!(index >= self.applied, "a replica's state must never move backwards");
        self.applied = index;
        if matches!(self.catch_up, CatchUp::UpTo { index: target, .. } if index >= target) {
            self.catch_up = CatchUp::Done;
        }
        self.update_freshness();
    }

    /// Records that the state machine has applied the configuration change at `index`.
    pub(crate) fn apply_configuration(&mut self, index: LogIndex, configuration: Configuration) {
        self.replica.apply_configuration(index, &configuration);
        self.configuration = configuration;
        // The majority that granted the lease may not be a majority of the new voters.
        self.lease.revoke();
        for request in self.read_index_requests.values_mut() {
            request.lease_from_us = None;
        }
    }

    /// Records that the state machine has applied a handover step or a snapshot at `index`.
    pub(crate) fn set_ownership(&mut self, index: LogIndex, ownership: Ownership) {
        self.ownership = ownership;
        self.ownership_index = index;
        if !is_active(Bug::ConfirmBeforeSync) {
            self.replica.persist_commit(index);
        }
    }

    /// Returns how much this group contributes to the replica and leader counts that users see: its
    /// number of partitions, or 1 for the meta group.
    pub(crate) fn weight(&self) -> usize {
        self.ownership.partitions.len() + usize::from(self.replica.group() == GroupId::META)
    }

    /// Publishes the replica's term and leadership to other threads. This must precede every
    /// message in a new term, and every message with a new configuration change.
    pub(crate) fn publish_standing(&self) {
        let group = self.replica.group();
        let term = self.replica.term();
        let Configuration { voters, nodes, .. } = self.replica.configuration();
        let others = voters.iter().filter(|voter| **voter != self.id);
        let others = others.map(|voter| (*voter, nodes[voter]));
        let others = self.replica.may_confirm().then_some(others);

        // This runs in every round, and the standing rarely changes.
        if !self.lease.has_standing(term, others.clone()) {
            let other_voters = others.map(|others| Arc::new(others.collect()));
            self.lease.publish(Standing { group, replica: self.id, term, other_voters });
        }
    }

    /// Starts transferring the leadership to another replica.
    pub(crate) fn transfer_leader(&mut self, to: ReplicaId) {
        self.lease.revoke();
        self.replica.transfer_leader(to);
    }

    /// Starts an election if this replica is the preferred leader of a group that has never had a
    /// leader, so that the group need not wait for an election timeout. Called on every tick,
    /// because the other replicas may not exist yet.
    pub(crate) fn campaign_if_new(&mut self) {
        // Until the meta group has elected a leader, there is no placement that prefers a replica.
        let mut preferred = self.preferred_leader;
        if preferred.is_none() && self.replica.group() == GroupId::META {
            preferred = self.configuration.voters.first().copied();
        }

        if preferred == Some(self.id) && self.replica.term() == INITIAL_TERM {
            self.replica.campaign();
        }
    }

    /// Returns whether this replica has been removed from the configuration.
    pub(crate) fn is_removed(&self) -> bool {
        !self.is_uninitialized() && !self.configuration.nodes.contains_key(&self.id)
    }

    /// Returns whether this replica was just created and is waiting for its first snapshot. Until
    /// then, it has no configuration.
    pub(crate) fn is_uninitialized(&self) -> bool {
        self.configuration.nodes.is_empty()
    }

    /// Returns the group's members for this node's reports. The list is empty until any
    /// configuration change has settled.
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

    /// Fails all requests because the replica is being removed. Requests that were not proposed
    /// fail with `not_done`, and proposed requests fail with [`RequestError::Unknown`].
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

    /// Returns the error for a request that only the leader can handle.
    pub(crate) fn not_leader(&self) -> RequestError {
        let leader = self.replica.leader().filter(|leader| *leader != self.id);
        let leader = leader.and_then(|replica| self.configuration.nodes.get(&replica).copied());
        RequestError::NotLeader { leader }
    }
}
