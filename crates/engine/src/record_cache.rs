//! A cache of user records in front of an engine, like RocksDB's row cache.
//!
//! **Purpose.** RocksDB searches recent writes in a skip list with thousands of entries, which
//! costs about a dozen misses of the processor's caches. A hash table costs one or two, and both
//! reads and writes begin with a look at the current record.
//!
//! **Invariant.** A reader never sees an older record than an earlier reader, and never a part of a
//! batch.
//!
//! **How.** While the engine applies a batch, the records that the batch changes are invalid in the
//! cache, and readers go to the engine, where the whole batch becomes visible at once. What a
//! reader found in the engine is added to the cache only if no write to the same shard began or
//! ended since before it looked. On the same condition a snapshot is read from the cache.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use flin_data::keys::{is_user_record, may_hold_user_records};
use flin_storage::engine::{Edit, Engine, Reader, Result, Stage, Visit, WriteBatch};

/// Parts of the cache, each with its own lock.
const SHARDS: usize = 64;

/// Longer records are not cached: a cache saves the lookup, not the copying.
const RECORD_BYTES_MAX: usize = 4 << 10;

/// About what a slot takes besides its key and its record.
const SLOT_BYTES: usize = 160;

/// An engine with a cache of user records in front of it.
#[derive(Debug)]
pub struct CachedEngine<E> {
    engine: E,
    cache: RecordCache,
}

impl<E: Engine> CachedEngine<E> {
    /// Caches up to about `bytes_max` bytes of records of `engine`. All writes must go through the
    /// returned engine.
    pub fn new(engine: E, bytes_max: usize) -> Self {
        CachedEngine { engine, cache: RecordCache::new(bytes_max) }
    }
}

#[derive(Debug)]
struct RecordCache {
    shards: Vec<Mutex<Shard>>,
    shard_bytes_max: usize,
    hasher: RandomState,
    /// Counts the begins and ends of writes.
    version: AtomicU64,
}

#[derive(Debug, Default)]
struct Shard {
    slots: HashMap<Bytes, Slot>,
    /// The keys of all slots, in the order in which they are considered for eviction.
    eviction_queue: VecDeque<Bytes>,
    bytes: usize,
    /// Writes to this shard that the engine is applying.
    writes_in_progress: usize,
    /// The greatest version at which a write to this shard began or ended.
    changed_at: u64,
}

#[derive(Debug)]
struct Slot {
    record: CachedRecord,
    /// Whether it was read since it was last considered for eviction.
    was_read: bool,
}

/// What the cache knows of a record.
#[derive(Clone, Debug)]
enum CachedRecord {
    /// Nothing: the engine has to be asked.
    Invalid,
    Absent,
    Present(Bytes),
}

impl CachedRecord {
    fn new(record: Option<Bytes>) -> Self {
        match record {
            None => CachedRecord::Absent,
            Some(bytes) if bytes.len() > RECORD_BYTES_MAX => CachedRecord::Invalid,
            Some(bytes) => CachedRecord::Present(bytes),
        }
    }

    fn size_bytes(&self) -> usize {
        if let CachedRecord::Present(bytes) = self { bytes.len() } else { 0 }
    }
}

/// What a write invalidated.
enum Invalidated {
    /// The records of a batch: the shard, the key, and the record after the write.
    Records(Vec<(usize, Bytes, CachedRecord)>),
    /// Everything.
    All,
}

impl Shard {
    /// Writers take their versions before they lock the shard, so these may come in any order.
    fn note_change(&mut self, version: u64) {
        self.changed_at = self.changed_at.max(version);
    }

    /// Whether its records are the same now as at the version `since`, and at every moment between.
    fn is_unchanged(&self, since: u64) -> bool {
        self.writes_in_progress == 0 && self.changed_at <= since
    }

    fn get(&mut self, key: &[u8]) -> Option<Option<Bytes>> {
        let slot = self.slots.get_mut(key)?;
        slot.was_read = true;
        match &slot.record {
            CachedRecord::Invalid => None,
            CachedRecord::Absent => Some(None),
            CachedRecord::Present(bytes) => Some(Some(bytes.clone())),
        }
    }

    fn begin_write(&mut self, key: &[u8], version: u64) {
        self.writes_in_progress += 1;
        self.note_change(version);
        if let Some(slot) = self.slots.get_mut(key) {
            self.bytes -= slot.record.size_bytes();
            slot.record = CachedRecord::Invalid;
        }
    }

    fn end_write(&mut self, key: &[u8], record: CachedRecord, version: u64, bytes_max: usize) {
        self.writes_in_progress -= 1;
        self.note_change(version);
        self.insert(key, record, bytes_max);
    }

