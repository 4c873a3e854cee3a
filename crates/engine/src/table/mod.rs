//! The table in memory: a write-back cache in front of an engine.
//!
//! RocksDB keeps recent writes in a skip list, where each insertion and each search costs about a dozen misses of the
//! processor's caches. A hash table costs one or two. So writes end here, and most reads too. The engine gets many rows at once,
//! in the order of their keys, and only the last value of each.
//!
//! ```text
//!                  index: key -> newest version           get, peek
//!                  /          |            \
//!   write ->  active rows   sealed rows   clean records
//!                  \__ seal __/ \__ drain __/    \__ evict
//!                                   |
//!                                   v
//!                                engine
//! ```
//!
//! A row is *dirty* until the engine has it. A write adds it to the [index] and to the *active* [dirty rows](dirty), which share
//! its memory. When those are full or a second old they are *sealed*, and a thread *drains* them into the engine. Records of user
//! keys then stay in the index as *clean* rows until they are evicted; other rows leave it.
//!
//! Each edit gets a sequence number, and a batch is *published* by moving one number to its last edit. A reader that finds a later
//! version waits until the batch is complete. A [snapshot] is such a number, the dirty rows of its moment, and a snapshot of the
//! engine, so no reader waits for a drain.
//!
//! Invariants:
//! - **The engine has a prefix of the batches, and the dirty rows are the rest.** No batch is divided by a seal, and sealed rows are
//!   written as one batch. So a crash leaves a prefix of the batches, as the contract of [`Engine`] demands.
//! - **Every dirty row is in the index, and the index has only newest versions.** A key that is missing there has its value in the
//!   engine, unless a dirty range tombstone covers it.
//! - **A reader never sees an older row than an earlier reader, and never a part of a batch.** What a reader found in the engine is
//!   cached only if no rows were drained and no range of records was deleted since before it looked.

mod dirty;
mod index;
mod overlay;
mod row;
mod snapshot;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, mem};

use bytes::Bytes;
use flin_data::keys::{is_user_record, may_hold_user_records};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{
    Edit, Engine, EngineError, KeyRange, Reader, Result, Stage, Visit, WriteBatch,
};
use flin_storage::merge::Direction;

use self::dirty::DirtyRows;
use self::index::{Index, KeyHash};
use self::row::{POISONED, Row, Sequence, Version};
use self::snapshot::Snapshot;

/// Enough dirty rows for cheap insertions into RocksDB, and few enough to be drained within milliseconds.
pub const DIRTY_BYTES: usize = 4 << 20;

/// How often the flusher drains rows that are not full.
const DRAIN_INTERVAL: Duration = Duration::from_secs(1);

type ReadView<'a> = &'a mut dyn FnMut(&dyn Reader) -> Result<()>;

/// The memory of a [`Table`].
#[derive(Clone, Copy, Debug)]
pub struct TableOptions {
    /// The size at which the active rows are sealed. The sealed ones take as much again.
    pub dirty_bytes: usize,
    /// The most memory of clean records.
    pub cache_bytes: usize,
}

/// An engine with the table in front of it.
#[derive(Debug)]
pub struct Table<E: Engine> {
    shared: Arc<Shared<E>>,
    dirty_bytes_max: usize,
    flusher: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<E> {
    engine: E,
    index: Index,
    /// Locked for writing during a whole batch.
    dirty: RwLock<Dirty>,
    /// The last edit of the last complete batch. Changed under the lock of `dirty`.
    published: AtomicU64,
    /// Held to seal or drain rows, so that they reach the engine in order. Locked before `dirty`.
    draining: Mutex<()>,
    /// Why the engine did not take a batch. It gets no more then, and the table keeps what it has.
    failure: OnceLock<String>,
    closed: AtomicBool,
}

#[derive(Debug, Default)]
struct Dirty {
    /// Only snapshots hold further references.
    active: Arc<DirtyRows>,
    sealed: Option<Arc<DirtyRows>>,
    /// Where rows are put together.
    scratch: Vec<u8>,
}

impl Dirty {
    fn newest_first(&self) -> impl Iterator<Item = &Arc<DirtyRows>> {
        [&self.active].into_iter().chain(&self.sealed)
    }

