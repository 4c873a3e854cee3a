//! A leader runs the requests that wait, and makes an entry of their writes.

use std::cell::Cell;
use std::collections::VecDeque;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use flin_data::apply::{ExecutedEntry, MeteredReader, OpenEntry};
use flin_data::operation::{PREPARE_BYTES_MAX, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_mutant::{Bug, is_active};
use flin_storage::ids::{FeatureLevel, GroupId, PartitionId};

use super::job::{JobContext, JobOutcome, OtherPartitions, SubmittedJob};
use super::leader::{ExecutedRequest, Expiring, HeldReply, Leader, WaitingRequest};
use super::prefetch::Prefetch;
use super::progress::{Proposal, TransactionStep};
use super::sweep::EXPIRED_PER_COMMAND;
use super::task::{Permit, Request};
use super::uncommitted::UncommittedEntry;
use super::{Executor, StateMachine};
use crate::error::Fatal;
use crate::mailbox::Input;
use crate::read::partitions::is_leased;
use crate::routing::completion::ReplySender;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::{GroupWrites, RequestError};

/// A removed row takes about 512 bytes until the engine has it, and the budget of large writes is a thirty-second of the memory. So
/// a request that removes a row for so many bytes of that budget takes all memory.
const BUDGET_BYTES_PER_REMOVED_ROW: u64 = 512 / 32;

/// The largest request, with room for the smaller ones before it. A larger entry would fit into no message between nodes.
const ENTRY_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

/// An entry while requests run in it.
struct Execution<'a> {
    executor: &'a Executor,
    group: GroupId,
    machine: &'a StateMachine,
    entry: OpenEntry<'a>,
    waiting: &'a mut VecDeque<WaitingRequest>,
    parked: &'a mut Vec<WaitingRequest>,
    expiring: &'a mut Expiring,
    executed: Vec<ExecutedRequest>,
    step: TransactionStep,
    /// Whether an older large write of this executor waits for room.
    is_out_of_room: &'a Cell<bool>,
}

impl Executor {
    /// Queues new requests at their groups, and refuses those that this node cannot take.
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

    /// Executes one entry in each group with requests. Returns whether a group could go on at once.
    pub(super) fn execute(&mut self) -> Result<bool, Fatal> {
        let (mut has_more, mut wakes_worker) = (false, false);
        let now_ms = self.clock.monotonic_ms();
        // The group with the oldest request runs first. If a large write has to wait for memory, later large writes wait behind it.
        let (mut busy, is_out_of_room) =
            (Vec::from_iter(mem::take(&mut self.busy)), Cell::new(false));
        busy.sort_by_cached_key(|group| {
            Some(self.groups.get(group)?.leader.waiting.front()?.since_ms)
        });
        for group in busy {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            let mut leader = mem::take(&mut machine.leader);
            leader.expire(now_ms);
            let earlier = leader.uncommitted.len();
            let applied = machine.state.applied;
            if let Some(permit) = leader.permit.filter(|permit| applied >= permit.after)
                && leader.has_work()
                && !leader.uncommitted.is_full()
            {
                has_more |= self.execute_entry(group, &mut leader, permit, &is_out_of_room)?;
            }
            // Wake the worker only for the first uncommitted entry. It collects later ones when the earlier entry is committed.
            wakes_worker |= earlier == 0 && leader.uncommitted.len() > 0;
            if leader.has_work() || !leader.parked.is_empty() {
                self.busy.insert(group);
            }
            self.groups.get_mut(&group).expect("it was there above").leader = leader;
        }
        if wakes_worker {
            self.worker.tell(Input::Progress);
        }
        Ok(has_more)
    }

    /// Whether this node leads `group`, and all its replicas are known to read the entries of this version.
    pub(super) fn may_execute(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|machine| {
            machine.leader.permit.is_some()
                && (machine.state.is_separate
                    || self.cluster_view.topology().allows(FeatureLevel::OLDEST_SERVED))
        })
    }

    /// Runs requests until an entry is full. Returns whether more of them could run.
    fn execute_entry(
        &self,
        group: GroupId,
        leader: &mut Leader,
        permit: Permit,
        is_out_of_room: &Cell<bool>,
    ) -> Result<bool, Fatal> {
        let machine = &self.groups[&group];
        let Leader { waiting, parked, expiring, uncommitted, .. } = leader;
        let (mut prefetch, mut next) = (Prefetch::default(), waiting.iter());
        while let Some(waiting) = next.next().filter(|_| !prefetch.is_full()) {
            prefetch.add_request(&waiting.request);
        }
        prefetch.run(&*self.engine);

        uncommitted.index();
        let overlay = uncommitted.over(&*self.engine);
        let reader = MeteredReader::new(&overlay);
        let before =
            |partition| uncommitted.state(partition).or_else(|| machine.partitions.get(&partition));
        let index = uncommitted.last_index().unwrap_or(machine.state.applied).next();
        let mut entry = OpenEntry::new(&reader, &before, self.clock.now());
        let has_events = self.worker.change_feeds.is_used() || self.worker.event_sink().is_some();
        entry.event_log().is_enabled = has_events;

        let (executed, step) = (Vec::new(), TransactionStep::None);
        let mut execution = Execution {
            executor: self,
            group,
            machine,
            entry,
            waiting,
            parked,
            expiring,
            executed,
            step,
            is_out_of_room,
        };
        let has_more = self.queue.while_executing(|| execution.fill())?;
        let Execution { entry, executed, step, .. } = execution;

        let term = permit.term;
        if let Some(entry) = entry.finish(group, index)? {
            let ExecutedEntry { data, batch, sections } = entry;
            if data.len() > ENTRY_BYTES_MAX {
                refuse_too_large(executed);
                return Ok(has_more);
            }
            if is_active(Bug::PublishBeforeCommit) {
                self.engine.write(batch.clone())?;
            }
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
        leader.uncommitted.hold(executed.iter().map(ExecutedRequest::size_bytes).sum());
        match leader.uncommitted.last_index() {
            Some(last) => leader.executed.insert(last, term, executed),
            // These requests wrote nothing and read only committed rows, so their replies can leave now.
            None => executed.into_iter().for_each(|request| request.complete(None)),
        }
        Ok(has_more)
    }
}