    fn insert(&mut self, key: &[u8], record: CachedRecord, bytes_max: usize) {
        if let Some(slot) = self.slots.get_mut(key) {
            self.bytes = self.bytes + record.size_bytes() - slot.record.size_bytes();
            slot.record = record;
        } else if !matches!(record, CachedRecord::Invalid) {
            let key = Bytes::copy_from_slice(key);
            self.bytes += SLOT_BYTES + key.len() + record.size_bytes();
            self.eviction_queue.push_back(key.clone());
            self.slots.insert(key, Slot { record, was_read: false });
        }
        self.evict(bytes_max);
    }

    /// Evicts slots until the limit holds, the oldest first. One that was read since the last time
    /// gets a second chance.
    fn evict(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some(key) = self.eviction_queue.pop_front()
        {
            let slot = self.slots.get_mut(&key).expect("each key in the queue has a slot");
            if std::mem::take(&mut slot.was_read) {
                self.eviction_queue.push_back(key);
                continue;
            }
            self.bytes -= SLOT_BYTES + key.len() + slot.record.size_bytes();
            self.slots.remove(&key);
        }
    }
}

impl RecordCache {
    fn new(bytes_max: usize) -> Self {
        RecordCache {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            shard_bytes_max: bytes_max / SHARDS,
            hasher: RandomState::new(),
            version: AtomicU64::new(0),
        }
    }

    fn shard_of(&self, key: &[u8]) -> usize {
        self.hasher.hash_one(key) as usize % SHARDS
    }

    fn shard(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.shards[number].lock().expect("nothing panics while it holds a shard of the cache")
    }

    /// Returns the record of `key`, which may be none; `None` if the cache does not know it.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.shard(self.shard_of(key)).get(key)
    }

    /// The same for a snapshot that was taken after `since`.
    fn get_unchanged(&self, key: &[u8], since: u64) -> Option<Option<Bytes>> {
        let mut shard = self.shard(self.shard_of(key));
        shard.get(key).filter(|_| shard.is_unchanged(since))
    }

    /// The version to pass to [`Self::fill`] with what is read from the engine from now on.
    fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    fn next_version(&self) -> u64 {
        self.version.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Adds a record that was read from the engine after `since`, unless it may have changed.
    fn fill(&self, key: &[u8], record: Option<Bytes>, since: u64) {
        let mut shard = self.shard(self.shard_of(key));
        if shard.is_unchanged(since) {
            shard.insert(key, CachedRecord::new(record), self.shard_bytes_max);
        }
    }

    /// Reads a record from the engine after `since`, and adds it.
    fn load(&self, reader: &dyn Reader, key: &[u8], since: u64) -> Result<Option<Bytes>> {
        reader.get(key).inspect(|record| self.fill(key, record.clone(), since))
    }

    /// Invalidates the records that `batch` is about to change.
    fn begin_write(&self, batch: &WriteBatch) -> Invalidated {
        let version = self.next_version();
        let clears = |edit: &Edit| matches!(edit, Edit::DeleteRange { from, to } if may_hold_user_records(from, to));
        if batch.edits.iter().any(clears) {
            return self.invalidate_all(version);
        }
        let records = batch.edits.iter().filter_map(|edit| {
            let (key, value) = match edit {
                Edit::Put { key, value } => (key, Some(value)),
                Edit::Delete { key } => (key, None),
                Edit::DeleteRange { .. } => return None,
            };
            let shard = is_user_record(key).then(|| self.shard_of(key))?;
            self.shard(shard).begin_write(key, version);
            let record = match value {
                Some(value) if value.len() > RECORD_BYTES_MAX => CachedRecord::Invalid,
                // The value is a slice of the whole command, which would stay in memory with it.
                Some(value) => CachedRecord::Present(Bytes::copy_from_slice(value)),
                None => CachedRecord::Absent,
            };
            Some((shard, key.clone(), record))
        });
        Invalidated::Records(records.collect())
    }

    fn invalidate_all(&self, version: u64) -> Invalidated {
        for number in 0..SHARDS {
            let mut shard = self.shard(number);
            let (writes_in_progress, changed_at) = (shard.writes_in_progress + 1, shard.changed_at);
            *shard = Shard { writes_in_progress, changed_at, ..Shard::default() };
            shard.note_change(version);
        }
        Invalidated::All
    }

    /// Makes records valid again after the engine has applied the write, and `version` was taken.
    fn end_write(&self, invalidated: Invalidated, version: u64) {
        match invalidated {
            Invalidated::Records(records) => {
                for (shard, key, record) in records {
                    self.shard(shard).end_write(&key, record, version, self.shard_bytes_max);
                }
            }
            Invalidated::All => {
                for number in 0..SHARDS {
                    let mut shard = self.shard(number);
                    shard.writes_in_progress -= 1;
                    shard.note_change(version);
                }
            }
        }
    }
}

