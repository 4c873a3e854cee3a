//! Fills one log entry: removes expired keys, evicts keys, and runs the waiting requests.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::{mem, slice};

use flin_data::apply::OpenEntry;
use flin_data::event::KeyEvent;
use flin_data::operation::Write;
use flin_data::transaction::{Abort, Transaction};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Term};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;
use tokio::sync::oneshot;

use super::admission::{AdmissionStop, BatchAdmission};
use super::batch::{BatchOutcome, OtherPartitions, SubmittedBatch};
use super::eviction::{Eviction, EvictionOutcome};
use super::leader::{ExecutedRequest, ExpiryQueue, HeldReply, SeenState, WaitingRequest};
use super::progress::TransactionStep;
use super::sweep::EXPIRED_PER_COMMAND;
use super::task::Request;
use super::{Executor, StateMachine};
use crate::batch::{self, BatchProgress, RequestBatch};
use crate::error::Result;
use crate::prefetch::Prefetch;
use crate::read::partitions::is_leased;
use crate::routing::in_flight::{InFlightGuard, LARGE_BYTES};
use crate::routing::requests::{ReplySender, RequestError};

/// The state of an entry while requests are being executed into it.
pub(super) struct Execution<'a> {
    pub executor: &'a Executor,
    pub group: GroupId,
    pub machine: &'a StateMachine,
    pub entry: OpenEntry<'a>,
    /// The index and the term that the entry gets if it is logged.
    pub index: LogIndex,
    pub term: Term,
    /// Whether all earlier entries are committed.
    pub is_first: bool,
    pub waiting: &'a mut VecDeque<WaitingRequest>,
    pub parked: &'a mut Vec<WaitingRequest>,
    pub expiring: &'a mut ExpiryQueue,
    pub eviction: &'a mut Eviction,
    pub executed: Vec<ExecutedRequest>,
    pub step: TransactionStep,
    /// Whether an older large write in this executor is waiting for memory.
    pub is_out_of_memory: &'a Cell<bool>,
}

