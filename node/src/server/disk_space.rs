//! Monitors the data volume's free space and keeps part of it in reserve.
//!
//! A node stops when its disk is full, and then cannot restart to delete anything. Part of each
//! volume is therefore reserved. While the free space is below the reserve, the node's Raft groups
//! reject writes that need space, no matter which node leads them, and the space of deleted keys is
//! reclaimed immediately.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flin_data::keys::{PartitionState, group_range, partition_range};
use flin_engine::space::{self, Volume};
use flin_groups::disk_usage::DiskUsage;
use flin_groups::routing::cluster_view::{ClusterView, DiskSpace};
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, PartitionId};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::idle_garbage::IdleGarbage;

/// How often free space is measured. A fast disk can fill the smallest reserve within seconds.
const INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two attempts to reclaim space.
const RECLAIM_PAUSE: Duration = Duration::from_secs(1);

/// The bounds of the default reserve, which is 10% of the volume clamped to this range, and at most
/// half of the volume. A compaction needs space for a second copy of its input. That is a few
/// hundred megabytes for a large data set, or all of a small data set.
const RESERVE_BYTES: RangeInclusive<u64> = 512 << 20..=1 << 30;

/// The minimum margin between staged snapshots and the reserve. It exceeds the size of one snapshot
/// frame plus the file's buffer.
const STAGING_MARGIN_BYTES_MIN: u64 = 2 << 20;

