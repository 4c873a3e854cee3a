//! Controls the size of RocksDB's block cache and which blocks it admits.
//!
//! A read that misses the cache should cost only one data block. That is true only while the
//! indexes and filters of all files are cached, and they grow with the data by about 10 MiB per
//! GiB. The cache therefore grows with them, as far as it is allowed to borrow memory.
//!
//! Data blocks that are read only once would still evict the indexes and filters. Since the row
//! cache already caches records, only a sample of record lookups fills the block cache. Frequently
//! read blocks still get cached.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use flin_data::keys::is_user_record;
use rocksdb::{Cache, DB, ReadOptions};

use super::blob_gc::property;

/// The sampling interval. One in this many record lookups fills the cache.
const LOOKUPS_PER_FILL: usize = 16;
/// The approximate ratio of a file's size to the size of its index. The ratio is lower for
/// compressed files, because they contain more blocks.
const FILE_BYTES_PER_INDEX_BYTE: u64 = 96;

#[derive(derive_more::Debug)]
#[debug("BlockCache {{ own_bytes: {own_bytes}, .. }}")]
pub(super) struct BlockCache {
    pub(super) cache: Cache,
    own_bytes: usize,
    lookups: AtomicUsize,
    filling: ReadOptions,
    bypassing: ReadOptions,
}

impl BlockCache {
    pub(super) fn new(own_bytes: usize) -> Self {
        let filling = ReadOptions::default();
        let mut bypassing = ReadOptions::default();
        bypassing.fill_cache(false);
        let cache = Cache::new_lru_cache(own_bytes);
        BlockCache { cache, own_bytes, lookups: AtomicUsize::new(0), filling, bypassing }
    }

    /// Returns the options for the next lookup, which reads `key` and possibly other keys of the
    /// same kind.
    pub(super) fn options_for(&self, key: &[u8]) -> &ReadOptions {
        let is_sampled = || self.lookups.fetch_add(1, Relaxed).is_multiple_of(LOOKUPS_PER_FILL);
        if !is_user_record(key) || is_sampled() { &self.filling } else { &self.bypassing }
    }

    /// Resizes the cache so that it holds the indexes and filters and still has half of its
    /// configured size left for data. Borrows at most `bytes_max`, and returns the number of bytes
    /// borrowed.
    pub(super) fn grow_for_metadata(&self, db: &DB, bytes_max: usize) -> usize {
        // Estimate the sizes. To get exact sizes, RocksDB would open every file while holding the
        // lock that snapshots need.
        let indexes = property(db, "rocksdb.live-sst-files-size") / FILE_BYTES_PER_INDEX_BYTE;
        let filters = property(db, "rocksdb.estimate-num-keys") * 3 / 2;
        let loan = ((indexes + filters) as usize).saturating_sub(self.own_bytes / 2).min(bytes_max);
        self.cache.clone().set_capacity(self.own_bytes + loan);
        loan
    }
}

#[cfg(test)]
mod tests {
    use flin_data::keys::EngineKey;
    use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};
    use flin_storage::ids::PartitionId;

    use crate::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn borrowed_cache_matches_index_and_filter_size_up_to_the_offered_amount() {
        let dir = tempfile::tempdir().unwrap();
        let options = RocksOptions { block_cache_bytes: 2 << 10, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).unwrap();
        assert_eq!(engine.borrow_cache(usize::MAX), 0);

        let put = |number| Edit::of(format!("key {number}").into(), Some(vec![7; 1_000].into()));
        engine.write(WriteBatch { edits: (0..8_000).map(put).collect() }).unwrap();
        engine.flush().unwrap();
        // The filter alone takes ten bits per key.
        assert!((10_000..20_000).contains(&engine.borrow_cache(usize::MAX)));
        assert_eq!(engine.borrow_cache(5_000), 5_000);
    }

    #[test]
    fn blocks_read_only_once_are_rarely_cached() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).unwrap();
        let key = |number: u32| EngineKey::Data(&number.to_be_bytes()).to_bytes(PartitionId(0));
        let put = |number| Edit::Put { key: key(number), value: vec![7; 5_000].into() };
        engine.write(WriteBatch { edits: (0..800).map(put).collect() }).unwrap();
        engine.flush().unwrap();

        assert!((0..800).all(|number| engine.get(&key(number)).unwrap().is_some()));
        assert!((250_000..500_000).contains(&engine.block_cache.cache.get_usage()));
    }
}
