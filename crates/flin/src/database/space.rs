//! Disk space management, which decides when writes are rejected or throttled.
//!
//! A database keeps a *reserve* of free space so that it can always flush, reopen and collect
//! garbage. While the free space is below the reserve, the disk is *short* of space. Writes that
//! add data then wait briefly for the [collector](crate::collector), and are rejected if it cannot
//! free enough space. Other writes continue.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use flin_data::keys::partition_range;
use flin_engine::space::is_short;
use flin_storage::engine::{DiskBytes, Engine as _};
use flin_storage::ids::LogIndex;
use flin_storage::log::Log as _;
use flin_storage::mutex::lock;

use super::Database;
use crate::batch::PARTITION;
use crate::error::{Error, Result};
use crate::value_log::{ValueDisk, ValueLog};

/// The total size of the value files that a collection aims for, as a percentage of the live data.
pub(crate) const COLLECTION_TARGET_PERCENT: u64 = 160;
/// The size above which a background collection moves values.
pub(crate) const IDLE: Threshold = Threshold { percent: 200, bytes_min: 0, margin_bytes: 0 };
/// The size above which opening and closing wait for a collection.
pub(crate) const OPEN_CLOSE_THRESHOLD: Threshold =
    Threshold { percent: 270, bytes_min: 2 << 20, margin_bytes: 0 };
/// The size at which a collection starts immediately. The minimum keeps a small database from being
/// collected too often.
pub(crate) const COLLECT_THRESHOLD: Threshold =
    Threshold { percent: 235, bytes_min: 400 << 20, margin_bytes: MARGIN_BYTES };
/// The size at which writers are throttled. Values that the collector has yet to move count too,
/// because they will be on disk twice.
const THROTTLE_THRESHOLD: Threshold =
    Threshold { percent: 275, bytes_min: 490 << 20, margin_bytes: MARGIN_BYTES };
/// Headroom for the segment that crosses a threshold and for RocksDB's files.
const MARGIN_BYTES: u64 = 16 << 20;

/// The reserve of an empty database. It covers the writes between two measurements.
const RESERVE_BYTES_MIN: u64 = 4 << 20;
/// The maximum space reserved for moving values, whether they are in value files or in blob files.
const MOVE_RESERVE_BYTES_MAX: u64 = 128 << 20;
/// The maximum space reserved for the output of a compaction.
const COMPACTION_RESERVE_BYTES_MAX: u64 = 512 << 20;
/// The maximum input size of a compaction, chosen so that the output fits in the reserve.
pub(crate) const COMPACTION_BYTES_MAX: u64 = 384 << 20;
/// The maximum free space that a flush is expected to need.
const FLUSH_BYTES_MAX: u64 = 16 << 20;
/// An amount of free space that exceeds any reserve.
pub(crate) const AMPLE_BYTES: u64 = 1 << 30;

/// The free space is measured whenever this many bytes have been logged, and before any single
/// write of at least this size.
pub(crate) const MEASURE_INTERVAL_BYTES: usize = 1 << 20;
/// A new log segment uses at most the free space divided by this number.
const SEGMENT_DIVISOR: u64 = 8;

/// How long a write waits for the collector to free space.
const SPACE_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long writes are rejected without waiting after a collection fails to free any space.
const FAIL_FAST_PERIOD: Duration = Duration::from_secs(30);
/// The pause before a log write is retried on a full disk.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A throttled writer pauses for one millisecond per this many bytes, unless the collector catches
/// up.
const THROTTLED_BYTES_PER_MS: usize = 2 << 10;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A threshold for the total size of the value files, relative to the live data.
#[derive(Clone, Copy)]
pub(crate) struct Threshold {
    pub percent: u64,
    bytes_min: u64,
    /// The amount of live data that is ignored when computing the threshold.
    margin_bytes: u64,
}

impl Threshold {
    pub fn bytes(self, live_bytes: u64) -> u64 {
        self.bytes_min.max(live_bytes.saturating_sub(self.margin_bytes) * self.percent / 100)
    }
}

/// The disk space state that the writers and the collector share.
#[derive(Default)]
pub(crate) struct Space {
    /// The size of the live data, as last counted by the collector.
    pub live_bytes: AtomicU64,
    /// The size of the values that the running collection has yet to move.
    pub moving_bytes: AtomicU64,
    /// Whether the disk was short of space when it was last measured.
    is_short: AtomicBool,
    /// Whether deletions have grown the log so much that it must be truncated before the next
    /// deletion.
    needs_truncation: AtomicBool,
    /// Held during a large write when space is limited, so that two such writes cannot count on the
    /// same free space.
    long_write: Mutex<()>,
    /// The last time that retrying a log write did not help.
    retries_failed_at: Mutex<Option<Instant>>,
    demand: Mutex<Demand>,
    /// Signals that the collector has freed space or finished a collection.
    collected: Condvar,
}