/// Publishes the free space of this node's volume.
pub(super) async fn watch_disk(
    path: PathBuf,
    reserve_bytes: Option<u64>,
    cluster_view: Arc<ClusterView>,
) {
    loop {
        let path = path.clone();
        let before = cluster_view.disk(cluster_view.node());
        let look =
            move || measure(&path).map(|disk| check_reserve(disk, reserve_bytes, before.is_short));
        match tokio::task::spawn_blocking(look).await {
            Ok(Ok(disk)) => {
                log_change(before, disk);
                cluster_view.set_own_disk(disk);
            }
            Ok(Err(error)) => warn!(%error, "cannot measure the free space of the data volume"),
            Err(_) => return,
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Keeps the engine informed of the free space, and reclaims the space of deleted keys one
/// partition at a time. Space is reclaimed while the disk is short of it, when the engine requests
/// it, and when an idle node has [mostly dead files](IdleGarbage).
pub(super) async fn reclaim_space(engine: Arc<dyn Engine>, cluster_view: Arc<ClusterView>) {
    let disk = || cluster_view.disk(cluster_view.node());
    let mut garbage = IdleGarbage::default();
    loop {
        let count = cluster_view.topology().groups.len();
        let partitions = move || (0..).map(PartitionId).take(count);

        let is_check_due = garbage.is_check_due();
        let ask = move |engine: &dyn Engine| {
            let held = || partitions().filter(|partition| is_hosted(engine, *partition));
            let ranges = is_check_due.then(|| held().map(partition_range).collect::<Vec<_>>());
            let usage = ranges.and_then(|ranges| DiskUsage::of(engine, engine, &ranges).ok());
            (engine.take_reclaim_request(), usage)
        };

        let Ok((is_asked, usage)) = with_engine(&engine, disk(), ask).await else { return };
        let is_requested = usage.is_some_and(|usage| garbage.is_due(usage)) || is_asked;

        if is_requested {
            // Compact the meta group's range, because an old version of a large cluster state would
            // prevent all newer blob files from being deleted.
            let (from, to) = group_range(GroupId::META);
            let _ = with_engine(&engine, disk(), move |engine| engine.reclaim(&from, &to)).await;
        }
        for partition in partitions().take_while(|_| is_requested || disk().is_short) {
            let _ = with_engine(&engine, disk(), move |engine| reclaim(engine, partition)).await;
        }
        tokio::time::sleep(RECLAIM_PAUSE).await;
    }
}

/// Passes the free space of `disk` to the engine, and then runs `work` on a blocking thread.
fn with_engine<T: Send + 'static>(
    engine: &Arc<dyn Engine>,
    disk: DiskSpace,
    work: impl FnOnce(&dyn Engine) -> T + Send + 'static,
) -> JoinHandle<T> {
    let engine = engine.clone();
    tokio::task::spawn_blocking(move || {
        if disk.total > 0 {
            engine.set_free_space(disk.free);
        }
        work(&*engine)
    })
}

fn reclaim(engine: &dyn Engine, partition: PartitionId) {
    if is_hosted(engine, partition) {
        let (from, to) = partition_range(partition);
        engine.reclaim(&from, &to);
    }
}

/// Returns whether this node has a replica of the partition. The installer frees the space of other
/// partitions.
fn is_hosted(engine: &dyn Engine, partition: PartitionId) -> bool {
    PartitionState::load(engine, partition).is_ok_and(|state| state.is_some())
}

/// Returns the size and free space of a volume.
pub(super) fn measure(path: &Path) -> io::Result<DiskSpace> {
    let Volume { total_bytes, free_bytes } = Volume::measure(path)?;
    Ok(DiskSpace { total: total_bytes, free: free_bytes, is_short: false, reserve: 0 })
}

/// Decides whether `disk` is short of space.
fn check_reserve(disk: DiskSpace, reserve_bytes: Option<u64>, was_short: bool) -> DiskSpace {
    let reserve = reserve_of(disk, reserve_bytes);
    DiskSpace { is_short: space::is_short(disk.free, reserve, was_short), reserve, ..disk }
}

/// Returns how many more bytes of snapshots the volume at `path` can currently accept, or 0 if the
/// free space cannot be measured.
pub(super) fn free_for_snapshots(path: &Path, reserve_bytes: Option<u64>, is_short: bool) -> u64 {
    let free = |disk| free_outside_reserve(DiskSpace { is_short, ..disk }, reserve_bytes);
    measure(path).map_or(0, free)
}

/// Returns the space available for snapshots. Snapshots must stop slightly short of the reserve, so
/// that they do not cause a space shortage. If space is already short, they may use half of the
/// reserve, because the follower may need a snapshot to learn which data was deleted.
fn free_outside_reserve(disk: DiskSpace, reserve_bytes: Option<u64>) -> u64 {
    let reserve = reserve_of(disk, reserve_bytes);
    let margin = (reserve / 32).max(STAGING_MARGIN_BYTES_MIN);
    let kept = if disk.is_short { reserve / 2 } else { reserve.saturating_add(margin) };
    disk.free.saturating_sub(kept)
}

fn reserve_of(disk: DiskSpace, setting: Option<u64>) -> u64 {
    let (min_bytes, max_bytes) = RESERVE_BYTES.into_inner();
    setting.unwrap_or((disk.total / 10).clamp(min_bytes, max_bytes).min(disk.total / 2))
}

fn log_change(before: DiskSpace, now: DiskSpace) {
    let DiskSpace { free, total, is_short, .. } = now;
    match (before.is_short, is_short) {
        (false, true) => {
            warn!(
                free,
                total,
                "the data volume is nearly full: writes that need space are \
                rejected"
            )
        }
        (true, false) => info!(free, total, "the data volume has space again"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn volume_has_a_size_and_free_space_does_not_exceed_it() {
        let directory = tempfile::tempdir().unwrap();
        let disk = measure(directory.path()).unwrap();
        assert!(disk.total > 0 && disk.free <= disk.total, "{disk:?}");
        assert!(measure(&directory.path().join("nowhere")).is_err());
    }

    #[test]
    fn snapshots_never_cause_low_disk_space_and_get_half_the_reserve_if_it_is_low() {
        let free = |free: u64, is_short| {
            let disk = DiskSpace { total: 10_000 * MIB, free: free * MIB, is_short, reserve: 0 };
            free_outside_reserve(disk, Some(640 * MIB)) / MIB
        };
        assert_eq!([free(1_000, false), free(660, false), free(641, false)], [340, 0, 0]);
        assert_eq!([free(600, true), free(320, true)], [280, 0]);
    }

    #[test]
    fn space_is_low_below_the_reserve_and_recovers_with_hysteresis() {
        let is_short = |total: u64, free: u64, reserve, was| {
            let disk =
                DiskSpace { total: total * MIB, free: free * MIB, is_short: false, reserve: 0 };
            check_reserve(disk, reserve, was).is_short
        };

        // The reserve is 10% of the volume, and 25% larger once space has run short.
        assert!(!is_short(8_000, 800, None, false));
        assert!(is_short(8_000, 799, None, false));
        assert!(is_short(8_000, 999, None, true));
        assert!(!is_short(8_000, 1_000, None, true));

        // The reserve is clamped to its bounds and never exceeds half of the volume.
        for (total, reserve) in [(100_000, 1_024), (2_000, 512), (100, 50)] {
            assert!(!is_short(total, reserve, None, false), "{total}");
            assert!(is_short(total, reserve - 1, None, false), "{total}");
        }

        // An explicit setting overrides the default.
        assert!(is_short(1_000, 299, Some(300 * MIB), false));
    }
}
