//! The table in memory: a write-back cache in front of an engine.
//!
//! A write is durable once it is in the log, so nothing has to reach RocksDB soon. RocksDB keeps
//! recent writes in a skip list, where each insertion and each search costs about a dozen misses of
//! the processor's caches, and it keeps every version of a key. A hash table costs one or two
//! misses, and overwrites in place. So writes end here, and most reads too. The engine gets tens of
//! megabytes at once, in the order of their keys, and only the last value of each.
//!
//! ```text
//!                  index: key -> newest version           get, peek
//!                  /          |            \
//!   write ->  active rows   sealed rows   clean records
//!                  \__ seal __/ \__ drain __/    \__ evict
//!                                   |
//!                                   v
//!                    engine: rows, and indexes for SCAN and expiry
//! ```
//!
//! A row is *dirty* until the engine has it. A write adds it to the [index] and to the *active*
//! [dirty rows](dirty), which share its memory. When those are full they are *sealed*, and a thread
//! [*drains*](drain) them into the engine. Records of user keys then stay in the index as *clean*
//! rows until they are evicted; other rows leave it.
//!
//! Take a session that is created with a time to live, refreshed a hundred times, and deleted. Each
//! write replaces one row in memory. Its rows in the indexes for `SCAN` and expiry exist only for a
//! reader that looks there meanwhile. If it is deleted before the next drain, the engine never
//! learns of it.
//!
//! Each edit gets a sequence number, and a batch is *published* by moving one number to its last
//! edit. A reader that finds a later version waits until the batch is complete. A [snapshot] is
//! such a number, the dirty rows of its moment, and a snapshot of the engine, so no reader waits
//! for a drain.
//!
//! Invariants:
//! - **The engine has a prefix of the batches, and the dirty rows are the rest.** No batch is
//!   divided by a seal, and sealed rows are written as one batch. So a crash leaves a prefix of the
//!   batches, as the contract of [`Engine`] demands.
//! - **Every dirty row is in the index, and the index has only newest versions.** A key that is
//!   missing there has its value in the engine, unless a dirty range tombstone covers it. Such a
//!   tombstone also hides the earlier dirty elements in its range.
//! - **A reader never sees an older row than an earlier reader, and never a part of a batch.** What
//!   a reader found in the engine is cached only if no rows were drained and no range of records
//!   was deleted since before it looked.

mod dirty;
mod drain;
mod generations;
mod index;
mod key_filter;
mod last_uses;
mod order;
mod overcount;
mod row;
mod shared;
mod snapshot;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::{PartitionState, is_user_record};
use flin_mutant::{Bug, is_active};
use flin_storage::blocking::Blocking;
use flin_storage::engine::{
    DiskBytes, Edit, Engine, KeyRange, ReadView, Reader, Result, Stage, Visit, WriteBatch, contains,
};
use flin_storage::ids::PartitionId;

use self::index::PREFETCHED_KEYS;
use self::key_filter::KeyFilter;
use self::last_uses::LastUses;
pub use self::overcount::exact_state;
use self::row::Row;
use self::shared::Shared;
use self::snapshot::Snapshot;

/// A first scan sorts the dirty rows of its key space, and a flush deletes them one by one, while
/// other threads wait.
const DIRTY_BYTES_MAX: usize = 64 << 20;

type StateOf<'a> = (PartitionId, &'a PartitionState);

/// The memory of a [`Table`].
#[derive(Clone, Copy, Debug)]
pub struct TableOptions {
    /// The size at which the active rows are sealed.
    pub dirty_bytes: usize,
    /// The most memory of clean records. Up to half of them make room for the sealed rows.
    pub cache_bytes: usize,
}

impl TableOptions {
    /// Divides the memory of four write buffers and of a cache. Dirty rows are in memory up to four
    /// times: active, sealed, in a batch for RocksDB, and in its memtable. They may take more than
    /// a write buffer, because the cache makes room for the sealed ones.
    pub fn beside_rocksdb(write_buffer_bytes: usize, cache_bytes: usize) -> Self {
        let borrowed = (write_buffer_bytes / 2).min(cache_bytes / 8);
        let dirty_bytes = write_buffer_bytes.saturating_add(borrowed).min(DIRTY_BYTES_MAX);
        TableOptions { dirty_bytes, cache_bytes: cache_bytes - borrowed }
    }
}

