//! A simulated host with an in-memory disk and engine.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flin_engine::log::LogOptions;
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::{Crash, MemoryDisk, MemoryEngine};
use flin_storage::disk::{Disk, DiskFile};
use flin_storage::ids::Timestamp;

use crate::batch::PARTITION;
use crate::clock::Clock;
use crate::database::{self, Dependencies};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::value_log::{ValueDisk, ValueFile, ValueLog};

pub const SEGMENT_BYTES: u64 = 4 << 10;
const LOG_DIR: &str = "/log";

pub type Database = database::Database<MemoryDisk>;

/// A simulated host that runs one database.
#[derive(Default)]
pub struct Machine {
    pub disk: MemoryDisk,
    pub engine: MemoryEngine,
    /// The size at which dirty rows are flushed to the engine. With 0, every write is flushed
    /// immediately.
    pub dirty_bytes_max: usize,
    pub cache_bytes: usize,
    pub clock_ms: Arc<AtomicU64>,
}

impl Machine {
    pub fn open(&self, durability: Durability) -> Result<Database> {
        let clock_ms = self.clock_ms.clone();
        // Without a cache, writes to keys that have been flushed are blind writes.
        let options =
            RowCacheOptions { dirty_bytes: self.dirty_bytes_max, cache_bytes: self.cache_bytes };
        let dependencies = Dependencies {
            values: open_log(self.disk.clone(), Path::new(LOG_DIR))?,
            row_cache: RowCache::new(self.engine.clone(), options)
                .with_blind_writes(PARTITION, 4 << 10),
            clock: Clock::from(move || Timestamp(clock_ms.load(Ordering::Relaxed))),
            cached_keys_max: 2,
            directory: None,
        };
        Database::open(dependencies, durability)
    }

    /// Simulates a power failure. The engine flushes independently of the log, so it can lose any
    /// number of its most recent batches.
    pub fn lose_power(&self, seed: u64) {
        self.engine.crash(self.engine.unflushed_batches() * (seed % 4) as usize / 3);
        self.disk.crash(Crash::Torn { seed });
    }

    pub fn log_files(&self) -> usize {
        self.disk.list(Path::new(LOG_DIR)).unwrap().len()
    }

    /// Returns the log files that contain `bytes`, each with the offset of the match.
    pub fn find(&self, bytes: &[u8]) -> Vec<(PathBuf, usize)> {
        let dir = Path::new(LOG_DIR);
        let search = |name| {
            let path = dir.join(name);
            let offset = self
                .disk
                .contents(&path)?
                .windows(bytes.len())
                .position(|window| window == bytes)?;
            Some((path, offset))
        };
        self.disk.list(dir).unwrap().into_iter().filter_map(search).collect()
    }
}

/// Opens a log with small segments, so that a test fills several of them.
pub fn open_log<D: ValueDisk>(disk: D, dir: &Path) -> Result<ValueLog<D>> {
    let options = LogOptions {
        segment_bytes: SEGMENT_BYTES,
        budget_bytes: 4 * SEGMENT_BYTES,
        cache_bytes: 0,
        prefill: false,
    };
    let values = ValueLog::open(disk, dir, options).map_err(Error::from_open_error)?;
    if !database::exists(&*values.log) {
        database::create(&*values.log).map_err(Error::from_open_error)?;
    }
    Ok(values)
}

struct OpenFile(<MemoryDisk as Disk>::File, u64);

impl ValueDisk for MemoryDisk {
    type Engine = MemoryEngine;

    fn map(&self, path: &Path) -> io::Result<Arc<dyn ValueFile>> {
        let file = self.open(path)?;
        let length = file.len()?;
        Ok(Arc::new(OpenFile(file, length)))
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.reported_free_bytes())
    }
}

impl ValueFile for OpenFile {
    fn size_bytes(&self) -> u64 {
        self.1
    }

    fn read(&self, offset: u32, length: u32, out: &mut Vec<u8>) -> io::Result<()> {
        let start = out.len();
        out.resize(start + length as usize, 0);
        self.0.read_at(&mut out[start..], offset.into())
    }
}