/// A snapshot of the engine with the cache in front of it.
struct CachedSnapshot<'a> {
    reader: &'a dyn Reader,
    cache: &'a RecordCache,
    /// The version of the cache before `reader` was created.
    since: u64,
}

impl Reader for CachedSnapshot<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !is_user_record(key) {
            return self.reader.get(key);
        }
        let cached = self.cache.get_unchanged(key, self.since);
        cached.map_or_else(|| self.cache.load(self.reader, key, self.since), Ok)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.reader.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.reader.scan_back(from, to, visit)
    }
}

impl<E: Engine> CachedEngine<E> {
    /// Runs `write` while the records that it changes are invalid.
    fn write_through(
        &self,
        invalidated: Invalidated,
        write: impl FnOnce(&E) -> Result<()>,
    ) -> Result<()> {
        // After an error it is unknown what the engine has, so the records stay invalid.
        write(&self.engine)?;
        self.cache.end_write(invalidated, self.cache.next_version());
        Ok(())
    }
}

impl<E: Engine> Reader for CachedEngine<E> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !is_user_record(key) {
            return self.engine.get(key);
        }
        self.cache
            .get(key)
            .map_or_else(|| self.cache.load(&self.engine, key, self.cache.version()), Ok)
    }

    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.cache.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.engine.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.engine.scan_back(from, to, visit)
    }
}

