//! What an executor keeps of a group that this node leads or has led: requests before they run, and
//! replies after that.

use std::collections::VecDeque;
use std::mem;

use flin_data::event::KeyEvent;
use flin_data::operation::{Refusal, Reply};
use flin_mutant::{Bug, is_active};
use flin_storage::ids::{LogIndex, PartitionId};
use flin_storage::mutex::lock;

use crate::executor::event_sink::EventSink;
use crate::executor::eviction::Eviction;
use crate::executor::job::{JobOutcome, SubmittedJob};
use crate::executor::task::{Permit, Request};
use crate::executor::uncommitted::Uncommitted;
use crate::raft::pending::Pending;
use crate::routing::in_flight::InFlightGuard;
use crate::routing::requests::{ReplySender, RequestError};

/// How long a request waits to be executed. A transaction whose coordinator has failed loses its
/// locks sooner.
const WAIT_MS: u64 = 7_000;

#[derive(Default)]
pub(super) struct Leader {
    /// The right to make entries. Without a permit no request waits, and no rows are uncommitted.
    pub(super) permit: Option<Permit>,
    /// Requests that have not run yet, the oldest first.
    pub(super) waiting: VecDeque<WaitingRequest>,
    /// Requests that have met the lock of a transaction. Nothing of them is logged.
    pub(super) parked: Vec<WaitingRequest>,
    pub(super) expiring: Expiring,
    pub(super) eviction: Eviction,
    pub(super) uncommitted: Uncommitted,
    /// The requests that have run, by the entry whose commit they wait for.
    pub(super) executed: Pending<ExecutedRequest>,
}

/// The partitions in which a sweep has found expired keys. They do not queue with the requests,
/// which would then wait for all of them: removing the keys takes seconds when millions expire
/// together. They take turns with the requests instead.
#[derive(Default)]
pub(super) struct Expiring {
    pub(super) partitions: VecDeque<PartitionId>,
    /// Whether they, or evicted keys, have filled the last entry.
    pub(super) has_filled_entry: bool,
}

pub(super) struct WaitingRequest {
    pub(super) request: Request,
    /// When it came, by the monotonic clock.
    pub(super) since_ms: u64,
}

/// A request that has run, with everything that must not leave before the commit.
pub(super) struct ExecutedRequest {
    pub(super) events: Vec<KeyEvent>,
    pub(super) reply: HeldReply,
    /// Counts large writes until their commit.
    pub(super) _memory: InFlightGuard,
}

pub(super) enum HeldReply {
    Writes { answer: ReplySender, replies: Vec<Reply> },
    Job { submitted: SubmittedJob, outcome: JobOutcome, reply_bytes: usize },
}

impl Leader {
    /// Whether there is something to put into an entry.
    pub(super) fn has_work(&self) -> bool {
        !self.waiting.is_empty() || !self.expiring.partitions.is_empty() || self.eviction.is_due
    }

    /// Ends the permit. The entries after `proposed` will never be in the log.
    pub(super) fn revoke(&mut self, proposed: LogIndex, error: &RequestError) {
        let Some(permit) = self.permit.take() else { return };
        self.uncommitted.clear();
        for request in self.executed.withdraw(proposed, permit.term) {
            request.fail(error);
        }
        self.fail_waiting(error);
    }

    /// Ends all requests. This replica will not see the entries of those that have run, for the
    /// reason `unknown`.
    pub(super) fn give_up(&mut self, unknown: &str) {
        for request in self.executed.skip(LogIndex(u64::MAX - 1)) {
            request.fail(&RequestError::Unknown(unknown.into()));
        }
        self.fail_waiting(&RequestError::NotLeader { leader: None });
    }

    fn fail_waiting(&mut self, error: &RequestError) {
        (self.expiring, self.eviction) = Default::default();
        let all = mem::take(&mut self.parked).into_iter().chain(mem::take(&mut self.waiting));
        all.for_each(|waiting| waiting.request.fail(error));
    }

    /// Refuses the requests that have waited too long at `now_ms`.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_overdue = |waiting: &WaitingRequest| now_ms >= waiting.since_ms + WAIT_MS;
        for parked in self.parked.extract_if(.., |parked| is_overdue(parked)) {
            parked.request.fail(&RequestError::TryLater(Refusal::Locked.to_string()));
        }
        while self.waiting.front().is_some_and(is_overdue)
            && let Some(waiting) = self.waiting.pop_front()
        {
            let words = "the partition is overloaded: earlier writes are not committed yet";
            waiting.request.fail(&RequestError::TryLater(words.into()));
        }
    }
}

impl ExecutedRequest {
    /// The approximate memory of the request without its writes.
    pub(super) fn size_bytes(&self) -> usize {
        match &self.reply {
            HeldReply::Writes { replies, .. } => replies.iter().map(Reply::value_bytes).sum(),
            HeldReply::Job { reply_bytes, .. } => *reply_bytes,
        }
    }

    /// Sends the reply. Call this once every entry that the request has read from is committed and
    /// in the engine.
    pub(super) fn complete(self, sink: Option<&dyn EventSink>) {
        if let Some(sink) = sink.filter(|_| !self.events.is_empty()) {
            sink.notify(self.events);
        }
        // The client may be gone: its write took effect all the same.
        match self.reply {
            HeldReply::Writes { answer, replies } => drop(answer.send(Ok(replies))),
            HeldReply::Job { submitted, outcome, .. } => {
                if !is_active(Bug::NotifyBeforeCommit) {
                    lock(&submitted.job).committed(outcome.progress.done);
                }
                submitted.end(Ok(outcome));
            }
        }
    }

    pub(super) fn fail(self, error: &RequestError) {
        match self.reply {
            HeldReply::Writes { answer, .. } => drop(answer.send(Err(error.clone()))),
            HeldReply::Job { submitted, .. } => submitted.end(Err(error.clone())),
        }
    }
}
