//! The garbage collector, which frees the disk space used by overwritten and deleted data.
//!
//! Writers do not track garbage. Instead, a *collection* counts the live data in a snapshot
//! ([`census`]), empties the value files that contain the least live data ([`values`]), and
//! compacts RocksDB if its files are mostly garbage ([`compaction`]). This module decides when to
//! collect:
//!
//! - in the background, some time after writes, or sooner if the disk is low on space;
//! - when a writer is waiting for space;
//! - when the database is opened or closed, because a process may be too short-lived for a
//!   background collection.

mod census;
mod compaction;
mod values;

use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use flin_engine::space::is_mostly_dead;
use flin_storage::engine::Engine as _;
use flin_storage::ids::LogIndex;
use tracing::debug;

pub(crate) use self::census::Census;
use self::compaction::{Compactor, ENGINE_MARGIN_BYTES};
use self::values::CollectionOutcome;
use crate::database::Database;
use crate::database::space::{COLLECT_THRESHOLD, IDLE, OPEN_CLOSE_THRESHOLD, allows_reuse};
use crate::error::{Error, Result};
use crate::value_log::ValueDisk;

/// The time between collections while the database is receiving writes. Deletions do not make any
/// file grow, so only a periodic census detects them. If the disk is low on space, the interval is
/// 10% of this value.
const INTERVAL: Duration = Duration::from_secs(10);
/// The minimum interval between collections, as a multiple of the time that a census takes.
const INTERVAL_CENSUS_MULTIPLE: u32 = 50;
/// The pause after a collection that freed nothing, as a multiple of that collection's duration.
/// The collector pauses even if writers are waiting.
const FUTILE_PAUSE_MULTIPLE: u32 = 4;

/// How long emptied files are kept for the log to reuse.
const REUSE_WINDOW: Duration = Duration::from_secs(3);

/// The census budget for short-lived processes, in bytes read per new log segment. A process that
/// writes starts two segments, so the budget amounts to about two milliseconds per process.
const CENSUS_BUDGET_BYTES: u64 = 128 << 10;

/// The occasion on which a collection runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    Background,
    /// The application is waiting, so the collection tolerates more garbage and does not pause.
    OpeningOrClosing,
}

/// The scheduler that decides when to collect garbage.
pub(crate) struct Collector {
    ended: Instant,
    interval: Duration,
    /// The minimum time between the last collection and the next one.
    rest: Duration,
    /// The index of the last write before the last collection, and whether the disk was low on
    /// space at the time. `None` if that collection failed or may have left more to free.
    seen: Option<(LogIndex, bool)>,
    has_failed: bool,
    compactor: Compactor,
}

impl Collector {
    pub fn new() -> Self {
        Collector {
            ended: Instant::now(),
            interval: INTERVAL,
            rest: Duration::ZERO,
            seen: None,
            has_failed: false,
            compactor: Compactor::new(),
        }
    }

    /// Runs a background collection if one is due. Stops early once `is_closing` returns true.
    pub fn run<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        database.engine.set_free_space(database.values.free_bytes());

