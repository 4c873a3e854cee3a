//! Reads from a RocksDB snapshot.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;
use flin_storage::engine::{EngineError, Reader, Result, Visit};
use flin_storage::merge::Direction;
use rocksdb::{DB, ErrorKind, ReadOptions, ReadTier, Snapshot};

use super::RocksEngine;
use super::tombstones::TombstoneCount;

/// The number of bytes after which an ascending scan bypasses the block cache. Otherwise a backup
/// or a replica move would evict the blocks that clients read.
const CACHED_SCAN_BYTES: usize = 2 << 20;
/// The number of bytes after which an uncached scan switches to a new iterator. An iterator pins
/// the memtables and files that existed when it was created, for all partitions.
const ITERATOR_BYTES: usize = 64 << 20;

pub(super) struct RocksReader<'a> {
    engine: &'a RocksEngine,
    snapshot: &'a Snapshot<'a>,
    /// The tier to read from. [`ReadTier::BlockCache`] reads only from the memtables and the block
    /// cache, never from disk.
    tier: ReadTier,
    /// Whether a read needed data that was not available in `tier`.
    missed: Cell<bool>,
}

impl<'a> RocksReader<'a> {
    pub(super) fn new(engine: &'a RocksEngine, snapshot: &'a Snapshot<'a>, tier: ReadTier) -> Self {
        RocksReader { engine, snapshot, tier, missed: Cell::new(false) }
    }

    pub(super) fn has_missed(&self) -> bool {
        self.missed.get()
    }

    fn options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_read_tier(self.tier);
        options
    }

    fn note_miss(&self, error: &rocksdb::Error) {
        self.missed.set(self.missed.get() || error.kind() == ErrorKind::Incomplete);
    }

    /// Visits about `bytes_max` bytes of a range in ascending order, and returns the key at which
    /// the rest of the range starts.
    fn scan_part(
        &self,
        options: ReadOptions,
        range: (&[u8], &[u8]),
        bytes_max: usize,
        visit: Visit<'_>,
    ) -> Result<Option<Vec<u8>>> {
        let mut bytes = 0;
        let mut rest = None;
        self.visit(options, range, Direction::Ascending, &mut |key, value| {
            if bytes >= bytes_max {
                rest = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            visit(key, value)
        })?;
        Ok(rest)
    }

    /// Visits the key-value pairs with `from <= key < to`.
    fn visit(
        &self,
        mut options: ReadOptions,
        (from, to): (&[u8], &[u8]),
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<()> {
        if from >= to {
            return Ok(());
        }

        options.set_iterate_lower_bound(from);
        options.set_iterate_upper_bound(to);
        let tombstones = TombstoneCount::begin();
        let mut rows = 0;
        let mut cursor = self.snapshot.raw_iterator_opt(options);

        match direction {
            Direction::Ascending => cursor.seek_to_first(),
            Direction::Descending => cursor.seek_to_last(),
        }
        while cursor.item().is_some_and(|(key, value)| visit(key, value).is_continue()) {
            rows += 1;
            match direction {
                Direction::Ascending => cursor.next(),
                Direction::Descending => cursor.prev(),
            }
        }

        self.engine.compactor.note_scan(&tombstones, rows, || match direction {
            Direction::Ascending => (from.to_vec(), cursor.key().unwrap_or(to).to_vec()),
            Direction::Descending => (cursor.key().unwrap_or(from).to_vec(), to.to_vec()),
        });
        let status = cursor.status().inspect_err(|error| self.note_miss(error));
        status.map_err(|error| EngineError::new("scan a range", error))
    }
}

impl Reader for RocksReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        get(self.snapshot.get_opt(key, self.options()).inspect_err(|error| self.note_miss(error)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        let mut rest = self.scan_part(self.options(), (from, to), CACHED_SCAN_BYTES, visit)?;
        while let Some(from) = rest {
            let mut uncached = self.options();
            uncached.fill_cache(false);
            rest = self.scan_part(uncached, (&from, to), ITERATOR_BYTES, visit)?;
        }
        Ok(())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(self.options(), (from, to), Direction::Descending, visit)
    }
}

/// Implements [`Engine::scrub`](flin_storage::engine::Engine::scrub). The blocks that it reads are
/// not added to the cache.
pub(super) fn scrub(db: &DB, from: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    let mut cursor = db.raw_iterator_opt(options);
    let mut bytes = 0;
    cursor.seek(from);
    while let Some((key, value)) = cursor.item() {
        if bytes >= bytes_max {
            return Ok(Some(key.to_vec()));
        }
        bytes += key.len() + value.len();
        cursor.next();
    }
    cursor.status().map(|()| None).map_err(|error| EngineError::new("check the tables", error))
}

pub(super) fn get(value: Result<Option<Vec<u8>>, rocksdb::Error>) -> Result<Option<Bytes>> {
    let value = value.map_err(|e| EngineError::new("read a value", e))?;
    Ok(value.map(Bytes::from))
}
