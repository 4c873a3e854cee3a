//! A transaction that a leader runs in its open entry. Its operations are function calls on the rows of one partition.

use std::mem;

use bytes::Bytes;
use flin_storage::engine::{self, EngineError};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};

use crate::apply::OpenEntry;
use crate::apply::meter::STEP_BYTES;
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

/// What a transaction in an entry has to know of its cluster.
#[derive(Clone, Copy, Debug)]
pub struct ClusterFacts {
    /// The number of partitions.
    pub partitions: u16,
    /// Writes of a later level must not be logged.
    pub feature_level: FeatureLevel,
}

struct InEntry<'e, 'a> {
    entry: &'e mut OpenEntry<'a>,
    cluster: ClusterFacts,
    used: KeyMap<()>,
    /// The engine has failed.
    failure: Option<EngineError>,
}

impl OpenEntry<'_> {
    /// Runs `body` as a transaction; if that aborts, the entry is as before. `source` serves its reads of other partitions.
    /// The events that were recorded before have to be taken.
    ///
    /// # Errors
    /// Those of the engine; the entry is then of no use.
    pub fn run(
        &mut self,
        cluster: ClusterFacts,
        source: &dyn Source,
        body: impl FnOnce(&mut Transaction<'_>) -> Result<(), Abort>,
    ) -> engine::Result<Result<(), Abort>> {
        let savepoint = self.savepoint();
        self.reader.limit(STEPS_MAX);
        let mut scope = InEntry { entry: self, cluster, used: KeyMap::default(), failure: None };
        let result = body(&mut Transaction::new(&mut scope, source));
        let failure = scope.failure;
        self.reader.limit(usize::MAX);
        failure.map_or(Ok(()), Err)?;
        if result.is_err() {
            self.undo(savepoint)?;
        }
        Ok(result)
    }
}

impl InEntry<'_, '_> {
    fn is_here(&self, partition: PartitionId) -> bool {
        partition.group() == self.entry.apply.context.group
    }

    /// Admits an operation of so many `bytes` on `keys`.
    fn admit(&mut self, keys: &[Bytes], bytes: usize) -> Result<(), Abort> {
        self.entry.reader.count(OPERATION_STEPS + keys.len() + bytes / STEP_BYTES);
        let partition = partition_of_key(&keys[0], self.cluster.partitions);
        if self.entry.reader.is_exceeded() || !self.is_here(partition) {
            return Err(Abort::Declined);
        }
        if self.entry.has_locked_key(keys) { Err(Abort::Locked) } else { Ok(()) }
    }

    fn note_used(&mut self, keys: &[Bytes]) {
        for key in keys {
            if !self.used.contains_key(key) {
                self.used.insert(key.clone(), ());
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

    fn read_here(&mut self, read: &Read) -> Result<Reply, Abort> {
        self.admit(read.keys(), 0)?;
        let result = self.entry.read(read);
        self.checked(result)
    }
}

impl Scope for InEntry<'_, '_> {
    fn partitions(&self) -> u16 {
        self.cluster.partitions
    }

    fn now(&self) -> Timestamp {
        self.entry.now()
    }

    fn write(&mut self, keys: &[Bytes], write: Write, call: Call<'_>) -> Result<Reply, Abort> {
        if write.feature_level() > self.cluster.feature_level {
            return Err(Abort::Declined);
        }
        self.admit(keys, write.size_bytes())?;
        self.note_used(keys);

        let log = self.entry.event_log();
        let (earlier, is_enabled) = (log.events.len(), log.is_enabled || call.event_log.is_enabled);
        let was_enabled = mem::replace(&mut log.is_enabled, is_enabled);
        let result = self.entry.write(write);
        let log = self.entry.event_log();
        log.is_enabled = was_enabled;
        // The partition itself reports what has expired.
        for event in log.events.extract_if(earlier.., |event| event.name != "expired") {
            call.event_log.record(&event.key, event.name);
        }
        self.checked(result)
    }

    fn read(&mut self, read: Read, _: Call<'_>) -> Result<Reply, Abort> {
        let reply = self.read_here(&read)?;
        self.note_used(read.keys());
        Ok(reply)
    }

    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        call: Call<'_>,
    ) -> Result<Reply, Abort> {
        match (self.is_here(partition), read.names_its_keys() && !read.keys().is_empty()) {
            (false, _) => call.source.read(partition, read),
            // It has to see the earlier requests of the same client, which are not committed yet.
            (true, true) => self.read_here(&read),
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
        self.used.keys().filter(|_| self.is_here(partition)).cloned().collect()
    }

    fn expect(&mut self, _: Vec<Bytes>) {}

    /// Only `DUMP` asks, which reads a whole key and may take long.
    fn has_expiring_fields(&mut self, _: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }

    /// No write of the log copies a key.
    fn copy(&mut self, _: &Bytes, _: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }
}
