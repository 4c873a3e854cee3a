//! The row cache state that readers, writers and the flusher thread share, along with the lookup
//! and flush logic.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{
    Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard,
    RwLockWriteGuard,
};
use std::task::{Context, Poll, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::{indexes, is_user_record};
use flin_storage::engine::{Edit, Engine, EngineError, Result, WriteBatch};

use super::dirty::{Content, DirtyRows};
use super::flush::FlushedRows;
use super::generations::Generations;
use super::index::{Index, KeyHash, Reuse, Slot};
use super::key_filter::KeyFilter;
use super::last_uses::LastUses;
use super::row::{POISONED, Row, SMALL_VALUE_BYTES_MAX, Sequence, Version};

/// How often the flusher checks for deletions that slow down reads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the flusher rebalances memory between the record cache and the engine's cache.
const CACHE_REBALANCE_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two steps of building the filter, which gives other threads a chance to start
/// a flush.
const STEP_INTERVAL: Duration = Duration::from_millis(1);

#[derive(derive_more::Debug)]
pub(super) struct Shared<E> {
    pub(super) engine: E,
    pub(super) index: Index,
    /// The dirty rows. A writer holds the write lock for the duration of a batch.
    dirty: RwLock<Generations>,
    /// The sequence number of the last edit in the last complete batch. It only changes while
    /// `dirty` is locked.
    pub(super) published: AtomicU64,
    /// The lock that is held during a flush, so that rows reach the engine in order. It must be
    /// acquired before `flushes`.
    flushing: Mutex<()>,
    /// The number of finished flushes. This lock must be acquired before `dirty`.
    flushes: Mutex<u64>,
    flushed: Condvar,
    /// The tasks that are waiting for a flush to finish. This lock must be acquired before `dirty`.
    waiting: Mutex<Vec<Waker>>,
    /// The reason why the engine failed to write a batch. Once it is set, no more batches are sent
    /// to the engine, and the row cache keeps its rows.
    failure: OnceLock<String>,
    pub(super) closed: AtomicBool,
    #[debug(skip)]
    pub(super) before_flush: OnceLock<BeforeFlush>,
    pub(super) key_filter: OnceLock<KeyFilter>,
    pub(super) last_uses: OnceLock<LastUses>,
}

type BeforeFlush = Box<dyn Fn() -> Result<()> + Send + Sync>;

impl<E: Engine> Shared<E> {
    pub(super) fn new(engine: E, cache_bytes: usize) -> Self {
        Shared {
            engine,
            index: Index::new(cache_bytes),
            dirty: RwLock::default(),
            published: AtomicU64::new(0),
            flushing: Mutex::default(),
            flushes: Mutex::default(),
            flushed: Condvar::new(),
            waiting: Mutex::default(),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
            before_flush: OnceLock::new(),
            key_filter: OnceLock::new(),
            last_uses: OnceLock::new(),
        }
    }

    pub(super) fn dirty(&self) -> RwLockReadGuard<'_, Generations> {
        self.dirty.read().expect(POISONED)
    }

    pub(super) fn dirty_mut(&self) -> RwLockWriteGuard<'_, Generations> {
        self.dirty.write().expect(POISONED)
    }

    pub(super) fn published(&self) -> Sequence {
        Sequence(self.published.load(Ordering::Acquire))
    }

    /// Adds and publishes a batch.
    pub(super) fn write(&self, dirty: &mut Generations, batch: WriteBatch) {
        if let Some(uses) = self.last_uses.get() {
            let is_removal = |edit: &&Edit| matches!(edit, Edit::Record { value: None, .. });
            for edit in batch.edits.iter().filter(is_removal) {
                uses.forget(self.index.hash(edit.key()));
            }
        }

        let last = dirty.write(&self.index, batch, self.published());
        self.published.store(last.0, Ordering::Release);
    }

    /// See [`Generations::seal`].
    pub(super) fn seal(&self, dirty: &mut Generations) -> bool {
        if let Some((partition, state)) = dirty.state.take() {
            let mut batch = WriteBatch::default();
            state.save(partition, &mut batch);
            self.write(dirty, batch);
        }
        dirty.seal(self.published())
    }

    pub(super) fn begin_flush(&self) -> MutexGuard<'_, ()> {
        self.flushing.lock().expect(POISONED)
    }

    /// Returns the number of finished flushes.
    pub(super) fn flushes(&self) -> u64 {
        *self.flushes.lock().expect(POISONED)
    }

    /// See [`Engine::poll_caught_up`].
    pub(super) fn poll_caught_up(&self, bytes_max: usize, context: &mut Context<'_>) -> Poll<()> {
        let mut waiting = self.waiting.lock().expect(POISONED);
        if !self.dirty().is_behind(bytes_max) || self.failure.get().is_some() {
            return Poll::Ready(());
        }
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
        Poll::Pending
    }

    pub(super) fn check(&self) -> Result<()> {
        let failed = |why: &String| Err(EngineError::new("write to the engine", why.clone()));
        self.failure.get().map_or(Ok(()), failed)
    }

    /// Returns the row for `key` if it is in the index, is not part of a batch that is still being
    /// written, and cannot be hidden by a range tombstone.
    pub(super) fn find(&self, hash: KeyHash, key: &[u8]) -> Option<Row> {
        // Read the published sequence number first, because a batch may write a key twice and be
        // published between the two reads.
        let published = self.published();
        let version = self.index.read(hash, key)?.version;
        self.is_visible(&version, published).then_some(version.row)
    }

    fn is_visible(&self, version: &Version, published: Sequence) -> bool {
        version.since <= published && !self.index.may_be_hidden(version)
    }

    /// Records the lookup of a record, if the row cache [tracks
    /// uses](super::RowCache::with_last_uses).
    pub(super) fn note_use(&self, hash: KeyHash, key: &[u8]) {
        if let Some(uses) = self.last_uses.get().filter(|_| is_user_record(key)) {
            uses.note(hash, self.published());
        }
    }

    /// Reads a key that [`Shared::find`] did not find.
    pub(super) fn load(&self, hash: KeyHash, key: &[u8]) -> Result<Option<Bytes>> {
        let dirty = self.dirty();
        let as_of = self.published();
        let epoch = self.index.epoch();

        // A range tombstone is kept until the rows that it hides have left the index.
        if let Some(Slot { version, .. }) = self.index.read(hash, key) {
            let hides = |rows: &Arc<DirtyRows>| rows.read().hides_version(&version, as_of);
            let is_hidden = dirty.newest_first().any(hides);
            return Ok(if is_hidden { None } else { version.row.into_value() });
        }

        if is_user_record(key) && self.lacks(hash, key) {
            return Ok(None);
        }

        // An index row is derived from its record, if the record is in memory.
        let record = indexes::record_key_of(key);
        if let Some(record) =
            record.and_then(|record_key| self.find(self.index.hash(&record_key), &record_key))
        {
            return Ok(indexes::value_at(key, record.value()));
        }

        // The key may have been rewritten after its range was deleted, and then removed from the
        // index by a flush that has not finished yet.
        if dirty.newest_first().any(|rows| rows.read().hides(key, as_of)) {
            let found = dirty.newest_first().find_map(|rows| rows.read().search(key, as_of));
            return Ok(found.flatten());
        }

        drop(dirty);
        let value = self.engine.get(key)?;
        self.index.fill(hash, key, value.as_ref(), (as_of, epoch), Reuse::Unknown);
        Ok(value)
    }

    /// Returns whether the filter shows that the engine has no record at `key`. Look at the index
    /// first, because a record enters the filter before it leaves the index.
    pub(super) fn lacks(&self, hash: KeyHash, key: &[u8]) -> bool {
        let Some(filter) = self.key_filter.get().filter(|filter| filter.lacks(hash)) else {
            return false;
        };

        // The filter is asked again, because a flush may have added the record in the meantime.
        debug_assert!(
            !matches!(self.engine.get(key), Ok(Some(_))) || !filter.lacks(hash),
            "the filter must contain every record in the engine"
        );
        true
    }

    /// See [`Reader::peek`](flin_storage::engine::Reader::peek).
    pub(super) fn peek(&self, hash: KeyHash, key: &[u8]) -> Option<Option<Bytes>> {
        let published = self.published();
        let Some(Slot { version, .. }) = self.index.read(hash, key) else {
            return self.lacks(hash, key).then_some(None);
        };
        let is_known = self.is_visible(&version, published) && version.row.is_small();
        is_known.then(|| version.row.into_value())
    }

    /// Returns whether a lookup of the record at `key` would have to ask the engine.
    pub(super) fn is_on_disk(&self, hash: KeyHash, key: &[u8]) -> bool {
        !self.index.has(hash, key) && !self.lacks(hash, key)
    }

    /// Runs one step of building the filter, if the filter needs building. Returns whether more
    /// steps remain.
    pub(super) fn build_filter(&self) -> bool {
        self.key_filter.get().is_some_and(|filter| {
            let _no_flush = self.begin_flush();
            filter.build(&self.engine, &self.index)
        })
    }

    /// Loads the records for `keys` into the cache. A stale value cannot be cached, because a dirty
    /// row stays in the index until the epoch ends.
    pub(super) fn preload(&self, keys: &[(KeyHash, &[u8])]) -> Result<()> {
        let dirty = self.dirty();
        let as_of = self.published();
        let epoch = self.index.epoch();
        if dirty.newest_first().any(|rows| rows.read().hides_records()) {
            return Ok(());
        }
        let has_hash_index = !dirty.active.read().lacks_hash_index;
        drop(dirty);

        let may_be_large = has_hash_index && self.engine.has_large_values();
        let short = may_be_large.then(|| self.without_long_values(keys)).transpose()?;
        let keys = short.as_deref().unwrap_or(keys);
        let values = self.engine.get_many(&keys.iter().map(|(_, key)| *key).collect::<Vec<_>>())?;
        for ((hash, key), value) in keys.iter().zip(values) {
            self.index.fill(*hash, key, value.as_ref(), (as_of, epoch), Reuse::Soon);
        }
        Ok(())
    }

    /// Returns the `keys` whose values are small enough to be cached, judging by their lengths in
    /// the hash index. The other values could add up to gigabytes.
    fn without_long_values<'k>(
        &self,
        keys: &[(KeyHash, &'k [u8])],
    ) -> Result<Vec<(KeyHash, &'k [u8])>> {
        let mut rows = vec![Vec::new(); keys.len()];
        rows.iter_mut().zip(keys).for_each(|(row, (_, key))| indexes::write_key(key, None, row));
        let entries = self.engine.get_many(&rows.iter().map(Vec::as_slice).collect::<Vec<_>>())?;

        let is_short = |entry: &Bytes| {
            indexes::record_bytes(entry).is_some_and(|bytes| bytes <= SMALL_VALUE_BYTES_MAX)
        };
        let short = keys
            .iter()
            .zip(entries)
            .filter(|(_, entry_row)| entry_row.as_ref().is_none_or(is_short));
        Ok(short.map(|(key, _)| *key).collect())
    }

    /// Runs the flusher thread until the row cache is closed. It flushes the sealed rows, and also
    /// the active rows if their deletions slow down reads.
    pub(super) fn run(&self) {
        if catch_unwind(AssertUnwindSafe(|| self.flush_until_closed())).is_ok() {
            return;
        }

        // Fail the writers, which would otherwise wait forever for this thread.
        let mut flushes = self.flushes.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = self.failure.set("the thread that flushes the row cache panicked".to_owned());
        *flushes += 1;
        self.flushed.notify_all();
        self.waiting.lock().expect(POISONED).drain(..).for_each(Waker::wake);
    }

    fn flush_until_closed(&self) {
        let mut next_loan = Instant::now();
        while !self.closed.load(Ordering::Acquire) {
            if Instant::now() >= next_loan {
                self.index.lend(|bytes_max| self.engine.borrow_cache(bytes_max));
                next_loan = Instant::now() + CACHE_REBALANCE_INTERVAL;
            }

            // A writer that seals rows wakes this thread, even if it does so before the thread
            // parks.
            thread::park_timeout(if self.build_filter() { STEP_INTERVAL } else { CHECK_INTERVAL });
            let slows_down_reads = self.dirty().active.read().slows_down_reads();
            // If this fails, the next writer receives the error.
            let _ = if slows_down_reads { self.flush_rows(None) } else { self.flush_sealed() };
        }

        // Ignore a failure, because any rows that the engine does not accept are still in the log.
        let _ = self.flush_rows(None);
    }

    /// Writes the sealed rows to the engine, if there are any.
    fn flush_sealed(&self) -> Result<()> {
        let _in_order = self.begin_flush();
        self.check()?;

        // Holding this reference means that the rows are freed only after the lock is released.
        let Some(sealed) = self.dirty().sealed.clone() else { return Ok(()) };

        self.index.make_room(sealed.read().size_bytes());
        let written = self.write_rows(&sealed.read());
        let spare = Vec::with_capacity(sealed.read().histories().len());
        if written.is_ok() {
            // The rows stay sealed during this step, so that a range tombstone can still find them.
            let rows = sealed.read();
            self.index.mark_clean(rows.newest(), rows.last_range_tombstone());
        }

        // Clear the sealed rows while holding this lock. Otherwise a thread that is waiting for the
        // next sealed rows could mistake this flush for the one it is waiting for.
        let mut flushes = self.flushes.lock().expect(POISONED);
        match &written {
            Ok(()) => {
                let mut dirty = self.dirty_mut();
                dirty.sealed = None;
                dirty.spare = spare;
            }
            Err(error) => _ = self.failure.set(format!("{error}: {}", error.source)),
        }

        *flushes += 1;
        self.flushed.notify_all();
        self.waiting.lock().expect(POISONED).drain(..).for_each(Waker::wake);
        written
    }

    fn write_rows(&self, sealed: &Content) -> Result<()> {
        let mut rows = FlushedRows::of(sealed);
        if let Some(filter) = self.key_filter.get() {
            if let Some(partition) = filter.embedded {
                rows.count_blind_writes(&self.engine, partition)?;
            }
            sealed.records().for_each(|(hash, record)| filter.add(hash, record));
        }
        self.before_flush.get().map_or(Ok(()), |prepare| prepare())?;
        self.engine.write_rows(&rows)
    }

    /// Blocks until everything that was written before the call has reached the engine. If there is
    /// a `flusher` thread, it does the work, because the allocator retains a flush's buffers for
    /// every thread that has ever run one.
    pub(super) fn flush_rows(&self, flusher: Option<&Thread>) -> Result<()> {
        self.finish_flush(flusher)?;
        // If a writer has sealed the active rows in the meantime, it sealed the same rows that this
        // call needs flushed.
        self.seal(&mut self.dirty_mut());
        self.finish_flush(flusher)
    }

    /// Blocks until the currently sealed rows have been flushed, either by the `flusher` or, if
    /// there is none, by this thread.
    pub(super) fn finish_flush(&self, flusher: Option<&Thread>) -> Result<()> {
        let Some(flusher) = flusher else { return self.flush_sealed() };
        flusher.unpark();
        let flushes = self.flushes.lock().expect(POISONED);
        let before = *flushes;
        if self.failure.get().is_none() && self.dirty().sealed.is_some() {
            drop(self.flushed.wait_while(flushes, |flushes| *flushes == before).expect(POISONED));
        }
        self.check()
    }
}
