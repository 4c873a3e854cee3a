//! Runs read-only requests on their connection's thread, each against a point-in-time view of the
//! rows.
//!
//! A request first *opens* the partitions of its keys, which checks that this replica may answer,
//! and only then takes its view of the engine. Afterwards, it checks that its access was not
//! revoked in the meantime. The view is a single record if that is enough, and a snapshot
//! otherwise. On an event loop, the view accesses the disk only while [the disk is
//! quick](super::disk), and gives up after a few milliseconds of work. The request then runs again
//! on a thread that has left the loop.
//!
//! A request that takes seconds checks its access as soon as it has its snapshot, and then
//! [detaches](super::partitions::DetachedPartition) from its partitions. It thus delays no
//! handover, and later writes do not invalidate it.
//!
//! The requests of a batch run sequentially, so a request never sees an older state than the
//! previous one did.

use std::cell::Cell;
use std::slice;
use std::sync::Arc;

use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply};
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Abort, MemoryBudget, Slice, Transaction, is_locked, run_on_snapshot};
use flin_storage::engine::{Reader, Result as EngineResult};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use flin_storage::mutant::{Bug, is_active};

use crate::batch::{BatchProgress, RequestBatch, STEP_BYTES_MAX};
use crate::prefetch::Prefetch;
use crate::read::lease::Role;
use crate::read::local::{
    BudgetedReader, KEYS_MAX, LocalReader, RecordReader, view_insufficient_error,
};
use crate::read::partitions::{DetachedPartition, OpenPartition, Partitions, is_fresh, is_leased};
use crate::read::position::Positions;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::RequestError;

/// The approximate time limit of a step. The executor and other clients may be waiting for the same
/// event loop.
const STEP_US: u64 = 2_000;

/// The grounds on which this node's replica may answer reads.
pub(crate) enum ReadAccess {
    /// The replica is the leader and holds the lease.
    Lease,
    /// The replica is a follower and is fresh enough for stale reads.
    Fresh,
    /// The replica is at the positions that its leader reported.
    Positions(Positions),
    /// The replica was confirmed to be up to date after the requests arrived, and its role has not
    /// changed since.
    Confirmed(Role),
}

/// The thread on which a step runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Thread {
    /// The event loop, where the step blocks other tasks.
    EventLoop,
    /// A thread that has [left the loop](super::disk::Disk::leave_loop).
    Own,
    /// Like `Own`, but for a single request that was declined because it takes too long, such as a
    /// large `SINTER`. The request may use the given time slice.
    Dedicated(Slice),
}

/// The number of requests in a batch that a step answered, and the reason why it stopped.
#[derive(Clone, Copy)]
pub(crate) enum ReadStepOutcome {
    /// No request was answered because the replica does not have the required access.
    NotAllowed,
    /// All requests were answered, or as many as fit into the step's limits on reply size and time.
    Paused(usize),
    /// No request was answered because the first one would block the event loop.
    Slow,
    /// The next request ran into a lock or an expired key, lacks memory, or lost its access.
    Stopped(usize),
    /// The next request takes too long.
    Declined(usize),
}

/// The reason why a request was not answered.
enum UnansweredReason {
    NotAllowed,
    Slow,
    NeedsExecutor,
    Declined,
}

impl From<Abort> for UnansweredReason {
    fn from(abort: Abort) -> Self {
        if matches!(abort, Abort::Declined | Abort::TooLarge) {
            UnansweredReason::Declined
        } else {
            UnansweredReason::NeedsExecutor
        }
    }
}

/// The state shared by the requests of one step.
///
/// All requests arrived before the step began, so the clock readings taken at its start are valid
/// for each of them. A lease that covers that moment proves that no other leader had acknowledged a
/// write by then.
struct Step<'p> {
    reader: &'p LocalReader,
    access: &'p ReadAccess,
    thread: Thread,
    budget: Option<Arc<dyn MemoryBudget>>,
    now: Timestamp,
    boot_us: u64,
    /// A partition record that is blank except for the time of the partition being read.
    unlocked: PartitionState,
}

/// The state of a single request while it runs.
struct RunningRead<'a, 'p> {
    batch: &'a mut dyn RequestBatch,
    position: usize,
    step: &'a mut Step<'p>,
    /// The partitions of the request's keys, in ascending order.
    open: &'a [OpenPartition<'a>],
}

