//! Opening a database.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flin_engine::data_dir::EmbeddedDir;
use flin_engine::disk::RealDisk;
use flin_engine::log::LogOptions;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use rustix::process::{Resource, getrlimit};

use crate::batch::PARTITION;
use crate::clock::Clock;
use crate::database::space::COMPACTION_BYTES_MAX;
use crate::database::{self, Database, Dependencies};
use crate::error::{Error, Result};
use crate::handle::Flin;
use crate::maintenance::LOG_BYTES_MAX;
use crate::options::{Durability, Options};
use crate::value_log::ValueLog;

/// The total size of the dirty rows that the row cache flushes to RocksDB in one batch. Up to four
/// copies of these rows can be in memory.
const DIRTY_BYTES: usize = 24 << 20;
const WRITE_BUFFER_BYTES: usize = 8 << 20;
/// The maximum size of the key filter. Unlike the caches, the filter allocates all its memory up
/// front.
const FILTER_BYTES_MAX: usize = 64 << 20;
/// The estimated cache space for one key with a short value.
const CACHED_KEY_BYTES: usize = 3 << 10;
/// RocksDB may open at most as many files as the process's file descriptor limit divided by this
/// number. The result is clamped to `OPEN_FILES`.
const OPEN_FILES_DIVISOR: u64 = 4;
const OPEN_FILES: RangeInclusive<u64> = 20..=1_024;

impl Flin {
    /// Opens the database in the directory `path`, creating it if necessary. All acknowledged
    /// writes are preserved, no matter how the previous process exited. See [`Options`] for faster
    /// but less durable writes.
    ///
    /// # Errors
    /// Returns [`Error::TryLater`] if the database is already open in this or another process, if
    /// the disk is full, or if the process has run out of file descriptors. Returns
    /// [`Error::Unusable`] if the directory is read-only, or contains unrelated files or a
    /// corrupted database.
    pub fn open(path: impl AsRef<Path>) -> Result<Flin> {
        Options::new().open(path)
    }
}

impl Options {
    /// Opens the database in the directory `path`, creating it if necessary.
    ///
    /// # Errors
    /// Returns the same errors as [`Flin::open`].
    pub fn open(self, path: impl AsRef<Path>) -> Result<Flin> {
        self.open_with_clock(path.as_ref(), Clock::system())
    }

    pub(crate) fn open_with_clock(self, path: &Path, clock: Clock) -> Result<Flin> {
        let dependencies = open_files(path, &self, clock)?;
        Flin::start(Arc::new(Database::open(dependencies, self.durability)?))
    }
}

/// Opens the log and the engine in `path`.
fn open_files(path: &Path, options: &Options, clock: Clock) -> Result<Dependencies<RealDisk>> {
    let directory = open_directory(path)?;

    let log_options = LogOptions {
        // With relaxed durability, writers wait for the disk only at the end of a segment, so
        // larger segments mean fewer stalls.
        segment_bytes: if options.durability == Durability::Fsync { 16 << 20 } else { 24 << 20 },
        budget_bytes: LOG_BYTES_MAX,
        // Entries are read only when the database is opened.
        cache_bytes: 0,
        // Preallocated segments make syncs cheaper, but with relaxed durability no write waits for
        // a sync.
        prefill: options.durability == Durability::Fsync,
    };
    let values = ValueLog::open(RealDisk, &directory.log_dir(), log_options);
    let values = values.map_err(Error::from_open_error)?;
    if options.durability == Durability::Relaxed {
        values.log.expect_unsynced_writes();
    }

    if !database::exists(&*values.log) {
        // The log is created before the engine's first file, so engine files without a log mean
        // that the log was removed.
        if !directory.is_state_dir_empty()? {
            let path = directory.path().display();
            return Err(Error::unusable(format!("the log in {path} was removed; restore it")));
        }
        database::create(&*values.log).map_err(Error::from_open_error)?;
    }

    // Cached records, RocksDB blocks and the key filter get slightly more than half of the budget.
    // The rest covers allocator overhead, because every thread that fills a cache retains some of
    // that memory.
    let eighth = options.cache_bytes / 8;
    let cache_bytes = 3 * eighth;
    let filter_bytes = FILTER_BYTES_MAX.min(eighth / 2);
    let rocks_options = RocksOptions {
        block_cache_bytes: eighth,
        write_buffer_bytes: WRITE_BUFFER_BYTES,
        uses_zstd: false,
        // Files that contain pointers are small, and each compaction rewrites all the data that
        // they overlap, so let more of them accumulate first.
        level_0_files: 8,
        compaction_bytes_max: Some(COMPACTION_BYTES_MAX),
        // On a full disk, the unused part of an allocation would take the reserve from deletions.
        preallocates_files: false,
        open_files_max: open_files_max(),
        free_bytes: values.free_bytes(),
        ..RocksOptions::default()
    };
    let engine = RocksEngine::open(directory.state_dir(), rocks_options)
        .map_err(Error::from_engine_open_error)?;

    let row_cache =
        RowCache::with_flusher(engine, RowCacheOptions { dirty_bytes: DIRTY_BYTES, cache_bytes })
            .map_err(Error::try_later)?;
    let row_cache = row_cache.with_blind_writes(PARTITION, filter_bytes);
    let cached_keys_max = (cache_bytes / CACHED_KEY_BYTES) as u64;
    Ok(Dependencies { row_cache, values, clock, cached_keys_max, directory: Some(directory) })
}

fn open_directory(path: &Path) -> Result<EmbeddedDir> {
    // Strip any trailing `/` or `/.`, which would prevent creating the directory or recognizing the
    // path as a symbolic link.
    let path: PathBuf = path.components().collect();
    if path.is_symlink() && !path.exists() {
        let path = path.display();
        return Err(Error::unusable(format!(
            "{path} is a symbolic link that leads nowhere: create or mount its target"
        )));
    }
    Ok(EmbeddedDir::open(path)?.pinned())
}

fn open_files_max() -> i32 {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (limit / OPEN_FILES_DIVISOR).clamp(*OPEN_FILES.start(), *OPEN_FILES.end()) as i32
}
