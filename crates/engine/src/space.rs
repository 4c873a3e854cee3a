//! The rules for disk space that nodes and embedded databases share.

use std::io;
use std::path::Path;

/// Files count as mostly dead if they exceed the live data by this factor. Indexes can double the
/// size of the data.
const DEAD_FACTOR: u64 = 4;

/// The size and the free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Zero if the file system does not report a size.
    pub total_bytes: u64,
    /// Blocks that are reserved for root do not count.
    pub free_bytes: u64,
}

impl Volume {
    /// Measures the file system that contains `path`.
    ///
    /// # Errors
    /// If the file system cannot be queried.
    pub fn measure(path: &Path) -> io::Result<Volume> {
        let volume = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        Ok(Volume { total_bytes: bytes(volume.f_blocks), free_bytes: bytes(volume.f_bavail) })
    }
}

/// Whether the free space is below the reserve. A disk that `was_short` needs a quarter more than
/// the reserve, or else it would alternate between rejecting and accepting writes.
pub fn is_short(free_bytes: u64, reserve_bytes: u64, was_short: bool) -> bool {
    let hysteresis = if was_short { reserve_bytes / 4 } else { 0 };
    free_bytes < reserve_bytes.saturating_add(hysteresis)
}

/// Whether files of `disk_bytes` hold so little live data that a full compaction is worthwhile.
/// The first `margin_bytes` are not counted.
pub fn is_mostly_dead(disk_bytes: u64, live_bytes: u64, margin_bytes: u64) -> bool {
    disk_bytes.saturating_sub(margin_bytes) / DEAD_FACTOR > live_bytes
}