    /// Adds a batch after the edit `last`, and returns its own last edit.
    fn write(&mut self, index: &Index, batch: WriteBatch, mut last: Sequence) -> Sequence {
        let has_snapshots = Arc::strong_count(&self.active) > 1;
        let mut next = || {
            last.0 += 1;
            last
        };
        let mut active = self.active.write();
        for edit in batch.edits {
            let (key, value) = match edit {
                Edit::Put { key, value } => (key, Some(value)),
                Edit::Delete { key } => (key, None),
                Edit::DeleteRange { from, to } if from >= to => continue,
                Edit::DeleteRange { from, to } => {
                    drop(active);
                    let covered = self.existing(&(from.clone()..to.clone()));
                    active = self.active.write();
                    for row in covered {
                        let row = Row::new(row.key(), None, &mut self.scratch);
                        active.put(index, Version { row, since: next() }, has_snapshots);
                    }
                    if may_hold_user_records(&from, &to) {
                        index.clear_cache();
                    }
                    active.put_range_tombstone(from..to, next());
                    continue;
                }
            };
            let row = Row::new(&key, value.as_ref(), &mut self.scratch);
            active.put(index, Version { row, since: next() }, has_snapshots);
        }
        last
    }

    /// The dirty rows in `range` that have a value.
    fn existing(&self, range: &Range<Bytes>) -> Vec<Row> {
        let range = (&range.start[..], &range.end[..]);
        let rows = self.newest_first();
        let rows =
            rows.flat_map(|rows| rows.changes(range, Direction::Ascending, Sequence::LATEST));
        rows.filter(Row::exists).collect()
    }
}

impl<E: Engine> Table<E> {
    /// Puts a table in front of `engine`. All writes must go through it. The thread that fills the active rows drains the sealed
    /// ones, and dropping the table loses both, as a crash does.
    pub fn new(engine: E, options: TableOptions) -> Self {
        let shared = Arc::new(Shared {
            engine,
            index: Index::new(options.cache_bytes),
            dirty: RwLock::default(),
            published: AtomicU64::new(0),
            draining: Mutex::default(),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
        });
        Table { shared, dirty_bytes_max: options.dirty_bytes, flusher: None }
    }

    /// The same, but a thread of its own drains the rows, the last ones when the table is dropped.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn with_flusher(engine: E, options: TableOptions) -> io::Result<Self> {
        let mut table = Table::new(engine, options);
        let shared = table.shared.clone();
        let flusher = thread::Builder::new().name("flin-drain".to_owned());
        table.flusher = Some(flusher.spawn(move || shared.run())?);
        Ok(table)
    }