impl Execution<'_> {
    /// Removes expired keys, and runs waiting requests. Returns true if the next entry could go on at once.
    fn fill(&mut self) -> Result<bool, Fatal> {
        if !mem::take(&mut self.expiring.has_filled_entry) || self.waiting.is_empty() {
            self.remove_expired()?;
        }
        while !self.entry.is_full() {
            let Some(WaitingRequest { request, since_ms }) = self.waiting.pop_front() else {
                break;
            };
            match request {
                // A hand-over has moved the partition since the request was routed.
                _ if !self.entry.has(request.partition()) => {
                    request.fail(&RequestError::NotLeader { leader: None })
                }
                Request::Writes { partition, writes, answer } => {
                    if !self.run_writes(partition, writes, answer, since_ms)? {
                        return Ok(false);
                    }
                }
                Request::Jobs { jobs, context } => self.run_jobs(jobs, context, since_ms)?,
            }
        }
        Ok(!self.waiting.is_empty() || !self.expiring.partitions.is_empty())
    }

    fn remove_expired(&mut self) -> Result<(), Fatal> {
        while !self.entry.is_full()
            && let Some(partition) = self.expiring.partitions.pop_front()
        {
            // A hand-over may have moved the partition since the sweep.
            if self.entry.has(partition) {
                let write = Write::ExpireDue { limit: EXPIRED_PER_COMMAND };
                let now_ms = self.executor.clock.monotonic_ms();
                let writes = GroupWrites::of(partition, vec![write]);
                self.run_writes(partition, writes, ReplySender::ignored(), now_ms)?;
            }
        }
        self.expiring.has_filled_entry = self.entry.is_full();
        Ok(())
    }

    /// Returns false if the writes are large, and have to wait until other large ones are committed.
    fn run_writes(
        &mut self,
        partition: PartitionId,
        writes: GroupWrites,
        answer: ReplySender,
        since_ms: u64,
    ) -> Result<bool, Fatal> {
        if !writes.writes.iter().all(|(partition, write)| self.entry.admits(*partition, write)) {
            // Only the writes of the partition with the lock have to wait.
            match writes.writes.iter().all(|(other, _)| *other == partition) {
                true => self.park(Request::Writes { partition, writes, answer }, since_ms),
                false => decline(answer),
            }
            return Ok(true);
        }
        if let Err(error) = self.check_removals(&writes)?.and_then(|()| self.check_space(&writes)) {
            drop(answer.send(Err(error)));
            return Ok(true);
        }
        let bytes = writes.iter().map(Write::size_bytes).sum();
        let may_reserve = bytes < LARGE_BYTES || !self.is_out_of_room.get();
        let Some(bytes) =
            may_reserve.then(|| self.executor.uncommitted_writes.reserve(bytes)).flatten()
        else {
            self.is_out_of_room.set(true);
            let request = Request::Writes { partition, writes, answer };
            self.waiting.push_front(WaitingRequest { request, since_ms });
            return Ok(false);
        };
        let step = TransactionStep::of(&writes);
        let GroupWrites { writes, is_atomic } = writes;
        writes.iter().for_each(|(partition, _)| self.count_write(*partition));
        match self.entry.write_all(writes, is_atomic)? {
            Some(replies) => self.hold(HeldReply::Writes { answer, replies, _bytes: bytes }),
            None => decline(answer),
        }
        if step != TransactionStep::None {
            self.step = step;
            // This step of a transaction may have released locks, so the parked requests try again.
            self.parked.drain(..).rev().for_each(|parked| self.waiting.push_front(parked));
        }
        Ok(true)
    }

    /// Runs the jobs of one client, until one of them cannot run now or the entry is full.
    fn run_jobs(
        &mut self,
        mut jobs: VecDeque<SubmittedJob>,
        context: JobContext,
        since_ms: u64,
    ) -> Result<(), Fatal> {
        while let Some(submitted) = jobs.front() {
            if self.entry.is_full() {
                let request = Request::Jobs { jobs, context };
                self.waiting.push_front(WaitingRequest { request, since_ms });
                break;
            }
            let partitions = &self.executor.worker.partitions;
            let others = OtherPartitions { context: &context, partitions, needed: OnceLock::new() };
            // A panic must not stop the executor. The job runs again on a thread of its own, where only that job fails.
            let run = |transaction: &mut Transaction<'_>| {
                catch_unwind(AssertUnwindSafe(|| submitted.job.run(transaction)))
                    .unwrap_or(Err(Abort::Declined))
            };
            let named = (context.partition, submitted.job.keys());
            let result = self.entry.run(context.partitions, named, &others, run)?;
            let needed = others.needed.into_inner();
            match result {
                Ok(()) => {
                    self.hold_job(jobs.pop_front().expect("it has just run"), context.partition)
                }
                Err(Abort::Restart) => {}
                Err(Abort::Locked) => {
                    self.park(Request::Jobs { jobs, context }, since_ms);
                    break;
                }
                Err(_) => {
                    let mut needed =
                        needed.map(|(partition, read)| JobOutcome::Needs(partition, read));
                    jobs.drain(..)
                        .for_each(|job| job.end(needed.take().unwrap_or(JobOutcome::Declined)));
                }
            }
        }
        Ok(())
    }

    fn hold_job(&mut self, submitted: SubmittedJob, partition: PartitionId) {
        // A job that only read needs proof that no other leader has written. Without a lease, the commit of an entry is that proof.
        if !self.entry.is_required()
            && !is_leased(&self.machine.lease, self.executor.clock.boot_us())
        {
            self.entry.require(partition);
        }
        if is_active(Bug::NotifyBeforeCommit) {
            submitted.job.committed();
        }
        self.count_write(partition);
        self.hold(HeldReply::Job(submitted));
    }

    fn count_write(&self, partition: PartitionId) {
        self.executor.worker.partitions.of(partition).traffic.count_write();
    }

    fn hold(&mut self, reply: HeldReply) {
        self.executor.metrics.proposals.inc();
        let events = mem::take(&mut self.entry.event_log().events);
        self.executed.push(ExecutedRequest { events, reply });
    }

    fn park(&mut self, request: Request, since_ms: u64) {
        if !request.is_abandoned() {
            self.parked.push(WaitingRequest { request, since_ms });
        }
    }

    /// Refuses writes that would take all memory, on every replica and again after each restart. The outer error is the engine's.
    fn check_removals(&mut self, writes: &GroupWrites) -> Result<Result<(), RequestError>, Fatal> {
        let mut rows = 0;
        for (partition, write) in &writes.writes {
            rows += self.entry.removed_rows(*partition, write)?;
        }
        let Executor { uncommitted_writes, worker, .. } = self.executor;
        let budget_bytes = uncommitted_writes.bytes_max() * worker.executors.queues().len() as u64;
        let rows_max = budget_bytes / BUDGET_BYTES_PER_REMOVED_ROW;
        if rows <= rows_max {
            return Ok(Ok(()));
        }
        Ok(Err(RequestError::Refused(format!(
            "the request would remove {rows} rows at once, and the memory of the node allows {rows_max}: remove fewer at a time"
        ))))
    }

    /// Refuses writes that add data while the disk of a member is nearly full. One that waits for a snapshot does not count: it gets
    /// no entries, and refuses a snapshot that does not fit.
    fn check_space(&self, writes: &GroupWrites) -> Result<(), RequestError> {
        let Executor { cluster_view, clock, .. } = self.executor;
        if !cluster_view.space_is_short() || !writes.iter().any(Write::grows) {
            return Ok(());
        }
        let nodes = self.machine.state.configuration.nodes.values().copied();
        let nodes = nodes.filter(|node| !cluster_view.awaits_snapshot(self.group, *node));
        cluster_view.short_of_space(nodes, clock.monotonic_ms()).map_or(Ok(()), |node| {
            Err(RequestError::NoSpace(format!(
                "the disk of node {} is nearly full; delete keys, or give the nodes larger disks",
                cluster_view.name_of(node)
            )))
        })
    }
}

/// Ends the requests of an entry that is too large to be proposed. The last one has made it so.
fn refuse_too_large(mut executed: Vec<ExecutedRequest>) {
    if let Some(last) = executed.pop() {
        let mib = PREPARE_BYTES_MAX >> 20;
        last.fail(&RequestError::Refused(format!(
            "the request writes more than {mib} MiB at once: use smaller ones"
        )));
    }
    let error =
        RequestError::TryLater("another request in the same log entry was too large".into());
    executed.into_iter().for_each(|request| request.fail(&error));
}

/// Ends writes of several partitions that cannot run together. As after a change of leader, nothing is done and their sender finds
/// another way.
fn decline(answer: ReplySender) {
    drop(answer.send(Err(RequestError::NotLeader { leader: None })));
}
