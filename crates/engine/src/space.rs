//! The disk space rules that nodes and embedded databases share.

use std::io;
use std::path::Path;

/// The factor by which the file size must exceed the live data size for the files to count as
/// mostly dead. It allows for indexes, which can double the size of the data.
const DEAD_FACTOR: u64 = 4;

/// The size and the free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The total size, or zero if the file system does not report one.
    pub total_bytes: u64,
    /// The free space, excluding blocks that are reserved for root.
    pub free_bytes: u64,
}

impl Volume {
    /// Measures the file system that contains `path`.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub fn measure(path: &Path) -> io::Result<Volume> {
        let volume = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        Ok(Volume { total_bytes: bytes(volume.f_blocks), free_bytes: bytes(volume.f_bavail) })
    }
}

/// Returns whether the free space is below the reserve. A disk that `was_short` needs 25% more than
/// the reserve to recover, so that it does not flip between rejecting and accepting writes.
pub fn is_short(free_bytes: u64, reserve_bytes: u64, was_short: bool) -> bool {
    let hysteresis = if was_short { reserve_bytes / 4 } else { 0 };
    free_bytes < reserve_bytes.saturating_add(hysteresis)
}

/// Returns whether files totalling `disk_bytes` hold so little live data that a full compaction is
/// worthwhile. The first `margin_bytes` are not counted.
pub fn is_mostly_dead(disk_bytes: u64, live_bytes: u64, margin_bytes: u64) -> bool {
    disk_bytes.saturating_sub(margin_bytes) / DEAD_FACTOR > live_bytes
}