    /// Calls `read` with the table on top of the view that `with_view` takes of the engine.
    fn snapshot<T>(&self, with_view: impl FnOnce(&E, ReadView<'_>) -> T, read: ReadView<'_>) -> T {
        let Shared { engine, index, .. } = &*self.shared;
        let locked = self.shared.dirty();
        let (active, sealed) = (locked.active.clone(), locked.sealed.clone());
        let (mut as_of, epoch) = (self.shared.published(), index.epoch());
        if is_active(Bug::PublishPartOfBatch) {
            as_of.0 = as_of.0.saturating_sub(2);
        }
        // Until the view is taken the active rows must not be sealed, or the view might have edits after `as_of`.
        // Whether it has the sealed ones makes no difference.
        let mut locked = Some(locked);
        with_view(engine, &mut |engine| {
            drop(locked.take());
            let (active, sealed) = (&*active, sealed.as_deref());
            read(&Snapshot { index, active, sealed, engine, as_of, epoch })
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

impl<E: Engine> Shared<E> {
    fn dirty(&self) -> RwLockReadGuard<'_, Dirty> {
        self.dirty.read().expect(POISONED)
    }

    fn dirty_mut(&self) -> RwLockWriteGuard<'_, Dirty> {
        self.dirty.write().expect(POISONED)
    }

    fn published(&self) -> Sequence {
        Sequence(self.published.load(Ordering::Acquire))
    }

    fn begin_drain(&self) -> MutexGuard<'_, ()> {
        self.draining.lock().expect(POISONED)
    }

    fn check(&self) -> Result<()> {
        let failed = |why: &String| Err(EngineError::new("write to the engine", why.clone()));
        self.failure.get().map_or(Ok(()), failed)
    }

    /// The row of `key` if the index has it, and it is not a part of a batch that is being written.
    fn find(&self, hash: KeyHash, key: &[u8]) -> Option<Row> {
        // In this order: a batch may write a key twice, and be published between the two reads.
        let published = self.published();
        let Version { row, since } = self.index.read(hash, key)?.version;
        (since <= published).then_some(row)
    }

    /// Reads a key that [`Shared::find`] has not found.
    fn load(&self, hash: KeyHash, key: &[u8]) -> Result<Option<Bytes>> {
        let dirty = self.dirty();
        let (as_of, epoch) = (self.published(), self.index.epoch());
        if let Some(row) = self.find(hash, key) {
            return Ok(row.into_value());
        }
        // The key may have been written again after its range, and have left the index with a drain that is not over yet.
        if dirty.newest_first().any(|rows| rows.read().hides(key, as_of)) {
            return Ok(dirty
                .newest_first()
                .find_map(|rows| rows.read().search(key, as_of))
                .flatten());
        }
        drop(dirty);
        let value = self.engine.get(key)?;
        self.index.fill(hash, key, value.as_ref(), as_of, epoch);
        Ok(value)
    }

    /// Drains full rows at once and the others every second, until the table is closed.
    fn run(&self) {
        let mut drained = Instant::now();
        while !self.closed.load(Ordering::Acquire) {
            // A writer that seals rows ends the wait, also one that has not begun yet.
            thread::park_timeout(DRAIN_INTERVAL);
            // A failure is returned to the next writer.
            let _ = if drained.elapsed() < DRAIN_INTERVAL {
                self.drain_sealed(&self.begin_drain())
            } else {
                self.drain(&self.begin_drain())
            };
            drained = Instant::now();
        }
        // What the engine does not take is still in the log.
        let _ = self.drain(&self.begin_drain());
    }

    /// Seals the active rows. If the engine is slower than the writes, they wait for it here.
    fn seal(&self, draining: &MutexGuard<'_, ()>) -> Result<()> {
        self.drain_sealed(draining)?;
        let mut dirty = self.dirty_mut();
        if !dirty.active.read().is_empty() {
            let next = Arc::new(dirty.active.successor(self.published()));
            dirty.sealed = Some(mem::replace(&mut dirty.active, next));
        }
        Ok(())
    }

    /// Writes the sealed rows to the engine, if there are any.
    fn drain_sealed(&self, _draining: &MutexGuard<'_, ()>) -> Result<()> {
        self.check()?;
        // This reference frees the rows, after the lock is released.
        let Some(sealed) = self.dirty().sealed.clone() else { return Ok(()) };
        self.engine.write(sealed.read().to_batch()).inspect_err(|error| {
            self.failure.get_or_init(|| format!("{error}: {}", error.source));
        })?;
        // They stay sealed meanwhile, so that a range tombstone still finds them.
        self.index.mark_clean(sealed.read().newest());
        self.dirty_mut().sealed = None;
        Ok(())
    }

    /// Returns once the engine has everything that was written before the call.
    fn drain(&self, draining: &MutexGuard<'_, ()>) -> Result<()> {
        self.seal(draining)?;
        self.drain_sealed(draining)
    }
}

impl<E: Engine> Reader for Table<E> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let hash = self.shared.index.hash(key);
        let found = self.shared.find(hash, key);
        found.map_or_else(|| self.shared.load(hash, key), |row| Ok(row.into_value()))
    }

    /// Knows only small records of user keys. Its callers have no snapshot, and could combine an element with another version of its
    /// record.
    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let hash = is_user_record(key).then(|| self.shared.index.hash(key))?;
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
        let shared = &*self.shared;
        shared.check()?;
        let is_oversized = {
            let mut dirty = shared.dirty_mut();
            let last = dirty.write(&shared.index, batch, shared.published());
            shared.published.store(last.0, Ordering::Release);
            let active = dirty.active.read();
            if !active.is_full(self.dirty_bytes_max) {
                return Ok(());
            }
            active.is_full(self.dirty_bytes_max.saturating_mul(2))
        };
        // Large values do not stay in memory beside those of the next batch.
        if is_oversized {
            return shared.drain(&shared.begin_drain());
        }
        shared.seal(&shared.begin_drain())?;
        if let Some(flusher) = &self.flusher {
            flusher.thread().unpark();
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        self.shared.drain(&self.shared.begin_drain())?;
        self.shared.engine.flush()
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.engine.get_persisted(key)
    }

    fn was_read(&self, key: &[u8]) -> bool {
        self.shared.index.take_was_read(key)
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.snapshot(|engine, read| engine.with_snapshot(read), read)
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        self.snapshot(|engine, read| engine.with_memory(read), read)
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        // A failure is returned to the next writer.
        let _ = self.shared.drain(&self.shared.begin_drain());
        self.shared.engine.reclaim(from, to);
    }

    fn set_free_space(&self, bytes: u64) {
        self.shared.engine.set_free_space(bytes);
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.shared.engine.stage(name)
    }

    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        let shared = &*self.shared;
        let draining = shared.begin_drain();
        shared.drain(&draining)?;
        shared.index.bypass(|| {
            let result = shared.engine.install(name, ranges);
            // It counts as an edit, so that earlier snapshots ignore what is cached from now on.
            let _no_batch = shared.dirty_mut();
            shared.published.fetch_add(1, Ordering::AcqRel);
            result
        })
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.shared.engine.discard_stage(name)
    }
}
