//! Estimates the size of a group's state.

use flin_data::keys::{GroupState, PartitionState, partition_range};
use flin_storage::engine::{Engine, KeyRange, Reader, Result};
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId};

use crate::disk_usage::{DiskUsage, live_bytes};

/// Below this on-disk size, the position in a range's files is not a useful measure of progress.
const POSITION_BYTES_MIN: u64 = 1 << 20;

/// Estimates how much disk space the replica of `group` would free by discarding its data.
///
/// # Errors
/// Fails if the engine fails.
pub fn discardable_bytes(engine: &dyn Engine, group: GroupId) -> Result<u64> {
    let state = GroupState::load(engine, group)?.filter(|loaded| loaded.needed_snapshot.is_none());
    let partitions = state.map(|state| state.ownership.partitions).unwrap_or_default();
    disk_bytes(engine, engine, &partitions.into_iter().map(partition_range).collect::<Vec<_>>())
}

/// Estimates the disk space that `ranges` occupy.
pub(super) fn disk_bytes(
    engine: &dyn Engine,
    view: &dyn Reader,
    ranges: &[KeyRange],
) -> Result<u64> {
    let live_in = |partition| PartitionState::load(engine, partition).ok()??.data_bytes();
    let all_live_bytes = || (0..PARTITIONS_MAX).map(PartitionId).filter_map(live_in).sum();
    Ok(DiskUsage::of(engine, view, ranges)?.own_bytes(all_live_bytes))
}

/// Returns whether the replica of `group` has discarded its data and is waiting for a snapshot.
pub fn has_discarded(engine: &dyn Engine, group: GroupId) -> bool {
    matches!(GroupState::load(engine, group), Ok(Some(state)) if state.needed_snapshot.is_some())
}

/// Tracks how much of one range's live data has been read.
pub(super) struct RangeProgress<'a> {
    engine: &'a dyn Engine,
    from: &'a [u8],
    live_bytes: Option<u64>,
    row_bytes: u64,
    read_bytes: u64,
}

impl<'a> RangeProgress<'a> {
    pub(super) fn begin(
        engine: &'a dyn Engine,
        view: &dyn Reader,
        range: &'a KeyRange,
    ) -> Result<Self> {
        let live_bytes = live_bytes(view, range)?;
        let row_bytes = engine.disk_bytes(range).rows;
        Ok(RangeProgress { engine, from: &range.0, live_bytes, row_bytes, read_bytes: 0 })
    }

    /// Records that a pair has been read.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.read_bytes += (key.len() + value.len()) as u64;
    }

    /// Estimates the amount of live data before `key`. Indexes and key prefixes can make up most of
    /// the bytes read, so the estimate also takes the position in the files into account.
    pub(super) fn before(&self, key: &[u8]) -> u64 {
        let Some(live_bytes) = self.live_bytes else { return self.read_bytes };
        if self.row_bytes < POSITION_BYTES_MIN {
            return self.read_bytes.min(live_bytes);
        }
        let passed = self.engine.disk_bytes(&(self.from.to_vec(), key.to_vec())).rows;
        let share = (passed as f64 / self.row_bytes as f64).min(1.0);
        self.read_bytes.min((live_bytes as f64 * share) as u64)
    }

    /// Returns the size of the range's live data. Call this once the whole range has been read.
    pub(super) fn total(&self) -> u64 {
        self.live_bytes.unwrap_or(self.read_bytes)
    }
}
