//! A Bloom filter of the records in the engine. It saves a write of a new key from searching every
//! RocksDB file. Records that have an expiry or elements set additional bits, so that all other
//! records can be [overwritten blindly](super::overcount).
//!
//! A flush adds its keys to the filter before they can leave the index. A background scan adds the
//! keys that were already in the engine, and the filter is only used once that scan is complete.
//! Deleted keys stay in the filter, so it is rebuilt when it fills up. If the engine has too many
//! records, the filter is not used.

use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use flin_data::keys::{RecordHeader, Space, space_range};
use flin_storage::engine::{KeyRange, Reader};
use flin_storage::ids::PartitionId;
use flin_storage::mutex::lock;

use super::index::{Index, KeyHash};

/// The maximum number of keys per word. At this load the false positive rate is 10%, or higher if
/// keys have an expiry. A scan gives up at half of this load.
const KEYS_PER_WORD_MAX: usize = 12;
/// A scan counts this many bytes of values as one additional key, so that it gives up early if the
/// values are large.
const BYTES_PER_KEY: usize = 256;
/// The number of keys that one step of a scan adds. Flushes are blocked during a step.
const STEP_KEYS: usize = 16_384;

/// The filter. Only the thread that is currently allowed to flush modifies it.
#[derive(Debug)]
pub(super) struct KeyFilter {
    /// The filter's bits. Each key sets four bits in a single word. The number of words is a power
    /// of two.
    words: Box<[AtomicU64]>,
    keys: AtomicUsize,
    is_complete: AtomicBool,
    pub(super) partition: PartitionId,
    records: KeyRange,
    /// The key at which the scan resumes, and the number of keys that it has counted.
    scan: Mutex<Option<(Vec<u8>, usize)>>,
}

impl KeyFilter {
    /// Creates a filter of at most `bytes` for the records in `partition`.
    pub(super) fn new(partition: PartitionId, bytes: usize) -> Self {
        let records = space_range(partition, Space::Data);
        let words = (0..1_usize << (bytes / 8).max(1).ilog2()).map(|_| AtomicU64::new(0)).collect();
        let scan = Mutex::new(Some((records.0.clone(), 0)));
        KeyFilter { words, keys: 0.into(), is_complete: false.into(), partition, records, scan }
    }

    /// Returns whether the engine definitely has no record with this hash.
    pub(super) fn lacks(&self, hash: KeyHash) -> bool {
        let (word, bits) = self.bits_of(hash);
        self.is_complete.load(Acquire) && word.load(Relaxed) & bits != bits
    }

    /// Returns whether the engine definitely has no record with this hash that has an expiry or
    /// elements.
    pub(super) fn is_plain_or_absent(&self, hash: KeyHash) -> bool {
        self.lacks(extra_rows_hash(hash))
    }

    pub(super) fn add(&self, hash: KeyHash, record: &[u8]) {
        let (word, mut bits) = self.bits_of(hash);
        let header = RecordHeader::parse(record);
        if header.is_none_or(|(parsed, _)| parsed.expires.is_some() || parsed.has_elements()) {
            bits |= self.bits_of(extra_rows_hash(hash)).1;
        }
        let before = word.load(Relaxed);
        word.store(before | bits, Relaxed);
        self.keys.store(self.keys.load(Relaxed) + usize::from(before & bits != bits), Relaxed);
    }

    /// Clears the filter if it is full. `await_readers` must block until no reader still relies on
    /// an earlier call to [`KeyFilter::lacks`].
    pub(super) fn reset_if_full(&self, await_readers: impl FnOnce()) {
        if self.keys.load(Relaxed) > self.words.len() * KEYS_PER_WORD_MAX
            && self.is_complete.swap(false, Release)
        {
            await_readers();
            self.words.iter().for_each(|word| word.store(0, Relaxed));
            self.keys.store(0, Relaxed);
            *lock(&self.scan) = Some((self.records.0.clone(), 0));
        }
    }

