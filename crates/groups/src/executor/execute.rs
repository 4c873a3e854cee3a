//! Runs the waiting requests on a leader and turns their writes into a log entry.

use std::cell::Cell;
use std::collections::VecDeque;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::OnceLock;

use flin_data::apply::{ExecutedEntry, MeteredReader, OpenEntry};
use flin_data::event::KeyEvent;
use flin_data::operation::{PREPARE_BYTES_MAX, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_storage::ids::{FeatureLevel, GroupId, PartitionId};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;
use tokio::sync::oneshot;

use super::admission::{AdmissionStop, BatchAdmission, too_large_error};
use super::batch::{BatchOutcome, OtherPartitions, SubmittedBatch};
use super::eviction::{Eviction, EvictionOutcome};
use super::leader::{ExecutedRequest, ExpiryQueue, HeldReply, Leader, WaitingRequest};
use super::progress::{Proposal, TransactionStep};
use super::sweep::EXPIRED_PER_COMMAND;
use super::task::{Permit, Request};
use super::uncommitted::UncommittedEntry;
use super::{Executor, StateMachine};
use crate::batch::{self, BatchProgress, RequestBatch};
use crate::error::Result;
use crate::mailbox::Input;
use crate::prefetch::Prefetch;
use crate::read::partitions::is_leased;
use crate::routing::in_flight::{InFlightGuard, LARGE_BYTES};
use crate::routing::requests::{ReplySender, RequestError};

/// The maximum size of an entry: the largest possible request, plus space for smaller requests
/// before it. A larger entry would not fit in a message between nodes.
const ENTRY_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

/// The state of an entry while requests are being executed into it.
struct Execution<'a> {
    executor: &'a Executor,
    group: GroupId,
    machine: &'a StateMachine,
    entry: OpenEntry<'a>,
    /// Whether all earlier entries are committed.
    is_first: bool,
    waiting: &'a mut VecDeque<WaitingRequest>,
    parked: &'a mut Vec<WaitingRequest>,
    expiring: &'a mut ExpiryQueue,
    eviction: &'a mut Eviction,
    executed: Vec<ExecutedRequest>,
    step: TransactionStep,
    /// Whether an older large write in this executor is waiting for memory.
    is_out_of_memory: &'a Cell<bool>,
}

impl Executor {
    /// Queues new requests with their groups, and rejects requests that this node cannot execute.
    pub(super) fn admit(&mut self, requests: Vec<(GroupId, Request)>) {
        let since_ms = self.clock.monotonic_ms();
        for (group, request) in requests {
            let may_execute = self.may_execute(group);
            match self.groups.get_mut(&group).filter(|_| may_execute) {
                Some(machine) => {
                    machine.leader.waiting.push_back(WaitingRequest { request, since_ms });
                    self.busy.insert(group);
                }
                None => {
                    let leader = self.cluster_view.leadership(group).leader;
                    let leader = leader.filter(|leader| *leader != self.cluster_view.node());
                    request.fail(&RequestError::NotLeader { leader });
                }
            }
        }
    }

    /// Executes one entry in each group that has requests. Returns whether any group could continue
    /// immediately.
    pub(super) fn execute(&mut self) -> Result<bool> {
        let mut has_more = false;
        let mut wakes_worker = false;
        let now_ms = self.clock.monotonic_ms();

        // The group with the oldest request runs first. If a large write has to wait for memory,
        // later large writes wait behind it.
        let mut busy: Vec<_> = mem::take(&mut self.busy).into_iter().collect();
        let is_out_of_memory = Cell::new(false);
        busy.sort_by_cached_key(|group| {
            Some(self.groups.get(group)?.leader.waiting.front()?.since_ms)
        });

        for group in busy {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            let mut leader = mem::take(&mut machine.leader);
            leader.expire(now_ms);

            // Execution starts only after the entries that precede the permit have been applied.
            let earlier = leader.uncommitted.len();
            let applied = machine.state.applied;
            if let Some(permit) = leader.permit.filter(|permit| applied >= permit.after)
                && leader.has_work()
                && !leader.uncommitted.is_full()
            {
                let execute = || self.execute_entry(group, &mut leader, permit, &is_out_of_memory);
                has_more |= self.queue.while_executing(execute)?;
            }

            // Wake the worker only for the first uncommitted entry. It picks up later entries when
            // the earlier entry is committed.
            wakes_worker |= earlier == 0 && leader.uncommitted.len() > 0;
            if leader.has_work() || !leader.parked.is_empty() {
                self.busy.insert(group);
            }
            self.groups.get_mut(&group).expect("the group was looked up above").leader = leader;
        }

        if wakes_worker {
            self.worker.send(Input::Progress);
        }
        Ok(has_more)
    }

