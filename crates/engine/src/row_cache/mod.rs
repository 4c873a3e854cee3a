//! The row cache: an in-memory, write-back table in front of an engine.
//!
//! A write is durable once it is in the log, so there is no hurry to get it into RocksDB. RocksDB
//! keeps recent writes in a skip list, where every insertion and lookup costs about a dozen CPU
//! cache misses, and it keeps every version of a key. A hash table costs one or two misses and
//! overwrites values in place. All writes and most reads are therefore served by the row cache. The
//! engine receives tens of megabytes at a time, sorted by key, with only the last value of each
//! key.
//!
//! ```text
//!                  index: key -> newest version           get, peek
//!                  /          |            \
//!   write ->  active rows   sealed rows   clean rows
//!                  \__ seal __/ \__ flush __/    \__ evict
//!                                   |
//!                                   v
//!                    engine: rows, and indexes for SCAN and expiry
//! ```
//!
//! A row is *dirty* until it has been written to the engine. A write adds the row to the [index]
//! and to the *active* [dirty rows](dirty), which share the row's memory. When the active rows are
//! full they are *sealed*, and a thread [*flushes*](flush) them to the engine. After the flush,
//! the records of user keys, and the elements that have been looked up, stay in the index as
//! *clean* rows until they are evicted. All other rows are removed from the index.
//!
//! For example, consider a session that is created with a time to live, refreshed a hundred times,
//! and then deleted. Each write replaces one row in memory. The session's rows in the `SCAN` and
//! expiry indexes are only computed if a reader looks at those indexes in the meantime. If the
//! session is deleted before the next flush, it never reaches the engine.
//!
//! Every edit is assigned a sequence number, and a batch is *published* by advancing a single
//! counter to the batch's last edit. A reader that finds a newer version waits until the batch is
//! complete. A [snapshot] consists of such a sequence number, the dirty rows at that moment and an
//! engine snapshot, so readers never wait for a flush.
//!
//! Invariants:
//! - **The engine contains a prefix of the batches, and the dirty rows contain the rest.** Sealing
//!   never splits a batch, and the sealed rows are written as a single batch. A crash therefore
//!   leaves a prefix of the batches, as the [`Engine`] contract requires.
//! - **Every dirty row is in the index, and the index contains only the newest version of each
//!   key.** If a key is not in the index, its value is in the engine, unless a dirty range
//!   tombstone covers the key. Such a tombstone also hides the earlier dirty elements in its range.
//! - **A reader never sees an older row than an earlier reader did, and never sees a partial
//!   batch.** A value that a reader found in the engine is only cached if no rows have been flushed
//!   and no range of records has been deleted since the lookup began.

mod cursor;
mod dirty;
mod flush;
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
use flin_storage::blocking::Blocking;
use flin_storage::engine::{
    DiskBytes, Edit, Engine, KeyRange, ReadView, Reader, Result, Stage, Visit, WriteBatch, contains,
};
use flin_storage::ids::PartitionId;
use flin_storage::mutant::{Bug, is_active};

use self::index::PREFETCHED_KEYS;
use self::last_uses::LastUses;
pub use self::overcount::exact_state;
use self::shared::Shared;
use self::snapshot::Snapshot;

/// The upper bound on the size of the active rows. It limits how long other threads wait while the
/// first scan of a key space sorts that key space's dirty rows, or while a command such as
/// `FLUSHALL` deletes dirty rows one by one.
const DIRTY_BYTES_MAX: usize = 64 << 20;

type PartitionStateRef<'a> = (PartitionId, &'a PartitionState);

/// The memory limits of a [`RowCache`].
#[derive(Clone, Copy, Debug)]
pub struct RowCacheOptions {
    /// The size at which the active rows are sealed.
    pub dirty_bytes: usize,
    /// The maximum memory for clean records. Up to half of it is freed up to hold the sealed rows.
    pub cache_bytes: usize,
}

impl RowCacheOptions {
    /// Divides the memory of four write buffers and a cache between dirty rows and clean records.
    /// Dirty rows can be in memory in up to four forms: active, sealed, in a RocksDB batch, and in
    /// a RocksDB memtable. The dirty rows may take more than one write buffer, because the cache
    /// frees up space for the sealed rows.
    pub fn from_rocksdb_budget(write_buffer_bytes: usize, cache_bytes: usize) -> Self {
        let borrowed = (write_buffer_bytes / 2).min(cache_bytes / 8);
        let dirty_bytes = write_buffer_bytes.saturating_add(borrowed).min(DIRTY_BYTES_MAX);
        RowCacheOptions { dirty_bytes, cache_bytes: cache_bytes - borrowed }
    }
}

