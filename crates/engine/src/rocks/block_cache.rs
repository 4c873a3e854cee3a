//! The size of RocksDB's block cache.
//!
//! A read that misses the cache should cost one block of data. That holds only while the indexes and filters of all files are in
//! the cache, and those grow with the data: by about 10 MiB for each GiB. So the cache grows with them, as far as it gets a loan.

use std::fmt;

use rocksdb::{Cache, DB};

pub(super) struct BlockCache {
    pub(super) cache: Cache,
    own_bytes: usize,
}

impl BlockCache {
    pub(super) fn new(own_bytes: usize) -> Self {
        BlockCache { cache: Cache::new_lru_cache(own_bytes), own_bytes }
    }

    /// Makes room for the indexes and filters beside half of its own size, with a loan of at most `bytes_max`. Returns the loan.
    pub(super) fn grow_for_metadata(&self, db: &DB, bytes_max: usize) -> usize {
        let properties = db.property_value("rocksdb.aggregated-table-properties");
        let needed = metadata_bytes(&properties.ok().flatten().unwrap_or_default());
        let loan = needed.saturating_sub(self.own_bytes / 2).min(bytes_max);
        self.cache.clone().set_capacity(self.own_bytes + loan);
        loan
    }
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockCache").field("own_bytes", &self.own_bytes).finish_non_exhaustive()
    }
}

/// The sizes of indexes and filters among `properties`, which look like `data block size=7; filter block size=3`.
fn metadata_bytes(properties: &str) -> usize {
    let pairs = properties.split("; ").filter_map(|pair| pair.rsplit_once('='));
    let is_metadata =
        |name: &str| name.starts_with("index block size") || name == "filter block size";
    let sizes = pairs.filter(|(name, _)| is_metadata(name));
    sizes.filter_map(|(_, bytes)| bytes.parse::<usize>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use flin_storage::engine::{Edit, Engine, WriteBatch};

    use crate::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn loan_follows_the_indexes_and_filters_up_to_what_is_offered() {
        let dir = tempfile::tempdir().unwrap();
        let options = RocksOptions { block_cache_bytes: 2 << 10, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), options).unwrap();
        assert_eq!(engine.borrow_cache(usize::MAX), 0);

        let put = |number| Edit::of(format!("key {number}").into(), Some(vec![7; 1_000].into()));
        engine.write(WriteBatch { edits: (0..8_000).map(put).collect() }).unwrap();
        engine.flush().unwrap();
        // The filter alone has ten bits for each key.
        assert!((20_000..100_000).contains(&engine.borrow_cache(usize::MAX)));
        assert_eq!(engine.borrow_cache(5_000), 5_000);
    }
}
