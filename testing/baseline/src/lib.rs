//! Plain RocksDB with its own write-ahead log: the baseline that benchmarks compare Flin with.

use std::path::Path;

use flin_engine::rocks::{RocksOptions, db_options};
use flin_storage::engine::{EngineError, Result};
use rocksdb::{DB, WriteBatch, WriteOptions};

/// A RocksDB database with the same memory and threads as Flin's engine.
pub struct RocksBaseline {
    db: DB,
    /// Whether each write is synced to the disk.
    sync: bool,
}

impl RocksBaseline {
    /// Opens the database in `path`, or creates it.
    pub fn open(path: &Path, options: &RocksOptions, sync: bool) -> Result<Self> {
        let db = db_options(options).and_then(|options| DB::open(&options, path));
        Ok(RocksBaseline { db: db.map_err(|error| EngineError::new("open RocksDB", error))?, sync })
    }

    /// The value of `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.db.get(key).map_err(|error| EngineError::new("read from RocksDB", error))
    }

    /// Writes a batch. A key without a value is deleted.
    pub fn write<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Result<()> {
        let mut batch = WriteBatch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(self.sync);
        let written = self.db.write_opt(batch, &options);
        written.map_err(|error| EngineError::new("write to RocksDB", error))
    }
}
