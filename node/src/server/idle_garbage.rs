//! Detects dead rows that no compaction would remove. RocksDB only compacts when writes fill its
//! levels, so an idle node would never reclaim the space after a `FLUSHALL` or after deleting a
//! large collection.

use flin_engine::space;
use flin_groups::disk_usage::DiskUsage;

/// The sizes are checked once per this many calls. Calls are one second apart.
const CALLS_PER_CHECK: u32 = 30;
/// The amount of dead file space that is tolerated because it is not worth a compaction.
const MARGIN_BYTES: u64 = 256 << 20;
/// A node counts as idle if its total file size changes by less than this between two checks.
const IDLE_BYTES_MAX: u64 = 16 << 20;

/// The observations from earlier checks.
#[derive(Debug, Default)]
pub(super) struct IdleGarbage {
    calls: u32,
    last_disk_bytes: u64,
    /// Whether the files were compacted and have since stayed mostly dead without growing.
    is_reclaimed: bool,
}

impl IdleGarbage {
    /// Returns whether it is time for a check.
    pub(super) fn is_check_due(&mut self) -> bool {
        self.calls = (self.calls + 1) % CALLS_PER_CHECK;
        self.calls == 0
    }

    /// Returns whether all partitions should be compacted now. A compaction that freed nothing is
    /// not repeated.
    pub(super) fn is_due(&mut self, DiskUsage { disk, live_bytes }: DiskUsage) -> bool {
        let disk_bytes = disk.rows + disk.shared;
        let before = std::mem::replace(&mut self.last_disk_bytes, disk_bytes);
        let is_mostly_dead = space::is_mostly_dead(disk_bytes, live_bytes, MARGIN_BYTES);
        self.is_reclaimed &= is_mostly_dead && disk_bytes < before + IDLE_BYTES_MAX;

        let is_idle = disk_bytes.abs_diff(before) < IDLE_BYTES_MAX;
        let is_due = is_mostly_dead && is_idle && !self.is_reclaimed;
        self.is_reclaimed |= is_due;
        is_due
    }
}

#[cfg(test)]
mod tests {
    use flin_storage::engine::DiskBytes;

    use super::*;

    /// Returns the indexes of the checks that trigger a compaction. Each check gives the file size
    /// and the live data size in MiB.
    fn due(looks: &[(u64, u64)]) -> Vec<usize> {
        let mut garbage = IdleGarbage::default();
        let mut is_due = |(disk, live): (u64, u64)| {
            garbage.is_due(DiskUsage {
                disk: DiskBytes { rows: disk << 20, shared: 0 },
                live_bytes: live << 20,
            })
        };
        (0..looks.len()).filter(|index| is_due(looks[*index])).collect()
    }

    #[test]
    fn idle_node_frees_the_space_of_each_flush() {
        let full = (3_000, 2_000);
        let flushed = (3_000, 0);
        let empty = (1, 0);
        assert_eq!(due(&[full, full, flushed, empty, full, flushed]), [2, 5]);
    }

    #[test]
    fn busy_node_leaves_its_files_to_the_compactions() {
        assert_eq!(due(&[(1_000, 0), (1_100, 0), (900, 0)]), [0_usize; 0]);
    }

    #[test]
    fn compaction_that_gains_nothing_is_not_repeated() {
        assert_eq!(due(&[(1_000, 0); 5]), [1]);
    }
}
