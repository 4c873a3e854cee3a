//! The RocksDB engine. It uses a single column family and disables RocksDB's write-ahead log.
//!
//! The shared log replaces the write-ahead log: any writes that the engine loses in a crash are
//! reapplied from it. With a single column family, RocksDB flushes memtables in the order in which
//! they were filled. A crash therefore leaves a prefix of the written batches, and the applied
//! index always matches the data.
//!
//! ```text
//! <path>/db/             the RocksDB database
//! <path>/stages/<name>/  ranges that are being staged or installed
//! <path>/large-values    exists once a staged range has contained a large value
//! ```

mod blob_gc;
mod block_cache;
mod deletion;
mod files;
mod flush;
mod large_values;
mod manifest;
mod partial_blobs;
mod read;
mod replace;
mod replacements;
mod stage;
mod throttle;
mod tombstones;
mod truncation;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::keys::indexes;
use flin_storage::engine::{
    DiskBytes, Edit, Engine, EngineError, KeyRange, ReadView, Reader, Result, RowEdit, Rows, Stage,
    Visit, WriteBatch as Batch,
};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BottommostLevelCompaction, Cache, CompactOptions, DB,
    DBCompressionType, LogLevel, Options, ReadOptions, ReadTier, WriteBatch, WriteOptions,
};

use self::blob_gc::{BlobGc, property};
use self::block_cache::BlockCache;
use self::flush::flush_despite_backlog;
use self::large_values::LargeValues;
use self::read::{RocksReader, get};
use self::replacements::{LongLivedReader, Replacements};
use self::throttle::Throttle;
use self::tombstones::TombstoneCompactor;
use self::truncation::Truncator;
use crate::disk::sync_dir;

/// The number of bloom filter bits per key. At this setting, 1% of the lookups for a missing key
/// read a block.
const BLOOM_BITS_PER_KEY: f64 = 10.0;

/// The size of a memtable's bloom filter, as a fraction of the memtable's size. The filter helps
/// because every write of a new key looks the key up first.
const MEMTABLE_BLOOM_RATIO: f64 = 0.05;

/// The maximum number of memtables, including those waiting to be flushed. When all are in use,
/// writes stop until one is flushed. RocksDB slows writes down one memtable before that point, but
/// only if the maximum is greater than three.
const WRITE_BUFFERS_MAX: i32 = 4;

/// The approximate overhead of an edit in a RocksDB batch, in addition to its keys and value.
const EDIT_HEADER_BYTES: usize = 8;
/// The approximate overhead of a row in a memtable.
const MEMTABLE_ROW_BYTES: usize = 32;

/// The zstd compression level. It is lower than RocksDB's default of 3 because compactions spend
/// most of their time compressing.
const ZSTD_LEVEL: i32 = 1;
/// The compression window size. This is RocksDB's default, and only zlib uses it.
const WINDOW_BITS: i32 = -14;

/// The number of RocksDB diagnostic log files to keep, each of at most [`INFO_LOG_BYTES_MAX`].
const INFO_LOGS_MAX: usize = 3;
const INFO_LOG_BYTES_MAX: usize = 4 << 20;

/// The size at which RocksDB starts a new MANIFEST. The whole file is read when the database is
/// opened.
const MANIFEST_BYTES_MAX: usize = 16 << 20;
/// The increment in which space for the MANIFEST is preallocated. With RocksDB's default of 4 MiB,
/// the MANIFEST would make up most of a small database.
const MANIFEST_ALLOCATION_BYTES: usize = 64 << 10;

/// The refill period of the rate limiter.
const RATE_LIMIT_REFILL_US: i64 = 10_000;
/// The rate limiter's fairness setting. Flushes normally take priority over compactions, but once
/// in this many times a compaction goes first.
const RATE_LIMIT_FAIRNESS: i32 = 10;

/// The target size of the tables that compactions write. With larger files, RocksDB would free 64
/// MiB in one go before the [`Truncator`] could shrink them.
const TABLE_FILE_BYTES: u64 = 56 << 20;
/// The size of a blob file.
const BLOB_FILE_BYTES: u64 = 64 << 20;
/// The fraction of the oldest blob files that must be garbage before RocksDB starts compactions
/// just to collect it.
const BLOB_GC_FORCE_THRESHOLD: f64 = 0.5;

