//! Runs an optimistic transaction on its coordinator, where its changes are invisible to other
//! clients.

mod commit;
mod copies;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;

use bytes::Bytes;

pub use self::commit::Commit;
use crate::apply::MeteredReader;
use crate::apply::context::{ApplyContext, PartitionRun};
use crate::apply::write_buffer::WriteBuffer;
use crate::collection::Elements;
use crate::database::Database;
use crate::event::EventLog;
use crate::key_map::KeyMap;
use crate::keys::{PartitionState, Record};
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::operation::{Read, Write};
use crate::partitioner::Partitioner;
use crate::reply::Reply;
use crate::transaction::all_keys;
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::memory::{MemoryBudget, Packing, ReplyMemory, reserve_within_limit};
use crate::transaction::operation::Growth;
use crate::transaction::paged_copy::{PagedCopy, is_staged};
use crate::transaction::remote::{Abort, ReadSet, RemoteReader, Source};
use crate::transaction::scope::{Call, KeyAccess, Located, Scope, Transaction};
use flin_storage::engine::{self, Reader};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};

/// The maximum number of keys that are fetched in one request.
const FETCHED_KEYS_MAX: usize = 250;

/// The maximum number of expected keys that are remembered for prefetching.
const EXPECTED_KEYS_MAX: usize = 1 << 18;

/// The reads and changes of one attempt at an optimistic transaction.
pub struct OptimisticTxn {
    partitioner: Partitioner,
    now: Timestamp,
    /// See [`OptimisticTxn::with_feature_level`].
    level: FeatureLevel,
    shares: BTreeMap<PartitionId, Share>,
    /// The total memory usage of the transaction's state for all partitions.
    bytes: usize,
    budget: Option<Arc<dyn MemoryBudget>>,
    fetched_keys: usize,
    /// See [`Transaction::expect`].
    expected: KeyMap<()>,
    /// See [`OptimisticTxn::with_page_elements`].
    page_elements: Option<u32>,
    paged_copy: Option<PagedCopy>,
    /// The keys to which the transaction has assigned a new value of more than one page.
    large_results: BTreeSet<Bytes>,
    /// See [`OptimisticTxn::lacks_values`].
    lacks_values: bool,
    /// Whether the transaction has listed or counted the keys of a partition.
    has_listed: bool,
    /// Whether the transaction has tried to write a client's key.
    has_written: bool,
    /// See [`OptimisticTxn::with_restart_for_lock`].
    restarts_for_lock: bool,
}

/// An optimistic transaction's state for one partition.
#[derive(Default)]
struct Share {
    /// The data that was read, which may include records that were prefetched but never used.
    read_set: ReadSet,
    /// The keys that were used, along with any changes to them.
    buffered: WriteBuffer,
    /// The absent keys whose versions the transaction has read, or for which it has allocated ids.
    watched: KeyMap<u64>,
    ids_given: u64,
    growth: Growth,
}

impl OptimisticTxn {
    /// Starts an optimistic transaction at the time `now`.
    pub fn new(partitioner: Partitioner, now: Timestamp) -> Self {
        OptimisticTxn {
            partitioner,
            now,
            level: FeatureLevel::OLDEST_SERVED,
            shares: BTreeMap::new(),
            bytes: 0,
            budget: None,
            fetched_keys: 0,
            expected: KeyMap::default(),
            page_elements: None,
            paged_copy: None,
            large_results: BTreeSet::new(),
            lacks_values: false,
            has_listed: false,
            has_written: false,
            restarts_for_lock: false,
        }
    }

    /// Allows the transaction to stage large values in pages of at most `elements` elements.
    #[must_use]
    pub fn with_page_elements(self, elements: u32) -> Self {
        OptimisticTxn { page_elements: Some(elements), ..self }
    }

    /// Reserves the transaction's memory from `budget`.
    #[must_use]
    pub fn with_budget(self, budget: Option<Arc<dyn MemoryBudget>>) -> Self {
        OptimisticTxn { budget, ..self }
    }

    /// Executes the transaction at feature level `level`, which must not exceed the level of the
    /// log entries that will commit it. The default is [`FeatureLevel::OLDEST_SERVED`].
    #[must_use]
    pub fn with_feature_level(self, level: FeatureLevel) -> Self {
        OptimisticTxn { level, ..self }
    }

    /// Sets whether the transaction stops with [`Abort::Restart`] as soon as it [needs the lock on
    /// all keys](OptimisticTxn::needs_all_keys_locked).
    #[must_use]
    pub fn with_restart_for_lock(self, restarts_for_lock: bool) -> Self {
        OptimisticTxn { restarts_for_lock, ..self }
    }

