//! A Bloom filter of the records in the engine. It saves a lookup of an absent key, which every
//! write of a new key needs, from searching every RocksDB file.
//!
//! **While the filter is usable, it contains every record in the engine.** A record gets there in
//! one of three ways:
//!
//! - A flush adds its keys to the filter before it writes them.
//! - The records that were there at startup are added by a background scan, and the filter is only
//!   usable once that scan is complete.
//! - An install makes the filter unusable until its partitions have been scanned too.
//!
//! Deleted keys stay in the filter, so it is rebuilt when it fills up. If the engine has too many
//! records, the filter gives up for good.
//!
//! In an embedded database, records that have an expiry or elements set additional bits, so that
//! all other records can be [overwritten blindly](super::overcount).

use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize, fence};

use flin_data::keys::{RecordHeader, Space, indexes, partition_range, space_range};
use flin_storage::engine::{Engine, KeyRange, Reader, Result};
use flin_storage::ids::{PARTITIONS_MAX, PartitionId};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

use super::RowCache;
use super::index::{Index, KeyHash};
use super::shared::Shared;

/// The maximum number of keys per word. At this load the false positive rate is 10%, or higher if
/// keys have an expiry. A scan gives up at half of this load.
const KEYS_PER_WORD_MAX: usize = 12;
/// A scan counts this many bytes of values as one additional key, so that it gives up early if the
/// values are large.
const BYTES_PER_KEY: usize = 256;
/// The number of keys that one step of a scan adds. Flushes are blocked during a step.
const STEP_KEYS: usize = 16_384;

/// The filter. Only the thread that is currently allowed to flush modifies its bits.
#[derive(Debug)]
pub(super) struct KeyFilter {
    /// The filter's bits. Each key sets four bits in a single word. The number of words is a power
    /// of two.
    words: Box<[AtomicU64]>,
    keys: AtomicUsize,
    /// A counter that is odd while the filter is usable. It only changes while `scan` is locked.
    generation: AtomicU64,
    /// The only partition of an embedded database, which has no hash index and writes blindly.
    pub(super) embedded: Option<PartitionId>,
    scan: Mutex<Scan>,
}

/// The work that remains before the filter is usable.
#[derive(Debug, Default)]
struct Scan {
    /// The ranges to scan.
    pending: Vec<KeyRange>,
    /// The number of keys that have been counted since the filter was last usable.
    count: usize,
    is_installing: bool,
    has_given_up: bool,
}

impl<E: Engine> RowCache<E> {
    /// Enables a filter of the stored keys that uses `bytes` of memory. Use this only
    /// on a new row cache whose engine has a hash index.
    pub fn with_key_filter(self, bytes: usize) -> Self {
        self.shared.key_filter.get_or_init(|| KeyFilter::new(None, bytes));
        self.build_filter();
        self
    }

    /// Works like [`RowCache::with_key_filter`] for an engine with a single `partition`, and also
    /// allows [blind writes](Engine::allows_blind_write). The engine needs no hash index.
    pub fn with_blind_writes(self, partition: PartitionId, bytes: usize) -> Self {
        self.shared.key_filter.get_or_init(|| KeyFilter::new(Some(partition), bytes));
        self.build_filter();
        self
    }

    /// Returns whether the filter shows that the engine has neither an expiry nor elements for
    /// `key`. The result is only a hint, because a flush can make it stale.
    pub fn has_plain_record_or_none(&self, key: &[u8]) -> bool {
        let Shared { key_filter, index, .. } = &*self.shared;
        key_filter.get().is_some_and(|filter| filter.is_plain_or_absent(index.hash(key)))
    }

    /// Has the flusher thread build the filter. Without that thread, runs one step of the work.
    pub(super) fn build_filter(&self) {
        match self.flusher() {
            Some(flusher) => flusher.unpark(),
            None => _ = self.shared.build_filter(),
        }
    }
}

impl KeyFilter {
    /// Creates a filter of at most `bytes`.
    pub(super) fn new(embedded: Option<PartitionId>, bytes: usize) -> Self {
        let words = (0..1_usize << (bytes / 8).max(1).ilog2()).map(|_| AtomicU64::new(0)).collect();
        let scan = Scan { pending: all_ranges(embedded), ..Scan::default() };
        KeyFilter { words, keys: 0.into(), generation: 0.into(), embedded, scan: scan.into() }
    }

    /// Returns whether the engine definitely has no record with this hash.
    pub(super) fn lacks(&self, hash: KeyHash) -> bool {
        let generation = self.generation.load(Acquire);
        let (word, bits) = self.bits_of(hash);
        if generation.is_multiple_of(2) || word.load(Relaxed) & bits == bits {
            return false;
        }

        // The bits may be missing because the filter has been cleared in the meantime.
        fence(Acquire);
        self.generation.load(Relaxed) == generation
    }

    /// Returns whether an embedded database definitely has no record with this hash that has an
    /// expiry or elements.
    pub(super) fn is_plain_or_absent(&self, hash: KeyHash) -> bool {
        self.embedded.is_some() && self.lacks(extra_rows_hash(hash))
    }