/// The limits on the memory, threads and files that RocksDB may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// The size of the cache for blocks read from disk, including index and filter blocks.
    pub block_cache_bytes: usize,
    /// The size of each memtable. There are at most four memtables.
    pub write_buffer_bytes: usize,
    /// The number of threads for flushes and compactions. With only two threads, one long
    /// compaction lets level 0 grow until writes are throttled. RocksDB only runs a second
    /// compaction when it has fallen behind.
    pub background_jobs: i32,
    /// The maximum number of files that are kept open.
    pub open_files_max: i32,
    /// The minimum size of a value that is stored in a blob file. Compactions do not have to copy
    /// such values every time (docs/internals/storage.md).
    pub blob_bytes_min: u64,
    /// The maximum number of bytes per second that flushes and compactions write, and also the
    /// maximum that they delete. `None` means no limit, in which case the log may have to wait for
    /// the disk. RocksDB can also tune the limit automatically, but it starts so low that a burst
    /// of writes stalls for seconds.
    pub background_bytes_per_second: Option<u64>,
    /// Whether the last level is compressed with zstd, which compresses better than LZ4 but is
    /// slower.
    pub uses_zstd: bool,
    /// The number of flushed files that triggers a compaction.
    pub level_0_files: i32,
    /// The maximum input size of a compaction. A compaction needs as much free space as its input.
    /// Compactions of flushed files can exceed this limit. `None` selects RocksDB's default of 25
    /// tables.
    pub compaction_bytes_max: Option<u64>,
    /// The free space to assume until [`Engine::set_free_space`] is called. It is needed because
    /// RocksDB starts compactions while it is opening.
    pub free_bytes: u64,
}

impl Default for RocksOptions {
    fn default() -> Self {
        RocksOptions {
            block_cache_bytes: 128 << 20,
            write_buffer_bytes: 32 << 20,
            background_jobs: 3,
            open_files_max: 1_024,
            blob_bytes_min: 16 << 10,
            background_bytes_per_second: None,
            uses_zstd: true,
            level_0_files: 4,
            compaction_bytes_max: None,
            free_bytes: u64::MAX,
        }
    }
}

/// An [`Engine`] backed by RocksDB.
#[derive(Debug)]
pub struct RocksEngine {
    /// The tombstone compactor, which is declared first so that it is dropped before the database.
    compactor: TombstoneCompactor,
    db: Arc<DB>,
    block_cache: BlockCache,
    write_buffer_bytes: usize,
    stages: PathBuf,
    replacements: Replacements,
    blob_gc: BlobGc,
    large_values: Arc<LargeValues>,
    throttle: Throttle,
    truncator: Option<Truncator>,
}

impl RocksEngine {
    /// Opens the engine in the directory `path`, creating it if necessary, and completes any
    /// interrupted installs. The caller must ensure that no other process is using the directory
    /// (see [`crate::data_dir::DataDir`]).
    ///
    /// # Errors
    /// Fails if a file is missing or has the wrong size, RocksDB detects corruption, or the disk
    /// fails.
    pub fn open(path: impl AsRef<Path>, options: RocksOptions) -> Result<Self> {
        let path = path.as_ref();
        let engine = Self::open_files(path, options)
            .map_err(|e| EngineError::new(format!("open the engine {}", path.display()), e))?;
        engine.recover_stages()?;
        Ok(engine)
    }

    fn open_files(
        path: &Path,
        options: RocksOptions,
    ) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let stages = path.join("stages");
        fs::create_dir_all(&stages)?;

        let RocksOptions { write_buffer_bytes, free_bytes, .. } = options;
        let db = path.join("db");
        let truncator = options.background_bytes_per_second.map(|_| Truncator::start(db.clone()));
        let truncator = truncator.transpose()?;
        let large_values = LargeValues::open(path, options.blob_bytes_min)?;

        let block_cache = BlockCache::new(options.block_cache_bytes);
        let mut options = db_options(&options, &block_cache.cache)?;
        files::split_files_at_partitions(&mut options);
        let blob_files = files::blob_files(&db);
        let blob_gc = BlobGc::configure(&mut options, path, &blob_files, free_bytes);

        manifest::truncate_torn_end(&db)?;
        let db = Arc::new(DB::open(&options, db)?);
        files::check_all(&db)?;
        partial_blobs::remove(&db, &blob_files)?;

        // RocksDB syncs its own directory, but not the parent directories.
        for dir in [path.to_owned(), path.join("..")] {
            sync_dir(&dir)?;
        }

        blob_gc.resume(&db);
        Ok(RocksEngine {
            compactor: TombstoneCompactor::new(db.clone()),
            blob_gc,
            large_values: Arc::new(large_values),
            db,
            block_cache,
            write_buffer_bytes,
            stages,
            replacements: Replacements::default(),
            throttle: Throttle::default(),
            truncator,
        })
    }

    /// Reads a row with `read`, but reports the row as absent while an install is replacing its
    /// range.
    fn read_unless_replaced(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>>,
    ) -> Result<Option<Bytes>> {
        if self.replacements.hides(key) {
            return Ok(None);
        }
        Ok(read()?.filter(|_| !self.replacements.hides(key)))
    }

    /// Returns the total size of all SST and blob files.
    pub fn size_bytes(&self) -> u64 {
        let properties = ["rocksdb.total-sst-files-size", "rocksdb.total-blob-file-size"];
        properties.into_iter().map(|name| property(&self.db, name)).sum()
    }
}