/// A request for free space that waiting writers make to the collector.
#[derive(Default)]
struct Demand {
    /// The free space that the largest waiting write needs, or `None` if no write is waiting.
    bytes: Option<u64>,
    /// If a collection freed nothing, the index of the last write before it and the time at which
    /// it ran. Another collection is unlikely to help until there is a newer write.
    exhausted: Option<(LogIndex, Instant)>,
}

impl Space {
    pub fn new(live_bytes: u64) -> Self {
        Space { live_bytes: live_bytes.into(), ..Space::default() }
    }

    pub fn exceeds(&self, file_bytes: u64, threshold: Threshold) -> bool {
        file_bytes > threshold.bytes(self.live_bytes.load(Relaxed))
    }

    pub fn has_waiting_writer(&self) -> bool {
        lock(&self.demand).bytes.is_some()
    }

    /// Wakes the waiting and throttled writers so that they check the free space again.
    pub fn wake_writers(&self) {
        drop(lock(&self.demand));
        self.collected.notify_all();
    }

    /// Records the end of a collection and wakes the waiting writers, which request another
    /// collection if they still need space.
    pub fn end_collection(&self, exhausted_at: Option<LogIndex>) {
        let exhausted = exhausted_at.map(|index| (index, Instant::now()));
        *lock(&self.demand) = Demand { bytes: None, exhausted };
        self.collected.notify_all();
    }
}

impl<D: ValueDisk> Database<D> {
    /// Delays or rejects a write if the collector needs time or free space. `added_bytes` is `None`
    /// if the write adds no data. The caller must hold the returned guard until the write
    /// completes.
    pub fn admit(&self, added_bytes: Option<usize>) -> Result<Option<MutexGuard<'_, ()>>> {
        let Some(bytes) = added_bytes else { return self.admit_deletion().map(|()| None) };

        let space = &self.space;
        let is_long = bytes >= MEASURE_INTERVAL_BYTES;
        let admission =
            (is_long && self.measure_spare_bytes() < AMPLE_BYTES).then(|| lock(&space.long_write));
        if is_long || space.is_short.load(Relaxed) {
            // The write uses space in the log, and again when it is flushed.
            self.wait_for_space(2 * bytes as u64)?;
        }

