//! Tracks whether the engine may hold large values, so that a batch of lookups can avoid them.
//!
//! RocksDB moves a large value to a blob file when it flushes or compacts the value. Until then,
//! the value is in a memtable or in a snapshot's table file, and no RocksDB property reveals it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rocksdb::DB;

use super::blob_gc;
use crate::disk::write_durably;

/// An empty file that exists once a stage has contained a large value.
const MARKER_FILE: &str = "large-values";

#[derive(Debug)]
pub(super) struct LargeValues {
    engine_dir: PathBuf,
    bytes_min: u64,
    /// Whether this process has written a large value to a memtable.
    written: AtomicBool,
    /// Whether the marker file exists.
    staged: AtomicBool,
}

impl LargeValues {
    pub(super) fn open(engine_dir: &Path, bytes_min: u64) -> io::Result<Self> {
        Ok(LargeValues {
            engine_dir: engine_dir.to_owned(),
            bytes_min,
            written: AtomicBool::new(false),
            staged: AtomicBool::new(engine_dir.join(MARKER_FILE).try_exists()?),
        })
    }

    /// Records a value that is about to be written to a memtable.
    pub(super) fn record_write(&self, value: &[u8]) {
        if value.len() as u64 >= self.bytes_min {
            self.written.store(true, Relaxed);
        }
    }

    /// Records a value that is about to be written to a staged file, which outlives the process.
    pub(super) fn record_staged(&self, value: &[u8]) -> io::Result<()> {
        if value.len() as u64 >= self.bytes_min && !self.staged.swap(true, Relaxed) {
            write_durably(&self.engine_dir, MARKER_FILE, &[])
                .inspect_err(|_| self.staged.store(false, Relaxed))?;
        }
        Ok(())
    }

    pub(super) fn may_exist(&self, db: &DB) -> bool {
        self.written.load(Relaxed) || self.staged.load(Relaxed) || blob_gc::file_bytes(db) > 0
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_storage::engine::{Edit, Engine, WriteBatch};

    use crate::rocks::{RocksEngine, RocksOptions};

    const LARGE_BYTES: usize = 1 << 20;

    fn open(dir: &tempfile::TempDir) -> RocksEngine {
        RocksEngine::open(dir.path(), RocksOptions::default()).unwrap()
    }

    fn write(engine: &RocksEngine, bytes: usize) {
        let put = Edit::Put { key: Bytes::from("a"), value: vec![7; bytes].into() };
        engine.write(WriteBatch { edits: vec![put] }).unwrap();
    }

    #[test]
    fn large_value_is_known_before_it_is_flushed() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);

        write(&engine, 100);
        assert!(!engine.has_large_values());

        write(&engine, LARGE_BYTES);
        assert!(engine.has_large_values());
    }

    #[test]
    fn large_value_of_a_snapshot_is_known_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(&dir);

        let mut stage = engine.stage("snapshot").unwrap();
        stage.put(b"a", &vec![7; LARGE_BYTES]).unwrap();
        stage.finish().unwrap();
        engine.install("snapshot", &[(b"a".to_vec(), b"b".to_vec())]).unwrap();
        assert!(engine.has_large_values());

        drop(engine);
        assert!(open(&dir).has_large_values());
    }
}
