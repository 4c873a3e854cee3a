//! Runs on the client's node, and sends each request batch to a node that can execute it, searching
//! for the Raft group's leader if necessary.
//!
//! A future is as large as the largest future that it awaits, and is copied at each level of
//! nesting. To keep the futures small, everything except the local steps is boxed.

use std::collections::{BTreeMap, VecDeque};

use flin_groups::STEP_BYTES_MAX;
use flin_groups::clock::yield_now;
use flin_groups::routing::requests::{RequestError, Requests, Route};
use flin_groups::routing::router::LeaderSearch;
use flin_storage::mutant::{Bug, is_active};
use futures::future::join_all;

use super::request::{Content, LocatedRequest};
use super::shortcuts::Shortcuts;
use super::waiters::PushedKeys;
use super::{FinishedRequest, RequestBatch, StepError};
use crate::Client;
use crate::client_memory::{MemoryReservation, WAIT_TIMEOUT};
use crate::transaction::submission::Order;

/// The time for which a request looks for a leader even if its client has closed the connection. It
/// outlasts a leadership transfer or a split, so a client that sends a write and does not wait for
/// the reply only loses that write during an election.
const ABANDONED_AFTER_US: u64 = 100_000;

/// The maximum number of times that a request's leader may fail before its search times out.
const FAILOVERS_MAX: usize = 3;

/// The client that waits for a batch's replies.
#[derive(Clone, Copy)]
pub(crate) struct Requester<'a> {
    /// The reservation that grows by the size of the replies.
    pub(crate) reservation: &'a MemoryReservation,
    /// The client's connection, or `None` if the batch's future is dropped when the client leaves.
    pub(crate) client: Option<&'a dyn Client>,
    /// Whether the batch stops once its replies are large, so that they can be sent and freed.
    pub(crate) may_pause: bool,
}

/// The result of running a batch. The requests without a reply have not run.
pub(crate) struct Outcome {
    /// The replies, in no particular order.
    pub(crate) finished: Vec<FinishedRequest>,
    /// The place of the failure that has stopped the batch.
    pub(crate) failure: Option<usize>,
    /// The place of the declined attempt that has stopped the batch.
    pub(crate) declined: Option<usize>,
    /// The remaining requests, if the batch has paused.
    pub(crate) paused: VecDeque<LocatedRequest>,
    pub(crate) pushed: PushedKeys,
}

impl RequestBatch {
    /// Runs the requests of a pipeline, which may belong to any Raft groups.
    pub(crate) async fn run_all(mut self, requester: Requester<'_>) -> Outcome {
        if !self.is_resumed {
            self.report_enqueues();
            self.report_ordered_work();
        }
        let replies_due = self.finished.len() + self.requests.len();
        let is_ordered =
            self.submission.order == Order::Total && !is_active(Bug::RunGroupsConcurrently);
        let mut shortcuts = Shortcuts::default();

        while let Some(first) = self.requests.front().map(|request| request.location.group)
            && !self.is_stopped()
            && !self.should_pause(requester)
        {
            self.yield_to_waiters().await;

            // A request that spans several groups is a barrier, so it runs alone. Otherwise, look
            // at the requests up to the next barrier.
            let groups = || self.requests.iter().map_while(|request| request.location.group);
            let run = groups().take_while(|group| Some(*group) == first).count().max(1);
            let is_only_run = groups().nth(run).is_none();

            if is_active(Bug::SplitPartsByPartition) && groups().nth(1).is_some() {
                let count = groups().count();
                Box::pin(self.run_by_group(count, requester)).await;
            } else if is_only_run {
                self.run_first(run, requester).await;
            } else if !is_ordered {
                let requests = self.requests.iter().take(groups().count());
                match requests.take_while(|request| !request.guards_later_requests()).count() {
                    count if count <= run => self.run_first(run, requester).await,
                    count => Box::pin(self.run_by_group(count, requester)).await,
                }
            } else if !Box::pin(shortcuts.take(&mut self, requester)).await {
                self.run_first(run, requester).await;
            }
        }

        let declined = self.has_to_wait.then(|| self.requests[0].place);
        let is_stopped = self.is_stopped();
        let RequestBatch { finished, requests, stopped_at: failure, pushed, .. } = self;
        let paused = if requester.may_pause && !is_stopped { requests } else { VecDeque::new() };
        assert!(
            finished.len() + paused.len() == replies_due || is_stopped,
            "each request must get exactly one reply"
        );
        Outcome { finished, failure, declined, paused, pushed }
    }