        let is_slowed = || {
            space.exceeds(
                self.values.files().bytes + space.moving_bytes.load(Relaxed),
                THROTTLE_THRESHOLD,
            )
        };
        if is_slowed() {
            let pause =
                Duration::from_millis(bytes.div_ceil(THROTTLED_BYTES_PER_MS) as u64).min(PAUSE_MAX);
            drop(space.collected.wait_timeout_while(lock(&space.demand), pause, |_| is_slowed()));
        }
        Ok(admission)
    }

    /// Admits a write that adds no data. Such writes are never rejected, but their log entries
    /// could fill the reserve before the collector truncates the log, so this truncates the log
    /// first if necessary.
    pub fn admit_deletion(&self) -> Result<()> {
        let needs_truncation = &self.space.needs_truncation;
        if needs_truncation.load(Relaxed) && needs_truncation.swap(false, Relaxed) {
            match self.checkpoint() {
                Ok(()) | Err(Error::TryLater(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Runs `append`, and retries it briefly if the reserve is used up. A compaction can use the
    /// whole reserve until it removes its input files, and a deletion should outlast that.
    pub fn retry_while_full(&self, append: impl Fn() -> Result<()>) -> Result<()> {
        let mut first_failure = None;
        loop {
            let error = match append() {
                Err(error @ Error::TryLater(_)) if self.space.is_short.load(Relaxed) => error,
                result => return result,
            };
            self.space.needs_truncation.store(true, Relaxed);

            let mut failed_at = lock(&self.space.retries_failed_at);
            if failed_at.is_some_and(|at| at.elapsed() < FAIL_FAST_PERIOD) {
                return Err(error);
            }
            if first_failure.get_or_insert_with(Instant::now).elapsed() >= SPACE_WAIT_TIMEOUT {
                *failed_at = Some(Instant::now());
                return Err(error);
            }
            drop(failed_at);

            // Measuring also shrinks the next log segment to fit the free space.
            thread::sleep(RETRY_PAUSE);
            self.measure_spare_bytes();
        }
    }

    /// Measures the free space after [`MEASURE_INTERVAL_BYTES`] have been logged.
    pub fn note_log_growth(&self) {
        if self.measure_spare_bytes() == 0
            && self.values.log.size_bytes() > self.values.free_bytes() / 4
        {
            self.space.needs_truncation.store(true, Relaxed);
        }
    }

    /// Rejects a flush that is likely to fail, because a failed flush stops the database.
    pub fn admit_flush(&self) -> Result<()> {
        // Both sizes are overestimates: small rows take more space in memory than on disk, and long
        // values stay in the log.
        let flushed_bytes =
            self.engine.unflushed_bytes().min(self.values.log.size_bytes()).min(FLUSH_BYTES_MAX);
        if self.values.free_bytes() < flushed_bytes { Err(disk_full()) } else { Ok(()) }
    }

    /// Returns whether the disk is short of space, or has too little space for a waiting write.
    pub fn needs_space(&self) -> bool {
        let wanted_bytes = lock(&self.space.demand).bytes;
        self.measure_spare_bytes() <= wanted_bytes.unwrap_or(0)
    }

    /// Measures the disk. Returns the free space beyond the reserve, or zero if the disk is short
    /// of space.
    pub fn measure_spare_bytes(&self) -> u64 {
        let free_bytes = self.values.free_bytes();
        self.values.log.limit_segments(free_bytes / SEGMENT_DIVISOR);

        // Querying RocksDB's size is slow, so skip it when there is plenty of free space.
        let reserve_bytes = if free_bytes < 2 * AMPLE_BYTES { self.reserve() } else { AMPLE_BYTES };
        let is_short = is_short(free_bytes, reserve_bytes, self.space.is_short.load(Relaxed));
        self.space.is_short.store(is_short, Relaxed);
        if is_short { 0 } else { free_bytes - reserve_bytes }
    }

    /// Returns the size of RocksDB's files and memtables.
    pub fn engine_bytes(&self) -> u64 {
        let DiskBytes { rows, shared } = self.engine_usage();
        rows + shared
    }

    fn engine_usage(&self) -> DiskBytes {
        self.engine.disk_bytes(&partition_range(PARTITION))
    }

    /// Returns the size of the reserve. It grows with the database, so that a small database can
    /// still use a nearly full disk.
    fn reserve(&self) -> u64 {
        let DiskBytes { rows, shared } = self.engine_usage();
        let stored_bytes = rows + shared + self.values.files().bytes;
        let collection_bytes =
            stored_bytes.min(MOVE_RESERVE_BYTES_MAX).max(rows.min(COMPACTION_RESERVE_BYTES_MAX));

        // After a crash, opening the database may write the whole log to RocksDB.
        RESERVE_BYTES_MIN + self.values.log.size_bytes() + collection_bytes
    }

    /// Waits until there is enough free space for `bytes`. This lets a write that follows a
    /// deletion succeed without a retry, even though the collector frees the space in the
    /// background.
    fn wait_for_space(&self, bytes: u64) -> Result<()> {
        let deadline = Instant::now() + SPACE_WAIT_TIMEOUT;
        let last_index = self.last_index();

        while self.measure_spare_bytes() <= bytes {
            self.check_running()?;

            let mut demand = lock(&self.space.demand);
            let time_left = deadline.saturating_duration_since(Instant::now());
            let is_exhausted = demand
                .exhausted
                .is_some_and(|(index, at)| index >= last_index && at.elapsed() < FAIL_FAST_PERIOD);
            if is_exhausted || time_left.is_zero() {
                return Err(disk_full());
            }
            demand.bytes = demand.bytes.max(Some(bytes));
            drop(self.space.collected.wait_timeout(demand, time_left));
        }
        Ok(())
    }
}

/// Returns whether emptied files may be kept for the log to reuse. They count towards the space
/// limit for `live_bytes`, and RocksDB cannot use the space that they occupy.
pub(crate) fn allows_reuse<D: ValueDisk>(values: &ValueLog<D>, live_bytes: u64) -> bool {
    values.files().bytes + values.log.released_bytes() <= THROTTLE_THRESHOLD.bytes(live_bytes)
        && values.free_bytes() >= AMPLE_BYTES
}

fn disk_full() -> Error {
    Error::try_later("the disk is nearly full: delete keys, or free some space")
}
