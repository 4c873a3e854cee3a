//! Compares the disk space that key ranges occupy with the size of their live data.

use flin_data::keys::{PartitionState, partition_of_row};
use flin_storage::engine::{DiskBytes, Engine, KeyRange, Reader, Result};

/// The disk space and the live data size of a set of ranges.
#[derive(Clone, Copy, Debug)]
pub struct DiskUsage {
    /// The space taken by the ranges' rows, and the space that they share with all other ranges.
    pub disk: DiskBytes,
    /// The size of the ranges' live data. A partition whose data has not been counted yet
    /// contributes its rows plus the shared bytes instead.
    pub live_bytes: u64,
}

impl DiskUsage {
    /// Measures the disk usage of `ranges`, reading the live data sizes from `view`.
    ///
    /// # Errors
    /// Returns any error from the engine.
    pub fn of(engine: &dyn Engine, view: &dyn Reader, ranges: &[KeyRange]) -> Result<DiskUsage> {
        let mut disk = DiskBytes::default();
        let mut live = 0_u64;
        for range in ranges {
            let DiskBytes { rows, shared } = engine.disk_bytes(range);
            disk = DiskBytes { rows: disk.rows + rows, shared };
            live = live.saturating_add(live_bytes(view, range)?.unwrap_or(rows + shared));
        }
        Ok(DiskUsage { disk, live_bytes: live })
    }

    /// Estimates the space attributable to these ranges alone: their rows, plus a fraction of the
    /// shared bytes that matches their share of all live data. The result is capped at the live
    /// data size. Both figures overestimate, because the files also contain deleted rows and live
    /// data is counted before compression, so the smaller one is more accurate.
    pub(crate) fn own_bytes(self, all_live_bytes: impl FnOnce() -> u64) -> u64 {
        let DiskBytes { rows, shared } = self.disk;
        let live = self.live_bytes;
        let part = match shared {
            0 => 0.0,
            _ => live as f64 / all_live_bytes().max(live).max(1) as f64,
        };
        live.min(rows + (shared as f64 * part) as u64)
    }
}

/// Returns the size of the live data in a partition's range, or 0 for any other range. Returns
/// `None` if the partition's data has not been counted yet.
pub(crate) fn live_bytes(view: &dyn Reader, range: &KeyRange) -> Result<Option<u64>> {
    let Some(partition) = partition_of_row(&range.0) else { return Ok(Some(0)) };
    Ok(PartitionState::load(view, partition)?.map_or(Some(0), |state| state.data_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_is_charged_its_share_of_shared_files_capped_at_its_live_data() {
        let own = |rows, shared, live_bytes| {
            DiskUsage { disk: DiskBytes { rows, shared }, live_bytes }.own_bytes(|| 1_000)
        };
        assert_eq!(own(10, 400, 250), 110, "a quarter of the live data");
        assert_eq!(own(900, 400, 250), 250, "most rows are dead");
        assert_eq!(own(10, 400, 2_000), 410, "at most all shared files");
    }
}