impl Execution<'_> {
    /// Removes expired keys, evicts keys, and runs waiting requests. Returns true if the next entry
    /// could start immediately.
    pub fn fill(&mut self) -> Result<bool> {
        // If removals used up the previous entry, skip them this time so that requests get a turn.
        if !mem::take(&mut self.expiring.has_used_turn) || self.waiting.is_empty() {
            self.remove_expired()?;
            match self.evict()? {
                EvictionOutcome::WaitingForCommit => return Ok(false),
                EvictionOutcome::Behind => return Ok(true),
                EvictionOutcome::Enough | EvictionOutcome::LimitReached => {}
            }
        }

        let mut prefetched = 0;
        while !self.entry.is_full() && !self.waiting.is_empty() {
            if prefetched == 0 {
                prefetched = self.prefetch();
            }
            let WaitingRequest { request, since_ms } = self.waiting.pop_front().expect("not empty");
            prefetched -= 1;

            let is_large = is_large_batch(&request);
            let had_memory = match request {
                // A handover has moved the partition since the request was routed.
                _ if !self.entry.has(request.partition()) => {
                    request.fail(&RequestError::NotLeader { leader: None });
                    continue;
                }
                Request::Writes { partition, writes, answer } => {
                    self.run_writes(partition, writes, answer, since_ms)?
                }
                Request::Batch(submitted) => self.run_batch(submitted, since_ms)?,
            };
            if !had_memory {
                return Ok(false);
            }

            // A large batch needs a commit to itself, so the other requests go before the next one.
            if is_large {
                self.waiting.make_contiguous().sort_by_key(|next| is_large_batch(&next.request));
            }
        }

        Ok(!self.waiting.is_empty() || self.may_remove_expired() || self.eviction.is_due)
    }

    /// Returns whether there are expired keys, and earlier removals leave room for more. Requests
    /// would otherwise wait for the commit of all removals that have piled up.
    fn may_remove_expired(&self) -> bool {
        !self.expiring.partitions.is_empty()
            && self.expiring.last_full_entry <= self.machine.state.applied
    }

    /// Returns whether the next request has waited too long for eviction to catch up. The wait is
    /// bounded because a single write, such as a `COPY`, can add gigabytes.
    fn has_waited_long(&self) -> bool {
        const EVICTION_WAIT_MS: u64 = 500;
        let now_ms = self.executor.clock.monotonic_ms();
        self.waiting.front().is_some_and(|next| now_ms >= next.since_ms + EVICTION_WAIT_MS)
    }

    /// Prefetches the records of the next requests. Returns the number of requests that were
    /// prefetched, which is at least 1.
    fn prefetch(&self) -> usize {
        let mut keys = Prefetch::new();
        let mut count = 0;
        while let Some(waiting) = self.waiting.get(count).filter(|_| !keys.is_large_enough()) {
            count += 1;
            match &waiting.request {
                Request::Writes { partition, writes, .. } => keys.add_writes(*partition, writes),
                // Skip a large batch. It may wait many turns for memory, and every turn would visit
                // its keys again.
                large if is_large_batch(large) => break,
                Request::Batch(submitted) => {
                    let batch = lock(&submitted.batch);
                    keys.add_batch(&*batch, batch.count());
                }
            }
        }

        keys.run(&*self.executor.engine);
        count
    }

    /// Removes expired keys, but only about as many as one command may, because the requests wait
    /// meanwhile.
    fn remove_expired(&mut self) -> Result<()> {
        if !self.may_remove_expired() {
            return Ok(());
        }

        let mut keys_left = u64::from(EXPIRED_PER_COMMAND);
        while !self.entry.is_full()
            && keys_left > 0
            && let Some(partition) = self.expiring.partitions.pop_front()
        {
            // A handover may have moved the partition since the sweep.
            if self.entry.has(partition) {
                let write = Write::ExpireDue { limit: EXPIRED_PER_COMMAND };
                let now_ms = self.executor.clock.monotonic_ms();
                let (keys_before, _) = self.entry.size_of(partition);
                self.run_writes(partition, vec![write], oneshot::channel().0, now_ms)?;

                let (keys_after, _) = self.entry.size_of(partition);
                keys_left = keys_left.saturating_sub(keys_before.saturating_sub(keys_after));

                if self.entry.take_has_more_due(partition) {
                    self.expiring.partitions.push_back(partition);
                }
            }
        }

        self.expiring.has_used_turn = self.entry.is_full() || keys_left == 0;
        if keys_left == 0 {
            self.expiring.last_full_entry = self.index;
        }
        Ok(())
    }

    fn evict(&mut self) -> Result<EvictionOutcome> {
        let entry = (&mut self.entry, self.is_first);
        let evicted = match self.eviction.run(self.executor, self.machine, entry)? {
            EvictionOutcome::Behind if self.has_waited_long() => EvictionOutcome::LimitReached,
            evicted => evicted,
        };
        self.expiring.has_used_turn |=
            evicted == EvictionOutcome::LimitReached && self.entry.is_full();

        // Hold the eviction events until the commit, attached to a reply that has no receiver.
        let events = mem::take(&mut self.entry.event_log().events);
        if !events.is_empty()
            && let Some(memory) = self.reserve(0)
        {
            let reply = HeldReply::Writes { answer: oneshot::channel().0, replies: Vec::new() };
            self.hold(reply, events, memory);
        }
        Ok(evicted)
    }

    /// Executes plain writes in the entry. Returns false if the writes are large and must wait for
    /// other large writes to commit.
    fn run_writes(
        &mut self,
        partition: PartitionId,
        writes: Vec<Write>,
        answer: ReplySender,
        since_ms: u64,
    ) -> Result<bool> {
        if !writes.iter().all(|write| self.entry.admits(partition, write)) {
            self.park(Request::Writes { partition, writes, answer }, since_ms);
            return Ok(true);
        }

        let rows = writes.iter().map(|write| self.entry.estimate_removed_rows(partition, write));
        let rows = rows.sum::<Result<u64, _>>()?;
        if let Err(error) =
            self.executor.check_limits(self.group, self.eviction.is_full, &writes, rows)
        {
            drop(answer.send(Err(error)));
            return Ok(true);
        }

        let Some(memory) = self.reserve(writes.iter().map(Write::size_bytes).sum()) else {
            let request = Request::Writes { partition, writes, answer };
            self.waiting.push_front(WaitingRequest { request, since_ms });
            return Ok(false);
        };

        let step = TransactionStep::of(&writes);
        let traffic = &self.executor.worker.partitions.of(partition).traffic;
        traffic.add_writes(writes.len() as u64);
        let replies = self.entry.write_all(partition, writes)?;
        let events = mem::take(&mut self.entry.event_log().events);
        self.hold(HeldReply::Writes { answer, replies }, events, memory);

        if step != TransactionStep::None {
            self.step = step;
            // This transaction step may have released locks, so retry the parked requests.
            self.parked.drain(..).rev().for_each(|parked| self.waiting.push_front(parked));
        }
        Ok(true)
    }

    /// Runs as many of a batch's requests as possible. The sender resubmits the rest after the
    /// commit, so that no request overtakes another. Returns false in the same case as
    /// [`Execution::run_writes`].
    fn run_batch(&mut self, submitted: SubmittedBatch, since_ms: u64) -> Result<bool> {
        let Some(memory) = self.reserve(submitted.request_bytes) else {
            self.waiting
                .push_front(WaitingRequest { request: Request::Batch(submitted), since_ms });
            return Ok(false);
        };

        // Reserve space for the queued batches too, assuming that they are about the same size.
        let mut batch = lock(&submitted.batch);
        let batches = self.waiting.len() + 1;
        self.entry.reserve(batch.count() * batches, submitted.request_bytes * batches);

        let ran = match batch.is_bulk() {
            true => self.executor.blocking.run(|| self.run_requests(&mut *batch, &submitted))?,
            false => self.run_requests(&mut *batch, &submitted)?,
        };
        if let Some(ran) = ran.as_ref().filter(|_| is_active(Bug::NotifyBeforeCommit)) {
            batch.committed(ran.outcome.progress.done);
        }
        drop(batch);

        match ran {
            None => self.park(Request::Batch(submitted), since_ms),
            Some(ran) if ran.outcome.progress.done == 0 => submitted.end(Ok(ran.outcome)),
            Some(ExecutedBatch { outcome, refused, events, reply_bytes }) => {
                // A read-only batch needs proof that no other leader has written in the meantime.
                // Without a lease, committing an entry provides that proof. A refusal reveals no
                // data, and must not write to a disk that is nearly full.
                if refused < outcome.progress.done
                    && !self.entry.is_required()
                    && !is_leased(&self.machine.lease, self.executor.clock.boot_us())
                {
                    self.entry.require(submitted.partition);
                }
                self.hold(HeldReply::Batch { submitted, outcome, reply_bytes }, events, memory);
            }
        }
        Ok(true)
    }

    /// Runs requests until one of them cannot run yet. Returns `None` if the first request is
    /// blocked by a lock.
    fn run_requests(
        &mut self,
        batch: &mut dyn RequestBatch,
        submitted: &SubmittedBatch,
    ) -> Result<Option<ExecutedBatch>> {
        if self.uses_locked_key(batch) || self.follows_parked_pop(batch) {
            return Ok(None);
        }

        if let ControlFlow::Break(result) = self.check_ticket(batch)? {
            return Ok(result);
        }

        let fetched = &submitted.fetched[..];
        let partitions = &*self.executor.worker.partitions;
        let others = OtherPartitions { fetched, partitions, needed: OnceLock::new() };
        let mut admission = BatchAdmission::new(self.executor, self.group, self.eviction.is_full);
        let mut done = 0;
        let mut refused = 0;
        let mut is_declined = false;
        let mut reply_bytes = 0;
        let mut events = Vec::new();
        let partitioner = batch.partitioner();

        while done < batch.count()
            && self.entry.has(batch.partition(done))
            && (done == 0 || (!self.entry.is_exhausted() && reply_bytes < batch::STEP_BYTES_MAX))
            && (done == 0 || !batch.ends_before(done))
            && !admission.yields_before(batch, done)
        {
            // A panic must not stop the executor. The request is retried as an optimistic
            // transaction, where a panic fails only the requests that are committed together with
            // it.
            let partition = batch.partition(done);
            let run = |transaction: &mut Transaction<'_>| {
                let ran = catch_unwind(AssertUnwindSafe(|| batch.run(done, transaction)));
                ran.unwrap_or(Err(Abort::Declined)).map(|bytes| reply_bytes += bytes)
            };
            let result = self.entry.run(&partitioner, partition, &others, &mut admission, run)?;

            let traffic = &partitions.of(partition).traffic;
            traffic.sample(batch, done);

            match result.map_err(|abort| (abort, admission.discard())) {
                Ok(()) => match admission.accept() {
                    0 => traffic.add_reads(1),
                    writes => traffic.add_writes(writes),
                },
                // An optimistic transaction may still accept the request, because it keeps only the
                // last write to each key.
                Err((_, Some(AdmissionStop::Refused(RequestError::Refused(_)))))
                    if batch.is_bulk() =>
                {
                    is_declined = true;
                    break;
                }
                Err((_, Some(AdmissionStop::Refused(error)))) => {
                    batch.refuse(done, error);
                    refused += 1;
                }
                Err((Abort::Closed(why), None)) => {
                    batch.refuse(done, RequestError::TryLater(why.to_string()));
                    refused += 1;
                }
                Err((Abort::Restart, None)) => continue,
                Err((Abort::Locked, None)) if done == 0 => return Ok(None),
                Err((Abort::Locked, None) | (_, Some(AdmissionStop::Yield))) => break,
                Err((_, None)) => {
                    is_declined = others.needed.get().is_none();
                    break;
                }
            }

            events.append(&mut self.entry.event_log().events);
            done += 1;
        }

        self.store_receipt(batch, done)?;

        let needed = others.needed.into_inner().map(Box::new);
        let awaited = admission.into_keys_with_waiters();
        let outcome =
            BatchOutcome { progress: BatchProgress { done, is_declined }, needed, awaited };
        Ok(Some(ExecutedBatch { outcome, refused, events, reply_bytes }))
    }

    /// Returns whether the first request of `batch` names a locked key and would have to be rolled
    /// back. A parked batch is retried after every step of any transaction, and this check is
    /// cheaper than a rollback.
    fn uses_locked_key(&self, batch: &dyn RequestBatch) -> bool {
        let mut is_locked = false;
        batch.each_key(0, &mut |partition, key| {
            is_locked |= self.entry.has_locked_key(partition, slice::from_ref(key));
        });
        is_locked
    }

    /// Returns whether `batch` is the pop of a blocked client, and an earlier client's pop from the
    /// same key is parked. That happens to a move whose destination is locked.
    fn follows_parked_pop(&self, batch: &dyn RequestBatch) -> bool {
        if self.parked.is_empty() {
            return false;
        }
        let Some((key, id)) = batch.waiter() else { return false };

        self.parked.iter().any(|parked| {
            let Request::Batch(submitted) = &parked.request else { return false };
            let waiter = lock(&submitted.batch).waiter();
            waiter.is_some_and(|(other_key, other)| other_key == key && other < id)
        })
    }

    /// Reserves `bytes` of memory for requests. Large requests get their memory in arrival order.
    fn reserve(&self, bytes: usize) -> Option<InFlightGuard> {
        let may_reserve = bytes < LARGE_BYTES || !self.is_out_of_memory.get();
        let memory = may_reserve.then(|| self.executor.uncommitted_writes.reserve(bytes)).flatten();
        self.is_out_of_memory.set(self.is_out_of_memory.get() || memory.is_none());
        memory
    }

    fn hold(&mut self, reply: HeldReply, events: Vec<KeyEvent>, memory: InFlightGuard) {
        self.executor.metrics.proposals.inc();

        let is_open = self.entry.is_required();
        let index = if is_open { self.index } else { LogIndex(self.index.0 - 1) };
        let seen = SeenState { group: self.group, term: self.term, index, is_open };
        self.executed.push(ExecutedRequest { seen, events, reply, _memory: memory });
    }

    fn park(&mut self, request: Request, since_ms: u64) {
        if !request.is_abandoned() {
            self.parked.push(WaitingRequest { request, since_ms });
        }
    }
}

/// Returns whether `request` is a batch that is too large to consist of ordinary commands.
fn is_large_batch(request: &Request) -> bool {
    matches!(request, Request::Batch(large) if large.request_bytes > 2 * batch::STEP_BYTES_MAX)
}

/// The result of running a batch's requests in an entry.
#[derive(Default)]
pub(super) struct ExecutedBatch {
    pub outcome: BatchOutcome,
    /// The number of finished requests that were refused.
    pub refused: usize,
    events: Vec<KeyEvent>,
    reply_bytes: usize,
}
