//! Compacts RocksDB to free space. RocksDB compacts only when new data fills its levels.

use std::time::{Duration, Instant};

use flin_data::keys::partition_range;
use flin_engine::space::is_mostly_dead;
use flin_storage::engine::Engine as _;

use super::Census;
use crate::batch::PARTITION;
use crate::database::Database;
use crate::database::space::COMPACTION_BYTES_MAX;
use crate::error::Result;
use crate::value_log::ValueDisk;

/// The size of RocksDB that is never worth a compaction.
pub(super) const ENGINE_MARGIN_BYTES: u64 = 1 << 20;

/// A compaction that has freed nothing is repeated once the size of RocksDB or its live data have
/// changed by this fraction.
const CHANGE_DIVISOR: u64 = 32;
/// It is also repeated after this time, because a snapshot may have kept the garbage alive.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(30);
const RETRY_PAUSE_PER_COMPACTION: u32 = 20;

/// Decides when to compact.
pub(super) struct Compactor {
    retry_at: Instant,
}

impl Compactor {
    pub fn new() -> Self {
        Compactor { retry_at: Instant::now() + RETRY_PAUSE_MIN }
    }

    /// Compacts if RocksDB is mostly dead or the disk is full, and notes the outcome in `census`.
    /// Returns whether that has freed space.
    pub fn run<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        census: &mut Census,
    ) -> Result<bool> {
        if !self.is_due(database, census) {
            return Ok(false);
        }

        database.checkpoint()?;

        // The new tables must fit next to the old ones. Blobs are copied as far as the rest allows.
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
            Instant::now() + RETRY_PAUSE_MIN.max(begun.elapsed() * RETRY_PAUSE_PER_COMPACTION);
        Ok(has_freed)
    }

    fn is_due<D: ValueDisk>(&self, database: &Database<D>, census: &Census) -> bool {
        let disk_bytes = database.engine_bytes();
        let is_near = |then: u64, now: u64| then.abs_diff(now) <= then / CHANGE_DIVISOR;
        let is_futile = is_near(census.futile_disk_bytes, disk_bytes)
            && is_near(census.futile_engine_bytes, census.engine_bytes)
            && Instant::now() < self.retry_at;

        let is_wanted = is_mostly_dead(disk_bytes, census.engine_bytes, ENGINE_MARGIN_BYTES)
            || disk_bytes > ENGINE_MARGIN_BYTES && database.lacks_room();
        is_wanted && !is_futile
    }
}
