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
mod options;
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
use rocksdb::{DB, ReadOptions, ReadTier, WriteBatch};

use self::blob_gc::{BlobGc, property};
use self::block_cache::BlockCache;
use self::flush::flush_despite_backlog;
use self::large_values::LargeValues;
pub use self::options::RocksOptions;
use self::options::{db_options, without_wal};
use self::read::{RocksReader, get};
use self::replacements::{LongLivedReader, Replacements};
use self::throttle::Throttle;
use self::tombstones::TombstoneCompactor;
use self::truncation::Truncator;
use crate::disk::sync_dir;

/// The approximate overhead of an edit in a RocksDB batch, in addition to its keys and value.
const EDIT_HEADER_BYTES: usize = 8;
/// The approximate overhead of a row in a memtable.
const MEMTABLE_ROW_BYTES: usize = 32;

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
        self.blob_gc.reclaim(&self.db, from, to);
    }

    fn is_compacting(&self) -> bool {
        // A compaction is pending before it runs, so this order cannot miss one that is starting.
        property(&self.db, "rocksdb.compaction-pending") > 0
            || property(&self.db, "rocksdb.num-running-compactions") > 0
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
