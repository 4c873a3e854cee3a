//! Recent writes in hash tables in front of an engine, which gets them later and many at once.
//!
//! **Purpose.** An insertion into RocksDB's memtable, a skip list, costs about a dozen misses of the
//! processor's caches; one into a hash table costs one or two. The engine gets a full table in the
//! order of its keys, which makes neighbours cheap, and only the last value of each key.
//!
//! **Invariant.** The engine has a prefix of the batches, and the tables have the rest. A batch is
//! in one table, and a table is written to the engine as one batch. So a crash leaves a prefix of
//! the batches, as the contract of [`Engine`] demands.
//!
//! **How.** Writes go to the *active* table. When it is full it becomes the *sealed* one, which a
//! thread *drains*: it writes it to the engine. Whoever reads one key looks into both tables before the
//! engine. Scans and snapshots merge both tables with a snapshot of the engine, so no reader waits for a drain.

mod overlay;
mod table;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, mem};

use bytes::Bytes;
use flin_storage::engine::{Engine, EngineError, Reader, Result, Stage, Visit, WriteBatch};

use self::overlay::Overlay;
use self::table::{POISONED, Sequence, Table};

/// A size of tables that is large enough for cheap insertions into RocksDB, and drained within milliseconds.
pub const TABLE_BYTES: usize = 4 << 20;

/// How often the flusher drains a table that is not full.
const DRAIN_INTERVAL: Duration = Duration::from_secs(1);

type ReadView<'a> = &'a mut dyn FnMut(&dyn Reader) -> Result<()>;

/// An engine with memtables in front of it.
#[derive(Debug)]
pub struct MemtableEngine<E: Engine> {
    shared: Arc<Shared<E>>,
    table_bytes_max: usize,
    flusher: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared<E> {
    engine: E,
    /// Locked for writing only to seal a table or to drop a drained one.
    tables: RwLock<Tables>,
    /// Held to seal or drain a table, so that tables reach the engine in order. Locked before `tables`.
    draining: Mutex<()>,
    /// Whether the engine has everything, so that readers need no lock. Changed under that of `tables`.
    is_drained: AtomicBool,
    /// Why the engine did not take a table. It gets no more then, and the tables keep what they have.
    failure: OnceLock<String>,
    closed: AtomicBool,
}

#[derive(Clone, Debug, Default)]
struct Tables {
    active: Arc<Table>,
    sealed: Option<Arc<Table>>,
}

impl<E: Engine> MemtableEngine<E> {
    /// Puts memtables in front of `engine`: the active one of up to about `table_bytes_max` bytes, and the sealed one.
    /// All writes must go through the returned engine. The thread that fills a table drains the one before it, and
    /// dropping the engine loses both, as a crash does.
    pub fn new(engine: E, table_bytes_max: usize) -> Self {
        let shared = Arc::new(Shared {
            engine,
            tables: RwLock::default(),
            draining: Mutex::default(),
            is_drained: AtomicBool::new(true),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
        });
        MemtableEngine { shared, table_bytes_max, flusher: None }
    }

    /// The same, but a thread of its own drains the tables, the last ones when the engine is dropped.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn with_flusher(engine: E, table_bytes_max: usize) -> io::Result<Self> {
        let mut memtables = MemtableEngine::new(engine, table_bytes_max);
        let shared = memtables.shared.clone();
        let flusher = thread::Builder::new().name("flin-memtable".to_owned());
        memtables.flusher = Some(flusher.spawn(move || shared.run())?);
        Ok(memtables)
    }

