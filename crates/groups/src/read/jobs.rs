//! Runs requests that only read on the thread of their connection, each on the rows of one moment.
//!
//! A request first *opens* the partitions of its keys, which checks that this replica may answer,
//! and only then takes its view of the engine. Afterwards it checks that nothing was revoked
//! meanwhile. The view is one record if that suffices, and else a snapshot. On an event loop it has
//! the disk only while [that is quick](super::disk), and ends after some milliseconds of work.
//!
//! The requests of a job run one after the other, so none sees an older state than the one before.

use std::collections::BTreeMap;
use std::slice;

use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply};
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Abort, is_locked, run_on_snapshot};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Reader, Result as EngineResult};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

use crate::job::{Job, JobProgress, STEP_BYTES_MAX};
use crate::prefetch::Prefetch;
use crate::read::local::{KEYS_MAX, LocalReader, RecordReader, ShortReader, needs_other_view};
use crate::read::partitions::{OpenPartition, Partitions, Role, is_fresh, is_leased};
use crate::read::position::Position;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::RequestError;

/// A step ends after about so long. The executor and other clients may wait for the same event
/// loop.
const STEP_US: u64 = 2_000;

/// Why this node's replica may answer.
pub(crate) enum ReadAccess {
    /// It leads, and has the lease.
    Lease,
    /// It follows, and is recent enough for stale reads.
    Fresh,
    /// It is at the positions that its leader has told.
    Positions(BTreeMap<PartitionId, Position>),
    /// It has answered another read since the requests came, and has not changed its role.
    Confirmed(Role),
}

/// Where a step runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Thread {
    /// Others wait for it.
    EventLoop,
    /// It has [left the loop](super::disk::Disk::leave_loop).
    Own,
}

/// How many requests of a job were answered, and why no more.
#[derive(Clone, Copy)]
pub(crate) enum ReadsDone {
    /// None: the access is not given.
    NotAllowed,
    /// All, or as many as have room for their replies and fit into the time of a step.
    Paused(usize),
    /// None: the first one would hold up the event loop.
    Slow,
    /// The next one meets a lock or an expired key, or has lost the access.
    Stopped(usize),
    /// The next one takes too long.
    Declined(usize),
}

/// Why a request was not answered.
enum Miss {
    NotAllowed,
    Slow,
    NeedsExecutor,
    Declined,
}

impl From<Abort> for Miss {
    fn from(abort: Abort) -> Self {
        if abort == Abort::Declined { Miss::Declined } else { Miss::NeedsExecutor }
    }
}

/// What the requests of one step share.
///
/// All have arrived before it begins. So the clocks of that moment are right for each of them: a
/// lease that covers the moment proves that no other leader had acknowledged a write by then.
struct Step<'p> {
    reader: &'p LocalReader,
    access: &'p ReadAccess,
    thread: Thread,
    now: Timestamp,
    boot_us: u64,
    /// A record with nothing but the time of the partition that is read.
    unlocked: PartitionState,
}

/// One request while it runs.
struct Reading<'a, 'p> {
    job: &'a mut dyn Job,
    position: usize,
    step: &'a mut Step<'p>,
    /// The partitions of its keys, in ascending order.
    open: &'a [OpenPartition<'a>],
}

impl ReadsDone {
    pub(crate) fn progress(self) -> JobProgress {
        match self {
            ReadsDone::NotAllowed | ReadsDone::Slow => JobProgress::default(),
            ReadsDone::Paused(done) | ReadsDone::Stopped(done) => {
                JobProgress { done, is_declined: false }
            }
            ReadsDone::Declined(done) => JobProgress { done, is_declined: true },
        }
    }
}

impl Partitions {
    /// Runs some of the first `count` requests of `job`, on the thread that suits them.
    pub(crate) async fn read(
        &self,
        job: &mut dyn Job,
        count: usize,
        access: &ReadAccess,
    ) -> ReadsDone {
        let Some(LocalReader { disk, .. }) = self.reader() else { return ReadsDone::NotAllowed };
        if disk.needs_readers() {
            let keys = Prefetch::of(job, count.min(KEYS_MAX));
            Box::pin(disk.preload_on_reader(keys)).await;
        }
        match self.read_on(Thread::EventLoop, job, count, access) {
            ReadsDone::Slow => {
                Box::pin(disk.leave_loop(|| self.read_on(Thread::Own, job, count, access))).await
            }
            done => done,
        }
    }