/// An engine with the table in front of it.
#[derive(Debug)]
pub struct Table<E: Engine> {
    shared: Arc<Shared<E>>,
    dirty_bytes_max: usize,
    flusher: Option<JoinHandle<()>>,
}

impl<E: Engine> Table<E> {
    /// Puts a table in front of `engine`. All writes must go through it. The thread that fills the
    /// active rows drains the sealed ones, and dropping the table loses both, as a crash does.
    pub fn new(engine: E, options: TableOptions) -> Self {
        let shared = Arc::new(Shared::new(engine, options.cache_bytes));
        Table { shared, dirty_bytes_max: options.dirty_bytes, flusher: None }
    }

    /// The same, but a thread of its own drains the rows, the last ones when the table is dropped.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn with_flusher(engine: E, options: TableOptions) -> io::Result<Self> {
        let mut table = Table::new(engine, options);
        let shared = table.shared.clone();
        shared.dirty_mut().sealed_at = Some(Instant::now());
        let flusher = thread::Builder::new().name("flin-drain".to_owned());
        table.flusher = Some(flusher.spawn(move || shared.run())?);
        Ok(table)
    }

    /// Keeps no hash index. It is for a new table whose readers never `SCAN`.
    pub fn without_hash_index(self) -> Self {
        self.shared.dirty().active.write().lacks_hash_index = true;
        self
    }

    /// Keeps a [filter](key_filter) of so many `bytes`. It is for a new table that installs
    /// nothing, and has one `partition`.
    pub fn with_key_filter(self, partition: PartitionId, bytes: usize) -> Self {
        self.shared.key_filter.get_or_init(|| KeyFilter::new(partition, bytes));
        match self.flusher() {
            Some(flusher) => flusher.unpark(),
            None => _ = self.shared.build_filter(),
        }
        self
    }

    /// Tracks the [last use](Engine::last_use) of records in so many `bytes`, eight for each.
    pub fn with_last_uses(self, bytes: usize) -> Self {
        self.shared.last_uses.get_or_init(|| LastUses::new(bytes));
        self
    }

    /// Calls `prepare` before the engine gets any rows. It makes durable what they point to.
    pub fn before_each_drain(
        self,
        prepare: impl Fn() -> Result<()> + Send + Sync + 'static,
    ) -> Self {
        self.shared.before_drain.get_or_init(|| Box::new(prepare));
        self
    }

    /// Whether the filter knows that the engine has no expiry and no elements for `key`. That is a
    /// hint, which a drain can outdate.
    pub fn has_plain_record_or_none(&self, key: &[u8]) -> bool {
        let Shared { key_filter, index, .. } = &*self.shared;
        key_filter.get().is_some_and(|filter| filter.has_no_other_rows(index.hash(key)))
    }

    /// Says that `key` was just written for no user, so its record shall not take the place of
    /// another in the cache.
    pub fn release(&self, key: &[u8]) {
        self.shared.index.release(self.shared.index.hash(key), key);
    }

    /// As [`Engine::write`] of a batch that also saves the `state` of the only partition, which is
    /// then always saved in this way. Its row would double the work of a single write, so it is
    /// made only for a drain, and for a lookup in a snapshot.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn write_with_state(&self, batch: WriteBatch, state: StateOf<'_>) -> Result<()> {
        self.write_and_pause(batch, Some(state), Blocking::DIRECT)
    }

    /// As [`Engine::flush`], but only for the rows that are drained.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn flush_drained(&self) -> Result<()> {
        self.shared.engine.flush()
    }

    fn write_and_pause(
        &self,
        batch: WriteBatch,
        state: Option<StateOf<'_>>,
        blocking: Blocking,
    ) -> Result<()> {
        let bytes = batch.edits.iter().map(Edit::size_bytes).sum();
        let pause = match self.publish(batch, state)? {
            Some(pause) => pause,
            None => blocking.run(|| self.wait_for_room()).map(|()| Duration::ZERO)?,
        };

        let pause = pause.max(self.shared.engine.write_pause(bytes));
        if !pause.is_zero() {
            blocking.run(|| thread::sleep(pause));
        }
        Ok(())
    }

    /// Adds and publishes a batch. Returns how long its writer should pause; `None` if the active
    /// rows are full.
    fn publish(&self, batch: WriteBatch, state: Option<StateOf<'_>>) -> Result<Option<Duration>> {
        let shared = &*self.shared;
        shared.check()?;
        let mut dirty = shared.dirty_mut();
        let bytes_before = dirty.active.read().size_bytes();
        shared.write(&mut dirty, batch);
        if let Some((partition, state)) = state {
            dirty.state = Some((partition, state.clone()));
        }
        let is_full = dirty.active.read().is_full(self.dirty_bytes_max);
        Ok((!is_full).then(|| dirty.pause(bytes_before, self.dirty_bytes_max)))
    }

    /// Seals the active rows if they are full and no others are sealed. Returns whether they have
    /// room now.
    fn seal_if_full(&self) -> bool {
        let mut dirty = self.shared.dirty_mut();
        let is_full = dirty.active.read().is_full(self.dirty_bytes_max);
        let has_sealed = is_full && self.shared.seal(&mut dirty);
        if let Some(flusher) = self.flusher().filter(|_| has_sealed) {
            flusher.unpark();
        }
        has_sealed || !is_full
    }

    /// Seals the active rows, which are full. If the engine is slower than the writes, they wait
    /// for it here.
    fn wait_for_room(&self) -> Result<()> {
        let bytes = self.shared.dirty().active.read().size_bytes();
        while !self.seal_if_full() {
            self.finish_drain()?;
        }
        // Large values do not stay in memory beside those of the next batch.
        if bytes >= self.dirty_bytes_max.saturating_mul(2) { self.finish_drain() } else { Ok(()) }
    }

    fn flusher(&self) -> Option<&Thread> {
        self.flusher.as_ref().map(JoinHandle::thread)
    }

    fn finish_drain(&self) -> Result<()> {
        self.shared.finish_drain(self.flusher())
    }

    fn drain(&self) -> Result<()> {
        self.shared.drain(self.flusher())
    }

    /// Calls `read` with the table on top of the view that `with_view` takes of the engine.
    fn snapshot<T>(&self, with_view: impl FnOnce(&E, ReadView<'_>) -> T, read: ReadView<'_>) -> T {
        let Shared { engine, index, last_uses, .. } = &*self.shared;
        let locked = self.shared.dirty();
        let active = locked.active.clone();
        let sealed = locked.sealed.clone();
        let state = locked.state.clone().map(|(_, state)| state);
        let mut as_of = self.shared.published();
        let epoch = index.epoch();
        if is_active(Bug::PublishPartOfBatch) {
            as_of.0 = as_of.0.saturating_sub(2);
        }
        // Until the view is taken the active rows must not be sealed, or the view might have edits
        // after `as_of`. Whether it has the sealed ones makes no difference.
        let mut locked = Some(locked);
        with_view(engine, &mut |engine| {
            drop(locked.take());
            let active = &*active;
            let sealed = sealed.as_deref();
            let last_uses = last_uses.get();
            let state = state.as_ref();
            read(&Snapshot { index, last_uses, active, sealed, state, engine, as_of, epoch })
        })
    }
}