    /// Calls `read` with the tables on top of the view that `with_view` takes of the engine.
    fn merged<T>(&self, with_view: impl FnOnce(&E, ReadView<'_>) -> T, read: ReadView<'_>) -> T {
        let locked = self.shared.tables();
        let (Tables { active, sealed }, as_of) = (locked.clone(), locked.active.sequence());
        // Until the view is taken the active table must not be sealed, or the view might have edits after `as_of`.
        // Whether it has the sealed table makes no difference.
        let mut locked = Some(locked);
        with_view(&self.shared.engine, &mut |below| {
            drop(locked.take());
            let older =
                sealed.as_deref().map(|table| Overlay { table, as_of: Sequence::LATEST, below });
            let below = older.as_ref().map_or(below, |older| older);
            if as_of == Sequence::default() {
                return read(below);
            }
            read(&Overlay { table: &active, as_of, below })
        })
    }
}

impl<E: Engine> Drop for MemtableEngine<E> {
    fn drop(&mut self) {
        if let Some(flusher) = self.flusher.take() {
            self.shared.closed.store(true, Ordering::Release);
            flusher.thread().unpark();
            let _ = flusher.join();
        }
    }
}

impl<E: Engine> Shared<E> {
    fn tables(&self) -> RwLockReadGuard<'_, Tables> {
        self.tables.read().expect(POISONED)
    }

    fn begin_drain(&self) -> MutexGuard<'_, ()> {
        self.draining.lock().expect(POISONED)
    }

    fn check(&self) -> Result<()> {
        let failed = |why: &String| Err(EngineError::new("write to the engine", why.clone()));
        self.failure.get().map_or(Ok(()), failed)
    }

    /// Drains full tables at once and the others every second, until the engine is closed.
    fn run(&self) {
        let mut drained = Instant::now();
        while !self.closed.load(Ordering::Acquire) {
            // Whoever seals a table ends the wait, also one that has not begun yet.
            thread::park_timeout(DRAIN_INTERVAL);
            // A failure is returned to the next writer.
            let _ = if drained.elapsed() < DRAIN_INTERVAL {
                self.drain_sealed(&self.begin_drain())
            } else {
                self.drain()
            };
            drained = Instant::now();
        }
        // What the engine does not take is still in the log.
        let _ = self.drain();
    }

    /// The value of `key` if it was written and the engine may not have it yet.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        if self.is_drained.load(Ordering::Acquire) {
            return None;
        }
        let tables = self.tables();
        let sealed = || tables.sealed.as_ref()?.get(key, Sequence::LATEST);
        tables.active.get(key, Sequence::LATEST).or_else(sealed)
    }

    /// Seals the active table. If the engine is slower than the writes, they wait for it here.
    fn seal(&self, draining: &MutexGuard<'_, ()>) -> Result<()> {
        self.drain_sealed(draining)?;
        let next = Arc::new(self.tables().active.successor());
        let mut tables = self.tables.write().expect(POISONED);
        if !tables.active.is_empty() {
            tables.sealed = Some(mem::replace(&mut tables.active, next));
        }
        Ok(())
    }

    /// Writes the sealed table to the engine, if there is one.
    fn drain_sealed(&self, _draining: &MutexGuard<'_, ()>) -> Result<()> {
        self.check()?;
        // This reference frees the table, after the lock is released.
        let Some(sealed) = self.tables().sealed.clone() else { return Ok(()) };
        self.engine.write(sealed.to_batch()).inspect_err(|error| {
            self.failure.get_or_init(|| format!("{error}: {}", error.source));
        })?;
        let mut tables = self.tables.write().expect(POISONED);
        tables.sealed = None;
        self.is_drained.store(tables.active.is_empty(), Ordering::Release);
        Ok(())
    }

    /// Returns once the engine has everything that was written before the call.
    fn drain(&self) -> Result<()> {
        let draining = self.begin_drain();
        self.seal(&draining)?;
        self.drain_sealed(&draining)
    }
}

impl<E: Engine> Reader for MemtableEngine<E> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.get(key).map_or_else(|| self.shared.engine.get(key), Ok)
    }

    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.shared.get(key).or_else(|| self.shared.engine.peek(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan_back(from, to, visit))
    }
}

impl<E: Engine> Engine for MemtableEngine<E> {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        let shared = &*self.shared;
        shared.check()?;
        let is_oversized = {
            let tables = shared.tables();
            shared.is_drained.store(false, Ordering::Release);
            tables.active.write(batch);
            if !tables.active.is_full(self.table_bytes_max) {
                return Ok(());
            }
            tables.active.is_full(self.table_bytes_max.saturating_mul(2))
        };
        // Large values do not stay in memory beside those of the next batch.
        if is_oversized {
            return shared.drain();
        }
        shared.seal(&shared.begin_drain())?;
        if let Some(flusher) = &self.flusher {
            flusher.thread().unpark();
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        self.shared.drain()?;
        self.shared.engine.flush()
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.shared.engine.get_persisted(key)
    }

