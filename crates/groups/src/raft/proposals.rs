//! Turns a group's waiting entries and reads into Raft proposals and read index requests.
//!
//! A round costs about the same whether it has one entry or a hundred: messages, a log record and
//! an fdatasync on every replica. All entries that are waiting when a round starts are therefore
//! proposed together, and all reads share one read index request. Batches grow with the load, and a
//! lone request never waits for others to arrive.

use flin_replica::ProposeError;
use flin_storage::ids::{GroupId, Timestamp};
use tracing::debug;

use crate::executor::progress::{Proposal, TransactionStep};
use crate::executor::task::{Permit, Task};
use crate::raft::group::{CatchUp, RaftGroup, ReadBatch, ReadIndexRequest};
use crate::routing::requests::RequestError;

/// The number of ticks after which an unanswered read index request expires. Raft drops such
/// requests silently, for example when the leader changes.
pub(crate) const READ_INDEX_TIMEOUT_TICKS: u64 = 10;

/// The number of ticks within which a replica must apply a read index to count as caught up. A
/// replica that takes longer has fallen behind again in the meantime, and requests a new read
/// index.
const CAUGHT_UP_TICKS_MAX: u64 = 20;

/// How long a leader keeps announcing commits immediately after it has proposed a transaction step.
/// It announces them because coordinators read from followers.
pub(crate) const EAGER_COMMIT_MS: u64 = 1_000;

impl RaftGroup {
    /// Returns whether an executor may create the next entries.
    pub(crate) fn allows_permit(&self) -> bool {
        self.replica.accepts_proposals() && self.replica.group() != GroupId::META
    }

    /// Grants the executor a permit with the given `id`, unless it already has a permit or is not
    /// allowed to create entries.
    pub(crate) fn grant_permit(&mut self, id: u64) -> Option<Task> {
        if self.permit.is_some() || !self.allows_permit() {
            return None;
        }
        let permit = Permit { id, term: self.replica.term(), after: self.replica.last_index() };
        self.permit = Some(permit);
        Some(Task::Permit { group: self.replica.group(), permit })
    }

    /// Revokes the permit if the executor's next entry would not get the index and term that it
    /// expects.
    pub(crate) fn check_permit(&mut self) -> Option<Task> {
        let Permit { term, after, .. } = self.permit?;
        let is_valid = self.allows_permit()
            && (term, after) == (self.replica.term(), self.replica.last_index());
        if is_valid { None } else { self.revoke_permit() }
    }

    pub(crate) fn revoke_permit(&mut self) -> Option<Task> {
        let proposed = self.permit.take()?.after;
        self.proposals.clear();
        self.uncommitted = None;
        Some(Task::Revoke { group: self.replica.group(), proposed, error: self.not_leader() })
    }

    /// Queues an entry from the executor. An entry whose permit has been revoked is dropped, which
    /// the executor learns from the revocation.
    pub(crate) fn take_proposal(&mut self, proposal: Proposal) {
        if let Some(permit) = self.permit.filter(|permit| permit.id == proposal.permit) {
            let expected = self.proposals.last().map_or(permit.after, |last| last.index).next();
            assert_eq!(proposal.index, expected, "an executor numbers its entries consecutively");
            self.proposals.push(proposal);
        }
    }

