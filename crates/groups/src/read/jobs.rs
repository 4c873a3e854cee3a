//! Runs requests that only read on the thread of their connection, each on the rows of one moment.
//!
//! A request first *opens* the partitions of its keys, which checks that this replica may answer,
//! and only then takes its view of the engine. Afterwards it checks that nothing was revoked
//! meanwhile. The view is the cheapest that suffices: one record, the rows in memory, or a snapshot
//! with the disk.
//!
//! The requests of a job run one after the other, so none sees an older state than the one before.

use std::collections::BTreeMap;
use std::slice;

use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply};
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, is_locked, run_on_snapshot};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Reader, Result as EngineResult};
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Timestamp};

use crate::job::{Job, REPLY_BYTES_MAX};
use crate::read::local::{KEYS_MAX, LocalReader, MemoryReader, not_in_memory};
use crate::read::partitions::{OpenPartition, Partitions, is_fresh, is_leased};
use crate::read::position::Position;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::RequestError;

/// Why this node's replica may answer.
pub(crate) enum ReadAccess {
    /// It leads, and has the lease.
    Lease,
    /// It follows, and is recent enough for stale reads.
    Fresh,
    /// It is at the positions that its leader has told.
    Positions(BTreeMap<PartitionId, Position>),
    /// It has answered another read since the requests came, and has not changed its role.
    Confirmed { group: GroupId, revocations: u64 },
}

/// How many requests of a job were answered, and why no more.
#[derive(Clone, Copy)]
pub(crate) enum ReadsDone {
    /// None: the access is not given.
    NotAllowed,
    /// All, or as many as have room for their replies.
    Paused(usize),
    /// The next one meets a lock or an expired key, takes too long, has to wait for the disk behind
    /// too many others, or has lost the access.
    Stopped(usize),
}

/// Why a request was not answered.
enum Miss {
    NotAllowed,
    NeedsExecutor,
}

/// One request while it runs.
struct Reading<'a, 'p> {
    job: &'a mut dyn Job,
    position: usize,
    partitions: u16,
    reader: &'p LocalReader,
    /// The partitions of its keys, in ascending order.
    open: &'a [OpenPartition<'p>],
    now: Timestamp,
}

impl ReadsDone {
    pub(crate) fn count(self) -> usize {
        match self {
            ReadsDone::NotAllowed => 0,
            ReadsDone::Paused(count) | ReadsDone::Stopped(count) => count,
        }
    }
}

impl Partitions {
    /// The access that a later answer of the replica of `partition` will give.
    pub(crate) fn confirmed_access(&self, partition: PartitionId) -> Option<ReadAccess> {
        let mut access = None;
        self.open(partition, |group, lease| {
            access = Some(ReadAccess::Confirmed { group, revocations: lease.revocations() });
            false
        });
        access
    }