    /// Returns whether the client should get its replies before the next request runs.
    fn should_pause(&self, requester: Requester<'_>) -> bool {
        requester.may_pause
            && requester.reservation.bytes() >= STEP_BYTES_MAX as u64
            && !self.finished.is_empty()
            && !self.has_reply_credit()
    }

    /// Runs the first `count` requests, concurrently for different Raft groups.
    pub(super) async fn run_by_group(&mut self, count: usize, requester: Requester<'_>) {
        let mut batches = BTreeMap::new();
        for request in self.requests.drain(..count) {
            let partition =
                request.location.partition.filter(|_| is_active(Bug::SplitPartsByPartition));
            let new =
                || RequestBatch::new(self.submission.clone(), self.topology.clone(), [].into());
            let batch = batches.entry((request.location.group, partition)).or_insert_with(new);
            batch.requests.push_back(request);
        }

        let requester = Requester { may_pause: false, ..requester };
        let batches = batches.into_values().map(|mut batch| async move {
            batch.run_first(batch.requests.len(), requester).await;
            batch
        });
        for batch in join_all(batches).await {
            self.finished.extend(batch.finished);
            self.pushed.merge(batch.pushed);
            if let Some(place) = batch.stopped_at {
                self.stop_at(place);
            }
        }
    }

    /// Finishes at least the first `count` requests, in order, unless the batch stops or pauses.
    async fn run_first(&mut self, count: usize, requester: Requester<'_>) {
        let later = self.requests.len() - count;
        while self.requests.len() > later && !self.is_stopped() && !self.should_pause(requester) {
            // Earlier replies may have exhausted the memory, and the next ones may be to writes.
            let reservation = requester.reservation;
            let mut lacking = Some(STEP_BYTES_MAX as u64);
            if reservation.allows_more_requests() || self.has_reply_credit() {
                self.advance(requester).await;
                lacking = self.charge_replies(reservation);
            }
            if let Some(bytes) = lacking {
                Box::pin(self.reserve_replies(bytes, reservation, WAIT_TIMEOUT)).await;
            }

            // Reads from memory never suspend. Yield, or they would occupy the event loop until the
            // whole pipeline is done.
            if self.requests.len() > later && !self.is_stopped() {
                yield_now().await;
                self.yield_to_waiters().await;
            }
        }
    }

    /// Runs steps until at least one request has finished or has to wait, retrying while the leader
    /// is unknown or changing.
    async fn advance(&mut self, requester: Requester<'_>) {
        let services = self.submission.services.clone();
        let earlier = self.finished.len();
        let may_forward = self.may_forward(&self.requests[0]);
        let mut search = LeaderSearch::new(&services.router, may_forward);
        let mut failovers = 0;

        while self.finished.len() == earlier {
            self.locate(services.router.topology());
            let reason = match self.step().await {
                Ok(()) if self.finished.len() > earlier || self.has_to_wait => break,
                Ok(()) => "the leader has done nothing".to_owned(),
                Err(StepError::Retry(reason)) => reason,
                Err(StepError::ShutOut) => {
                    // Waiting for the lost reply may have used up the time for the search.
                    failovers += 1;
                    if failovers <= FAILOVERS_MAX {
                        search = LeaderSearch::new(&services.router, may_forward);
                    }
                    "its leader has failed".to_owned()
                }
                Err(StepError::Failed { count, error }) => {
                    self.fail(count, &error);
                    break;
                }
            };

            // Pause before the next attempt. The search fails when it is time to give up.
            let location = self.requests[0].location;
            let seen = self.topology.clone();
            let partition = location.partition.unwrap_or_default();
            let paused = Box::pin(search.pause(partition, &seen, &reason)).await;
            if let Err(error) = paused.and_then(|()| self.check_client(requester)) {
                // After a timeout, fail the group's following requests too, because each of them
                // would only wait just as long.
                let groups = self.requests.iter().map(|request| request.location.group);
                let count = match error {
                    RequestError::TryLater(_) => {
                        groups.take_while(|group| *group == location.group).count()
                    }
                    _ => self.step_len(),
                };
                self.fail(count, &error);
            }
        }

        debug_assert!(
            self.finishes_in_order(earlier),
            "a request must not finish before an earlier request of its batch"
        );

        self.deliver_messages().await;
    }