impl<E: Engine> Drop for Table<E> {
    fn drop(&mut self) {
        if let Some(flusher) = self.flusher.take() {
            self.shared.closed.store(true, Ordering::Release);
            flusher.thread().unpark();
            let _ = flusher.join();
        }
    }
}

impl<E: Engine> Reader for Table<E> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let hash = self.shared.index.hash(key);
        self.shared.note_use(hash, key);
        let found = self.shared.find(hash, key);
        found.map_or_else(|| self.shared.load(hash, key), |row| Ok(row.into_value()))
    }

    /// Knows only small records of user keys. Its callers have no snapshot, and could combine an
    /// element with another version of its record.
    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let hash = is_user_record(key).then(|| self.shared.index.hash(key))?;
        self.shared.note_use(hash, key);
        self.shared.find(hash, key).filter(Row::is_small).map(Row::into_value)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan_back(from, to, visit))
    }
}

impl<E: Engine> Engine for Table<E> {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        self.write_on_loop(batch, Blocking::DIRECT)
    }

    fn write_on_loop(&self, batch: WriteBatch, blocking: Blocking) -> Result<()> {
        self.write_and_pause(batch, None, blocking)
    }

    fn write_at_once(&self, batch: WriteBatch) -> Result<()> {
        if self.publish(batch, None)?.is_none() {
            self.seal_if_full();
        }
        Ok(())
    }

    fn poll_caught_up(&self, context: &mut Context<'_>) -> Poll<()> {
        self.shared.poll_caught_up(self.dirty_bytes_max, context)
    }

    fn flush(&self) -> Result<()> {
        self.drain()?;
        self.flush_drained()
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.engine.get_persisted(key)
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        let index = &self.shared.index;
        let hashes: Vec<_> = keys.map(|key| index.hash(key)).collect();
        hashes.chunks(PREFETCHED_KEYS).map(|hashes| index.prefetch(hashes, |_| 0)).sum()
    }

    fn preload(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> Result<()> {
        let Shared { index, .. } = &*self.shared;
        let hashed = keys.map(|key| (index.hash(key), key));
        let is_stored =
            |(hash, key): &(_, &[u8])| !index.has(*hash, key) && !self.shared.lacks(*hash);
        let missing: Vec<_> = hashed.filter(is_stored).collect();
        missing.chunks(PREFETCHED_KEYS).try_for_each(|keys| self.shared.preload(keys))
    }

    fn allows_blind_write(&self, key: &[u8]) -> bool {
        let shared = &*self.shared;
        let hash = self.shared.index.hash(key);
        // In this order, because a row is in the filter before it leaves the index.
        !shared.index.has(hash, key) && !shared.lacks(hash) && {
            let _no_reset = shared.dirty();
            shared.key_filter.get().is_some_and(|filter| filter.has_no_other_rows(hash))
        }
    }

    fn last_use(&self, key: &[u8]) -> u64 {
        self.shared.last_uses.get().map_or(0, |uses| uses.get(self.shared.index.hash(key)))
    }

    fn forget_use(&self, key: &[u8]) {
        self.shared.last_uses.get().inspect(|uses| uses.forget(self.shared.index.hash(key)));
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.snapshot(|engine, read| engine.with_snapshot(read), read)
    }

    fn with_lasting_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.drain()?;
        self.shared.engine.with_lasting_snapshot(read)
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        self.snapshot(|engine, read| engine.with_memory(read), read)
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        // A failure is returned to the next writer.
        let _ = self.drain();
        self.shared.engine.reclaim(from, to);
    }

    fn take_reclaim_request(&self) -> bool {
        self.shared.engine.take_reclaim_request()
    }

    fn disk_bytes(&self, range: &KeyRange) -> DiskBytes {
        self.shared.engine.disk_bytes(range)
    }

    fn unflushed_bytes(&self) -> u64 {
        let dirty = self.shared.dirty();
        let dirty_bytes: usize = dirty.newest_first().map(|rows| rows.read().size_bytes()).sum();
        drop(dirty);
        dirty_bytes as u64 + self.shared.engine.unflushed_bytes()
    }

    fn scrub(&self, from: &[u8], bytes: usize) -> Result<Option<Vec<u8>>> {
        self.shared.engine.scrub(from, bytes)
    }

    fn set_free_space(&self, bytes: u64) {
        self.shared.engine.set_free_space(bytes);
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.shared.engine.stage(name)
    }

    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        let shared = &*self.shared;
        // The ranges get no new dirty rows, so later drains go on beside the install.
        self.drain()?;
        let result = shared.engine.install(name, ranges);

        // It counts as an edit, so that earlier snapshots ignore what is cached from now on.
        let no_batch = shared.dirty_mut();
        shared.published.fetch_add(1, Ordering::AcqRel);
        drop(no_batch);
        shared.index.evict_where(|key| ranges.iter().any(|range| contains(range, key)));
        result
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.shared.engine.discard_stage(name)
    }
}