    /// Returns whether the transaction both lists keys and writes, which is only atomic while it
    /// holds the lock on [all keys](super::ALL_KEYS).
    pub fn needs_all_keys_locked(&self) -> bool {
        self.has_listed && self.has_written
    }

    fn check_all_keys_lock(&self) -> Result<(), Abort> {
        if self.restarts_for_lock && self.needs_all_keys_locked() {
            return Err(Abort::Restart);
        }
        Ok(())
    }

    /// Returns the copy that must be staged before the transaction can prepare, if any.
    pub fn paged_copy(&self) -> Option<PagedCopy> {
        self.paged_copy.clone()
    }

    /// Adds a key's prefetched record, so that the transaction does not have to wait for it.
    ///
    /// # Errors
    /// Returns [`Abort::TooLarge`] if the transaction exceeds its memory limit.
    pub fn insert(&mut self, key: Bytes, rows: Rows) -> Result<(), Abort> {
        let new = || Share { read_set: ReadSet::new(&rows, self.now), ..Share::default() };
        let share = self.shares.entry(self.partitioner.partition_of(&key)).or_insert_with(new);
        self.bytes -= share.bytes();
        share.read_set.insert(key, rows);
        self.bytes += share.bytes();
        self.fetched_keys += 1;
        self.check_size()
    }

    /// Returns whether the transaction has restarted for lack of an [omitted value](Fetch::Header).
    pub fn lacks_values(&self) -> bool {
        self.lacks_values
    }

    /// Restarts the transaction if one of `keys`, which belong to one partition, still has a value
    /// that was not fetched.
    fn require_values(&mut self, keys: &[Bytes]) -> Result<(), Abort> {
        let partition = self.partitioner.partition_of(&keys[0]);
        let Some(share) = self.shares.get(&partition) else { return Ok(()) };

        for key in keys {
            if share.read_set.omitted_marks.contains_key(key)
                && !share.buffered.has_changed(partition, key)
            {
                self.lacks_values = true;
                return Err(Abort::Restart);
            }
        }
        Ok(())
    }

    fn check_size(&self) -> Result<(), Abort> {
        if self.bytes > TRANSACTION_BYTES_MAX {
            return Err(Abort::TooLarge);
        }
        self.budget.as_deref().map_or(Ok(()), |budget| reserve_within_limit(budget, self.bytes))
    }

    /// Returns the handle through which the transaction executes its operations.
    pub fn transaction<'a>(&'a mut self, source: &'a dyn Source) -> Transaction<'a> {
        let partitioner = Cow::Owned(self.partitioner.clone());
        let now = self.now;
        let budget = self.budget.clone();
        let mut transaction = Transaction::new(self, source, partitioner, now);
        transaction.budget = budget;
        transaction
    }

    /// Returns the keys that the transaction has used.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.shares.values().flat_map(|share| share.buffered.names())
    }
}

impl Share {
    fn bytes(&self) -> usize {
        self.read_set.bytes + self.buffered.memory_bytes()
    }
}

impl Scope for OptimisticTxn {
    fn write(
        &mut self,
        partition: PartitionId,
        keys: &[Bytes],
        mut write: Write,
        mut call: Call<'_>,
    ) -> Result<Reply, Abort> {
        if !write.ignores_values() {
            self.require_values(keys)?;
        }
        self.has_written |= !matches!(write, Write::Ask(_)) && all_keys::is_covered(&keys[0]);
        self.check_all_keys_lock()?;

        let recorded = if call.accesses.is_some() { keys } else { &[] };
        let mut newly_changed = BTreeSet::new();
        let hands_out_jobs = call.completes_pop || write.hands_out_jobs();

        let reply = self.run(keys, write.grows(), call.reborrow(), |context| {
            if let Some(reply) = context.skip_if_unchanged(&mut write)? {
                return Ok(reply);
            }

            // A write to a key with timers may also remove expired parts, such as hash fields.
            let buffer = &context.buffer;
            let is_candidate = |key: &&Bytes| !buffer.has_changed(key) && !buffer.has_timers(key);
            newly_changed.extend(recorded.iter().filter(is_candidate));

            let reply = context.write(write);
            newly_changed.retain(|key| context.buffer.has_changed(key));
            reply
        })?;

        if hands_out_jobs {
            let share = self.shares.get_mut(&partition).expect("a key of it was fetched");
            share.growth = share.growth.and(Growth::BeyondCacheLimit);
        }
        if let Some(accesses) = call.accesses {
            accesses.extend(newly_changed.into_iter().cloned().map(KeyAccess::BufferedWrite));
        }
        Ok(reply)
    }

