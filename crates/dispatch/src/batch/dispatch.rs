//! Runs on the client's node, and sends each request batch to a node that can execute it, searching
//! for the Raft group's leader if necessary.
//!
//! A future is as large as the largest future that it awaits, and is copied at each level of
//! nesting. To keep the futures small, everything except the local steps is boxed.

use std::collections::BTreeMap;

use flin_commands::Mode;
use flin_groups::clock::yield_now;
use flin_groups::routing::requests::{RequestError, Requests, Route};
use flin_groups::routing::router::LeaderSearch;
use flin_storage::mutant::{Bug, is_active};
use futures::future::join_all;

use super::request::Content;
use super::rounds::Rounds;
use super::{ClientReply, FinishedRequest, RequestBatch, StepError};
use crate::client_memory::{Exhausted, MemoryReservation};
use crate::errors;

impl RequestBatch {
    /// Runs the requests of a pipeline, which may belong to any Raft groups. Returns the replies in
    /// no particular order, and grows `reservation` by their size.
    pub(crate) async fn run_all(mut self, reservation: &MemoryReservation) -> Vec<FinishedRequest> {
        self.report_enqueues();
        let replies_due = self.finished.len() + self.requests.len();

        while let Some(first) = self.requests.front().map(|request| request.location.group) {
            // A request that spans several groups is a barrier, so it runs alone. Otherwise, take
            // all requests up to the next barrier.
            let groups = || self.requests.iter().map_while(|request| request.location.group);
            let count = groups().count().max(1);

            if groups().all(|group| Some(group) == first)
                && !(count > 1 && is_active(Bug::SplitPartsByPartition))
            {
                self.run_first(count, reservation).await;
            } else {
                let finished = Box::pin(self.split_front(count).run_by_group(reservation)).await;
                self.finished.extend(finished);
            }
        }

        assert_eq!(self.finished.len(), replies_due, "each request must get exactly one reply");
        self.finished
    }

    /// Runs requests that belong to several Raft groups, as concurrently as the ordering rules
    /// allow.
    async fn run_by_group(self, reservation: &MemoryReservation) -> Vec<FinishedRequest> {
        let mut finished = Vec::with_capacity(self.requests.len());
        for round in self.into_rounds() {
            // The batches of a round run concurrently. They are sorted by group.
            assert!(
                round.is_sorted_by(
                    |a, b| a.requests[0].location.group < b.requests[0].location.group
                ),
                "the requests for one Raft group must not run concurrently"
            );

            let batches = round.into_iter().map(|mut batch| async move {
                batch.run_first(batch.requests.len(), reservation).await;
                batch.finished
            });
            finished.extend(join_all(batches).await.into_iter().flatten());
        }
        finished
    }

    /// Splits the batch into rounds, each of which has one batch per Raft group.
    fn into_rounds(self) -> Vec<Vec<RequestBatch>> {
        // A cluster-aware client sends its requests to several nodes in no particular order, so
        // only the proxying port needs rounds.
        let mut rounds = (self.submission.mode == Mode::Proxy).then(Rounds::default);
        let mut batches = BTreeMap::<usize, BTreeMap<_, RequestBatch>>::new();

        for request in self.requests {
            let round = match (&mut rounds, &request.content) {
                (None, _) | (_, Content::Typed(_)) => 0,
                (Some(rounds), _) => rounds.assign(&request, &self.topology.partitioner),
            };
            let partition =
                request.location.partition.filter(|_| is_active(Bug::SplitPartsByPartition));

            let new =
                || RequestBatch::new(self.submission.clone(), self.topology.clone(), [].into());
            let batch =
                batches.entry(round).or_default().entry((request.location.group, partition));
            batch.or_insert_with(new).requests.push_back(request);
        }

        batches.into_values().map(|round| round.into_values().collect()).collect()
    }

    /// Finishes at least the first `count` requests, in order.
    async fn run_first(&mut self, count: usize, reservation: &MemoryReservation) {
        let later = self.requests.len() - count;
        while self.requests.len() > later {
            if let Err(exhausted) = reservation.check_memory_available() {
                let is_typed = matches!(self.requests[0].content, Content::Typed(_));
                self.reply_to_first(out_of_memory_answer(is_typed, exhausted));
                continue;
            }

            self.advance(reservation).await;

            // Reads from memory never suspend. Yield, or they would occupy the event loop until the
            // whole pipeline is done.
            if self.requests.len() > later {
                yield_now().await;
            }
        }
    }

    /// Runs steps until at least one request has finished, retrying while the leader is unknown or
    /// changing.
    async fn advance(&mut self, reservation: &MemoryReservation) {
        let services = self.submission.services.clone();
        let earlier = self.finished.len();
        let mut search = LeaderSearch::new(&services.router, self.may_forward(&self.requests[0]));

        while self.finished.len() == earlier {
            self.locate(services.router.topology());
            let reason = match self.step().await {
                Ok(()) if self.finished.len() > earlier => break,
                Ok(()) => "the leader has done nothing".to_owned(),
                Err(StepError::Retry(reason)) => reason,
                Err(StepError::Failed { count, error }) => {
                    self.fail(count, &error);
                    break;
                }
            };

            // Pause before the next attempt. The search fails when it is time to give up.
            let location = self.requests[0].location;
            let seen = self.topology.clone();
            let partition = location.partition.unwrap_or_default();
            if let Err(error) = Box::pin(search.pause(partition, &seen, &reason)).await {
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
        charge_replies(&mut self.finished[earlier..], reservation);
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
            if self.read_here(count, route).await?.done > 0 {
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
    /// If the outcome is unknown, the reads after the last write stay in the batch and are retried.
    /// The reads before that write fail along with it, because a retry could let them see a write
    /// that comes later in the pipeline.
    pub(super) fn fail(&mut self, count: usize, error: &RequestError) {
        let last_write = self.requests.iter().take(count).rposition(|request| !request.only_reads);
        let count = match (error, last_write) {
            (RequestError::Unknown(_), Some(position)) => position + 1,
            _ => count,
        };

        for _ in 0..count {
            self.reply_to_first(self.error_reply(&self.requests[0], error));
        }
    }
}

/// Charges replies to the client's memory reservation. The reply to a read is replaced with an
/// error if it does not fit. A write has already taken effect, so its reply is sent regardless of
/// the limit, and the following requests are rejected instead.
pub(super) fn charge_replies(finished: &mut [FinishedRequest], reservation: &MemoryReservation) {
    for run in finished.chunk_by_mut(|previous, next| previous.only_reads == next.only_reads) {
        let bytes = reservation.bytes() + run.iter().map(|reply| reply.bytes as u64).sum::<u64>();
        if !run[0].only_reads {
            reservation.resize(bytes);
        } else if let Err(exhausted) = reservation.try_resize(bytes) {
            for read in run {
                read.bytes = 0;
                read.reply =
                    out_of_memory_answer(matches!(read.reply, ClientReply::Typed(_)), exhausted);
            }
        }
    }
}

/// Returns the error reply for a request that is rejected because there is no memory for its reply.
fn out_of_memory_answer(is_typed: bool, exhausted: Exhausted) -> ClientReply {
    match is_typed {
        true => ClientReply::Typed(Err(RequestError::TryLater(exhausted.to_string()))),
        false => ClientReply::Value(errors::exhausted(exhausted)),
    }
}
