//! Compacts RocksDB to free space. On its own, RocksDB compacts only when new data fills its
//! levels.

use std::thread;
use std::time::{Duration, Instant};

use flin_data::keys::partition_range;
use flin_engine::space::is_mostly_dead;
use flin_storage::engine::Engine as _;

use super::Census;
use crate::batch::PARTITION;
use crate::database::Database;
use crate::database::space::{AMPLE_BYTES, COMPACTION_BYTES_MAX};
use crate::error::Result;
use crate::value_log::ValueDisk;

/// The RocksDB size below which a compaction is never worthwhile.
pub(super) const ENGINE_MARGIN_BYTES: u64 = 1 << 20;

/// A compaction that freed nothing is retried once the size of RocksDB or of its live data has
/// changed by more than `1 / CHANGE_DIVISOR`.
const CHANGE_DIVISOR: u64 = 32;
/// The minimum time after which a compaction that freed nothing is retried anyway, because a
/// snapshot may have kept the garbage alive.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(30);
const RETRY_PAUSE_MULTIPLE: u32 = 20;

/// How long the collector waits for RocksDB's own compactions before it skips its compaction.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The scheduler that decides when to compact RocksDB.
pub(super) struct Compactor {
    retry_at: Instant,
}

impl Compactor {
    pub fn new() -> Self {
        Compactor { retry_at: Instant::now() + RETRY_PAUSE_MIN }
    }

    /// Compacts RocksDB if it is mostly garbage or the disk is full, and records the outcome in
    /// `census`. Returns whether the compaction freed any space.
    pub fn run<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        census: &mut Census,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<bool> {
        if !self.is_due(database, census) {
            return Ok(false);
        }

        // The checkpoint's flush may itself start a compaction.
        database.checkpoint()?;
        if !wait_for_compactions(database, is_cancelled) {
            return Ok(false);
        }

        // The new SST files must fit alongside the old ones. Blobs are copied only as far as the
        // remaining space allows.
        let range = partition_range(PARTITION);
        let table_bytes = database.engine.disk_bytes(&range).rows;
        let output_bytes = table_bytes.min(census.engine_bytes).min(COMPACTION_BYTES_MAX);
        let Some(spare_bytes) = database.values.free_bytes().checked_sub(output_bytes) else {
            return Ok(false);
        };
        database.engine.set_free_space(spare_bytes);

        let begun = Instant::now();
        let before = database.engine_bytes();
        database.engine.reclaim(&range.0, &range.1);
        let after = database.engine_bytes();

        let has_freed = before.saturating_sub(after) >= ENGINE_MARGIN_BYTES;
        census.futile_disk_bytes = if has_freed { 0 } else { after };
        census.futile_engine_bytes = census.engine_bytes;
        self.retry_at =
            Instant::now() + RETRY_PAUSE_MIN.max(begun.elapsed() * RETRY_PAUSE_MULTIPLE);
        Ok(has_freed)
    }

    fn is_due<D: ValueDisk>(&self, database: &Database<D>, census: &Census) -> bool {
        let disk_bytes = database.engine_bytes();
        let is_near = |before: u64, now: u64| before.abs_diff(now) <= before / CHANGE_DIVISOR;
        let is_futile = is_near(census.futile_disk_bytes, disk_bytes)
            && is_near(census.futile_engine_bytes, census.engine_bytes)
            && Instant::now() < self.retry_at;

        let is_wanted = is_mostly_dead(disk_bytes, census.engine_bytes, ENGINE_MARGIN_BYTES)
            || disk_bytes > ENGINE_MARGIN_BYTES && database.needs_space();
        is_wanted && !is_futile
    }
}

/// Waits until RocksDB runs no compaction of its own, unless there is ample free space. The reserve
/// covers only one compaction, and a compaction that follows another one can start before the
/// earlier one has removed its input files. Returns false if the wait timed out or was cancelled.
fn wait_for_compactions<D: ValueDisk>(
    database: &Database<D>,
    is_cancelled: &dyn Fn() -> bool,
) -> bool {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while database.values.free_bytes() < AMPLE_BYTES && database.engine.is_compacting() {
        if is_cancelled() || Instant::now() >= deadline {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
    true
}
