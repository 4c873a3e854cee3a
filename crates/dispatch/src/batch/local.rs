//! Runs the steps of a request batch on this node: on a snapshot, in the executor, or as an
//! optimistic transaction.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Mutex};

use flin_commands::Scheduling;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Route};
use flin_groups::routing::router::Attempt;
use flin_groups::{BatchProgress, RequestBatch as _, STEP_BYTES_MAX, SharedBatch};
use flin_storage::mutex::lock;

use super::request::{Content, LocatedRequest};
use super::scheduling::{Bulk, Obstacle, Place, next_place};
use super::{OPTIMISTIC_REQUESTS_MAX, RequestBatch, StepError};
use crate::transaction::optimistic::{Interrupt, Lane, NamedKey, OptimisticBatch};
use crate::working_memory::WaitTime;

impl RequestBatch {
    /// Runs some of the first `count` requests. This node must be the leader of the first key's
    /// partition.
    pub(super) async fn run_as_leader(&mut self, count: usize) -> Result<(), StepError> {
        if self.requests[0].location.group.is_none() {
            return Box::pin(self.run_optimistically(count)).await;
        }

        // Serve the leading reads from a snapshot, and use the executor if that makes no progress.
        let reads =
            self.requests.iter().take(count).take_while(|request| request.only_reads).count();
        let mut progress = BatchProgress::default();
        if reads > 0 {
            progress = self.read_here(reads, Route::LOCAL).await?;
        }
        if progress == BatchProgress::default() && self.may_continue() {
            progress = self.execute(count).await?;
        }

        if progress.is_declined && self.may_continue() {
            return Box::pin(self.run_slow(count - progress.done)).await;
        }
        Ok(())
    }

    /// Returns whether this node may run the remaining requests.
    pub(super) fn may_continue(&self) -> bool {
        !self.is_stopped()
            && !self.must_repeat()
            && !self.submission.is_given_up()
            && self.ticket_allows_step()
    }

    /// Runs the first request after this node's executor has declined it.
    async fn run_slow(&mut self, count: usize) -> Result<(), StepError> {
        self.requests[0].allow_bulk(&self.submission.services, &self.topology.partitioner);

        // The optimistic transaction stops early if the request turns out to be a bulk script.
        let mut result = self.run_declined(count).await.map(|()| BatchProgress::default());
        if result.is_ok() && self.is_bulk() && self.may_continue() {
            result = self.execute(1).await;
        }

        // If the executor declines the bulk script too, fall back to an optimistic transaction.
        self.requests.iter_mut().take(1).for_each(|request| request.bulk = Bulk::No);
        match result?.is_declined && self.may_continue() {
            true => self.run_optimistically(1).await,
            false => Ok(()),
        }
    }

    /// Runs some of the first `count` requests on this node's replica. The requests must be
    /// read-only.
    pub(super) async fn read_here(
        &mut self,
        count: usize,
        route: Route,
    ) -> Result<BatchProgress, StepError> {
        let services = self.submission.services.clone();
        let topology = self.topology.clone();
        loop {
            let attempt = services.router.read_here(&topology, self, count, route).await;
            let allowance = self.allowance.take();
            let progress = StepError::of(attempt, count)?;
            self.finish_first(progress.done);

            let Some(allowance) = allowance.filter(|allowance| allowance.was_refused()) else {
                return Ok(progress);
            };
            if progress.done > 0 {
                return Ok(BatchProgress { done: progress.done, is_declined: false });
            }

            let time = self.memory_wait();
            let waited = Box::pin(self.submission.wait_for_memory(&allowance, &time)).await;
            waited.map_err(|error| StepError::Failed { count: 1, error })?;
            if self.submission.is_returned_to_origin() {
                return Ok(BatchProgress::default());
            }
            self.allowance = Some(allowance);
        }
    }

    /// Runs some of the first `count` requests in this node's executor.
    async fn execute(&mut self, count: usize) -> Result<BatchProgress, StepError> {
        let unfinished = self.requests.len();
        let submitted = Arc::new(Mutex::new(self.split_front(count)));
        let shared: SharedBatch = submitted.clone();
        let attempt = self.submission.services.router.execute_batch(&shared).await;

        self.take_back(&submitted, matches!(attempt, Attempt::Done(Err(RequestError::Unknown(_)))));
        assert_eq!(self.requests.len(), unfinished, "an executor must return every request");
        StepError::of(attempt, count).inspect(|progress| self.finish_first(progress.done))
    }

    /// Runs the first request as an optimistic transaction after a leader has declined it.
    /// Consecutive requests of the same kind among the first `count` would be declined too, so they
    /// join the same commit.
    pub(super) async fn run_declined(&mut self, count: usize) -> Result<(), StepError> {
        let kind_of = |request: &LocatedRequest| request.content.kind(&self.topology.partitioner);
        let kind = kind_of(&self.requests[0]);
        let next = self.requests.iter().take(count.min(OPTIMISTIC_REQUESTS_MAX));
        let count = next.take_while(|request| kind_of(request) == kind).count();
        self.run_optimistically(count).await
    }