    /// Returns whether this node leads `group` and all of the group's replicas are known to
    /// understand this version's entries.
    pub(super) fn may_execute(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|machine| {
            machine.leader.permit.is_some()
                && (machine.state.is_separate
                    || self.cluster_view.topology().allows(FeatureLevel::OLDEST_SERVED))
        })
    }

    /// Runs requests until the entry is full. Returns whether more requests could run immediately.
    fn execute_entry(
        &self,
        group: GroupId,
        leader: &mut Leader,
        permit: Permit,
        is_out_of_memory: &Cell<bool>,
    ) -> Result<bool> {
        let machine = &self.groups[&group];
        let Leader { waiting, parked, expiring, eviction, uncommitted, .. } = leader;

        // Requests read the uncommitted rows of earlier entries, layered over the engine.
        uncommitted.build_row_index();
        let overlay = uncommitted.over(&*self.engine);
        let reader = MeteredReader::new(&overlay);
        let before =
            |partition| uncommitted.state(partition).or_else(|| machine.partitions.get(&partition));

        let index = uncommitted.last_index().unwrap_or(machine.state.applied).next();
        let level = self.cluster_view.topology().entry_feature_level();
        let mut entry = OpenEntry::new(&reader, &before, level, self.clock.now());
        let has_events = self.worker.change_feeds.is_used() || self.worker.event_sink().is_some();
        entry.event_log().is_enabled = has_events;

        let mut execution = Execution {
            executor: self,
            group,
            machine,
            entry,
            is_first: uncommitted.len() == 0,
            waiting,
            parked,
            expiring,
            eviction,
            executed: Vec::new(),
            step: TransactionStep::None,
            is_out_of_memory,
        };
        let has_more = execution.fill()?;
        let Execution { entry, executed, step, .. } = execution;

        let term = permit.term;
        if let Some(ExecutedEntry { data, batch, sections }) = entry.finish(group, index)? {
            if data.len() > ENTRY_BYTES_MAX {
                fail_oversized_entry(executed);
                return Ok(has_more);
            }

            if is_active(Bug::PublishBeforeCommit) {
                self.engine.write(batch.clone())?;
            }

            leader.eviction.candidates.note(&batch.edits);
            let data_bytes = data.len();
            self.progress.propose(Proposal { group, permit: permit.id, index, data, step });
            let entry = UncommittedEntry {
                index,
                term,
                sections,
                batch,
                data_bytes,
                held_bytes: 0,
                has_events,
            };
            leader.uncommitted.push(entry);
        } else if is_active(Bug::ReplyBeforeCommit) {
            executed.into_iter().for_each(|request| request.complete(None));
            return Ok(has_more);
        }

        // A reply may depend on any uncommitted entry, so it waits for the last one to commit.
        leader.uncommitted.hold(executed.iter().map(ExecutedRequest::size_bytes).sum());
        match leader.uncommitted.last_index() {
            Some(last) => leader.executed.insert(last, term, executed),
            // These requests wrote nothing and read only committed rows, so their replies can be
            // sent immediately.
            None => executed.into_iter().for_each(|request| request.complete(None)),
        }
        Ok(has_more)
    }
}

