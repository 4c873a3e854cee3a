//! What readers, writers and the flusher of a table share: lookups, and the drains.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{
    Arc, Condvar, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard,
};
use std::task::{Context, Poll, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::{indexes, is_user_record};
use flin_storage::engine::{Edit, Engine, EngineError, Result, WriteBatch};

use super::dirty::{Content, DirtyRows};
use super::drain::DrainedRows;
use super::generations::Generations;
use super::index::{Index, KeyHash, Reuse, Slot};
use super::key_filter::KeyFilter;
use super::last_uses::LastUses;
use super::row::{POISONED, Row, SMALL_VALUE_BYTES_MAX, Sequence};

/// How often the flusher looks for deletions that slow down reads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often it divides the memory between the cache of records and that of the engine.
const LOAN_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two steps of building the filter, in which other threads can begin a drain.
const STEP_INTERVAL: Duration = Duration::from_millis(1);

#[derive(derive_more::Debug)]
pub(super) struct Shared<E> {
    pub(super) engine: E,
    pub(super) index: Index,
    /// Locked for writing during a whole batch.
    dirty: RwLock<Generations>,
    /// The last edit of the last complete batch. Changed under the lock of `dirty`.
    pub(super) published: AtomicU64,
    /// Held to drain rows, so that they reach the engine in order. Locked before `drains`.
    draining: Mutex<()>,
    /// How many drains have ended. Locked before `dirty`.
    drains: Mutex<u64>,
    drained: Condvar,
    /// The tasks that wait for the end of a drain. Locked before `dirty`.
    waiting: Mutex<Vec<Waker>>,
    /// Why the engine did not take a batch. It gets no more then, and the table keeps what it has.
    failure: OnceLock<String>,
    pub(super) closed: AtomicBool,
    #[debug(skip)]
    pub(super) before_drain: OnceLock<BeforeDrain>,
    pub(super) key_filter: OnceLock<KeyFilter>,
    pub(super) last_uses: OnceLock<LastUses>,
}

type BeforeDrain = Box<dyn Fn() -> Result<()> + Send + Sync>;

impl<E: Engine> Shared<E> {
    pub(super) fn new(engine: E, cache_bytes: usize) -> Self {
        Shared {
            engine,
            index: Index::new(cache_bytes),
            dirty: RwLock::default(),
            published: AtomicU64::new(0),
            draining: Mutex::default(),
            drains: Mutex::default(),
            drained: Condvar::new(),
            waiting: Mutex::default(),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
            before_drain: OnceLock::new(),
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

    pub(super) fn begin_drain(&self) -> MutexGuard<'_, ()> {
        self.draining.lock().expect(POISONED)
    }

    /// How many drains have ended.
    pub(super) fn drains(&self) -> u64 {
        *self.drains.lock().expect(POISONED)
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

    /// The row of `key` if the index has it, it is not a part of a batch that is being written, and
    /// no range tombstone can hide it.
    pub(super) fn find(&self, hash: KeyHash, key: &[u8]) -> Option<Row> {
        // In this order: a batch may write a key twice, and be published between the two reads.
        let published = self.published();
        let version = self.index.read(hash, key)?.version;
        (version.since <= published && !self.index.may_be_hidden(&version)).then_some(version.row)
    }

    /// Notes the lookup of a record, if the table [tracks uses](super::Table::with_last_uses).
    pub(super) fn note_use(&self, hash: KeyHash, key: &[u8]) {
        if let Some(uses) = self.last_uses.get().filter(|_| is_user_record(key)) {
            uses.note(hash, self.published());
        }
    }

    /// Reads a key that [`Shared::find`] has not found.
    pub(super) fn load(&self, hash: KeyHash, key: &[u8]) -> Result<Option<Bytes>> {
        let dirty = self.dirty();
        let as_of = self.published();
        let epoch = self.index.epoch();
        // A tombstone stays until the rows that it hides have left the index.
        if let Some(Slot { version, .. }) = self.index.read(hash, key) {
            let hides = |rows: &Arc<DirtyRows>| rows.read().hides_version(&version, as_of);
            let is_hidden = dirty.newest_first().any(hides);
            return Ok(if is_hidden { None } else { version.row.into_value() });
        }
        if is_user_record(key) && self.lacks(hash) {
            return Ok(None);
        }
        let record = indexes::record_key_of(key);
        if let Some(record) = record.and_then(|it| self.find(self.index.hash(&it), &it)) {
            return Ok(indexes::value_at(key, record.value()));
        }
        // The key may have been written again after its range, and have left the index with a drain
        // that is not over yet.
        if dirty.newest_first().any(|rows| rows.read().hides(key, as_of)) {
            let found = dirty.newest_first().find_map(|rows| rows.read().search(key, as_of));
            return Ok(found.flatten());
        }
        drop(dirty);
        let value = self.engine.get(key)?;
        self.index.fill(hash, key, value.as_ref(), (as_of, epoch), Reuse::Unknown);
        Ok(value)
    }

    /// Whether the engine has no record with this `hash`. That is sure only under the lock of
    /// `dirty`.
    pub(super) fn lacks(&self, hash: KeyHash) -> bool {
        self.key_filter.get().is_some_and(|filter| filter.lacks(hash))
    }

    /// Does a step of building the filter, if that is due. Returns whether there is another.
    pub(super) fn build_filter(&self) -> bool {
        self.key_filter.get().is_some_and(|filter| {
            let _no_drain = self.begin_drain();
            filter.reset_if_full(|| drop(self.dirty_mut()));
            filter.scan(&self.engine, &self.index)
        })
    }

    /// Caches the records at `keys`. A dirty row stays in the index until the epoch ends, and so
    /// keeps an older one out.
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

    /// Those of `keys` that the cache would keep, by their lengths in the hash index. The others
    /// could take gigabytes together.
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
        let short = keys.iter().zip(entries).filter(|(_, it)| it.as_ref().is_none_or(is_short));
        Ok(short.map(|(key, _)| *key).collect())
    }

    /// Drains sealed rows, and active ones whose deletions slow down reads, until the table is
    /// closed.
    pub(super) fn run(&self) {
        let mut next_loan = Instant::now();
        while !self.closed.load(Ordering::Acquire) {
            if Instant::now() >= next_loan {
                self.index.lend(|bytes_max| self.engine.borrow_cache(bytes_max));
                next_loan = Instant::now() + LOAN_INTERVAL;
            }

            // A writer that seals rows ends the wait, also one that has not begun yet.
            thread::park_timeout(if self.build_filter() { STEP_INTERVAL } else { CHECK_INTERVAL });
            let slows_down_reads = self.dirty().active.read().slows_down_reads();
            // A failure is returned to the next writer.
            let _ = if slows_down_reads { self.drain(None) } else { self.drain_sealed() };
        }
        // What the engine does not take is still in the log.
        let _ = self.drain(None);
    }

    /// Writes the sealed rows to the engine, if there are any.
    fn drain_sealed(&self) -> Result<()> {
        let _in_order = self.begin_drain();
        self.check()?;
        // This reference frees the rows, after the lock is released.
        let Some(sealed) = self.dirty().sealed.clone() else { return Ok(()) };
        self.index.make_room(sealed.read().size_bytes());
        let written = self.write_rows(&sealed.read());
        let spare = Vec::with_capacity(sealed.read().histories().len());
        if written.is_ok() {
            // They stay sealed meanwhile, so that a range tombstone still finds them.
            self.index.mark_clean(sealed.read().newest());
        }

        // Under this lock, or a thread that waits for the next sealed rows could take this drain
        // for theirs.
        let mut drains = self.drains.lock().expect(POISONED);
        match &written {
            Ok(()) => {
                let mut dirty = self.dirty_mut();
                (dirty.sealed, dirty.spare) = (None, spare);
            }
            Err(error) => _ = self.failure.set(format!("{error}: {}", error.source)),
        }
        *drains += 1;
        self.drained.notify_all();
        self.waiting.lock().expect(POISONED).drain(..).for_each(Waker::wake);
        written
    }

    fn write_rows(&self, sealed: &Content) -> Result<()> {
        let mut rows = DrainedRows::of(sealed);
        if let Some(filter) = self.key_filter.get() {
            rows.count_blind_writes(&self.engine, filter.partition)?;
            sealed.records().for_each(|(hash, record)| filter.add(hash, record));
        }
        self.before_drain.get().map_or(Ok(()), |prepare| prepare())?;
        self.engine.write_rows(&rows)
    }

    /// Returns once the engine has everything that was written before the call. The `flusher` does
    /// the work if there is one, because an allocator keeps the buffers of a drain for each thread
    /// that has done one.
    pub(super) fn drain(&self, flusher: Option<&Thread>) -> Result<()> {
        self.finish_drain(flusher)?;
        // If a writer has sealed them meanwhile, those are the same rows.
        self.seal(&mut self.dirty_mut());
        self.finish_drain(flusher)
    }

    /// Returns once the rows that are sealed now are drained, by the `flusher` or else by this
    /// thread.
    pub(super) fn finish_drain(&self, flusher: Option<&Thread>) -> Result<()> {
        let Some(flusher) = flusher else { return self.drain_sealed() };
        flusher.unpark();
        let drains = self.drains.lock().expect(POISONED);
        let before = *drains;
        if self.failure.get().is_none() && self.dirty().sealed.is_some() {
            drop(self.drained.wait_while(drains, |drains| *drains == before).expect(POISONED));
        }
        self.check()
    }
}