    /// Returns whether there are entries that can be proposed. While earlier entries are
    /// uncommitted, new entries accumulate, as in Nagle's algorithm (RFC 896).
    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty() && self.uncommitted.is_none()
    }

    /// Proposes the executor's entries, whose permit must be valid. If Raft rejects them, the
    /// permit is revoked.
    pub(crate) fn propose_entries(&mut self, now: Timestamp) -> Option<Task> {
        self.choose_eager_commit(now);
        let executed_as = self.proposals.last().map(|proposal| proposal.index);
        let entries = self.proposals.drain(..).map(|proposal| proposal.data).collect();
        match (self.replica.propose_all(entries), &mut self.permit) {
            (Ok(last), Some(permit)) => {
                assert_eq!(
                    (Some(last), self.replica.term()),
                    (executed_as, permit.term),
                    "an entry must get the index and the term that it was executed for"
                );
                permit.after = last;
                self.uncommitted = Some(last);
                None
            }
            _ => self.revoke_permit(),
        }
    }

    fn choose_eager_commit(&mut self, now: Timestamp) {
        let mut steps = self.proposals.iter().map(|proposal| proposal.step);
        if steps.clone().any(|step| step != TransactionStep::None) {
            self.last_transaction = Some(now);
        }
        let is_recent =
            self.last_transaction.is_some_and(|last| now.0.abs_diff(last.0) < EAGER_COMMIT_MS);
        // A `Finish` entry follows a `Prepare` immediately, and its message announces the commit
        // anyway.
        let is_followed = steps.next_back() == Some(TransactionStep::Prepare);
        self.replica.set_eager_commit(is_recent && !is_followed);
    }

    /// Proposes the waiting changes to the meta state, each in its own entry.
    pub(crate) fn propose_changes(&mut self) {
        // Announce commits immediately. Frozen partitions wait until every node knows about their
        // handover, and some nodes learn about it from a follower.
        self.replica.set_eager_commit(true);

        for (change, answer) in std::mem::take(&mut self.changes) {
            let error = match self.replica.propose(change.encode()) {
                Ok(index) => {
                    self.pending.insert(index, self.replica.term(), vec![answer]);
                    continue;
                }
                Err(ProposeError::NotLeader { .. }) => self.not_leader(),
                // Another replica is about to become the leader, and a retry will find out which
                // one.
                Err(ProposeError::Transferring) => RequestError::NotLeader { leader: None },
                Err(busy) => {
                    RequestError::TryLater(format!("the meta group is overloaded: {busy}"))
                }
            };
            let _ = answer.send(Err(error));
        }
    }

    /// Requests one read index for all waiting reads, if any. The response also renews the lease,
    /// starting from `now_us`.
    pub(crate) fn request_read_index(&mut self, context: u64, tick: u64, now_us: u64) {
        if !self.is_leader() {
            let error = self.not_leader();
            for batch in self.reads.drain(..) {
                let _ = batch.reads.answer.send(Err(error.clone()));
            }
            return;
        }

        match self.replica.read_index(context) {
            Ok(()) => {
                let batches = std::mem::take(&mut self.reads);
                let lease_from_us = Some(now_us);
                let request = ReadIndexRequest { batches, since: tick, lease_from_us };
                self.read_index_requests.insert(context, request);
            }
            // A new leader must first commit an entry in its own term. The reads stay queued for
            // the next round.
            Err(error) => debug!(replica = %self.id, %error, "reads wait"),
        }
    }

    /// Requests the read index that this replica must apply before the node is ready, unless it has
    /// caught up or a request is still pending. The leader may be on another node.
    pub(crate) fn request_catch_up(&mut self, context: u64, tick: u64) {
        let is_due = match self.catch_up {
            CatchUp::NotRequested => true,
            CatchUp::Requested { since, .. } => {
                tick.saturating_sub(since) >= READ_INDEX_TIMEOUT_TICKS
            }
            CatchUp::UpTo { since, .. } => tick.saturating_sub(since) >= CAUGHT_UP_TICKS_MAX,
            CatchUp::Done => false,
        };

        // A leader silently drops the request until it has committed an entry in its term.
        if is_due && self.replica.has_commit_in_term() && self.replica.read_index(context).is_ok() {
            self.catch_up = CatchUp::Requested { context, since: tick };
        }
    }

    /// Fails the reads whose read index request was not answered in time, so that the router
    /// retries them.
    pub(crate) fn expire_reads(&mut self, tick: u64) {
        let is_expired = |since: u64| tick.saturating_sub(since) >= READ_INDEX_TIMEOUT_TICKS;
        let mut expired: Vec<ReadBatch> =
            self.reads.extract_if(.., |batch| is_expired(batch.since)).collect();
        for request in
            self.read_index_requests.values_mut().filter(|request| is_expired(request.since))
        {
            expired.append(&mut request.batches);
        }
        self.read_index_requests.retain(|_, request| !is_expired(request.since));

        for batch in expired {
            let _ = batch.reads.answer.send(Err(RequestError::NotLeader { leader: None }));
        }
    }
}