    /// Fails if the client has stopped waiting. It has probably sent the request again on another
    /// connection, so the request must not run later.
    fn check_client(&self, requester: Requester<'_>) -> Result<(), RequestError> {
        let now_us = self.submission.services.clock.monotonic_us();
        if now_us >= self.submission.received_us + ABANDONED_AFTER_US
            && requester.client.is_some_and(Client::has_left)
        {
            let reason = "the client closed the connection while there was no leader";
            return Err(RequestError::TryLater(reason.into()));
        }
        Ok(())
    }

    /// Returns whether the finished requests from position `first` on are in pipeline order, and
    /// precede the next unfinished request.
    fn finishes_in_order(&self, first: usize) -> bool {
        let finished = self.finished[first..].iter().map(|request| request.place);
        finished.chain(self.requests.front().map(|request| request.place)).is_sorted()
    }

    /// Makes one attempt to run the requests at the front of the batch, on the node that is best
    /// suited to them.
    async fn step(&mut self) -> Result<(), StepError> {
        let count = self.step_len();
        let location = self.requests[0].location;
        let stale_reads = self.requests[0].stale_reads;
        let may_forward = self.may_forward(&self.requests[0]);
        let failed = |error| StepError::Failed { count, error };
        self.topology.serving.clone().map_err(|why| failed(RequestError::TryLater(why)))?;

        // Requests that need no particular leader run on this node as an optimistic transaction.
        let Some(partition) = location.partition.filter(|_| self.needs_leader(count)) else {
            return Box::pin(self.run_optimistically(count)).await;
        };

        let leader = self.topology.leader_of(partition);
        if leader == Some(self.topology.node) {
            return self.run_as_leader(count).await;
        }

        // This node is a follower, but its replica may be recent enough to serve reads.
        if location.group.is_some() && self.only_reads(count) {
            let route = Route { forward: may_forward, stale_reads };
            let progress = self.read_here(count, route).await?;
            self.has_to_wait = progress.is_declined && self.requests[0].is_attempt;
            if progress.done > 0 || self.has_to_wait {
                return Ok(());
            }
        }

        // Everything else has to go to the leader.
        let Some(leader) = leader else {
            return Err(StepError::Retry("no leader is known".into()));
        };
        if !may_forward {
            return Err(failed(RequestError::NotLeader { leader: Some(leader) }));
        }
        match self.forwardable(count) {
            0 => Box::pin(self.run_optimistically(1)).await,
            count => Box::pin(self.forward(leader, count)).await,
        }
    }

    /// Returns whether the first `count` requests should run on the leader of the first key.
    ///
    /// Requests that span several Raft groups normally stay on the client's node, where they share
    /// a commit with the requests of other clients. Forwarding them would make `MSET` 25% slower.
    /// The exception is scripts and `MULTI` blocks while this node's transactions are conflicting.
    /// A job queue's transactions all start with the same key, so sending them to that key's leader
    /// brings them together on one node, where they no longer conflict.
    fn needs_leader(&self, count: usize) -> bool {
        let first = &self.requests[0];
        first.location.group.is_some()
            || ((first.content.has_script() || matches!(first.content, Content::Exec(_)))
                && self.requests.iter().take(count).all(|request| request.location.keys > 0)
                && self.submission.services.transactions.coordinator.is_contended())
    }

    /// Fails the first `count` requests with `error`.
    ///
    /// If the outcome is unknown, the reads after the last write stay in the batch. The reads
    /// before that write fail along with it, because a retry could let them see a write that comes
    /// later in the pipeline.
    pub(super) fn fail(&mut self, count: usize, error: &RequestError) {
        let last_write = self.requests.iter().take(count).rposition(|request| !request.only_reads);
        let (count, error) = match (error, last_write) {
            (RequestError::Unknown(_), Some(position)) => (position + 1, error.clone()),
            (RequestError::Unknown(reason), None) => {
                (count, RequestError::TryLater(reason.clone()))
            }
            _ => (count, error.clone()),
        };

        for _ in 0..count {
            self.fail_first(self.error_reply(&self.requests[0], &error));
        }
    }
}
