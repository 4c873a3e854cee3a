//! Compacts ranges in which tombstones slow down scans.
//!
//! A deleted row remains as a tombstone until a compaction moves it to the last level, and every
//! scan of its range has to skip over it. RocksDB only compacts when a level is full. Compacting
//! after every burst of deletions would be wasted on queues, which never rescan the rows they have
//! deleted. Instead, scans count the tombstones that they skip. Once the skipped tombstones have
//! cost as much time as a compaction takes, the range of the latest slow scan is compacted. The
//! more time a range wastes, the more likely it is to be picked.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use flin_storage::engine::KeyRange;
use flin_storage::mutex::lock;
use rocksdb::DB;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

use super::blob_gc::property;
use super::options::compact_options;

/// The number of tombstones that a scan may skip for free, plus one more for each row that it
/// visits.
const FREE_TOMBSTONES: u64 = 256;
/// The approximate number of tombstones that a scan skips per millisecond.
const TOMBSTONES_PER_MS: i64 = 5_000;
/// The minimum time that scans must waste before a compaction is triggered.
const WASTED_MS_MIN: i64 = 100;
/// The free space that is always enough for a compaction. One compaction step can write 1.6 GB
/// before it deletes its inputs.
const FREE_BYTES_MIN: u64 = 2 << 30;

#[derive(Debug)]
pub(super) struct TombstoneCompactor {
    db: Arc<DB>,
    /// The number of tombstones that scans may still skip before the next compaction.
    allowance: Arc<AtomicI64>,
    has_space: AtomicBool,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// A counter of the tombstones that iterators skip on this thread.
pub(super) struct TombstoneCount {
    context: PerfContext,
    before: u64,
}

impl TombstoneCount {
    pub(super) fn begin() -> Self {
        set_perf_stats(PerfStatsLevel::EnableCount);
        let context = PerfContext::default();
        TombstoneCount { before: context.metric(PerfMetric::InternalDeleteSkippedCount), context }
    }

    fn skipped(&self) -> u64 {
        self.context.metric(PerfMetric::InternalDeleteSkippedCount) - self.before
    }
}

impl TombstoneCompactor {
    pub(super) fn new(db: Arc<DB>) -> Self {
        let allowance = Arc::new(AtomicI64::new(WASTED_MS_MIN * TOMBSTONES_PER_MS));
        TombstoneCompactor { db, allowance, has_space: true.into(), thread: Mutex::default() }
    }

    pub(super) fn set_free_space(&self, bytes: u64) {
        // A compaction writes at most the total size of all tables, plus blobs that fit in half of
        // the free space.
        let table_bytes = || property(&self.db, "rocksdb.live-sst-files-size");
        let has_space = bytes >= FREE_BYTES_MIN || bytes / 4 > table_bytes();
        self.has_space.store(has_space, Ordering::Relaxed);
    }

    /// Records a scan that has visited `rows` rows in `range` since `count` was started, and starts
    /// a compaction if scans have wasted enough time.
    pub(super) fn note_scan(
        &self,
        count: &TombstoneCount,
        rows: u64,
        range: impl FnOnce() -> KeyRange,
    ) {
        let wasted = count.skipped().saturating_sub(FREE_TOMBSTONES + rows).cast_signed();
        if wasted == 0 || self.allowance.fetch_sub(wasted, Ordering::Relaxed) > wasted {
            return;
        }

        let mut thread = lock(&self.thread);
        let is_running = thread.as_ref().is_some_and(|thread| !thread.is_finished());
        if is_running || !self.has_space.load(Ordering::Relaxed) {
            return;
        }

        let db = self.db.clone();
        let allowance = self.allowance.clone();
        let (from, to) = range();
        let compact = move || {
            let begun = Instant::now();
            db.compact_range_opt(Some(from), Some(to), &compact_options(true));
            let took_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
            let next = took_ms.max(WASTED_MS_MIN).saturating_mul(TOMBSTONES_PER_MS);
            allowance.store(next, Ordering::Relaxed);
        };
        // If the thread cannot be spawned, the next slow scan tries again.
        *thread = thread::Builder::new().name("flin-compact".to_owned()).spawn(compact).ok();
    }
}

/// Stops the compaction thread so that it does not keep the database open.
impl Drop for TombstoneCompactor {
    fn drop(&mut self) {
        if let Some(thread) = lock(&self.thread).take() {
            self.db.cancel_all_background_work(false);
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::time::Duration;

    use bytes::Bytes;
    use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};

    use super::*;
    use crate::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn scans_stop_iterating_over_tombstones_that_slow_them_down() {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        let key = |number: u32| Bytes::copy_from_slice(&number.to_be_bytes());
        let put = (0..50_000).map(|number| Edit::of(key(number), Some(Bytes::new())));
        engine.write(WriteBatch { edits: put.collect() }).expect("write");
        let deleted = (0..50_000).filter(|number| number % 100 != 0);
        let edits = deleted.map(|number| Edit::of(key(number), None)).collect();
        engine.write(WriteBatch { edits }).expect("write");

        let skipped_by_a_scan = || {
            let count = TombstoneCount::begin();
            let mut rows = 0;
            let visit = &mut |_: &[u8], _: &[u8]| {
                rows += 1;
                ControlFlow::Continue(())
            };
            engine.scan(&key(0), &key(50_000), visit).expect("scan");
            assert_eq!(rows, 500);
            count.skipped()
        };

        assert_eq!(skipped_by_a_scan(), 49_500);
        let deadline = Instant::now() + Duration::from_secs(120);
        while skipped_by_a_scan() > 0 {
            assert!(Instant::now() < deadline, "the tombstones were not removed");
        }

        drop(engine);
        RocksEngine::open(dir.path(), RocksOptions::default()).expect("it was closed");
    }
}