    fn read(&mut self, partition: PartitionId, read: Read, call: Call<'_>) -> Result<Reply, Abort> {
        match read {
            Read::Version { key } => Ok(Reply::Int(self.mark(key, call)?.cast_signed())),
            Read::VersionSince { key, version } => self.version_since(key, version, call),
            read => {
                let read = Write::Ask(read);
                self.write(partition, &read.keys(), read, call)
            }
        }
    }

    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        call: Call<'_>,
    ) -> Result<Reply, Abort> {
        self.has_listed |= read.keys().is_empty();
        self.check_all_keys_lock()?;
        call.source.read(partition, read)
    }

    fn has_used(&self, key: &[u8]) -> bool {
        let partition = self.partitioner.partition_of(key);
        self.shares.get(&partition).is_some_and(|share| share.buffered.contains(partition, key))
    }

    fn used_keys(&self, partition: PartitionId) -> Vec<Bytes> {
        let share = self.shares.get(&partition);
        share.map_or_else(Vec::new, |share| share.buffered.names().cloned().collect())
    }

    fn expect(&mut self, keys: Vec<Bytes>) {
        if self.expected.len() > EXPECTED_KEYS_MAX {
            self.expected.clear();
        }
        self.expected.extend(keys.into_iter().map(|key| (key, ())));
    }

    fn fetched_keys(&self) -> usize {
        self.fetched_keys
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }

    fn has_expiring_fields(&mut self, key: &Bytes, call: Call<'_>) -> Result<bool, Abort> {
        Ok(self.record(key, call)?.is_some_and(|record| record.field_expiries().is_some()))
    }

    fn copy(
        &mut self,
        (_, from): Located<'_>,
        (_, to): Located<'_>,
        mut call: Call<'_>,
    ) -> Result<bool, Abort> {
        self.has_written = true;
        self.check_all_keys_lock()?;

        let Some(record) = self.record(from, call.reborrow())? else { return Ok(false) };
        if let Some(copy) = self.plan_paged_copy(from, to, &record) {
            self.install(to, record, Vec::new(), call)?;
            self.paged_copy = Some(copy);
            return Ok(true);
        }
        let elements = self.elements(from, &record, call.reborrow(), |context, visit| {
            let collection = context.collection(from, record.kind)?;
            collection.map_or(Ok(()), |collection| collection.visit(&[], visit))
        })?;
        self.install(to, record, elements, call).map(|()| true)
    }

    fn has_paged_copy(&self) -> bool {
        self.paged_copy.is_some() || !self.large_results.is_empty()
    }
}

impl OptimisticTxn {
    /// Returns the record of `key` as the transaction sees it.
    fn record(&mut self, key: &Bytes, call: Call<'_>) -> Result<Option<Record>, Abort> {
        self.require_values(slice::from_ref(key))?;
        self.run(slice::from_ref(key), false, call, |context| {
            Ok(context.entry(key)?.record().cloned())
        })
    }

    fn mark(&mut self, key: Bytes, call: Call<'_>) -> Result<u64, Abort> {
        let existing = self.record(&key, call)?.as_ref().map(Record::mark);
        let partition = self.partitioner.partition_of(&key);
        let share = self.shares.get_mut(&partition).expect("the key was fetched");
        let absent = share.read_set.absent_marks.get(&key).copied();
        share.watched.extend(absent.map(|mark| (key, mark)));
        Ok(existing.or(absent).unwrap_or(0))
    }

    /// Answers [`Read::VersionSince`].
    fn version_since(
        &mut self,
        key: Bytes,
        version: u64,
        mut call: Call<'_>,
    ) -> Result<Reply, Abort> {
        let current = self.mark(key.clone(), call.reborrow())?;
        let (is_absent, has_changed) =
            self.run(slice::from_ref(&key), false, call.reborrow(), |context| {
                Ok((context.buffer.is_absent(&key), context.buffer.has_changed(&key)))
            })?;

        if is_absent && has_changed {
            // The transaction's own removal has no version yet.
            return Ok(Reply::Int(!version.cast_signed()));
        }
        if current == version || !is_absent || self.level < FeatureLevel::SIXTH {
            return Ok(Reply::Int(current.cast_signed()));
        }

        // The leader checks the time from `version` until now, because a replica may not have
        // reached `version` yet. The commit checks the time from `current` on.
        let partition = self.partitioner.partition_of(&key);
        call.source.read(partition, Read::VersionSince { key, version })
    }

    fn has_record(&self, partition: PartitionId, key: &Bytes) -> bool {
        self.shares.get(&partition).is_some_and(|share| share.read_set.records.contains_key(key))
    }