    fn was_read(&self, key: &[u8]) -> bool {
        self.shared.engine.was_read(key)
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        self.merged(|engine, read| engine.with_snapshot(read), read)
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        self.merged(|engine, read| engine.with_memory(read), read)
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        // A failure is returned to the next writer.
        let _ = self.shared.drain();
        self.shared.engine.reclaim(from, to);
    }

    fn set_free_space(&self, bytes: u64) {
        self.shared.engine.set_free_space(bytes);
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.shared.engine.stage(name)
    }

    fn install(&self, name: &str, from: &[u8], to: &[u8]) -> Result<()> {
        self.shared.drain()?;
        self.shared.engine.install(name, from, to)
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.shared.engine.discard_stage(name)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use flin_storage::engine::Edit;
    use flin_storage::merge::Direction;
    use proptest::prelude::*;

    use super::*;
    use crate::memory::MemoryEngine;

    type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

    fn scan(
        reader: &dyn Reader,
        (from, to): (&[u8], &[u8]),
        direction: Direction,
        count: usize,
    ) -> Pairs {
        let mut pairs = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            pairs.push((key.to_vec(), value.to_vec()));
            if pairs.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        direction.scan(reader, from, to, &mut visit).expect("an engine in memory answers");
        pairs
    }

    fn content(reader: &dyn Reader) -> Pairs {
        scan(reader, (b"", b"~"), Direction::Ascending, usize::MAX)
    }

    fn key_of(edit: &Edit) -> &[u8] {
        match edit {
            Edit::Put { key, .. } | Edit::Delete { key } | Edit::DeleteRange { from: key, .. } => {
                key
            }
        }
    }

    fn any_key() -> impl Strategy<Value = Bytes> {
        "[ab]{1,5}".prop_map(Bytes::from)
    }

    fn any_edit() -> impl Strategy<Value = Edit> {
        prop_oneof![
            8 => (any_key(), ".{0,9}").prop_map(|(key, value)| Edit::Put { key, value: value.into() }),
            4 => any_key().prop_map(|key| Edit::Delete { key }),
            1 => (any_key(), any_key()).prop_map(|(from, to)| Edit::DeleteRange { from, to }),
        ]
    }

    /// A step: a batch of writes, and how the engine is used after it.
    fn any_step() -> impl Strategy<Value = (Vec<Edit>, u8)> {
        (prop::collection::vec(any_edit(), 0..6), 0..8_u8)
    }

    proptest! {
        /// Everything reads as without memtables, and a crash leaves the state after one of the batches.
        #[test]
        fn memtables_change_nothing_but_the_time_at_which_the_engine_is_written(
            steps in prop::collection::vec(any_step(), 1..40),
            table_bytes_max in prop_oneof![Just(1_usize), 200..2_000_usize, Just(usize::MAX)],
            has_flusher: bool,
            lost: prop::sample::Index,
        ) {
            let (plain, below) = (MemoryEngine::new(), MemoryEngine::new());
            let engine = if has_flusher {
                MemtableEngine::with_flusher(below.clone(), table_bytes_max).expect("a thread")
            } else {
                MemtableEngine::new(below.clone(), table_bytes_max)
            };
            let mut states = vec![content(&plain)];
            let mut flushed = 0;
            for (edits, then) in steps {
                for each in [&plain as &dyn Engine, &engine] {
                    each.write(WriteBatch { edits: edits.clone() }).expect("write");
                }
                states.push(content(&plain));
                for edit in &edits {
                    prop_assert_eq!(engine.get(key_of(edit)).unwrap(), plain.get(key_of(edit)).unwrap());
                }
                match then {
                    0 => prop_assert_eq!(&content(&engine), &states[states.len() - 1]),
                    1 => {
                        let mut seen = Pairs::new();
                        let read = &mut |view: &dyn Reader| { seen = content(view); Ok(()) };
                        engine.with_snapshot(read).unwrap();
                        prop_assert_eq!(&seen, &states[states.len() - 1]);
                    }
                    2 => {
                        engine.flush().unwrap();
                        flushed = states.len() - 1;
                    }
                    _ => {}
                }
            }
            // The engine below is what a crash may leave, whatever the memtables still have.
            let _stopped = engine.shared.begin_drain();
            below.crash(lost.index(below.unflushed_batches() + 1));
            let left = content(&below);
            prop_assert!(states[flushed..].contains(&left), "{left:?} is no state after {flushed}");
        }

        #[test]
        fn snapshot_scans_any_range_as_it_was_while_tables_are_written_and_drained(
            before in prop::collection::vec(any_edit(), 0..200),
            after in prop::collection::vec(any_edit(), 0..40),
            table_bytes_max in 200..20_000_usize,
            scans in prop::collection::vec((any_key(), any_key(), 1..60_usize), 8),
        ) {
            let plain = MemoryEngine::new();
            let engine = MemtableEngine::new(MemoryEngine::new(), table_bytes_max);
            let write = |edit: &Edit| engine.write(WriteBatch { edits: vec![edit.clone()] });
            before.iter().try_for_each(write).unwrap();
            plain.write(WriteBatch { edits: before }).unwrap();
            engine.with_snapshot(&mut |view| {
                after.iter().try_for_each(write)?;
                assert_eq!(content(view), content(&plain));
                for (from, to, count) in &scans {
                    assert_eq!(view.get(from)?, plain.get(from)?);
                    for direction in [Direction::Ascending, Direction::Descending] {
                        let expected = scan(&plain, (from, to), direction, *count);
                        assert_eq!(scan(view, (from, to), direction, *count), expected);
                    }
                }
                Ok(())
            }).unwrap();
        }
    }

    #[test]
    fn readers_see_whole_batches_in_order_while_tables_are_written() {
        const BATCHES: u32 = 20_000;
        // A table has about ten batches.
        let engine = MemtableEngine::with_flusher(MemoryEngine::new(), 2_000).expect("a thread");
        let number =
            |value: &[u8]| -> u32 { String::from_utf8_lossy(value).parse().expect("a number") };
        thread::scope(|scope| {
            scope.spawn(|| {
                for batch in 1..=BATCHES {
                    let value = Bytes::from(batch.to_string());
                    let put =
                        |key| Edit::Put { key: Bytes::from_static(key), value: value.clone() };
                    let edits = vec![put(b"one"), put(b"two")];
                    engine.write(WriteBatch { edits }).expect("write");
                }
            });
            for key in [b"one", b"two"] {
                scope.spawn(|| {
                    let mut last = 0;
                    while last < BATCHES {
                        let now = engine.get(key).expect("get").map_or(0, |value| number(&value));
                        assert!(now >= last, "{now} after {last}");
                        last = now;
                    }
                });
            }
            scope.spawn(|| {
                let mut last = 0;
                while last < BATCHES {
                    let pairs = content(&engine);
                    let Some((_, first)) = pairs.first() else { continue };
                    assert!(pairs.iter().all(|(_, value)| value == first), "a part: {pairs:?}");
                    assert!(number(first) >= last);
                    last = number(first);
                }
            });
        });
    }

    #[test]
    fn what_the_engine_does_not_take_stays_readable_and_stops_later_writes() {
        let below = MemoryEngine::new();
        let engine = MemtableEngine::new(below.clone(), usize::MAX);
        let put = |key, value| Edit::Put {
            key: Bytes::from_static(key),
            value: Bytes::from_static(value),
        };
        engine.write(WriteBatch { edits: vec![put(b"a", b"1")] }).unwrap();
        below.set_failing(true);
        assert!(engine.flush().is_err());
        below.set_failing(false);
        assert!(engine.write(WriteBatch { edits: vec![put(b"a", b"2")] }).is_err());
        assert_eq!(engine.get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
    }
}