impl ReadStepOutcome {
    pub(crate) fn progress(self) -> BatchProgress {
        match self {
            ReadStepOutcome::NotAllowed | ReadStepOutcome::Slow => BatchProgress::default(),
            ReadStepOutcome::Paused(done) | ReadStepOutcome::Stopped(done) => {
                BatchProgress { done, is_declined: false }
            }
            ReadStepOutcome::Declined(done) => BatchProgress { done, is_declined: true },
        }
    }
}

impl Partitions {
    /// Runs up to `count` requests from the start of `batch`, on whichever thread suits them.
    pub(crate) async fn read(
        &self,
        batch: &mut dyn RequestBatch,
        count: usize,
        access: &ReadAccess,
    ) -> ReadStepOutcome {
        let Some(LocalReader { disk, .. }) = self.reader() else {
            return ReadStepOutcome::NotAllowed;
        };
        if disk.needs_readers() {
            let keys = Prefetch::of(batch, count.min(KEYS_MAX));
            Box::pin(disk.preload_on_reader(keys)).await;
        }

        let mut outcome = self.read_on(Thread::EventLoop, batch, count, access);
        if let ReadStepOutcome::Slow = outcome {
            let read = || self.read_on(Thread::Own, batch, count, access);
            outcome = Box::pin(disk.leave_loop(read)).await;
        }

        let ReadStepOutcome::Declined(done) = outcome else { return outcome };
        match batch.slice_on_own_thread(done) {
            None => outcome,
            // The declined request gets its thread in the next step.
            Some(_) if done > 0 => ReadStepOutcome::Paused(done),
            Some(slice) => {
                let read = || self.read_on(Thread::Dedicated(slice), batch, 1, access);
                disk.try_dedicate_thread(read).unwrap_or(outcome)
            }
        }
    }

    /// Runs one step on the current thread, whose kind is given by `thread`.
    pub(crate) fn read_on(
        &self,
        thread: Thread,
        batch: &mut dyn RequestBatch,
        count: usize,
        access: &ReadAccess,
    ) -> ReadStepOutcome {
        let Some(reader) = self.reader() else { return ReadStepOutcome::NotAllowed };

        let mut keys = count;
        if count == 1 {
            keys = 0;
            batch.each_key(0, &mut |_, _| keys += 1);
        }
        // Most batches have a single key, and prefetching one key is not worth allocating the
        // buffers.
        if keys > 1 {
            let keys = Prefetch::of(batch, count.min(KEYS_MAX));
            let missing = keys.run(&*reader.engine);
            if missing > 0 && reader.disk.is_fast() {
                reader.disk.preload(&keys, missing);
            }
        }

        let now = reader.clock.now();
        let boot_us = reader.clock.boot_us();
        let unlocked = PartitionState::blank();
        let budget = if thread == Thread::EventLoop { None } else { batch.memory_budget() };
        let step = &mut Step { reader, access, thread, budget, now, boot_us, unlocked };

        let mut done = 0;
        let mut reply_bytes = 0;
        let end = loop {
            let is_late = || done > 0 && reader.clock.boot_us() > boot_us + STEP_US;
            if done == count || reply_bytes >= STEP_BYTES_MAX || is_late() {
                break ReadStepOutcome::Paused(done);
            }

            match self.read_request(step, batch, done) {
                Ok(bytes) => {
                    done += 1;
                    reply_bytes += bytes;
                }
                Err(UnansweredReason::NotAllowed) if done == 0 => {
                    break ReadStepOutcome::NotAllowed;
                }
                Err(UnansweredReason::Slow) if done == 0 => break ReadStepOutcome::Slow,
                Err(UnansweredReason::Slow) => break ReadStepOutcome::Paused(done),
                Err(UnansweredReason::Declined) => break ReadStepOutcome::Declined(done),
                Err(_) => break ReadStepOutcome::Stopped(done),
            }
        };

        batch.committed(done);
        if matches!(access, ReadAccess::Positions(_)) {
            reader.follower_reads.inc_by(done as u64);
        }
        end
    }