    /// One step on this `thread`.
    pub(crate) fn read_on(
        &self,
        thread: Thread,
        job: &mut dyn Job,
        count: usize,
        access: &ReadAccess,
    ) -> ReadsDone {
        let Some(reader) = self.reader() else { return ReadsDone::NotAllowed };
        let mut keys = count;
        if count == 1 {
            keys = 0;
            job.each_key(0, &mut |_, _| keys += 1);
        }
        // Most jobs have a single key, which is not worth the buffers.
        if keys > 1 {
            let keys = Prefetch::of(job, count.min(KEYS_MAX));
            let missing = keys.run(&*reader.engine);
            if missing > 0 && reader.disk.is_quick() {
                reader.disk.preload(&keys, missing);
            }
        }

        let now = reader.clock.now();
        let boot_us = reader.clock.boot_us();
        let unlocked = PartitionState::blank();
        let step = &mut Step { reader, access, thread, now, boot_us, unlocked };

        let mut done = 0;
        let mut reply_bytes = 0;
        let end = loop {
            let is_late = || done > 0 && reader.clock.boot_us() > boot_us + STEP_US;
            if done == count || reply_bytes >= STEP_BYTES_MAX || is_late() {
                break ReadsDone::Paused(done);
            }

            match self.read_request(step, job, done) {
                Ok(bytes) => (done, reply_bytes) = (done + 1, reply_bytes + bytes),
                Err(Miss::NotAllowed) if done == 0 => break ReadsDone::NotAllowed,
                Err(Miss::Slow) if done == 0 => break ReadsDone::Slow,
                Err(Miss::Slow) => break ReadsDone::Paused(done),
                Err(Miss::Declined) => break ReadsDone::Declined(done),
                Err(_) => break ReadsDone::Stopped(done),
            }
        };

        job.committed(done);
        if matches!(access, ReadAccess::Positions(_)) {
            reader.follower_reads.inc_by(done as u64);
        }
        end
    }

    /// Runs one request, and returns the bytes of its reply.
    fn read_request(
        &self,
        step: &mut Step<'_>,
        job: &mut dyn Job,
        position: usize,
    ) -> Result<usize, Miss> {
        // Partitions are opened in ascending order, so that two readers never wait for each other.
        let mut keys = 0;
        let first = job.partition(position);
        let mut others = Vec::new();
        job.each_key(position, &mut |partition, _| {
            others.extend((partition != first).then_some(partition));
            keys += 1;
        });
        let open = |partition| self.open_for(step, partition).ok_or(Miss::NotAllowed);
        let (one, many);
        let open = if others.is_empty() {
            one = open(first)?;
            slice::from_ref(&one)
        } else {
            others.push(first);
            others.sort_unstable();
            others.dedup();
            many = others.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
            &many[..]
        };

        let access = step.access;
        let mut reading = Reading { job, position, step, open };
        let bytes = reading.on_cheapest_view(keys)?;

        let is_valid = |it: &OpenPartition<'_>| it.is_valid() && self.is_at(it.partition, access);
        if !open.iter().all(is_valid) || self.differs() {
            return Err(Miss::NotAllowed);
        }
        // Polls without a key would make an idle partition look busy.
        if keys > 0 && matches!(access, ReadAccess::Lease | ReadAccess::Confirmed(_)) {
            open.iter().for_each(|it| self.of(it.partition).traffic.add_reads(1));
            self.of(first).traffic.sample(job, position);
        }
        Ok(bytes)
    }