    pub(super) fn add(&self, hash: KeyHash, record: &[u8]) {
        let (word, mut bits) = self.bits_of(hash);
        let is_plain =
            |(header, _): (RecordHeader, _)| header.expires.is_none() && !header.has_elements();
        if self.embedded.is_some() && !RecordHeader::parse(record).is_some_and(is_plain) {
            bits |= self.bits_of(extra_rows_hash(hash)).1;
        }

        let before = word.load(Relaxed);
        word.store(before | bits, Relaxed);
        self.keys.store(self.keys.load(Relaxed) + usize::from(before & bits != bits), Relaxed);
    }

    /// Calls `install`, which replaces `ranges` in the engine, and schedules a scan of them.
    pub(super) fn during_install<T>(&self, ranges: &[KeyRange], install: impl FnOnce() -> T) -> T {
        let mut scan = lock(&self.scan);
        assert!(!scan.is_installing, "installs must not run concurrently");
        scan.is_installing = true;
        self.set_usable(false);
        drop(scan);

        let result = install();

        let mut scan = lock(&self.scan);
        scan.is_installing = false;
        for partition in partitions(self.embedded) {
            let (first, end) = partition_range(partition);
            let is_replaced = ranges.iter().any(|(from, to)| *from < end && first < *to);
            if is_replaced && !scan.has_given_up && !is_active(Bug::FilterOmitsInstalledKeys) {
                scan.pending.push(range_of(partition, self.embedded));
            }
        }
        result
    }

    /// Runs one step of building the filter, if it needs building. Returns whether more steps
    /// remain.
    pub(super) fn build(&self, engine: &dyn Reader, index: &Index) -> bool {
        let mut scan = lock(&self.scan);
        if scan.is_installing || scan.has_given_up {
            return false;
        }

        let keys_max = self.words.len() * KEYS_PER_WORD_MAX;
        if scan.pending.is_empty() && self.keys.load(Relaxed) > keys_max {
            self.set_usable(false);
            self.words.iter().for_each(|word| word.store(0, Relaxed));
            self.keys.store(0, Relaxed);
            scan.pending = all_ranges(self.embedded);
        }

        let count_max = keys_max / 2;
        let end = count_max.min(scan.count + STEP_KEYS);
        let scanned = self.scan_until(end, &mut scan, engine, index);
        if scanned.is_err() || (scan.count >= count_max && !scan.pending.is_empty()) {
            *scan = Scan { has_given_up: true, ..Scan::default() };
        } else if scan.pending.is_empty() {
            scan.count = 0;
            self.set_usable(true);
        }
        !scan.pending.is_empty()
    }

    /// Adds the keys in the pending ranges, until the scan's count reaches `end`.
    fn scan_until(
        &self,
        end: usize,
        Scan { pending, count, .. }: &mut Scan,
        engine: &dyn Reader,
        index: &Index,
    ) -> Result<()> {
        while let Some((from, to)) = pending.pop() {
            let mut rest = None;
            engine.scan(&from, &to, &mut |key, value| {
                if *count >= end {
                    rest = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                let record_key = indexes::record_key_of(key);
                self.add(index.hash(record_key.as_deref().unwrap_or(key)), value);
                *count += 1 + value.len() / BYTES_PER_KEY;
                ControlFlow::Continue(())
            })?;

            if let Some(rest) = rest {
                pending.push((rest, to));
                break;
            }
        }
        Ok(())
    }

    fn set_usable(&self, is_usable: bool) {
        if self.generation.load(Relaxed) % 2 != u64::from(is_usable) {
            self.generation.fetch_add(1, Release);
            // Pairs with the fence in `lacks`.
            fence(Release);
        }
    }

    fn bits_of(&self, KeyHash(hash): KeyHash) -> (&AtomicU64, u64) {
        let bits = [40, 46, 52, 58].iter().fold(0, |bits, shift| bits | 1 << (hash >> shift & 63));
        (&self.words[hash as usize & (self.words.len() - 1)], bits)
    }
}

fn partitions(embedded: Option<PartitionId>) -> impl Iterator<Item = PartitionId> {
    embedded.map_or(0..PARTITIONS_MAX, |only| only.0..only.0 + 1).map(PartitionId)
}

fn all_ranges(embedded: Option<PartitionId>) -> Vec<KeyRange> {
    partitions(embedded).map(|partition| range_of(partition, embedded)).collect()
}

/// Returns the smallest range that has a row for each record in `partition`. On a node, this is the
/// hash index, which contains no values.
fn range_of(partition: PartitionId, embedded: Option<PartitionId>) -> KeyRange {
    match embedded {
        Some(_) => space_range(partition, Space::Data),
        None => {
            (space_range(partition, Space::Hash).0, space_range(partition, Space::DatabaseHash).1)
        }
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
    use flin_storage::engine::{Edit, WriteBatch};

    use super::*;
    use crate::row_cache::RowCacheOptions;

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
            .with_blind_writes(PartitionId(0), filter_bytes)
    }

    /// Returns how many of 1,000 absent keys the filter rules out without an engine lookup.
    fn lookups_avoided(row_cache: &RowCache<MemoryEngine>) -> usize {
        let Shared { index, .. } = &*row_cache.shared;
        let absent = (0..1_000_u32).map(|number| key(!number));
        absent.filter(|key| row_cache.shared.lacks(index.hash(key), key)).count()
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
