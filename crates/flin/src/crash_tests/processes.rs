//! Power failure tests with real files and RocksDB. The log is written through system calls,
//! because the recording cannot see writes to a memory mapping.

use std::path::Path;

use flin_engine::data_dir::EmbeddedDir;
use flin_engine::disk::RealDisk;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_powercut::{CrashPoints, CrashTest, recorded_dir, scratch_dir, step_begun, step_durable};

use super::machine::open_log;
use super::steps::{batch, collect, last_step};
use crate::clock::Clock;
use crate::database::{Database, Dependencies};
use crate::error::Result;
use crate::options::Durability;

/// Opens a database whose write buffer is so small that RocksDB immediately flushes every batch it
/// receives from the row cache.
fn open(dir: &Path) -> Result<Database> {
    let directory = EmbeddedDir::open(dir)?;
    let values = open_log(RealDisk, &directory.log_dir())?;
    let options = RocksOptions { write_buffer_bytes: 128, ..RocksOptions::default() };
    let engine = RocksEngine::open(directory.state_dir(), options)?;
    let row_cache =
        RowCache::new(engine, RowCacheOptions { dirty_bytes: 1_400, cache_bytes: 1 << 16 });
    let clock = Clock::system();
    let directory = Some(directory);
    let dependencies = Dependencies { row_cache, values, clock, cached_keys_max: 0, directory };
    Database::open(dependencies, Durability::Relaxed)
}

#[test]
fn recorded_process_writes_and_collects() {
    let Some(dir) = recorded_dir() else { return };
    let database = open(&dir).unwrap();
    for step in 1..=70 {
        step_begun(step);
        database.put(batch(step)).unwrap();
        if step % 30 == 0 {
            collect(&database).unwrap();
            step_durable(step);
        }
    }
    database.empty_log().unwrap();
    assert!(database.values.files().released >= 8);
}

fn check(points: CrashPoints) {
    let dir = scratch_dir();
    let test = CrashTest::record(
        "crash_tests::processes::recorded_process_writes_and_collects",
        dir.path(),
    );
    test.check(points, |dir| {
        open(dir).map(|database| last_step(&database)).map_err(|error| format!("{error:?}"))
    });
}

#[test]
#[ignore = "needs strace"]
fn power_failure_keeps_batches_atomic_and_all_durable_writes() {
    check(CrashPoints::Some(400));
}

#[test]
#[ignore = "long: the power fails after every single change, in eight ways"]
fn power_failure_after_any_change_keeps_batches_atomic_and_all_durable_writes() {
    check(CrashPoints::All);
}