/// An engine with the row cache in front of it.
#[derive(Debug)]
pub struct RowCache<E: Engine> {
    shared: Arc<Shared<E>>,
    dirty_bytes_max: usize,
    flusher: Option<JoinHandle<()>>,
}

impl<E: Engine> RowCache<E> {
    /// Puts a row cache in front of `engine`. All writes must go through the row cache. The thread
    /// that fills the active rows also flushes the sealed rows. Dropping the row cache loses both
    /// sets of rows, just as a crash would.
    pub fn new(engine: E, options: RowCacheOptions) -> Self {
        let shared = Arc::new(Shared::new(engine, options.cache_bytes));
        RowCache { shared, dirty_bytes_max: options.dirty_bytes, flusher: None }
    }

    /// Creates a row cache like `new`, but with a dedicated thread that flushes the rows. The
    /// thread flushes any remaining rows when the row cache is dropped.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the thread.
    pub fn with_flusher(engine: E, options: RowCacheOptions) -> io::Result<Self> {
        let mut row_cache = RowCache::new(engine, options);
        let shared = row_cache.shared.clone();
        shared.dirty_mut().sealed_at = Some(Instant::now());
        let flusher = thread::Builder::new().name("flin-flush".to_owned());
        row_cache.flusher = Some(flusher.spawn(move || shared.run())?);
        Ok(row_cache)
    }

    /// Disables the hash index. Use this only on a new row cache whose readers never run `SCAN`.
    pub fn without_hash_index(self) -> Self {
        self.shared.dirty().active.write().lacks_hash_index = true;
        self
    }

    /// Enables tracking of each record's [last use](Engine::last_use), using `bytes` of memory at
    /// eight bytes per record.
    pub fn with_last_uses(self, bytes: usize) -> Self {
        self.shared.last_uses.get_or_init(|| LastUses::new(bytes));
        self
    }

    /// Registers `prepare` to be called before any rows are written to the engine. The callback
    /// makes the data that the rows point to durable.
    pub fn before_each_flush(
        self,
        prepare: impl Fn() -> Result<()> + Send + Sync + 'static,
    ) -> Self {
        self.shared.before_flush.get_or_init(|| Box::new(prepare));
        self
    }

    /// Signals that `key` was just written, but not on behalf of a user, so its record should not
    /// displace another record from the cache.
    pub fn release(&self, key: &[u8]) {
        self.shared.index.release(self.shared.index.hash(key), key);
    }

    /// Writes a batch like [`Engine::write`], and also saves the `state` of the row cache's only
    /// partition. A caller that uses this method must always save the state this way. Writing the
    /// state's row would double the cost of a single write, so the row is only built for a flush or
    /// for a lookup in a snapshot.
    ///
    /// # Errors
    /// Returns any error from the engine.
    pub fn write_with_state(&self, batch: WriteBatch, state: PartitionStateRef<'_>) -> Result<()> {
        self.write_and_pause(batch, Some(state), Blocking::DIRECT)
    }

    /// Works like [`Engine::flush`], but only persists the rows that have already been written to
    /// the underlying engine.
    ///
    /// # Errors
    /// Returns any error from the engine.
    pub fn flush_engine(&self) -> Result<()> {
        self.shared.engine.flush()
    }

    fn write_and_pause(
        &self,
        batch: WriteBatch,
        state: Option<PartitionStateRef<'_>>,
        blocking: Blocking,
    ) -> Result<()> {
        let bytes = batch.edits.iter().map(Edit::size_bytes).sum();
        let pause = match self.publish(batch, state)? {
            Some(pause) => pause,
            None => blocking.run(|| self.wait_for_capacity()).map(|()| Duration::ZERO)?,
        };

        let pause = pause.max(self.shared.engine.write_pause(bytes));
        if !pause.is_zero() {
            blocking.run(|| thread::sleep(pause));
        }
        Ok(())
    }