    /// Runs one request and returns the size of its reply in bytes.
    fn read_request(
        &self,
        step: &mut Step<'_>,
        batch: &mut dyn RequestBatch,
        position: usize,
    ) -> Result<usize, UnansweredReason> {
        // Open the partitions in ascending order, so that two readers cannot deadlock.
        let mut keys = 0;
        let first = batch.partition(position);
        let mut others = Vec::new();
        batch.each_key(position, &mut |partition, _| {
            others.extend((partition != first).then_some(partition));
            keys += 1;
        });

        let open = |partition| {
            self.open_for(partition, step.access, step.boot_us).ok_or(UnansweredReason::NotAllowed)
        };
        let (mut one, mut many);
        let open = if others.is_empty() {
            one = open(first)?;
            slice::from_mut(&mut one)
        } else {
            others.push(first);
            others.sort_unstable();
            others.dedup();
            many = others.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
            &mut many[..]
        };

        let access = step.access;
        let bytes = if let Thread::Dedicated(_) = step.thread {
            self.read_detached(step, batch, position, open)?
        } else {
            let bytes = RunningRead { batch, position, step, open }.on_cheapest_view(keys)?;
            self.check_access(open, access)?;
            bytes
        };

        // Do not count keyless polls, which would make an idle partition look busy.
        if keys > 0 && matches!(access, ReadAccess::Lease | ReadAccess::Confirmed(_)) {
            open.iter().for_each(|opened| self.of(opened.partition).traffic.add_reads(1));
            self.of(first).traffic.sample(batch, position);
        }
        Ok(bytes)
    }

    /// Runs a slow request on a snapshot, without keeping its partitions locked.
    fn read_detached(
        &self,
        step: &mut Step<'_>,
        batch: &mut dyn RequestBatch,
        position: usize,
        open: &mut [OpenPartition<'_>],
    ) -> Result<usize, UnansweredReason> {
        let Step { reader, access, .. } = *step;
        let mut read = |view: &dyn Reader| {
            self.check_access(open, access)?;
            let detached: Vec<_> = open.iter_mut().filter_map(OpenPartition::detach).collect();

            let result = RunningRead { batch, position, step, open }.run(view, usize::MAX);
            if !detached.iter().all(DetachedPartition::is_intact) || self.differs() {
                return Err(UnansweredReason::NotAllowed);
            }
            Ok(result.map_err(|_| UnansweredReason::NeedsExecutor)??)
        };

        // The request mostly computes, so its time does not count against the disk. If the engine
        // fails, the request is retried in the executor, which stops the node.
        let mut result = None;
        let _ = reader.engine.with_snapshot(&mut |view| {
            result = Some(read(view));
            Ok(())
        });
        result.unwrap_or(Err(UnansweredReason::NeedsExecutor))
    }

    /// Fails if `access` has been lost since the partitions were opened. This must be called after
    /// the view has been taken.
    fn check_access(
        &self,
        open: &[OpenPartition<'_>],
        access: &ReadAccess,
    ) -> Result<(), UnansweredReason> {
        let is_valid = |opened: &OpenPartition<'_>| {
            opened.is_valid() && self.is_at_required_position(opened.partition, access)
        };
        let has_access = open.iter().all(is_valid) && !self.differs();
        if has_access { Ok(()) } else { Err(UnansweredReason::NotAllowed) }
    }

    /// Opens `partition` if its replica has `access` at the time `boot_us`.
    pub(super) fn open_for(
        &self,
        partition: PartitionId,
        access: &ReadAccess,
        boot_us: u64,
    ) -> Option<OpenPartition<'_>> {
        self.open(partition, |lease| match access {
            ReadAccess::Lease => is_leased(lease, boot_us),
            ReadAccess::Fresh => is_fresh(lease, boot_us),
            ReadAccess::Positions(_) => self.is_at_required_position(partition, access),
            ReadAccess::Confirmed(role) => Role::of(lease) == *role,
        })
    }

    /// Returns whether `partition` is at the position that `access` requires. Returns true if
    /// `access` is not based on positions.
    fn is_at_required_position(&self, partition: PartitionId, access: &ReadAccess) -> bool {
        let ReadAccess::Positions(positions) = access else { return true };
        positions.get(&partition).is_some_and(|position| {
            self.of(partition).current_position() == Some(*position)
                || is_active(Bug::ReadAtAnyPosition)
        })
    }
}