/// Builds the options that the engine opens RocksDB with.
fn db_options(options: &RocksOptions, cache: &Cache) -> Result<Options, rocksdb::Error> {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks.set_bloom_filter(BLOOM_BITS_PER_KEY, false);

    // Keep indexes and filters in the block cache, so that the cache size bounds their memory use.
    // Partition them, because a large file's index would not fit in a small cache and would then be
    // read and decompressed for every key.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut db = Options::default();
    db.create_if_missing(true);
    db.set_paranoid_checks(true);
    db.set_block_based_table_factory(&blocks);

    db.set_compression_type(DBCompressionType::Lz4);
    if options.uses_zstd {
        db.set_bottommost_compression_type(DBCompressionType::Zstd);
        db.set_bottommost_compression_options(WINDOW_BITS, ZSTD_LEVEL, 0, 0, true);
    }

    db.set_level_compaction_dynamic_level_bytes(true);
    db.set_target_file_size_base(TABLE_FILE_BYTES);
    db.set_write_buffer_size(options.write_buffer_bytes);
    db.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
    db.set_memtable_whole_key_filtering(true);
    db.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
    db.set_level_zero_file_num_compaction_trigger(options.level_0_files);
    if let Some(bytes) = options.compaction_bytes_max {
        db.set_max_compaction_bytes(bytes);
    }
    throttle::raise_limits(&mut db);

    db.set_max_background_jobs(options.background_jobs);
    db.set_max_open_files(options.open_files_max);
    db.set_bytes_per_sync(1 << 20);
    if let Some(bytes) = options.background_bytes_per_second {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        db.set_ratelimiter(bytes, RATE_LIMIT_REFILL_US, RATE_LIMIT_FAIRNESS);
        deletion::pace_deletions(&mut db, bytes)?;
    }

    db.set_enable_blob_files(true);
    db.set_min_blob_size(options.blob_bytes_min);
    db.set_blob_file_size(BLOB_FILE_BYTES);
    db.set_blob_compression_type(DBCompressionType::Lz4);
    db.set_enable_blob_gc(true);
    db.set_blob_gc_force_threshold(BLOB_GC_FORCE_THRESHOLD);

    db.set_stats_dump_period_sec(0);
    db.set_log_level(LogLevel::Warn);
    db.set_keep_log_file_num(INFO_LOGS_MAX);
    db.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    db.set_max_manifest_file_size(MANIFEST_BYTES_MAX);
    db.set_manifest_preallocation_size(MANIFEST_ALLOCATION_BYTES);
    Ok(db)
}

/// Builds the options for a manual compaction. If `is_forced` is set, the compaction also rewrites
/// the last level.
fn compact_options(is_forced: bool) -> CompactOptions {
    let mut options = CompactOptions::default();
    // Let automatic compactions continue, because writes may be waiting for them.
    options.set_exclusive_manual_compaction(false);
    if is_forced {
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    }
    options
}

/// Returns write options that bypass RocksDB's write-ahead log.
fn without_wal() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

impl Reader for RocksEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.read_unless_replaced(key, || {
            get(self.db.get_opt(key, self.block_cache.options_for(key)))
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan(from, to, visit))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.with_snapshot(&mut |view| view.scan_back(from, to, visit))
    }
}

/// A batch whose rows include the corresponding index changes.
struct IndexedBatch(Batch);

impl Rows for IndexedBatch {
    fn size(&self) -> (usize, usize) {
        (self.0.edits.len(), self.0.edits.iter().map(Edit::size_bytes).sum())
    }

