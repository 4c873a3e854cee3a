//! The executor's state for a group that this node leads or has led: requests that are waiting to
//! run, and replies that are waiting for a commit.

use std::collections::VecDeque;
use std::mem;

use flin_data::event::KeyEvent;
use flin_data::operation::{Refusal, Reply};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

use crate::executor::batch::{BatchOutcome, SubmittedBatch};
use crate::executor::event_sink::EventSink;
use crate::executor::eviction::Eviction;
use crate::executor::task::{Permit, Request};
use crate::executor::uncommitted::Uncommitted;
use crate::raft::pending::Pending;
use crate::routing::in_flight::InFlightGuard;
use crate::routing::requests::{ReplySender, RequestError};

/// The maximum time that a request waits to be executed. A transaction whose coordinator has failed
/// loses its locks before this time is up.
const QUEUE_TIMEOUT_MS: u64 = 7_000;

#[derive(Default)]
pub(super) struct Leader {
    /// The permission to create entries. Without a permit, there are no waiting requests and no
    /// uncommitted rows.
    pub(super) permit: Option<Permit>,
    /// The requests that have not run yet, oldest first, except that large batches are overtaken.
    pub(super) waiting: VecDeque<WaitingRequest>,
    /// The requests that are blocked by a transaction's lock. None of their writes have been
    /// logged.
    pub(super) parked: Vec<WaitingRequest>,
    pub(super) expiring: ExpiryQueue,
    pub(super) eviction: Eviction,
    pub(super) uncommitted: Uncommitted,
    /// The requests that have run, keyed by the entry whose commit they are waiting for.
    pub(super) executed: Pending<ExecutedRequest>,
}

/// The partitions in which a sweep found expired keys. Removing the keys takes seconds when
/// millions expire together, and requests would wait for all of that if they shared a queue with
/// the removals. Removals and requests take turns instead.
#[derive(Default)]
pub(super) struct ExpiryQueue {
    pub(super) partitions: VecDeque<PartitionId>,
    /// Whether the previous entry removed as many expired or evicted keys as an entry may.
    pub(super) has_used_turn: bool,
    /// The last entry that removed as many expired keys as an entry may.
    pub(super) last_full_entry: LogIndex,
}

pub(super) struct WaitingRequest {
    pub(super) request: Request,
    /// The monotonic time at which the request arrived.
    pub(super) since_ms: u64,
}

/// A request that has run, along with everything that must be held back until the commit.
pub(super) struct ExecutedRequest {
    pub(super) seen: SeenState,
    pub(super) events: Vec<KeyEvent>,
    pub(super) reply: HeldReply,
    /// The memory reservation that accounts for large writes until they are committed.
    pub(super) _memory: InFlightGuard,
}

/// The newest state that a request may have seen. It is recorded when the request runs, so that
/// assertions can check the separate bookkeeping that decides when the reply is sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SeenState {
    pub(super) group: GroupId,
    /// The term in which the request ran.
    pub(super) term: Term,
    /// The last entry whose effects the request may have seen.
    pub(super) index: LogIndex,
    /// Whether that entry was still open, and may therefore contain the request's writes.
    pub(super) is_open: bool,
}

pub(super) enum HeldReply {
    Writes { answer: ReplySender, replies: Vec<Reply> },
    Batch { submitted: SubmittedBatch, outcome: BatchOutcome, reply_bytes: usize },
}

impl Leader {
    /// Returns whether there is anything to put into an entry.
    pub(super) fn has_work(&self) -> bool {
        !self.waiting.is_empty() || !self.expiring.partitions.is_empty() || self.eviction.is_due
    }

    /// Starts executing requests under `permit`.
    pub(super) fn grant(&mut self, permit: Permit) {
        assert!(self.permit.is_none(), "a permit must be revoked before the next one is granted");
        assert!(self.uncommitted.is_drained(), "uncommitted rows must not outlive their permit");
        self.permit = Some(permit);
    }

    /// Revokes the permit. The entries after `proposed` will never reach the log.
    pub(super) fn revoke(&mut self, proposed: LogIndex, error: &RequestError) {
        let Some(permit) = self.permit.take() else { return };
        self.uncommitted.clear();
        for request in self.executed.withdraw(proposed, permit.term) {
            assert!(
                !request.seen.is_open || request.seen.index > proposed,
                "a request may be retried only if its writes were never proposed"
            );
            request.fail(error);
        }
        self.fail_waiting(error);
    }