impl RunningRead<'_, '_> {
    /// Runs the request on the cheapest view that can serve it. `keys` is the number of keys that
    /// it names.
    fn on_cheapest_view(&mut self, keys: usize) -> Result<usize, UnansweredReason> {
        let Step { reader, thread, .. } = *self.step;
        if keys == 1
            && let Ok(result) = self.run(&RecordReader(reader), 1)
        {
            return result.map_err(UnansweredReason::from);
        }

        let LocalReader { engine, disk, .. } = reader;
        let mut result = None;
        let lookups = Cell::new(0);
        let mut run = |view: &dyn Reader| {
            let view = BudgetedReader::new(view, thread == Thread::EventLoop);
            let outcome = self.run(&view, usize::MAX);
            lookups.set(keys.max(1) + view.equivalent_lookups());
            outcome.map(|outcome| result = Some(outcome))
        };

        let is_complete = match thread {
            Thread::EventLoop if keys > KEYS_MAX => false,
            Thread::EventLoop if !disk.is_fast() => engine.with_memory(&mut run).unwrap_or(false),
            _ => disk.timed(&lookups, || engine.with_snapshot(&mut run)).is_ok(),
        };

        match result.filter(|_| is_complete) {
            Some(result) => result.map_err(UnansweredReason::from),
            None if thread == Thread::EventLoop => Err(UnansweredReason::Slow),
            // Retry in the executor, which stops the node if the engine is failing.
            None => Err(UnansweredReason::NeedsExecutor),
        }
    }

    /// Runs the request on `view`, which is consistent for at most `reads_max` reads.
    fn run(&mut self, view: &dyn Reader, reads_max: usize) -> EngineResult<Result<usize, Abort>> {
        let RunningRead { position, open, .. } = *self;
        let Step { reader, thread, ref budget, now, ref mut unlocked, .. } = *self.step;
        let mut reads = 0;
        let mut refusal = None::<RequestError>;
        let mut bytes = 0;
        let mut stored = None;
        let is_charged = self.batch.is_charged(position);

        let mut read = |rows: &dyn Reader, partition: PartitionId, read: &Read| {
            let Some(open) = open.iter().find(|opened| opened.partition == partition) else {
                return Ok(None);
            };

            // Without the cached time, the partition's record has to be read too, which counts as a
            // second read.
            let last_time = open.time_if_unlocked().filter(|_| !needs_record(read));
            reads += if last_time.is_some() { 1 } else { 2 };
            if reads > reads_max {
                return Err(view_insufficient_error());
            }

            let state = if let Some(last_time) = last_time {
                unlocked.last_time = last_time;
                Some(&*unlocked)
            } else {
                if stored.as_ref().is_none_or(|(loaded, _)| *loaded != partition) {
                    stored = PartitionState::load(rows, partition)?.map(|state| (partition, state));
                }
                stored.as_ref().map(|(_, state)| state)
            };
            let reply = match state {
                Some(state) => read_unlocked(rows, partition, state, now, read)?,
                None => None,
            };
            Ok(match reply {
                Some(reply) if !is_charged && reply.value_bytes() >= LARGE_BYTES => {
                    let tracked = reader.unsent_replies.track_replies(vec![reply]);
                    tracked
                        .map_err(|error| refusal = Some(error))
                        .ok()
                        .and_then(|mut replies| replies.pop())
                }
                reply => reply,
            })
        };

        let partitioner = self.batch.partitioner();
        let is_dedicated = matches!(thread, Thread::Dedicated(_));
        let slice = if let Thread::Dedicated(slice) = thread { slice } else { Slice::Short };
        let body = |transaction: &mut Transaction<'_>| {
            bytes = match is_dedicated {
                true => self.batch.run_on_own_thread(position, transaction)?,
                false => self.batch.run(position, transaction)?,
            };
            Ok(())
        };
        let budget = budget.as_ref();
        let result = run_on_snapshot(view, &partitioner, now, slice, budget, &mut read, body)?;

        Ok(match refusal {
            // The request's own intermediate results may have used up the memory for replies.
            Some(_) if is_dedicated => Err(Abort::Declined),
            Some(error) => {
                self.batch.refuse(position, error);
                Ok(0)
            }
            None => result.map(|()| bytes),
        })
    }
}

/// Returns whether `read` needs the partition's record.
fn needs_record(read: &Read) -> bool {
    matches!(read, Read::Transaction(_))
        || !(read.accesses_only_named_keys() || matches!(read, Read::Await { .. }))
}

/// Returns the reply to a read, or `None` if the read has to wait for a lock or a key has to be
/// expired first.
fn read_unlocked(
    rows: &dyn Reader,
    partition: PartitionId,
    state: &PartitionState,
    now: Timestamp,
    read: &Read,
) -> EngineResult<Option<Reply>> {
    if is_locked(&state.transactions, slice::from_ref(read), LogIndex(u64::MAX)) {
        return Ok(None);
    }
    Ok(match read_partition(rows, partition, state, now, read)? {
        ReadOutcome::Reply(reply) => Some(reply),
        ReadOutcome::ExpireFirst => None,
    })
}
