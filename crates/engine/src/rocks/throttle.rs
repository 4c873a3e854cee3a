//! Throttles writers while compactions are behind.
//!
//! RocksDB has its own throttling, but it delays whole batches, and it receives the row cache as a
//! single batch of tens of megabytes. Its write rate also keeps falling for as long as a compaction
//! runs. Together, these stall all writes for up to half a minute. The engine therefore sets
//! RocksDB's limits high and, before they are reached, makes each writer pause in proportion to the
//! bytes it writes, like TiKV's flow control.
//!
//! The rate depends only on the number of files in level 0, so writes settle at the rate that
//! compactions can sustain.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rocksdb::{DB, Options};

use super::blob_gc::property;

/// The number of level 0 files at which throttling starts, limiting writers to
/// [`THROTTLE_START_BYTES_PER_SECOND`].
const THROTTLE_START_FILES: u64 = 20;
const THROTTLE_START_BYTES_PER_SECOND: f64 = (64 << 20) as f64;
/// The number of additional files that halves the rate.
const FILES_PER_HALVING: f64 = 4.0;
/// The longest pause. It is far below the timeout after which an executor is considered stuck.
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// The level 0 file counts at which RocksDB itself delays and stops writes.
const ROCKSDB_DELAY_FILES: i32 = 52;
const ROCKSDB_STOP_FILES: i32 = 64;

/// The write throttle for one database.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    level_0_files: AtomicU64,
}

/// Raises RocksDB's own limits so that the throttle takes effect first.
pub(super) fn raise_limits(options: &mut Options) {
    options.set_level_zero_slowdown_writes_trigger(ROCKSDB_DELAY_FILES);
    options.set_level_zero_stop_writes_trigger(ROCKSDB_STOP_FILES);
}

impl Throttle {
    /// Refreshes and returns the number of level 0 files. This takes the database's lock.
    pub(super) fn update(&self, db: &DB) -> u64 {
        let files = property(db, "rocksdb.num-files-at-level0");
        self.level_0_files.store(files, Ordering::Relaxed);
        files
    }

    /// Returns how long a writer should pause for a write of `bytes`.
    pub(super) fn pause(&self, db: &DB, bytes: usize) -> Duration {
        match self.level_0_files.load(Ordering::Relaxed) {
            ..THROTTLE_START_FILES => Duration::ZERO,
            _ => pause(self.update(db), bytes),
        }
    }
}

fn pause(level_0_files: u64, bytes: usize) -> Duration {
    let Some(excess) = level_0_files.checked_sub(THROTTLE_START_FILES) else {
        return Duration::ZERO;
    };
    let seconds =
        bytes as f64 / THROTTLE_START_BYTES_PER_SECOND * (excess as f64 / FILES_PER_HALVING).exp2();
    Duration::try_from_secs_f64(seconds).map_or(PAUSE_MAX, |pause| pause.min(PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_storage::engine::{Edit, Engine, WriteBatch};

    use super::*;
    use crate::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn pause_grows_with_the_file_count_up_to_a_limit() {
        let millis = [19, 20, 24, 32, 100, 100_000].map(|files| pause(files, 1 << 20).as_millis());
        assert_eq!(millis, [0, 15, 31, 125, 400, 400]);
    }

    #[test]
    fn writers_pause_before_rocksdb_delays_them_and_only_until_the_compaction() {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        // Raise the trigger instead of setting `disable_auto_compactions`, which would also disable
        // RocksDB's own delays.
        let trigger = ROCKSDB_DELAY_FILES.to_string();
        engine.db.set_options(&[("level0_file_num_compaction_trigger", &trigger)]).expect("set");
        let add_files = |count| {
            for _ in 0..count {
                let edits = vec![Edit::of(Bytes::from("key"), Some(Bytes::new()))];
                engine.write(WriteBatch { edits }).expect("write");
                engine.flush().expect("flush");
            }
        };

        add_files(19);
        assert_eq!(engine.write_pause(1 << 20), Duration::ZERO);
        add_files(21);
        assert_eq!(engine.write_pause(64 << 10).as_millis(), 31);
        assert_eq!(property(&engine.db, "rocksdb.actual-delayed-write-rate"), 0);
        engine.reclaim(b"a", b"z");
        assert_eq!(engine.write_pause(1 << 20), Duration::ZERO);
    }
}