        let collected = self.collect_if_due(database, is_closing);
        self.remove_released(database, is_closing).and(collected)
    }

    /// Runs a collection while the database is being opened or closed, if that is worth the wait.
    /// Returns whether a collection ran.
    pub fn catch_up<D: ValueDisk>(database: &Database<D>) -> Result<bool> {
        if !is_worth_waiting_for(database)? {
            return Ok(false);
        }

        let mut collector = Collector::new();
        let collected = collector.collect(database, Trigger::OpeningOrClosing, &|| false);
        collector.remove_released(database, &|| true).and(collected).map(|_| true)
    }

    fn collect_if_due<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        let last_index = database.last_index();
        let needs_space = database.needs_space();
        if is_closing() || !self.is_due(database, last_index, needs_space) {
            return Ok(());
        }

        let begun = Instant::now();
        let result = self.collect(database, Trigger::Background, is_closing);
        let has_freed = matches!(result, Ok(true));

        self.ended = Instant::now();
        self.rest =
            if has_freed { Duration::ZERO } else { begun.elapsed() * FUTILE_PAUSE_MULTIPLE };
        self.has_failed = result.is_err();
        // On a full disk, the space that was freed may let the next collection free more.
        let is_finished = result.is_ok() && !(needs_space && has_freed);
        self.seen = is_finished.then_some((last_index, needs_space));

        let is_exhausted = needs_space && !has_freed && database.needs_space();
        database.space.end_collection(is_exhausted.then_some(last_index));
        if is_closing() { Ok(()) } else { result.map(drop) }
    }

    fn is_due<D: ValueDisk>(
        &self,
        database: &Database<D>,
        last_index: LogIndex,
        needs_space: bool,
    ) -> bool {
        let elapsed = self.ended.elapsed();
        if database.space.has_waiting_writer() {
            return elapsed >= self.rest;
        }

        let file_bytes = database.values.files().bytes;
        let is_overdue = database.space.exceeds(file_bytes, COLLECT_THRESHOLD);
        if is_overdue && !self.has_failed {
            return true;
        }

        let interval = if needs_space || is_overdue { self.interval / 10 } else { self.interval };
        elapsed >= interval.max(self.rest)
            && self.seen != Some((last_index, needs_space))
            && (needs_space || file_bytes > 0 || database.engine_bytes() > ENGINE_MARGIN_BYTES)
    }

    /// Runs one collection. Returns whether it freed any space.
    pub fn collect<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        occasion: Trigger,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<bool> {
        // Truncating the log is the cheapest way to free space, and it is often enough.
        if database.needs_space() {
            database.checkpoint()?;
            database.space.wake_writers();
        }

        let CollectionOutcome { mut census, count_time, released } =
            values::collect(database, occasion, is_cancelled)?;
        self.interval = INTERVAL.max(count_time * INTERVAL_CENSUS_MULTIPLE);

        // Treat garbage that cannot be freed, for example in a corrupted file, as live data.
        // Otherwise it would keep the collector busy and throttle the writers.
        if released == 0 {
            let file_bytes = database.values.files().bytes;
            census.live_bytes = census.live_bytes.max(file_bytes * 100 / IDLE.percent);
        }
        database.space.live_bytes.store(census.live_bytes, Relaxed);

        let stored = Census::load(&database.engine)?;
        census.futile_disk_bytes = stored.futile_disk_bytes;
        census.futile_engine_bytes = stored.futile_engine_bytes;
        let has_compacted =
            !is_cancelled() && self.compactor.run(database, &mut census, is_cancelled)?;

        census.store(&database.engine)?;
        debug!(census.live_bytes, released, has_compacted, "collected garbage");
        Ok(released > 0 || has_compacted)
    }

    /// Removes the emptied files that the log has not reused in time. If a collection is due, the
    /// collection takes priority.
    fn remove_released<D: ValueDisk>(
        &self,
        Database { values, space, .. }: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        while values.log.released_bytes() > 0 {
            let is_urgent = is_closing() || !allows_reuse(values, space.live_bytes.load(Relaxed));
            let may_wait = self.ended.elapsed() < REUSE_WINDOW
                || space.exceeds(values.files().bytes, COLLECT_THRESHOLD);
            if may_wait && !is_urgent {
                break;
            }

            let begun = Instant::now();
            values.log.remove_released().map_err(Error::try_later)?;
            if !is_urgent {
                pause_after_removal(begun);
            }
        }
        Ok(())
    }
}

/// Returns whether opening or closing the database should wait for a collection. A drop in the
/// number of keys reveals mass deletions. Other garbage, such as a trimmed stream, is only found by
/// a census, which runs when it is cheap enough.
fn is_worth_waiting_for<D: ValueDisk>(database: &Database<D>) -> Result<bool> {
    let file_bytes = database.values.files().bytes;
    let engine_bytes = database.engine_bytes();
    let has_garbage = |census: Census| {
        file_bytes > OPEN_CLOSE_THRESHOLD.bytes(census.live_bytes)
            || is_mostly_dead(engine_bytes, census.engine_bytes, ENGINE_MARGIN_BYTES)
    };

    let is_small = !has_garbage(Census::default());
    if is_small {
        return Ok(false);
    }

    let keys = database.approximate_keys()?;
    let census = Census::load(&database.engine)?.scaled_down_to(keys);
    let segments = database.active_segment()?.saturating_sub(census.segment) + 1;
    let is_affordable = census.recount_cost(keys) <= segments.saturating_mul(CENSUS_BUDGET_BYTES);
    Ok(is_affordable || has_garbage(census) || database.needs_space())
}

/// Pauses after a file has been removed, because a file system that discards freed blocks delays
/// log syncs while it does so. Closing the database ends the pause.
fn pause_after_removal(begun: Instant) {
    thread::park_timeout(begun.elapsed() * 4);
}
