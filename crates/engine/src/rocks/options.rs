//! The options that RocksDB is opened, written and compacted with.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BottommostLevelCompaction, Cache, CompactOptions,
    DBCompressionType, LogLevel, Options, WriteOptions,
};

use super::{deletion, throttle};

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
/// MiB in one go before the [truncator](super::truncation) could shrink them.
pub(super) const TABLE_FILE_BYTES: u64 = 56 << 20;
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
    /// Whether a file's space is allocated before the file is written. A compaction allocates 10%
    /// more than the size of its input, even if most of that input is garbage.
    pub preallocates_files: bool,
    /// The free space to assume until [`set_free_space`] is called. It is needed because RocksDB
    /// starts compactions while it is opening.
    ///
    /// [`set_free_space`]: flin_storage::engine::Engine::set_free_space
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
            preallocates_files: true,
            free_bytes: u64::MAX,
        }
    }
}

/// Builds the options that the engine opens RocksDB with.
pub(super) fn db_options(options: &RocksOptions, cache: &Cache) -> Result<Options, rocksdb::Error> {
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

    // The bindings have no setter for this option.
    let preallocation = format!("allow_fallocate={}", options.preallocates_files);
    let mut db = Options::default().get_options_from_string(preallocation)?;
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
pub(super) fn compact_options(is_forced: bool) -> CompactOptions {
    let mut options = CompactOptions::default();
    // Let automatic compactions continue, because writes may be waiting for them.
    options.set_exclusive_manual_compaction(false);
    if is_forced {
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    }
    options
}

/// Returns write options that bypass RocksDB's write-ahead log.
pub(super) fn without_wal() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}