impl Execution<'_> {
    /// Removes expired keys, evicts keys, and runs waiting requests. Returns true if the next entry
    /// could start immediately.
    fn fill(&mut self) -> Result<bool> {
        // If removals filled the previous entry, skip them this time so that requests get a turn.
        if !mem::take(&mut self.expiring.has_filled_entry) || self.waiting.is_empty() {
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
        }

        Ok(!self.waiting.is_empty() || !self.expiring.partitions.is_empty() || self.eviction.is_due)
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
                Request::Batch(large) if large.request_bytes > 2 * batch::STEP_BYTES_MAX => break,
                Request::Batch(submitted) => {
                    let batch = lock(&submitted.batch);
                    keys.add_batch(&*batch, batch.count());
                }
            }
        }

        keys.run(&*self.executor.engine);
        count
    }

    fn remove_expired(&mut self) -> Result<()> {
        while !self.entry.is_full()
            && let Some(partition) = self.expiring.partitions.pop_front()
        {
            // A handover may have moved the partition since the sweep.
            if self.entry.has(partition) {
                let write = Write::ExpireDue { limit: EXPIRED_PER_COMMAND };
                let now_ms = self.executor.clock.monotonic_ms();
                self.run_writes(partition, vec![write], oneshot::channel().0, now_ms)?;
                if self.entry.take_has_more_timers(partition) {
                    self.expiring.partitions.push_back(partition);
                }
            }
        }
        self.expiring.has_filled_entry = self.entry.is_full();
        Ok(())
    }

    fn evict(&mut self) -> Result<EvictionOutcome> {
        let entry = (&mut self.entry, self.is_first);
        let evicted = match self.eviction.run(self.executor, self.machine, entry)? {
            EvictionOutcome::Behind if self.has_waited_long() => EvictionOutcome::LimitReached,
            evicted => evicted,
        };
        self.expiring.has_filled_entry |=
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
            Some(ExecutedBatch { outcome, events, reply_bytes }) => {
                // A read-only batch needs proof that no other leader has written in the meantime.
                // Without a lease, committing an entry provides that proof.
                if !self.entry.is_required()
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
        if self.uses_locked_key(batch) {
            return Ok(None);
        }

        let fetched = &submitted.fetched[..];
        let partitions = &*self.executor.worker.partitions;
        let others = OtherPartitions { fetched, partitions, needed: OnceLock::new() };
        let mut admission = BatchAdmission::new(self.executor, self.group, self.eviction.is_full);
        let mut done = 0;
        let mut is_declined = false;
        let mut reply_bytes = 0;
        let mut events = Vec::new();
        let partitioner = batch.partitioner();

        while done < batch.count()
            && self.entry.has(batch.partition(done))
            && (done == 0 || (!self.entry.is_exhausted() && reply_bytes < batch::STEP_BYTES_MAX))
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
                Err((_, Some(AdmissionStop::Refused(error)))) => batch.refuse(done, error),
                Err((Abort::Closed(why), None)) => {
                    batch.refuse(done, RequestError::TryLater(why.to_string()));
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

        let needed = others.needed.into_inner().map(Box::new);
        let awaited = admission.into_keys_with_waiters();
        let outcome =
            BatchOutcome { progress: BatchProgress { done, is_declined }, needed, awaited };
        Ok(Some(ExecutedBatch { outcome, events, reply_bytes }))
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

    /// Reserves `bytes` of memory for requests. Large requests get their memory in arrival order.
    fn reserve(&self, bytes: usize) -> Option<InFlightGuard> {
        let may_reserve = bytes < LARGE_BYTES || !self.is_out_of_memory.get();
        let memory = may_reserve.then(|| self.executor.uncommitted_writes.reserve(bytes)).flatten();
        self.is_out_of_memory.set(self.is_out_of_memory.get() || memory.is_none());
        memory
    }

    fn hold(&mut self, reply: HeldReply, events: Vec<KeyEvent>, memory: InFlightGuard) {
        self.executor.metrics.proposals.inc();
        self.executed.push(ExecutedRequest { events, reply, _memory: memory });
    }

    fn park(&mut self, request: Request, since_ms: u64) {
        if !request.is_abandoned() {
            self.parked.push(WaitingRequest { request, since_ms });
        }
    }
}

/// The result of running a batch's requests in an entry.
struct ExecutedBatch {
    outcome: BatchOutcome,
    events: Vec<KeyEvent>,
    reply_bytes: usize,
}

/// Fails the requests in an entry that is too large to propose. The last request exceeded the limit
/// and is rejected, while the others can be retried.
fn fail_oversized_entry(mut executed: Vec<ExecutedRequest>) {
    if let Some(last) = executed.pop() {
        last.fail(&too_large_error());
    }
    let error =
        RequestError::TryLater("another request in the same log entry was too large".into());
    executed.into_iter().for_each(|request| request.fail(&error));
}
