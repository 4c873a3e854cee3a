//! What the body of a transaction works with, wherever it runs: in a leader's entry, on a
//! snapshot, or in a workspace.

use std::borrow::Cow;

use bytes::Bytes;
use flin_storage::ids::{PartitionId, Timestamp};

use crate::event::EventLog;
use crate::operation::{Read, Write};
use crate::partitioner::Partitioner;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::transaction::remote::{Abort, Source};

/// The time slice in [steps](crate::apply::MeteredReader): a few milliseconds, in which others
/// wait.
pub(super) const SLICE_STEPS: usize = 8_000;
/// That of a bulk script: a few seconds. The time limit of scripts usually ends it first.
const BULK_SLICE_STEPS: usize = 10_000_000;
/// The steps of an operation beside its rows, with those of the command that it comes from.
pub(super) const OPERATION_STEPS: usize = 4;

/// How long a transaction may keep the other requests of an executor waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slice {
    /// A few milliseconds.
    Short,
    /// A few seconds, for a script that uses too many keys for a workspace.
    Bulk,
}

impl Slice {
    pub(super) fn steps(self) -> usize {
        match self {
            Slice::Short => SLICE_STEPS,
            Slice::Bulk => BULK_SLICE_STEPS,
        }
    }
}

/// Executes operations on any keys. Each sees those before it.
pub struct Transaction<'a> {
    scope: &'a mut dyn Scope,
    source: &'a dyn Source,
    partitioner: Cow<'a, Partitioner>,
    now: Timestamp,
    /// See [`Transaction::used_partitions`]; `None` until the time slice begins.
    used_partitions: Option<Vec<PartitionId>>,
    /// The keyspace events of its writes.
    pub event_log: EventLog,
}

/// Where a transaction runs. The methods are those of [`Transaction`]; their operations are valid,
/// and name keys of one partition.
pub(super) trait Scope {
    fn write(&mut self, keys: &[Bytes], write: Write, call: Call<'_>) -> Result<Reply, Abort>;
    fn read(&mut self, read: Read, call: Call<'_>) -> Result<Reply, Abort>;
    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        call: Call<'_>,
    ) -> Result<Reply, Abort>;
    fn begin_slice(&mut self, _: Slice) {}
    fn spend(&mut self, _steps: usize) -> Result<(), Abort> {
        Ok(())
    }
    fn has_used(&self, key: &[u8]) -> bool;
    fn used_keys(&self, partition: PartitionId) -> Vec<Bytes>;
    fn expect(&mut self, _keys: Vec<Bytes>) {}
    fn fetched_keys(&self) -> usize {
        0
    }
    /// Only a workspace answers. `DUMP` asks, which reads a whole key and may take long.
    fn has_expiring_fields(&mut self, _key: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }
    /// Whether it can execute [`Write::Rename`].
    fn renames(&self) -> bool {
        false
    }
    /// Only a workspace can, because no write of the log copies a key.
    fn copy(&mut self, _from: &Bytes, _to: &Bytes, _: Call<'_>) -> Result<bool, Abort> {
        Err(Abort::Declined)
    }
    fn has_paged_copy(&self) -> bool {
        false
    }
}

/// What a [`Scope`] gets with each operation.
pub(super) struct Call<'a> {
    pub source: &'a dyn Source,
    pub event_log: &'a mut EventLog,
}

impl Call<'_> {
    /// The same, for one of several steps.
    pub fn again(&mut self) -> Call<'_> {
        Call { source: self.source, event_log: self.event_log }
    }
}

impl<'a> Transaction<'a> {
    pub(super) fn new(
        scope: &'a mut dyn Scope,
        source: &'a dyn Source,
        partitioner: Cow<'a, Partitioner>,
        now: Timestamp,
    ) -> Self {
        let event_log = EventLog::default();
        Transaction { scope, source, partitioner, now, used_partitions: None, event_log }
    }

    /// How the cluster assigns keys to partitions.
    pub fn partitioner(&self) -> &Partitioner {
        &self.partitioner
    }

    /// When this attempt began. Time stands still in a transaction.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Executes a write, which is refused unless it names keys of one partition.
    pub fn write(&mut self, write: Write) -> Result<Reply, Abort> {
        if let Write::Ask(read) = write {
            return self.read(read);
        }
        let keys = write.keys();
        if let Err(refusal) = write.check().and_then(|()| self.check_keys(&keys)) {
            return Ok(refusal.into());
        }
        self.record_use(&keys[0]);
        let (scope, call) = self.call();
        scope.write(&keys, write, call)
    }