    /// Fails all requests. This replica will never learn the outcome of the requests that have
    /// already run, and `reason` explains why.
    pub(super) fn give_up(&mut self, reason: &str) {
        for request in self.executed.skip(LogIndex(u64::MAX - 1)) {
            request.fail(&RequestError::Unknown(reason.into()));
        }
        self.fail_waiting(&RequestError::NotLeader { leader: None });
    }

    fn fail_waiting(&mut self, error: &RequestError) {
        (self.expiring, self.eviction) = Default::default();
        let all = mem::take(&mut self.parked).into_iter().chain(mem::take(&mut self.waiting));
        all.for_each(|waiting| waiting.request.fail(error));
    }

    /// Rejects the requests that have waited too long as of `now_ms`.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_overdue = |waiting: &WaitingRequest| now_ms >= waiting.since_ms + QUEUE_TIMEOUT_MS;
        for parked in self.parked.extract_if(.., |parked| is_overdue(parked)) {
            parked.request.fail(&RequestError::TryLater(Refusal::Locked.to_string()));
        }

        while self.waiting.front().is_some_and(is_overdue)
            && let Some(waiting) = self.waiting.pop_front()
        {
            let message = "the partition is overloaded: earlier writes are not committed yet";
            waiting.request.fail(&RequestError::TryLater(message.into()));
        }
    }
}

impl ExecutedRequest {
    /// Returns the approximate memory used by the request, excluding its writes.
    pub(super) fn size_bytes(&self) -> usize {
        match &self.reply {
            HeldReply::Writes { replies, .. } => replies.iter().map(Reply::value_bytes).sum(),
            HeldReply::Batch { reply_bytes, .. } => *reply_bytes,
        }
    }

    /// Sends the reply. Call this only after every entry that the request read from is committed
    /// and written to the engine. `applied` is the group's last entry in the engine.
    pub(super) fn complete(self, applied: LogIndex, sink: Option<&dyn EventSink>) {
        assert!(self.seen.index <= applied, "nothing uncommitted may leave an executor");

        if let Some(sink) = sink.filter(|_| !self.events.is_empty()) {
            sink.notify(self.events);
        }
        // The client may have disconnected, but its write has taken effect regardless.
        match self.reply {
            HeldReply::Writes { answer, replies } => drop(answer.send(Ok(replies))),
            HeldReply::Batch { submitted, outcome, .. } => {
                if !is_active(Bug::NotifyBeforeCommit) {
                    lock(&submitted.batch).committed(outcome.progress.done);
                }
                submitted.end(Ok(outcome));
            }
        }
    }

    pub(super) fn fail(self, error: &RequestError) {
        match self.reply {
            HeldReply::Writes { answer, .. } => drop(answer.send(Err(error.clone()))),
            HeldReply::Batch { submitted, .. } => submitted.end(Err(error.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::routing::in_flight::InFlightBytes;

    const PERMIT: Permit = Permit { id: 1, term: Term(6), after: LogIndex(7) };

    /// Returns a request that has written to entry 8.
    fn executed_write() -> ExecutedRequest {
        let index = LogIndex(8);
        ExecutedRequest {
            seen: SeenState { group: GroupId(1), term: PERMIT.term, index, is_open: true },
            events: Vec::new(),
            reply: HeldReply::Writes { answer: oneshot::channel().0, replies: Vec::new() },
            _memory: InFlightBytes::new(0).reserve(0).expect("a small item always fits"),
        }
    }

    #[test]
    #[should_panic(expected = "nothing uncommitted may leave an executor")]
    fn reply_before_the_commit_panics() {
        executed_write().complete(LogIndex(7), None);
    }

    #[test]
    #[should_panic(expected = "may be retried only if its writes were never proposed")]
    fn retry_of_a_proposed_write_panics() {
        let mut leader = Leader::default();
        leader.grant(PERMIT);
        leader.executed.insert(LogIndex(9), PERMIT.term, vec![executed_write()]);
        leader.revoke(LogIndex(8), &RequestError::NotLeader { leader: None });
    }
}