    fn open_for(&self, step: &Step<'_>, partition: PartitionId) -> Option<OpenPartition<'_>> {
        self.open(partition, |served_by, lease| match step.access {
            ReadAccess::Lease => is_leased(lease, step.boot_us),
            ReadAccess::Fresh => is_fresh(lease, step.boot_us),
            ReadAccess::Positions(_) => self.is_at(partition, step.access),
            ReadAccess::Confirmed(role) => Role::of(served_by, lease) == *role,
        })
    }

    /// Whether `partition` is at its position, if `access` names positions.
    fn is_at(&self, partition: PartitionId, access: &ReadAccess) -> bool {
        let ReadAccess::Positions(positions) = access else { return true };
        positions.get(&partition).is_some_and(|position| {
            self.of(partition).current_position() == Some(*position)
                || is_active(Bug::ReadAtAnyPosition)
        })
    }
}

impl Reading<'_, '_> {
    /// Runs a request that names so many `keys`.
    fn on_cheapest_view(&mut self, keys: usize) -> Result<usize, Miss> {
        let Step { reader, thread, .. } = *self.step;
        if keys == 1
            && let Ok(result) = self.run(&RecordReader(reader), 1)
        {
            return result.map_err(Miss::from);
        }

        let LocalReader { engine, disk, .. } = reader;
        let mut result = None;
        let mut run = |view: &dyn Reader| {
            let short = ShortReader::new(view);
            let view = if thread == Thread::Own { view } else { &short };
            self.run(view, usize::MAX).map(|it| result = Some(it))
        };
        let is_complete = match thread {
            Thread::EventLoop if keys > KEYS_MAX => false,
            Thread::EventLoop if !disk.is_quick() => engine.with_memory(&mut run).unwrap_or(false),
            _ => disk.timed(keys.max(1), || engine.with_snapshot(&mut run)).is_ok(),
        };
        match result.filter(|_| is_complete) {
            Some(result) => result.map_err(Miss::from),
            None if thread != Thread::Own => Err(Miss::Slow),
            // If the engine fails, the executor stops the node.
            None => Err(Miss::NeedsExecutor),
        }
    }

    /// Runs the request on `view`, which is consistent for so many `reads_max`.
    fn run(&mut self, view: &dyn Reader, reads_max: usize) -> EngineResult<Result<usize, Abort>> {
        let Reading { position, open, .. } = *self;
        let Step { reader, now, ref mut unlocked, .. } = *self.step;
        let mut reads = 0;
        let mut refusal = None::<RequestError>;
        let mut bytes = 0;
        let mut stored = None;
        let mut read = |rows: &dyn Reader, partition: PartitionId, read: &Read| {
            let Some(open) = open.iter().find(|it| it.partition == partition) else {
                return Ok(None);
            };
            let last_time = open.time_if_unlocked().filter(|_| !needs_record(read));
            reads += if last_time.is_some() { 1 } else { 2 };
            if reads > reads_max {
                return Err(needs_other_view());
            }

            let state = if let Some(last_time) = last_time {
                unlocked.last_time = last_time;
                Some(&*unlocked)
            } else {
                if stored.as_ref().is_none_or(|(of, _)| *of != partition) {
                    stored = PartitionState::load(rows, partition)?.map(|state| (partition, state));
                }
                stored.as_ref().map(|(_, state)| state)
            };
            let reply = match state {
                Some(state) => read_unlocked(rows, partition, state, now, read)?,
                None => None,
            };
            Ok(match reply {
                Some(reply) if reply.value_bytes() >= LARGE_BYTES => {
                    let tracked = reader.unsent_replies.track_replies(vec![reply]);
                    tracked.map_err(|error| refusal = Some(error)).ok().and_then(|mut it| it.pop())
                }
                reply => reply,
            })
        };
        let partitioner = self.job.partitioner();
        let result = run_on_snapshot(view, &partitioner, now, &mut read, |transaction| {
            self.job.run(position, transaction).map(|reply_bytes| bytes = reply_bytes)
        })?;

        Ok(match refusal {
            Some(error) => {
                self.job.refuse(position, error);
                Ok(0)
            }
            None => result.map(|()| bytes),
        })
    }
}

/// Whether `read` is about the partition's record.
fn needs_record(read: &Read) -> bool {
    matches!(read, Read::Transaction(_))
        || !(read.names_its_keys() || matches!(read, Read::Await { .. }))
}

/// The reply to a read; `None` if it has to wait for a lock, or a key has to expire first.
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
