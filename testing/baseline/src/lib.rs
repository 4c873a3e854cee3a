//! Plain RocksDB with its own write-ahead log: the baseline that benchmarks compare Flin with.

use std::path::Path;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, Error, LogLevel, Options,
    WriteBatch, WriteOptions,
};

/// A RocksDB database with the same memory budget as an embedded Flin database.
pub struct RocksBaseline {
    db: DB,
    /// Whether each write is synced to the disk.
    sync: bool,
}

impl RocksBaseline {
    /// Opens the database at `path`, creating it if it does not exist.
    pub fn open(path: &Path, sync: bool) -> Result<Self, Error> {
        Ok(RocksBaseline { db: DB::open(&frozen_options(), path)?, sync })
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.db.get(key)
    }

    /// Writes a batch. A key without a value is deleted.
    pub fn write<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(self.sync);
        self.db.write_opt(batch, &options)
    }
}

/// Returns the baseline's RocksDB options. They deliberately do not track the options of Flin's
/// engine, so that a benchmark ratio changes only when Flin does.
fn frozen_options() -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_lru_cache(128 << 20));
    blocks.set_bloom_filter(10.0, false);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut db = Options::default();
    db.create_if_missing(true);
    db.set_block_based_table_factory(&blocks);
    db.set_compression_type(DBCompressionType::Lz4);
    db.set_bottommost_compression_type(DBCompressionType::Zstd);
    db.set_bottommost_compression_options(-14, 1, 0, 0, true);
    db.set_level_compaction_dynamic_level_bytes(true);
    db.set_target_file_size_base(56 << 20);

    db.set_write_buffer_size(32 << 20);
    db.set_max_write_buffer_number(4);
    db.set_memtable_prefix_bloom_ratio(0.05);
    db.set_memtable_whole_key_filtering(true);
    db.set_level_zero_slowdown_writes_trigger(52);
    db.set_level_zero_stop_writes_trigger(64);

    db.set_max_background_jobs(3);
    db.set_max_open_files(1_024);
    db.set_bytes_per_sync(1 << 20);
    db.set_stats_dump_period_sec(0);
    db.set_log_level(LogLevel::Warn);
    db
}