    /// Runs some of the first `count` requests of `job`, in a cluster of so many `partitions`.
    pub(crate) fn read_job(
        &self,
        job: &mut dyn Job,
        count: usize,
        partitions: u16,
        access: &ReadAccess,
    ) -> ReadsDone {
        let Some(reader) = self.reader() else { return ReadsDone::NotAllowed };
        let (mut done, mut reply_bytes) = (0, 0);
        let end = loop {
            if done == count || reply_bytes >= REPLY_BYTES_MAX {
                break ReadsDone::Paused(done);
            }
            match self.read_request(reader, job, done, partitions, access) {
                Ok(bytes) => (done, reply_bytes) = (done + 1, reply_bytes + bytes),
                Err(Miss::NotAllowed) if done == 0 => break ReadsDone::NotAllowed,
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
        reader: &LocalReader,
        job: &mut dyn Job,
        position: usize,
        partitions: u16,
        access: &ReadAccess,
    ) -> Result<usize, Miss> {
        // Partitions are opened in ascending order, so that two readers never wait for each other.
        let (mut keys, first, mut others) = (0, job.partition(position), Vec::new());
        job.each_key(position, &mut |key| {
            others.extend((keys > 0).then(|| partition_of_key(key, partitions)));
            keys += 1;
        });
        let open = |partition| self.open_for(reader, partition, access).ok_or(Miss::NotAllowed);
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

        let now = reader.clock.now();
        let mut reading = Reading { job, position, partitions, reader, open, now };
        let bytes = reading.in_memory(keys).unwrap_or_else(|| reading.on_disk())?;

        let is_valid = |it: &OpenPartition<'_>| it.is_valid() && self.is_at(it.partition, access);
        if !open.iter().all(is_valid) || self.differs() {
            return Err(Miss::NotAllowed);
        }
        if matches!(access, ReadAccess::Lease | ReadAccess::Confirmed { .. }) {
            open.iter().for_each(|it| self.of(it.partition).traffic.add_reads(1));
        }
        Ok(bytes)
    }

    fn open_for(
        &self,
        reader: &LocalReader,
        partition: PartitionId,
        access: &ReadAccess,
    ) -> Option<OpenPartition<'_>> {
        self.open(partition, |served_by, lease| match access {
            ReadAccess::Lease => is_leased(lease, reader.clock.boot_us()),
            ReadAccess::Fresh => is_fresh(lease, reader.clock.boot_us()),
            ReadAccess::Positions(_) => self.is_at(partition, access),
            ReadAccess::Confirmed { group, revocations } => {
                (served_by, lease.revocations()) == (*group, *revocations)
            }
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
    /// Runs a request that names so many `keys`; `None` unless all its rows are in memory.
    fn in_memory(&mut self, keys: usize) -> Option<Result<usize, Miss>> {
        let engine = &*self.reader.engine;
        if keys == 1
            && !self.open[0].has_locks
            && let Ok(result) = self.run(&MemoryReader(engine), 1)
        {
            return Some(result.map_err(|_| Miss::NeedsExecutor));
        }

        // More keys would block the thread for long, like a disk.
        let mut result = Err(Abort::Unavailable);
        let mut run = |view: &dyn Reader| self.run(view, usize::MAX).map(|it| result = it);
        if keys > KEYS_MAX || !engine.with_memory(&mut run).is_ok_and(|is_complete| is_complete) {
            return None;
        }
        Some(result.map_err(|_| Miss::NeedsExecutor))
    }

    /// If the engine fails, the executor stops the node.
    fn on_disk(&mut self) -> Result<usize, Miss> {
        let (reader, mut result) = (self.reader, None);
        let _permit = reader.disk_reads.try_acquire().map_err(|_| Miss::NeedsExecutor)?;
        (reader.blocking)(&mut || {
            let mut run = |view: &dyn Reader| self.run(view, usize::MAX).map(|it| result = it.ok());
            if reader.engine.with_snapshot(&mut run).is_err() {
                result = None;
            }
        });
        result.ok_or(Miss::NeedsExecutor)
    }

    /// Runs the request on `view`, which is consistent for so many `reads_max`.
    fn run(&mut self, view: &dyn Reader, reads_max: usize) -> EngineResult<Result<usize, Abort>> {
        let Reading { position, partitions, reader, open, now, .. } = *self;
        let (mut reads, mut refusal, mut bytes) = (0, None::<RequestError>, 0);
        let mut read = |rows: &dyn Reader, partition: PartitionId, read: &Read| {
            reads += 1;
            if reads > reads_max {
                return Err(not_in_memory());
            }
            let reply = match open.iter().find(|it| it.partition == partition) {
                Some(open) => read_open(rows, open, now, read)?,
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
        let result = run_on_snapshot(view, partitions, now, &mut read, |transaction| {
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

/// The reply to a read; `None` if it has to wait for a lock, or a key has to expire first.
fn read_open(
    rows: &dyn Reader,
    open: &OpenPartition<'_>,
    now: Timestamp,
    read: &Read,
) -> EngineResult<Option<Reply>> {
    let state = match open.state() {
        Some(state) => Some(state),
        None => PartitionState::load(rows, open.partition)?
            .filter(|it| !is_locked(&it.transactions, slice::from_ref(read), LogIndex(u64::MAX))),
    };
    let Some(state) = state else { return Ok(None) };
    Ok(match read_partition(rows, open.partition, &state, now, read)? {
        ReadOutcome::Reply(reply) => Some(reply),
        ReadOutcome::ExpireFirst => None,
    })
}
