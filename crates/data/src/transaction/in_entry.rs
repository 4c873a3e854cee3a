//! A transaction that a leader runs in its open entry. Its operations are function calls on the rows of the group's partitions.

use std::{mem, slice};

use bytes::Bytes;
use flin_storage::engine::{self, EngineError};
use flin_storage::ids::{PartitionId, Timestamp};

use crate::apply::meter::STEP_BYTES;
use crate::apply::{OpenEntry, Savepoints};
use crate::key_map::KeyMap;
use crate::operation::{Read, Write};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::slot::partition_of_key;
use crate::transaction::remote::{Abort, Source};
use crate::transaction::scope::{Call, Scope, Transaction};

/// The time slice of a transaction in [steps](crate::apply::MeteredReader): a few milliseconds, in which all others wait.
const STEPS_MAX: usize = 8_000;
/// The steps of an operation beside its rows, with those of the command that it comes from.
const OPERATION_STEPS: usize = 4;

struct InEntry<'e, 'a> {
    entry: &'e mut OpenEntry<'a>,
    partitions: u16,
    now: Timestamp,
    used: KeyMap<PartitionId>,
    savepoints: Savepoints,
    /// The engine has failed.
    failure: Option<EngineError>,
}

impl OpenEntry<'_> {
    /// Runs `body`, which names `keys`, as a transaction at the time of `partition`; if that aborts, the entry is as before.
    /// The cluster has so many `partitions`, and `source` serves its reads of other groups.
    ///
    /// # Errors
    /// Those of the engine; the entry is then of no use.
    pub fn run(
        &mut self,
        partitions: u16,
        (partition, keys): (PartitionId, &[Bytes]),
        source: &dyn Source,
        body: impl FnOnce(&mut Transaction<'_>) -> Result<(), Abort>,
    ) -> engine::Result<Result<(), Abort>> {
        let is_locked = |key: &Bytes| {
            self.has_locked_key(partition_of_key(key, partitions), slice::from_ref(key))
        };
        if keys.iter().any(is_locked) {
            return Ok(Err(Abort::Locked));
        }
        self.reader.limit(STEPS_MAX);
        let (now, used, savepoints) =
            (self.now(partition), KeyMap::default(), Savepoints::default());
        let mut scope = InEntry { entry: self, partitions, now, used, savepoints, failure: None };
        let result = body(&mut Transaction::new(&mut scope, source));
        let InEntry { savepoints, failure, .. } = scope;
        self.reader.limit(usize::MAX);
        failure.map_or(Ok(()), Err)?;
        match result {
            Ok(()) => self.link(savepoints),
            Err(_) => self.undo(savepoints)?,
        }
        Ok(result)
    }
}

impl InEntry<'_, '_> {
    /// Admits an operation of so many `bytes` on `keys`, and returns their partition.
    fn admit(&mut self, keys: &[Bytes], bytes: usize) -> Result<PartitionId, Abort> {
        self.entry.reader.count(OPERATION_STEPS + keys.len() + bytes / STEP_BYTES);
        let partition = partition_of_key(&keys[0], self.partitions);
        if self.entry.is_overfull() || !self.entry.has(partition) {
            return Err(Abort::Declined);
        }
        if self.entry.has_locked_key(partition, keys) { Err(Abort::Locked) } else { Ok(partition) }
    }

    fn note_used(&mut self, partition: PartitionId, keys: &[Bytes]) {
        for key in keys {
            if !self.used.contains_key(key) {
                self.used.insert(key.clone(), partition);
            }
        }
    }

    fn checked(&mut self, result: engine::Result<Reply>) -> Result<Reply, Abort> {
        match result {
            _ if self.entry.reader.is_exceeded() => Err(Abort::Declined),
            // The limit is that of the whole entry, and others have used it up.
            Ok(Reply::Refused(Refusal::BatchTooLarge)) => Err(Abort::Declined),
            Ok(reply) => Ok(reply),
            Err(error) => {
                self.failure = Some(error);
                Err(Abort::Unavailable)
            }
        }
    }

    fn read_here(&mut self, read: &Read) -> Result<(PartitionId, Reply), Abort> {
        let partition = self.admit(read.keys(), 0)?;
        let result = self.entry.read(partition, read);
        Ok((partition, self.checked(result)?))
    }
}

impl Scope for InEntry<'_, '_> {
    fn partitions(&self) -> u16 {
        self.partitions
    }

    fn now(&self) -> Timestamp {
        self.now
    }

    fn write(&mut self, keys: &[Bytes], write: Write, call: Call<'_>) -> Result<Reply, Abort> {
        let partition = self.admit(keys, write.size_bytes())?;
        self.note_used(partition, keys);
        self.entry.add_savepoint(&mut self.savepoints, partition);

        let log = self.entry.event_log();
        let (earlier, is_enabled) = (log.events.len(), log.is_enabled || call.event_log.is_enabled);
        let was_enabled = mem::replace(&mut log.is_enabled, is_enabled);
        let result = self.entry.write(partition, write);
        let log = self.entry.event_log();
        log.is_enabled = was_enabled;
        // The partition itself reports what has expired.
        for event in log.events.extract_if(earlier.., |event| event.name != "expired") {
            call.event_log.record(&event.key, event.name);
        }
        self.checked(result)
    }

    fn read(&mut self, read: Read, _: Call<'_>) -> Result<Reply, Abort> {
        let (partition, reply) = self.read_here(&read)?;
        self.note_used(partition, read.keys());
        Ok(reply)
    }

    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        call: Call<'_>,
    ) -> Result<Reply, Abort> {
        match (self.entry.has(partition), read.names_its_keys() && !read.keys().is_empty()) {
            (false, _) => call.source.read(partition, read),
            // It has to see the earlier requests of the same client, which are not committed yet.
            (true, true) => Ok(self.read_here(&read)?.1),
            (true, false) => Err(Abort::Declined),
        }
    }

    fn spend(&mut self, steps: usize) -> Result<(), Abort> {
        self.entry.reader.count(steps);
        if self.entry.reader.is_exceeded() { Err(Abort::Declined) } else { Ok(()) }
    }

    fn has_used(&self, key: &[u8]) -> bool {
        self.used.contains_key(key)
    }

    fn used_keys(&self, partition: PartitionId) -> Vec<Bytes> {
        self.used.iter().filter(|(_, of)| **of == partition).map(|(key, _)| key.clone()).collect()
    }

    fn expect(&mut self, _: Vec<Bytes>) {}

    /// Only `DUMP` asks, which reads a whole key and may take long.
    fn has_expiring_fields(&mut self, _: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }

    fn renames(&self) -> bool {
        true
    }

    /// No write of the log copies a key.
    fn copy(&mut self, _: &Bytes, _: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }
}
