//! Turns the requests that wait for a group into raft proposals and read index requests.
//!
//! An entry costs about the same whether it has one write or a thousand: messages, a log record and an
//! fdatasync on every replica. So all writes that wait when a round begins go into as few entries as their size
//! allows, and all reads share one read index request. Batches grow with the load, and a single request waits
//! for nobody.

use flin_data::command::Command;
use flin_data::operation::Write;
use flin_replica::ProposeError;
use flin_storage::ids::Timestamp;
use tracing::debug;

use crate::raft::group::{CatchUp, Group, ReadBatch, ReadIndexRequest, Waiter};
use crate::routing::in_flight::InFlightBytes;
use crate::routing::requests::RequestError;

/// An entry gets no further batch once its writes exceed this; a batch is never split.
const ENTRY_BYTES: usize = 1 << 20;

/// So many waiting batches are proposed although earlier entries are not committed yet.
const BATCHES_GATHERED_MAX: usize = 256;

/// Read index requests without an answer expire after this many ticks. Raft drops them silently, for example
/// when the leader changes.
pub(crate) const READ_INDEX_TICKS_MAX: u64 = 10;

/// A replica that takes longer to apply a read index is behind again by then, and requests another one.
const CAUGHT_UP_TICKS_MAX: u64 = 20;

/// For so long after a step of a transaction, a leader tells its followers at once what is committed: coordinators read there.
pub(crate) const EAGER_COMMIT_MS: u64 = 1_000;

impl Group {
    /// Whether waiting writes should wait for more of them: while an entry is not committed, the next one is
    /// gathered (as in Nagle's algorithm, RFC 896). A client that writes alone never waits.
    pub(crate) fn gathers_writes(&self) -> bool {
        self.is_leader() && !self.pending.is_empty() && self.writes.len() < BATCHES_GATHERED_MAX
    }

    /// Proposes the waiting writes, and fails those that raft refuses. When `unapplied` has no room for a
    /// batch, it and all after it go on waiting.
    pub(crate) fn propose_writes(&mut self, now: Timestamp, unapplied: &InFlightBytes) {
        let mut batches = std::mem::take(&mut self.writes).into_iter().peekable();
        while batches.peek().is_some() {
            let (mut writes, mut waiters, mut bytes) = (Vec::new(), Vec::new(), 0);
            while bytes < ENTRY_BYTES
                && let Some((batch, _)) = batches.peek()
            {
                let batch_bytes = batch.iter().map(Write::size_bytes).sum::<usize>();
                let Some(guard) = unapplied.reserve(batch_bytes) else { break };
                let (batch, answer) = batches.next().expect("it was peeked at");
                bytes += batch_bytes;
                waiters.push(Waiter::Writes { count: batch.len(), answer, guard });
                writes.extend(batch);
            }
            if waiters.is_empty() {
                break;
            }
            self.choose_eager_commit(now, &writes);
            self.propose(Command { stamp: now, writes }.encode(), waiters);
        }
        self.writes = batches.collect();
    }

    fn choose_eager_commit(&mut self, now: Timestamp, writes: &[Write]) {
        if writes.iter().any(|write| matches!(write, Write::Transaction { .. })) {
            self.last_transaction = Some(now);
        }
        let is_recent =
            self.last_transaction.is_some_and(|last| now.0.abs_diff(last.0) < EAGER_COMMIT_MS);
        // `Finish` follows at once, and tells them.
        let is_followed = matches!(
            writes.last(),
            Some(Write::Transaction { write, .. }) if write.participants().is_some_and(|all| all.len() > 1)
        );
        self.replica.set_eager_commit(is_recent && !is_followed);
    }

    /// Proposes the waiting changes of the meta state, one entry each.
    pub(crate) fn propose_changes(&mut self) {
        for (change, answer) in std::mem::take(&mut self.changes) {
            self.propose(change.encode(), vec![Waiter::Change(answer)]);
        }
    }

    fn propose(&mut self, data: bytes::Bytes, waiters: Vec<Waiter>) {
        match self.replica.propose(data) {
            Ok(index) => self.pending.insert(index, self.replica.term(), waiters),
            Err(error) => {
                let error = match error {
                    ProposeError::NotLeader { .. } => self.not_leader(),
                    // Another replica is about to lead; a retry finds out which.
                    ProposeError::Transferring => RequestError::NotLeader { leader: None },
                    busy @ (ProposeError::Busy
                    | ProposeError::Empty
                    | ProposeError::ConfigurationPending
                    | ProposeError::Impossible(_)) => {
                        RequestError::TryLater(format!("the partition is overloaded: {busy}"))
                    }
                };
                waiters.into_iter().for_each(|waiter| waiter.fail(error.clone()));
            }
        }
    }

    /// Requests one read index for all waiting reads, of which there may be none. The answer also renews the
    /// lease, counted from `now_us`.
    pub(crate) fn request_read_index(&mut self, context: u64, tick: u64, now_us: u64) {
        if !self.is_leader() {
            let error = self.not_leader();
            for batch in self.reads.drain(..) {
                let _ = batch.answer.send(Err(error.clone()));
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
            // A new leader has to commit an entry of its term first. The reads stay for the next round.
            Err(error) => debug!(replica = %self.id, %error, "reads wait"),
        }
    }

    /// Requests the read index that this replica has to apply before the node is ready, unless that has
    /// happened. The leader may be on another node.
    pub(crate) fn request_catch_up(&mut self, context: u64, tick: u64) {
        let is_due = match self.catch_up {
            CatchUp::NotRequested => true,
            CatchUp::Requested { since, .. } => tick.saturating_sub(since) >= READ_INDEX_TICKS_MAX,
            CatchUp::UpTo { since, .. } => tick.saturating_sub(since) >= CAUGHT_UP_TICKS_MAX,
            CatchUp::Done => false,
        };
        if is_due && self.replica.leader().is_some() && self.replica.read_index(context).is_ok() {
            self.catch_up = CatchUp::Requested { context, since: tick };
        }
    }

    /// Fails the reads whose read index request got no answer in time, so that the router retries them.
    pub(crate) fn expire_reads(&mut self, tick: u64) {
        let is_expired = |since: u64| tick.saturating_sub(since) >= READ_INDEX_TICKS_MAX;
        let mut expired: Vec<ReadBatch> =
            self.reads.extract_if(.., |batch| is_expired(batch.since)).collect();
        let requests = self.read_index_requests.iter();
        let contexts: Vec<u64> = requests
            .filter(|(_, request)| is_expired(request.since))
            .map(|(context, _)| *context)
            .collect();
        for context in contexts {
            let request = self.read_index_requests.remove(&context);
            expired.extend(request.into_iter().flat_map(|request| request.batches));
        }
        for batch in expired {
            let _ = batch.answer.send(Err(RequestError::NotLeader { leader: None }));
        }
    }
}