    /// Fetches the record of `key` unless it has already been fetched, along with the records of
    /// the keys that are expected after it.
    fn fetch(
        &mut self,
        partition: PartitionId,
        key: &Bytes,
        source: &dyn Source,
    ) -> Result<(), Abort> {
        if self.has_record(partition, key) {
            return Ok(());
        }

        // Stop prefetching as memory fills up, so that unused records cannot exhaust the
        // transaction's limit.
        if let Some(first) =
            self.expected.get_index_of(key).filter(|_| self.bytes < TRANSACTION_BYTES_MAX / 4)
        {
            let next = self.expected.as_slice()[first..].keys().take(FETCHED_KEYS_MAX);
            let is_missing = |key: &&Bytes| {
                self.partitioner.partition_of(key) == partition && !self.has_record(partition, key)
            };
            let keys: Vec<Bytes> = next.filter(is_missing).cloned().collect();
            let found = source.fetch_records(partition, &keys)?;
            keys.into_iter().zip(found).try_for_each(|(key, rows)| self.insert(key, rows))?;
        }

        if !self.has_record(partition, key) {
            self.insert(key.clone(), source.fetch(key, Fetch::Record)?)?;
        }
        Ok(())
    }

    /// Returns the limits that apply to a write that adds data to `keys`. A full cache always
    /// accepts the nodes' internal data, such as scripts.
    fn growth_of(keys: &[Bytes], call: &Call<'_>) -> Growth {
        let is_exempt = call.may_exceed_cache_limit || Database::of(&keys[0]) == Database::SYSTEM;
        if is_exempt { Growth::BeyondCacheLimit } else { Growth::WithinCacheLimit }
    }

    /// Runs `work` in the state machine on `keys`, which must all belong to one partition.
    fn run<T>(
        &mut self,
        keys: &[Bytes],
        grows: bool,
        mut call: Call<'_>,
        work: impl FnOnce(&mut ApplyContext<'_>) -> engine::Result<T>,
    ) -> Result<T, Abort> {
        if let Some(copy) = self.paged_copy.take_if(|copy| keys.contains(&copy.to)) {
            self.fetch_pages(copy, call.reborrow())?;
        }

        let growth = if grows { Self::growth_of(keys, &call) } else { Growth::None };
        let Call { source, event_log, .. } = call;
        let partition = self.partitioner.partition_of(&keys[0]);
        keys.iter().try_for_each(|key| self.fetch(partition, key, source))?;
        let share = self.shares.get_mut(&partition).expect("a key of it was fetched");
        self.bytes -= share.bytes();
        share.growth = share.growth.and(growth);

        // Use the earliest log index that the transaction's `Prepare` could have. Ids derived from
        // it are greater than all ids that these keys already contain.
        let index = share.read_set.indexes.1.next();
        let time = share.read_set.time;
        let mut state = PartitionState::blank();
        state.restore.index_offset = share.read_set.index_offset;
        let records = keys.iter().flat_map(|key| &share.read_set.records[key]);
        let packing = records.map(|record| Packing::of_kind(record.kind)).max().unwrap_or_default();
        let memory = self.budget.as_deref().map(|budget| ReplyMemory::new(budget, packing));
        let reader = RemoteReader::new(source, &mut share.read_set);
        let reserving = memory.map(|memory| MeteredReader::reserving(&reader, memory));
        let rows: &dyn Reader = reserving.as_ref().map_or(&reader, |reserving| reserving);

        let mut run = PartitionRun::new(partition, state);
        let mut events = EventLog::default();
        let mut context = run.context(rows, &mut share.buffered, &mut events);
        context.begin_command(self.level, index, time);
        context.command.ids_given = share.ids_given;
        context.buffer.ledger.is_optimistic = true;
        context.buffer.version_all_kinds();

        // Load the keys even if they are only read, because they must be validated, and removed if
        // they have expired.
        let loaded = keys.iter().try_for_each(|key| context.buffer.entry(key, time).map(drop));
        // Only record events from here on, because the partition reports expiries itself.
        context.buffer.event_log.is_enabled = event_log.is_enabled;
        let result = loaded.and_then(|()| work(&mut context)).map_err(|_| reader.abort.get());

        // Keep track of the keys whose new values are large enough to be staged.
        let may_differ = grows || !self.large_results.is_empty();
        if let Some(page_elements) = self.page_elements.filter(|_| may_differ) {
            for key in keys {
                match context
                    .buffer
                    .new_record(key)
                    .is_some_and(|record| is_staged(record, page_elements))
                {
                    true => self.large_results.insert(key.clone()),
                    false => self.large_results.remove(key),
                };
            }
        }

        if run.command.ids_given > share.ids_given {
            // Watch the absent keys, because a queue that was created and removed in the meantime
            // may have allocated the same ids.
            let marks = &share.read_set.absent_marks;
            let absent = keys.iter().filter_map(|key| Some((key.clone(), *marks.get(key)?)));
            share.watched.extend(absent);
        }

        event_log.events.append(&mut events.events);
        share.ids_given = run.command.ids_given;
        self.bytes += share.bytes();
        self.check_size().and(result)
    }
}
