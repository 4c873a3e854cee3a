//! Runs a transaction in a leader's open entry. Its operations are plain function calls on the rows
//! of the Raft group's partitions.

use std::borrow::Cow;
use std::{mem, slice};

use bytes::Bytes;
use flin_storage::engine::{self, EngineError};
use flin_storage::ids::PartitionId;

use crate::apply::meter::STEP_BYTES;
use crate::apply::{OpenEntry, RUN_BYTES_MAX};
use crate::key_map::KeyMap;
use crate::limits::COMMAND_BYTES_MAX;
use crate::operation::{Read, Write};
use crate::partitioner::Partitioner;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::operation::TransactionRead;
use crate::transaction::remote::{Abort, Source};
use crate::transaction::scope::{
    Call, KeyAccess, Located, OPERATION_STEPS, Scope, Slice, Transaction,
};

/// The approximate memory overhead of tracking a used key, excluding its name.
const USED_KEY_BYTES: usize = 96;

/// A policy that decides whether a transaction's operations may currently run in an entry.
pub trait Admission {
    /// Admits or rejects access to `keys`. It is called before each read and before each `write`.
    fn admit_keys(&mut self, keys: &[Bytes], write: Option<&Write>) -> Result<(), Abort>;

    /// Admits or rejects a write.
    fn admit_write(
        &mut self,
        partition: PartitionId,
        write: &Write,
        demand: WriteDemand,
    ) -> Result<(), Abort>;
}

/// The circumstances of a write that decide whether it is admitted.
#[derive(Clone, Copy, Debug)]
pub struct WriteDemand {
    /// The number of rows that the write will remove. A short time slice already bounds the number
    /// of rows, so they are not counted in that case.
    pub removed_rows: u64,
    /// Whether the [time slice](Transaction::begin_slice) has begun.
    pub is_sliced: bool,
    /// See [`Transaction::may_exceed_cache_limit`].
    pub may_exceed_cache_limit: bool,
    /// Whether the write removes items from a list or sorted set that the transaction has just
    /// read, as `LTRIM` does after `LRANGE`. Together they [hand out jobs](Write::hands_out_jobs).
    pub completes_pop: bool,
}

struct InEntry<'e, 'a> {
    entry: &'e mut OpenEntry<'a>,
    admission: &'e mut dyn Admission,
    slice: Option<Slice>,
    read_bytes: usize,
    used: KeyMap<PartitionId>,
    /// The approximate memory usage of `used`.
    used_bytes: usize,
    /// The storage engine's error, if it has failed.
    failure: Option<EngineError>,
}

impl OpenEntry<'_> {
    /// Runs `body` as a transaction at the current time of `partition`. If the transaction aborts,
    /// its changes to the entry are rolled back. `source` serves reads of other Raft groups.
    ///
    /// # Errors
    /// Returns storage engine errors, after which the entry is unusable.
    pub fn run(
        &mut self,
        partitioner: &Partitioner,
        partition: PartitionId,
        source: &dyn Source,
        admission: &mut dyn Admission,
        body: impl FnOnce(&mut Transaction<'_>) -> Result<(), Abort>,
    ) -> engine::Result<Result<(), Abort>> {
        let savepoint = self.savepoint();
        let now = self.now(partition);
        let mut scope = InEntry {
            entry: self,
            admission,
            slice: None,
            read_bytes: 0,
            used: KeyMap::default(),
            used_bytes: 0,
            failure: None,
        };
        let partitioner = Cow::Borrowed(partitioner);
        let result = body(&mut Transaction::new(&mut scope, source, partitioner, now));

        let failure = scope.failure;
        self.reader.limit(usize::MAX);
        failure.map_or(Ok(()), Err)?;
        match result {
            Ok(()) => self.link(savepoint),
            Err(_) => self.undo(savepoint)?,
        }
        assert!(
            result.is_ok() || self.savepoint() == savepoint,
            "a request that was rolled back must leave no write in the log"
        );
        Ok(result)
    }
}

impl InEntry<'_, '_> {
    /// Admits a read of `keys` or a `write`.
    fn admit(
        &mut self,
        partition: PartitionId,
        keys: &[Bytes],
        write: Option<&Write>,
    ) -> Result<(), Abort> {
        let steps = match self.slice {
            Some(_) => OPERATION_STEPS + write.map_or(0, Write::size_bytes) / STEP_BYTES,
            None => 0,
        };
        self.entry.reader.count(steps + keys.len());

        let is_overfull = self.entry.is_overfull() || self.used_bytes > RUN_BYTES_MAX;
        if is_overfull || !self.entry.has(partition) {
            return Err(Abort::Declined);
        }
        // Partitions change roles one at a time. Abort here so that the transaction does not
        // continue in the partitions that are still open.
        if let Some(refusal) = self.entry.refusal(partition) {
            return Err(Abort::Closed(refusal));
        }
        if self.entry.has_locked_key(partition, keys) {
            return Err(Abort::Locked);
        }
        Ok(())
    }

    fn note_used(&mut self, partition: PartitionId, keys: &[Bytes]) {
        for key in keys {
            if self.slice.is_some() && !self.used.contains_key(key) {
                self.used.insert(key.clone(), partition);
                self.used_bytes += USED_KEY_BYTES + key.len();
            }
        }
    }