    fn for_each(&self, visit: &mut dyn FnMut(RowEdit<'_>)) {
        indexes::for_each_row(&self.0.edits, visit);
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: Batch) -> Result<()> {
        self.write_rows(&IndexedBatch(batch))
    }

    fn write_rows(&self, rows: &dyn Rows) -> Result<()> {
        let (edits, bytes) = rows.size();
        let failed = |error| EngineError::new(format!("write a batch of {edits} edits"), error);

        // Flush before a large batch, so that the batch gets its own memtable and the other
        // memtables' memory is free for it.
        let is_large = bytes + edits * MEMTABLE_ROW_BYTES >= self.write_buffer_bytes / 2;
        if is_large {
            flush_despite_backlog(&self.db, true)?;
        }

        let mut out = WriteBatch::with_capacity_bytes(bytes + edits * EDIT_HEADER_BYTES);
        rows.for_each(&mut |edit| match edit {
            RowEdit::Put { key, value } => {
                self.large_values.record_write(value);
                out.put(key, value);
            }
            RowEdit::Delete { key } => out.delete(key),
            // RocksDB rejects a range whose start is greater than its end.
            RowEdit::DeleteRange { from, to } if from >= to => {}
            RowEdit::DeleteRange { from, to } => out.delete_range(from, to),
        });
        self.db.write_opt(out, &without_wal()).map_err(failed)?;
        self.throttle.update(&self.db);

        if is_large {
            // The batch has been written whether or not this flush succeeds. If the failure
            // persists, the next write returns it.
            let _ = flush_despite_backlog(&self.db, false);
        }
        Ok(())
    }

    fn write_pause(&self, bytes: usize) -> Duration {
        self.throttle.pause(&self.db, bytes)
    }

    fn flush(&self) -> Result<()> {
        self.db.flush().map_err(|e| EngineError::new("flush the engine", e))
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        self.read_unless_replaced(key, || get(self.db.get_opt(key, &options)))
    }

    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        // `MultiGet` is slower than a plain lookup for a single key.
        if keys.len() <= 1 || keys.iter().any(|key| self.replacements.hides(key)) {
            return keys.iter().map(|key| self.get(key)).collect();
        }

        let options = self.block_cache.options_for(keys[0]);
        let found = keys.iter().zip(self.db.multi_get_opt(keys, options));
        found.map(|(key, value)| self.read_unless_replaced(key, || get(value))).collect()
    }

    fn has_large_values(&self) -> bool {
        self.large_values.may_exist(&self.db)
    }

    fn borrow_cache(&self, bytes_max: usize) -> usize {
        self.block_cache.grow_for_metadata(&self.db, bytes_max)
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        read(&RocksReader::new(self, &self.db.snapshot(), ReadTier::All))
    }

    fn with_lasting_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        let replaced = self.replacements.watch();
        self.with_snapshot(&mut |view| read(&LongLivedReader { view, replaced: &replaced }))
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        let snapshot = self.db.snapshot();
        let reader = RocksReader::new(self, &snapshot, ReadTier::BlockCache);
        let done = read(&reader);
        if reader.has_missed() { Ok(false) } else { done.map(|()| true) }
    }

    fn reclaim(&self, from: &[u8], to: &[u8]) {
        self.blob_gc.set_cutoff(&self.db, 1.0);
        let options = compact_options(self.blob_gc.is_worth_forcing(&self.db));
        self.db.compact_range_opt(Some(from), Some(to), &options);
        self.blob_gc.set_cutoff(&self.db, blob_gc::AGE_CUTOFF);
    }

    fn take_reclaim_request(&self) -> bool {
        self.blob_gc.should_run_pass(&self.db)
    }

    fn disk_bytes(&self, (from, to): &KeyRange) -> DiskBytes {
        let rows = self.db.get_approximate_sizes(&[rocksdb::Range::new(from, to)]);
        let shared = blob_gc::file_bytes(&self.db) + self.unflushed_bytes();
        DiskBytes { rows: rows.into_iter().sum(), shared }
    }

    fn unflushed_bytes(&self) -> u64 {
        property(&self.db, "rocksdb.cur-size-all-mem-tables")
    }

    fn scrub(&self, from: &[u8], bytes: usize) -> Result<Option<Vec<u8>>> {
        if from.is_empty() {
            files::check_all(&self.db).map_err(|e| EngineError::new("check the files", e))?;
        }
        read::scrub(&self.db, from, bytes)
    }

    fn set_free_space(&self, bytes: u64) {
        self.blob_gc.set_free_space(&self.db, bytes);
        self.compactor.set_free_space(bytes);
        self.truncator.iter().for_each(|truncator| truncator.set_free_space(bytes));
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.begin_stage(name)
    }

    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        self.install_stage(name, ranges)
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.remove_stage(name)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn writes_are_slowed_down_before_they_have_to_stop() {
        const WORDS: u64 = 1_024;
        let dir = tempfile::tempdir().expect("a directory");
        // Limit the flush rate to less than the rate of writes.
        let options = RocksOptions {
            write_buffer_bytes: 64 << 10,
            background_bytes_per_second: Some(256 << 10),
            ..RocksOptions::default()
        };
        let engine = RocksEngine::open(dir.path(), options).expect("open");

        let is_slowed_down = |number: u32| {
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            // Use incompressible values.
            let hasher = RandomState::new();
            let value: Vec<u8> =
                (0..WORDS).flat_map(|word| hasher.hash_one(word).to_le_bytes()).collect();
            let value = Bytes::from(value);
            engine.write(Batch { edits: vec![Edit::Put { key, value }] }).expect("write");
            let rate = engine.db.property_int_value("rocksdb.actual-delayed-write-rate");
            rate.expect("a property").is_some_and(|rate| rate > 0)
        };

        assert!((0..100).any(is_slowed_down));
    }
}