    /// Runs some of the first `count` requests as one optimistic transaction. An attempt stops the
    /// batch instead, because its procedure can do everything that a transaction could.
    pub(super) async fn run_optimistically(&mut self, mut count: usize) -> Result<(), StepError> {
        if self.requests[0].is_attempt {
            self.has_to_wait = true;
            self.submission.return_to_origin();
            return Ok(());
        }
        count = self.requests.iter().take(count).take_while(|request| !request.is_attempt).count();

        let done = loop {
            match self.commit_together(Lane::Atomic, count).await {
                Ok(done) => break done,
                // The requests may be too large together, or a full disk may reject only some of
                // them, so retry with half as many.
                Err(RequestError::Refused(_) | RequestError::NoSpace(_)) if count > 1 => count /= 2,
                Err(error) => return Err(StepError::Failed { count, error }),
            }
        };

        let committed = self.requests.iter().take(done);
        let spanning = committed.filter(|request| request.spans_groups(&self.topology)).count();
        self.submission.services.metrics.spanning.inc_by(spanning as u64);

        self.finish_first(done);
        Ok(())
    }

    /// Submits the first `count` requests as one optimistic transaction, and returns how many of
    /// them committed.
    pub(super) async fn commit_together(
        &mut self,
        lane: Lane,
        count: usize,
    ) -> Result<usize, RequestError> {
        let mut keys = Vec::new();
        for LocatedRequest { content, .. } in self.requests.iter().take(count) {
            let ignores_value = matches!(content, Content::Call(call) if call.ignores_values());
            content.each_key(&mut |key| keys.push(NamedKey { key: key.clone(), ignores_value }));
        }
        if let Some((_, ticket)) = self.ticket() {
            keys.push(NamedKey { key: ticket.key.clone(), ignores_value: false });
        }

        let submitted = Arc::new(Mutex::new(self.split_front(count)));
        let transactions = &self.submission.services.transactions;
        let result = transactions.run(lane, keys, self.submission.clone(), submitted.clone()).await;

        self.take_back(&submitted, matches!(result, Err(RequestError::Unknown(_))));
        result
    }

    /// Moves the requests of the `submitted` batch back to the front of this batch. If that batch
    /// `may_still_commit`, it keeps its requests and this batch gets copies, because the submitted
    /// batch has to run their effects after the commit.
    fn take_back(&mut self, submitted: &Mutex<RequestBatch>, may_still_commit: bool) {
        let duplicates =
            || lock(submitted).requests.iter().map(LocatedRequest::duplicate).collect();
        let mut front: VecDeque<_> = match may_still_commit {
            // The submitted batch may still be running and hold its lock for a long time.
            true => self.submission.services.router.blocking().run(duplicates),
            false => mem::take(&mut lock(submitted).requests),
        };
        front.append(&mut self.requests);
        self.requests = front;
    }
}

impl OptimisticBatch for RequestBatch {
    fn run_in_optimistic_txn(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt> {
        if self.submission.is_given_up() || self.is_bulk() {
            return Ok(0);
        }

        let result = self.run_prefix(transaction, scheduling);
        if self.submission.is_returned_to_origin() {
            // Restart the transaction, so that the other clients' requests in it can commit without
            // this batch's requests.
            return Err(Abort::Restart.into());
        }

        let done = result?;
        self.store_receipt(done, transaction)?;
        Ok(done)
    }

    fn memory_wait(&mut self) -> WaitTime {
        self.requests[0].memory_wait.get_or_insert_default().clone()
    }
}

impl RequestBatch {
    /// Runs as many requests in the optimistic `transaction` as belong into one step, and returns
    /// their number.
    fn run_prefix(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt> {
        let submission = self.submission.clone();

        // A slow request commits alone, and the requests after it return to the executor.
        let count = if scheduling == Scheduling::DedicatedThread { 1 } else { self.requests.len() };
        let mut reply_bytes = 0;
        self.earlier.restart_step();

        for position in 0..count {
            if position > 0 && (reply_bytes >= STEP_BYTES_MAX || self.ends_before(position)) {
                return Ok(position);
            }

            let is_attempt = self.requests[position].is_attempt;
            assert!(!is_attempt, "an attempt must not run as an optimistic transaction");

            let bytes = self.run_timed(position, transaction, scheduling)?;
            let request = &mut self.requests[position];
            reply_bytes += bytes;
            self.earlier.note(request, bytes);
            transaction.has_messages |= !request.output().report.publications.is_empty();

            // Staging the elements of a large copy is slow, and has no time limit.
            if transaction.has_paged_copy() {
                let obstacle = Obstacle::Slow { has_time_limit: false };
                match next_place(obstacle, scheduling, submission.is_forwarded()) {
                    Place::DedicatedThread if scheduling == Scheduling::DedicatedThread => {}
                    place => return Err(request.move_to(place, &submission)),
                }
            }
        }
        Ok(count)
    }
}