    /// Adds and publishes a batch. Returns how long the writer should pause, or `None` if the
    /// active rows are full.
    fn publish(
        &self,
        batch: WriteBatch,
        state: Option<PartitionStateRef<'_>>,
    ) -> Result<Option<Duration>> {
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

    /// Seals the active rows if they are full and no other rows are sealed. Returns whether the
    /// active rows have free capacity afterward.
    fn seal_if_full(&self) -> bool {
        let mut dirty = self.shared.dirty_mut();
        let is_full = dirty.active.read().is_full(self.dirty_bytes_max);
        let has_sealed = is_full && self.shared.seal(&mut dirty);
        if let Some(flusher) = self.flusher().filter(|_| has_sealed) {
            flusher.unpark();
        }
        has_sealed || !is_full
    }

    /// Seals the active rows once they are full. If the engine cannot keep up with the writes, this
    /// is where writers wait for it.
    fn wait_for_capacity(&self) -> Result<()> {
        let bytes = self.shared.dirty().active.read().size_bytes();
        while !self.seal_if_full() {
            self.finish_flush()?;
        }

        // Flush an oversized batch right away, so that its large values are not in memory at the
        // same time as the next batch's.
        if bytes >= self.dirty_bytes_max.saturating_mul(2) { self.finish_flush() } else { Ok(()) }
    }

    fn flusher(&self) -> Option<&Thread> {
        self.flusher.as_ref().map(JoinHandle::thread)
    }

    fn finish_flush(&self) -> Result<()> {
        self.shared.finish_flush(self.flusher())
    }

    fn flush_rows(&self) -> Result<()> {
        self.shared.flush_rows(self.flusher())
    }

    /// Calls `read` with a snapshot of the row cache, layered on the engine view that `with_view`
    /// provides.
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
        assert!(as_of >= locked.last_edit, "a snapshot must never see part of a batch");

        // Hold the lock until the engine view has been taken. If the active rows were sealed before
        // that, the view might contain edits after `as_of`. It does not matter whether the view
        // contains the rows that are already sealed.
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

impl<E: Engine> Drop for RowCache<E> {
    fn drop(&mut self) {
        if let Some(flusher) = self.flusher.take() {
            self.shared.closed.store(true, Ordering::Release);
            flusher.thread().unpark();
            let _ = flusher.join();
        }
    }
}

impl<E: Engine> Reader for RowCache<E> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let hash = self.shared.index.hash(key);
        self.shared.note_use(hash, key);
        let found = self.shared.find(hash, key);
        found.map_or_else(|| self.shared.load(hash, key), |row| Ok(row.into_value()))
    }

    /// Returns only small records of user keys. Elements are not returned because callers have no
    /// snapshot, and could end up combining an element with a different version of its record.
    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let hash = is_user_record(key).then(|| self.shared.index.hash(key))?;
        self.shared.note_use(hash, key);
        self.shared.peek(hash, key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan_back(from, to, visit))
    }
}

impl<E: Engine> Engine for RowCache<E> {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        self.write_on_loop(batch, Blocking::DIRECT)
    }

    fn write_on_loop(&self, batch: WriteBatch, blocking: Blocking) -> Result<()> {
        self.write_and_pause(batch, None, blocking)
    }

    fn write_unthrottled(&self, batch: WriteBatch) -> Result<()> {
        if self.publish(batch, None)?.is_none() {
            self.seal_if_full();
        }
        Ok(())
    }

    fn poll_caught_up(&self, context: &mut Context<'_>) -> Poll<()> {
        self.shared.poll_caught_up(self.dirty_bytes_max, context)
    }

    fn check(&self) -> Result<()> {
        self.shared.check()
    }

    fn flush(&self) -> Result<()> {
        self.flush_rows()?;
        self.flush_engine()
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
        let hashed = keys.map(|key| (self.shared.index.hash(key), key));
        let is_stored =
            |(hash, key): &(_, &[u8])| is_user_record(key) && self.shared.is_on_disk(*hash, key);
        let missing: Vec<_> = hashed.filter(is_stored).collect();
        missing.chunks(PREFETCHED_KEYS).try_for_each(|keys| self.shared.preload(keys))
    }

    fn allows_blind_write(&self, key: &[u8]) -> bool {
        self.shared.is_on_disk(self.shared.index.hash(key), key)
            && self.has_plain_record_or_none(key)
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
        self.flush_rows()?;
        self.shared.engine.with_lasting_snapshot(read)
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        self.snapshot(|engine, read| engine.with_memory(read), read)
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        // If this fails, the next writer receives the error.
        let _ = self.flush_rows();
        self.shared.engine.reclaim(from, to);
    }

    fn is_compacting(&self) -> bool {
        self.shared.engine.is_compacting()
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
        // The ranges receive no new dirty rows, so later flushes can run concurrently with the
        // install.
        self.flush_rows()?;
        let install = || shared.engine.install(name, ranges);
        let result = match shared.key_filter.get() {
            Some(filter) => filter.during_install(ranges, install),
            None => install(),
        };

        // Count the install as an edit, so that earlier snapshots ignore rows that are cached after
        // it.
        let no_batch = shared.dirty_mut();
        shared.published.fetch_add(1, Ordering::AcqRel);
        drop(no_batch);
        shared.index.evict_where(|key| ranges.iter().any(|range| contains(range, key)));

        self.build_filter();
        result
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.shared.engine.discard_stage(name)
    }
}