    /// Converts an engine result, distinguishing an exhausted time slice from a storage engine
    /// failure.
    fn check_time_slice<T>(&mut self, result: engine::Result<T>) -> Result<T, Abort> {
        if self.entry.reader.is_exceeded() {
            return Err(Abort::Declined);
        }
        result.map_err(|error| {
            self.failure = Some(error);
            Abort::Unavailable
        })
    }

    fn decline_if_entry_full(&mut self, result: engine::Result<Reply>) -> Result<Reply, Abort> {
        match self.check_time_slice(result)? {
            // The limit applies to the whole entry, and other requests have used it up.
            Reply::Refused(Refusal::BatchTooLarge) => Err(Abort::Declined),
            reply => Ok(reply),
        }
    }

    fn read_locally(&mut self, partition: PartitionId, read: &Read) -> Result<Reply, Abort> {
        self.admit(partition, read.keys(), None)?;
        if self.read_bytes > COMMAND_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }

        let result = self.entry.read(partition, read);
        let reply = self.decline_if_entry_full(result)?;
        self.read_bytes += reply.value_bytes();
        Ok(reply)
    }
}

impl Scope for InEntry<'_, '_> {
    fn write(
        &mut self,
        partition: PartitionId,
        keys: &[Bytes],
        mut write: Write,
        call: Call<'_>,
    ) -> Result<Reply, Abort> {
        self.admit(partition, keys, Some(&write))?;
        self.admission.admit_keys(keys, Some(&write))?;
        if let Write::Delete { keys } = &mut write {
            let dropped = self.entry.context(partition).drop_absent_keys(keys);
            self.check_time_slice(dropped)?;
        }

        let removed_rows = match self.slice {
            Some(Slice::Short) => Ok(0),
            _ => self.entry.estimate_removed_rows(partition, &write),
        };
        let demand = WriteDemand {
            removed_rows: self.check_time_slice(removed_rows)?,
            is_sliced: self.slice.is_some(),
            may_exceed_cache_limit: call.may_exceed_cache_limit,
            completes_pop: call.completes_pop,
        };
        self.admission.admit_write(partition, &write, demand)?;
        self.note_used(partition, if let Write::Delete { keys } = &write { keys } else { keys });

        let savepoint = self.entry.savepoint();
        let written =
            call.accesses.as_ref().and_then(|_| Write::written_keys(slice::from_ref(&write)));

        let log = self.entry.event_log();
        let earlier = log.events.len();
        let is_enabled = log.is_enabled || call.event_log.is_enabled;
        let was_enabled = mem::replace(&mut log.is_enabled, is_enabled);
        let result = self.entry.write(partition, write);
        let log = self.entry.event_log();
        log.is_enabled = was_enabled;

        // Forward the write's events to the transaction, except for expiries, which the partition
        // reports itself.
        for event in log.events.extract_if(earlier.., |event| event.name != "expired") {
            call.event_log.record(&event.key, event.name);
        }

        // The entry omits a write that changes nothing.
        if let Some(accesses) =
            call.accesses.as_mut().filter(|_| self.entry.savepoint() != savepoint)
        {
            accesses.extend(written.into_iter().flatten().map(KeyAccess::LoggedWrite));
        }
        self.decline_if_entry_full(result)
    }

    fn read(&mut self, partition: PartitionId, read: Read, _: Call<'_>) -> Result<Reply, Abort> {
        self.admission.admit_keys(read.keys(), None)?;
        let reply = self.read_locally(partition, &read)?;
        self.note_used(partition, read.keys());
        Ok(reply)
    }

    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        call: Call<'_>,
    ) -> Result<Reply, Abort> {
        match (
            self.entry.has(partition),
            read.accesses_only_named_keys() && !read.keys().is_empty(),
        ) {
            (false, _) => call.source.read(partition, read),
            // The read has to see the same client's earlier requests, which are not committed yet.
            (true, true) => self.read_locally(partition, &read),
            (true, false) => Err(Abort::Declined),
        }
    }

    fn begin_slice(&mut self, slice: Slice) {
        self.slice = Some(slice);
        self.entry.reader.limit(slice.steps());
    }

    fn spend(&mut self, steps: usize) -> Result<(), Abort> {
        self.entry.reader.count(steps);
        if self.entry.reader.is_exceeded() { Err(Abort::Declined) } else { Ok(()) }
    }

    fn has_used(&self, key: &[u8]) -> bool {
        self.used.contains_key(key)
    }

    fn used_keys(&self, partition: PartitionId) -> Vec<Bytes> {
        self.used
            .iter()
            .filter(|(_, owner)| **owner == partition)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn renames(&self) -> bool {
        true
    }

    fn copy(
        &mut self,
        from: Located<'_>,
        to: Located<'_>,
        mut call: Call<'_>,
    ) -> Result<bool, Abort> {
        let read = TransactionRead::Rows { key: from.1.clone(), fetch: Fetch::Record };
        let rows = Rows::from_reply(self.read(from.0, Read::Transaction(read), call.reborrow())?);
        let Some(record) = rows.ok_or(Abort::Declined)?.record else { return Ok(false) };
        if !record.is_self_contained() {
            return Err(Abort::Declined);
        }

        // The write is rejected below feature level 6.
        let write = Write::PutRecord { key: to.1.clone(), record: record.into() };
        match self.write(to.0, slice::from_ref(to.1), write, call)? {
            Reply::Ok => Ok(true),
            _ => Err(Abort::Declined),
        }
    }
}