    /// Executes a read, which is refused unless it names keys of one partition.
    pub fn read(&mut self, read: Read) -> Result<Reply, Abort> {
        let names_keys = read.names_its_keys() || matches!(read, Read::Await { ms: 0, .. });
        let keys = if names_keys { read.keys() } else { &[] };
        if let Err(refusal) = self.check_keys(keys).and_then(|()| read.check()) {
            return Ok(refusal.into());
        }
        self.record_use(&keys[0]);
        let (scope, call) = self.call();
        scope.read(read, call)
    }

    /// Executes a read outside of the transaction, such as a scan. It is not validated, and need
    /// not see the transaction's changes.
    pub fn read_committed(&mut self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        let (scope, call) = self.call();
        scope.read_committed(partition, read, call)
    }

    /// Begins the time slice. From now on the transaction is [declined](Abort::Declined) if it
    /// keeps others waiting for long. A command of one operation needs none: it could not run
    /// anywhere else.
    pub fn begin_slice(&mut self, slice: Slice) {
        self.used_partitions.get_or_insert_default().clear();
        self.scope.begin_slice(slice);
    }

    /// The partitions whose keys were read or written since the time slice began, in order.
    pub fn used_partitions(&self) -> &[PartitionId] {
        self.used_partitions.as_deref().unwrap_or_default()
    }

    /// Counts computing that is no operation against the time slice, in steps of about half a
    /// microsecond.
    pub fn spend(&mut self, steps: usize) -> Result<(), Abort> {
        self.scope.spend(steps)
    }

    /// Whether `key` was read or written since the time slice began.
    pub fn has_used(&self, key: &[u8]) -> bool {
        self.scope.has_used(key)
    }

    /// The keys of `partition` that were used so far.
    pub fn used_keys(&self, partition: PartitionId) -> Vec<Bytes> {
        self.scope.used_keys(partition)
    }

    /// Says that `keys` may be used soon, in this order. When one has to be fetched, the next ones
    /// come with it.
    pub fn expect(&mut self, keys: Vec<Bytes>) {
        self.scope.expect(keys);
    }

    /// How many keys it has fetched into its workspace.
    pub fn fetched_keys(&self) -> usize {
        self.scope.fetched_keys()
    }

    /// Whether `key` is a hash with a field that expires.
    pub fn has_expiring_fields(&mut self, key: &Bytes) -> Result<bool, Abort> {
        let (scope, call) = self.call();
        scope.has_expiring_fields(key, call)
    }

    /// Replaces whatever `to` holds by the value and expiry of `from`, and returns whether that
    /// exists. If not, nothing changes. The caller has checked the length of both keys, and that
    /// neither is a queue or a topic, which may have shards.
    pub fn copy(&mut self, from: &Bytes, to: &Bytes) -> Result<bool, Abort> {
        let (scope, call) = self.call();
        let exists = scope.copy(from, to, call)?;
        if exists {
            self.event_log.record(to, "copy_to");
        }
        Ok(exists)
    }

    /// Whether it has copied or made a value whose elements [go ahead of the
    /// commit](super::PagedCopy), which takes long.
    pub fn has_paged_copy(&self) -> bool {
        self.scope.has_paged_copy()
    }

    /// As [`Transaction::copy`], but removes `from`, which is another key than `to`. Within a
    /// partition, a leader's entry does that without touching an element.
    pub fn rename(&mut self, from: &Bytes, to: &Bytes) -> Result<bool, Abort> {
        let rename = Write::Rename { key: from.clone(), to: to.clone() };
        if self.scope.renames() && self.check_keys(&rename.keys()).is_ok() {
            // What was refused takes the other way, which reports why.
            if self.write(rename)? == Reply::Ok {
                return Ok(true);
            }
        }
        let exists = self.copy(from, to)?;
        self.write(Write::Delete { keys: vec![from.clone()] })?;
        Ok(exists)
    }

    fn check_keys(&self, keys: &[Bytes]) -> Result<(), Refusal> {
        let partition = |key: &Bytes| self.partitioner.partition_of(key);
        let (first, others) = keys.split_first().ok_or(Refusal::NotInBatch)?;
        let is_together = others.iter().all(|key| partition(key) == partition(first));
        if is_together { Ok(()) } else { Err(Refusal::NotInBatch) }
    }

    fn record_use(&mut self, key: &[u8]) {
        let Some(used) = &mut self.used_partitions else { return };
        let partition = self.partitioner.partition_of(key);
        if let Err(position) = used.binary_search(&partition) {
            used.insert(position, partition);
        }
    }

    fn call(&mut self) -> (&mut dyn Scope, Call<'_>) {
        (&mut *self.scope, Call { source: self.source, event_log: &mut self.event_log })
    }
}
