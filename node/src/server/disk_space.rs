//! Watches the free space of the data volume, and keeps a reserve of it.
//!
//! A node stops when its disk is full, and cannot start again to delete anything. So a part of each volume is reserved.
//! While less than that is free, the groups of the node refuse writes that need space, on whichever node their leaders are,
//! and the space of deleted keys is reclaimed at once.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flin_data::keys::{PartitionState, partition_range};
use flin_groups::routing::cluster_view::{ClusterView, DiskSpace};
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// How often free space is measured: a fast disk writes the smallest reserve within seconds.
const INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two attempts to reclaim space.
const RECLAIM_PAUSE: Duration = Duration::from_secs(1);

/// The reserve unless a setting says otherwise: a tenth of the volume within these bounds, and at most half of it. A compaction
/// needs room for a second copy of its input: some hundred megabytes of a large state, and all of a small one.
const RESERVE_BYTES: RangeInclusive<u64> = 512 << 20..=1 << 30;

/// Publishes the free space of this node's volume until told to stop.
pub(super) async fn watch_disk(
    path: PathBuf,
    reserve_bytes: Option<u64>,
    cluster_view: Arc<ClusterView>,
    stop: CancellationToken,
) {
    let work = async {
        loop {
            let (path, before) = (path.clone(), cluster_view.disk(cluster_view.node()));
            let look = move || {
                disk_usage(&path).map(|disk| check_reserve(disk, reserve_bytes, before.is_short))
            };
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
    };
    let _ = stop.run_until_cancelled(work).await;
}

/// Tells the engine how much space is free, and reclaims that of deleted keys, one partition after the other, while space is short.
pub(super) async fn reclaim_space(
    engine: Arc<dyn Engine>,
    cluster_view: Arc<ClusterView>,
    stop: CancellationToken,
) {
    let disk = || cluster_view.disk(cluster_view.node());
    let reclaim = |partition: Option<PartitionId>| {
        let (engine, disk) = (engine.clone(), disk());
        tokio::task::spawn_blocking(move || {
            if disk.total > 0 {
                engine.set_free_space(disk.free);
            }
            let is_here = |it: &PartitionId| {
                PartitionState::load(&*engine, *it).is_ok_and(|state| state.is_some())
            };
            if let Some((from, to)) =
                partition.filter(|_| disk.is_short).filter(is_here).map(partition_range)
            {
                engine.reclaim(&from, &to);
            }
        })
    };
    let work = async {
        while reclaim(None).await.is_ok() {
            tokio::time::sleep(RECLAIM_PAUSE).await;
            let count = if disk().is_short { cluster_view.topology().groups.len() } else { 0 };
            for partition in (0..).map(PartitionId).take(count) {
                if reclaim(Some(partition)).await.is_err() {
                    return;
                }
            }
        }
    };
    let _ = stop.run_until_cancelled(work).await;
}

/// The size and the free space of a volume. Blocks reserved for root do not count as free.
fn disk_usage(path: &Path) -> io::Result<DiskSpace> {
    let disk_space = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk_space.f_frsize);
    Ok(DiskSpace {
        total: bytes(disk_space.f_blocks),
        free: bytes(disk_space.f_bavail),
        is_short: false,
    })
}

/// Decides whether `disk` is short of space. Once it is, a quarter more than the reserve has to be free again: otherwise writes
/// would be refused and accepted in turns.
fn check_reserve(disk: DiskSpace, reserve_bytes: Option<u64>, was_short: bool) -> DiskSpace {
    let reserve = reserve_of(disk, reserve_bytes);
    let enough = if was_short { reserve.saturating_add(reserve / 4) } else { reserve };
    DiskSpace { is_short: disk.free < enough, ..disk }
}

/// Whether snapshots may be staged. They may use half of the reserve: a follower that is short of space may need one to
/// learn what was deleted.
pub(super) fn has_room_for_snapshots(disk: DiskSpace, reserve_bytes: Option<u64>) -> bool {
    !disk.is_short || disk.free >= reserve_of(disk, reserve_bytes) / 2
}

fn reserve_of(disk: DiskSpace, setting: Option<u64>) -> u64 {
    let (least, most) = RESERVE_BYTES.into_inner();
    setting.unwrap_or((disk.total / 10).clamp(least, most).min(disk.total / 2))
}

fn log_change(before: DiskSpace, now: DiskSpace) {
    let DiskSpace { free, total, is_short } = now;
    match (before.is_short, is_short) {
        (false, true) => {
            warn!(free, total, "the data volume is nearly full: writes that need space are refused")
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
    fn volume_has_space_and_not_more_free_than_there_is() {
        let directory = tempfile::tempdir().unwrap();
        let disk = disk_usage(directory.path()).unwrap();
        assert!(disk.total > 0 && disk.free <= disk.total, "{disk:?}");
        assert!(disk_usage(&directory.path().join("nowhere")).is_err());
    }

    #[test]
    fn space_is_short_below_the_reserve_until_a_little_more_has_come_back() {
        let is_short = |total: u64, free: u64, reserve, was| {
            let disk = DiskSpace { total: total * MIB, free: free * MIB, is_short: false };
            check_reserve(disk, reserve, was).is_short
        };
        // A tenth, and a quarter more once it was short.
        assert!(!is_short(8_000, 800, None, false));
        assert!(is_short(8_000, 799, None, false));
        assert!(is_short(8_000, 999, None, true));
        assert!(!is_short(8_000, 1_000, None, true));
        // Within bounds, and never more than half.
        for (total, reserve) in [(100_000, 1_024), (2_000, 512), (100, 50)] {
            assert!(!is_short(total, reserve, None, false), "{total}");
            assert!(is_short(total, reserve - 1, None, false), "{total}");
        }
        // As it was set.
        assert!(is_short(1_000, 299, Some(300 * MIB), false));
    }
}