impl<E: Engine> Engine for CachedEngine<E> {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        self.write_through(self.cache.begin_write(&batch), |engine| engine.write(batch))
    }

    fn flush(&self) -> Result<()> {
        self.engine.flush()
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get_persisted(key)
    }

    fn was_read(&self, key: &[u8]) -> bool {
        let mut shard = self.cache.shard(self.cache.shard_of(key));
        shard.slots.get_mut(key).is_some_and(|slot| std::mem::take(&mut slot.was_read))
    }

    fn with_snapshot(&self, read: &mut dyn FnMut(&dyn Reader) -> Result<()>) -> Result<()> {
        let since = self.cache.version();
        self.engine.with_snapshot(&mut |reader| {
            read(&CachedSnapshot { reader, cache: &self.cache, since })
        })
    }

    fn with_memory(&self, read: &mut dyn FnMut(&dyn Reader) -> Result<()>) -> Result<bool> {
        let since = self.cache.version();
        self.engine
            .with_memory(&mut |reader| read(&CachedSnapshot { reader, cache: &self.cache, since }))
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        self.engine.reclaim(from, to);
    }

    fn set_free_space(&self, bytes: u64) {
        self.engine.set_free_space(bytes);
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.engine.stage(name)
    }

    fn install(&self, name: &str, from: &[u8], to: &[u8]) -> Result<()> {
        let invalidated = self.cache.invalidate_all(self.cache.next_version());
        self.write_through(invalidated, |engine| engine.install(name, from, to))
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.engine.discard_stage(name)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use flin_data::keys::EngineKey;
    use flin_storage::ids::GroupId;

    use super::*;
    use crate::memory::MemoryEngine;

    fn key(name: &str) -> Bytes {
        EngineKey::Data(name.as_bytes()).to_bytes(GroupId(1))
    }

    fn put(name: &str, value: &str) -> Edit {
        Edit::Put { key: key(name), value: Bytes::from(value.to_owned()) }
    }

    fn write(engine: &impl Engine, edits: Vec<Edit>) {
        engine.write(WriteBatch { edits }).expect("an engine in memory takes it");
    }

    fn get(engine: &impl Engine, name: &str) -> Option<Bytes> {
        engine.get(&key(name)).expect("an engine in memory answers")
    }

    fn text(value: &str) -> Option<Bytes> {
        Some(Bytes::from(value.to_owned()))
    }

    #[test]
    fn cache_has_the_current_record_after_a_read_or_write() {
        let engine = CachedEngine::new(MemoryEngine::new(), 1 << 20);
        assert_eq!(engine.peek(&key("a")), None, "it was not read yet");
        assert_eq!(get(&engine, "a"), None);
        assert_eq!(engine.peek(&key("a")), Some(None), "it is known to be absent");
        write(&engine, vec![put("a", "1"), put("b", "1")]);
        assert_eq!(engine.peek(&key("a")), Some(text("1")));
        write(&engine, vec![put("a", "2"), Edit::Delete { key: key("b") }]);
        assert_eq!((get(&engine, "a"), get(&engine, "b")), (text("2"), None));
        let (from, to) = (key(""), key("b"));
        write(&engine, vec![put("c", "3"), Edit::DeleteRange { from, to }]);
        assert_eq!((get(&engine, "a"), get(&engine, "c")), (None, text("3")));
        let long = "long".repeat(RECORD_BYTES_MAX);
        write(&engine, vec![put("c", &long)]);
        assert_eq!(engine.peek(&key("c")), None);
        assert_eq!(get(&engine, "c"), text(&long));
    }

    #[test]
    fn record_read_before_a_write_does_not_fill_the_cache_after_it() {
        let engine = CachedEngine::new(MemoryEngine::new(), 1 << 20);
        write(&engine, vec![put("a", "1")]);
        engine
            .with_snapshot(&mut |view| {
                write(&engine, vec![put("a", "2")]);
                assert_eq!(view.get(&key("a"))?, text("1"));
                Ok(())
            })
            .expect("an engine in memory answers");
        assert_eq!(get(&engine, "a"), text("2"));
    }

    #[test]
    fn snapshot_reads_from_the_cache_what_has_not_changed_since_it_was_taken() {
        let engine = CachedEngine::new(MemoryEngine::new(), 1 << 20);
        write(&engine, vec![put("a", "cached")]);
        write(&engine.engine, vec![put("a", "stored")]);
        let mut read = |view: &dyn Reader| {
            assert_eq!(view.get(&key("a"))?, text("cached"));
            assert!(engine.was_read(&key("a")));
            write(&engine, vec![put("a", "later")]);
            assert_eq!(view.get(&key("a"))?, text("stored"));
            Ok(())
        };
        engine.with_snapshot(&mut read).expect("an engine in memory answers");
    }

    #[test]
    fn slow_writer_does_not_hide_a_later_write_from_a_reader() {
        let engine = CachedEngine::new(MemoryEngine::new(), 1 << 20);
        write(&engine, vec![put("a", "old")]);
        // Another thread has deleted a range, and is about to tell the shards.
        let invalidated = engine.cache.invalidate_all(engine.cache.next_version());
        let mut slow = Some((invalidated, engine.cache.next_version()));
        let mut read = |view: &dyn Reader| {
            write(&engine, vec![put("a", "new")]);
            let (invalidated, version) = slow.take().expect("there is one view");
            engine.cache.end_write(invalidated, version);
            assert_eq!(view.get(&key("a"))?, text("old"));
            Ok(())
        };
        engine.with_snapshot(&mut read).expect("an engine in memory answers");
        assert_eq!(get(&engine, "a"), text("new"));
    }

    #[test]
    fn was_read_tells_of_reads_since_the_last_call() {
        let engine = CachedEngine::new(MemoryEngine::new(), 1 << 20);
        write(&engine, vec![put("a", "1")]);
        assert!(!engine.was_read(&key("a")));
        get(&engine, "a");
        assert!(engine.was_read(&key("a")));
        assert!(!engine.was_read(&key("a")));
        assert!(!engine.was_read(&key("b")));
    }

    #[test]
    fn records_that_are_read_survive_eviction() {
        let engine = CachedEngine::new(MemoryEngine::new(), SHARDS * 10 * (SLOT_BYTES + 20));
        write(&engine, vec![put("used", "1")]);
        for number in 0..10_000 {
            write(&engine, vec![put(&number.to_string(), "1")]);
            assert_eq!(engine.peek(&key("used")), Some(text("1")), "after {number}");
        }
        let known = (0..10_000).filter(|number| engine.peek(&key(&number.to_string())).is_some());
        assert!((100..=10 * SHARDS).contains(&known.count()));
    }

    #[test]
    fn readers_never_go_back_in_time_nor_see_a_part_of_a_batch() {
        const WRITES: u32 = 20_000;
        // Small, so that records are evicted all the time.
        let engine = CachedEngine::new(MemoryEngine::new(), SHARDS * 2 * (SLOT_BYTES + 20));
        let number = |name| -> u32 {
            let found =
                get(&engine, name).map(|value| String::from_utf8_lossy(&value).into_owned());
            found.map_or(0, |digits| digits.parse().expect("a number"))
        };
        thread::scope(|scope| {
            scope.spawn(|| {
                for at in 1..=WRITES {
                    let at = at.to_string();
                    write(&engine, vec![put("a", &at), put("b", &at)]);
                }
            });
            scope.spawn(|| {
                let mut last = None;
                while last != text(&WRITES.to_string()) {
                    let mut read = |view: &dyn Reader| {
                        last = view.get(&key("a"))?;
                        assert_eq!(view.get(&key("b"))?, last);
                        Ok(())
                    };
                    engine.with_snapshot(&mut read).expect("an engine in memory answers");
                }
            });
            for names in [["a", "b"], ["b", "a"]] {
                scope.spawn(move || {
                    let mut last = 0;
                    while last < WRITES {
                        for name in names {
                            let now = number(name);
                            assert!(now >= last, "{name} is {now} after {last} was seen");
                            last = now;
                        }
                    }
                });
            }
        });
    }
}