    /// Runs one step of the scan. Returns whether more steps remain.
    pub(super) fn scan(&self, engine: &dyn Reader, index: &Index) -> bool {
        let mut scan = lock(&self.scan);
        let Some((from, mut count)) = scan.take() else { return false };

        let count_max = self.words.len() * KEYS_PER_WORD_MAX / 2;
        let end = count_max.min(count + STEP_KEYS);
        let mut rest = None;
        let scanned = engine.scan(&from, &self.records.1, &mut |key, value| {
            if count >= end {
                rest = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            self.add(index.hash(key), value);
            count += 1 + value.len() / BYTES_PER_KEY;
            ControlFlow::Continue(())
        });

        self.is_complete.store(scanned.is_ok() && rest.is_none(), Release);
        *scan = rest.filter(|_| scanned.is_ok() && count < count_max).map(|rest| (rest, count));
        scan.is_some()
    }

    fn bits_of(&self, KeyHash(hash): KeyHash) -> (&AtomicU64, u64) {
        let bits = [40, 46, 52, 58].iter().fold(0, |bits, shift| bits | 1 << (hash >> shift & 63));
        (&self.words[hash as usize & (self.words.len() - 1)], bits)
    }
}

/// Returns a hash that selects different bits in the same word.
fn extra_rows_hash(KeyHash(hash): KeyHash) -> KeyHash {
    KeyHash(hash ^ (hash >> 16 << 40))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_data::keys::EngineKey;
    use flin_fakes::MemoryEngine;
    use flin_storage::engine::{Edit, Engine, WriteBatch};

    use super::*;
    use crate::row_cache::{RowCache, RowCacheOptions};

    fn key(number: u32) -> Bytes {
        EngineKey::Data(&number.to_be_bytes()).to_bytes(PartitionId(0))
    }

    fn write(engine: &dyn Engine, numbers: std::ops::Range<u32>, exists: bool) {
        let edits =
            numbers.map(|number| Edit::of(key(number), exists.then(|| "\x01".into()))).collect();
        engine.write(WriteBatch { edits }).unwrap();
    }

    /// Creates a row cache that keeps no clean rows, on top of an engine that contains `keys` keys.
    fn row_cache(keys: u32, filter_bytes: usize) -> RowCache<MemoryEngine> {
        let engine = MemoryEngine::new();
        write(&engine, 0..keys, true);
        RowCache::new(engine, RowCacheOptions { dirty_bytes: 0, cache_bytes: 0 })
            .with_key_filter(PartitionId(0), filter_bytes)
    }

    /// Returns how many of 1,000 absent keys the filter rules out without an engine lookup.
    fn lookups_avoided(row_cache: &RowCache<MemoryEngine>) -> usize {
        (0..1_000_u32)
            .filter(|number| row_cache.shared.lacks(row_cache.shared.index.hash(&key(!number))))
            .count()
    }

    #[test]
    fn every_key_is_found_while_the_filter_is_being_built_or_over_capacity() {
        for (filter_bytes, spared_in_the_end) in [(64 << 10, 900..=1_000), (1 << 10, 0..=0)] {
            let row_cache = row_cache(20_000, filter_bytes);
            for _ in 0..3 {
                assert!((0..20_000).all(|number| row_cache.get(&key(number)).unwrap().is_some()));
                row_cache.shared.build_filter();
            }
            assert!(spared_in_the_end.contains(&lookups_avoided(&row_cache)));
        }
    }

    #[test]
    fn filter_stays_useful_while_keys_are_added_and_deleted() {
        let row_cache = row_cache(100, 1 << 10);
        for first in (100..10_000).step_by(100) {
            write(&row_cache, first..first + 100, true);
            row_cache.shared.build_filter();
            assert!(
                (0..100)
                    .chain(first..first + 100)
                    .all(|number| row_cache.get(&key(number)).unwrap().is_some())
            );
            write(&row_cache, first..first + 100, false);
        }
        assert!(lookups_avoided(&row_cache) > 700);
    }
}
