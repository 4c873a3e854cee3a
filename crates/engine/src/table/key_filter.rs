//! A Bloom filter of the records in the engine. It spares the write of a new key a search in each
//! file of RocksDB. A record with an expiry or with elements has further bits, so that the others
//! can be [overwritten blindly](super::overcount).
//!
//! A drain adds its keys before they can leave the index. The older ones are added by a scan in the
//! background, and the filter answers only after that. Deleted keys stay in it, so it is built
//! again when it is full. An engine with too many records goes without.

use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use flin_data::keys::{RecordHeader, Space, space_range};
use flin_storage::engine::{KeyRange, Reader};
use flin_storage::ids::PartitionId;
use flin_storage::mutex::lock;

use super::index::{Index, KeyHash};

/// With so many keys in each word, one in ten absent keys passes, or more if they expire. A scan
/// gives up at half of that.
const KEYS_PER_WORD_MAX: usize = 12;
/// In a scan so many bytes count as one more key, so that it ends early among large values.
const BYTES_PER_KEY: usize = 256;
/// The keys that one step of a scan adds. Drains wait meanwhile.
const STEP_KEYS: usize = 16_384;

/// Only the thread that may drain changes it.
#[derive(Debug)]
pub(super) struct KeyFilter {
    /// Each key has four bits in one of them. Their number is a power of two.
    words: Box<[AtomicU64]>,
    keys: AtomicUsize,
    is_complete: AtomicBool,
    pub(super) partition: PartitionId,
    records: KeyRange,
    /// Where the scan goes on, and how many keys it has counted.
    scan: Mutex<Option<(Vec<u8>, usize)>>,
}

impl KeyFilter {
    /// A filter of at most `bytes` for the records of `partition`.
    pub(super) fn new(partition: PartitionId, bytes: usize) -> Self {
        let records = space_range(partition, Space::Data);
        let words = (0..1_usize << (bytes / 8).max(1).ilog2()).map(|_| AtomicU64::new(0)).collect();
        let scan = Mutex::new(Some((records.0.clone(), 0)));
        KeyFilter { words, keys: 0.into(), is_complete: false.into(), partition, records, scan }
    }

    /// Whether the engine is sure to have no such record.
    pub(super) fn lacks(&self, hash: KeyHash) -> bool {
        let (word, bits) = self.bits_of(hash);
        self.is_complete.load(Acquire) && word.load(Relaxed) & bits != bits
    }

    /// Whether the engine is sure to have no such record with an expiry or with elements.
    pub(super) fn has_no_other_rows(&self, hash: KeyHash) -> bool {
        self.lacks(with_other_rows(hash))
    }

    pub(super) fn add(&self, hash: KeyHash, record: &[u8]) {
        let (word, mut bits) = self.bits_of(hash);
        let header = RecordHeader::parse(record);
        if header.is_none_or(|(it, _)| it.expires.is_some() || it.has_elements()) {
            bits |= self.bits_of(with_other_rows(hash)).1;
        }
        let before = word.load(Relaxed);
        word.store(before | bits, Relaxed);
        self.keys.store(self.keys.load(Relaxed) + usize::from(before & bits != bits), Relaxed);
    }

    /// Empties a full filter. `await_readers` returns once no earlier call of [`KeyFilter::lacks`]
    /// counts.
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

    /// Does one step of the scan. Returns whether there is another.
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

/// A hash with other bits in the same word.
fn with_other_rows(KeyHash(hash): KeyHash) -> KeyHash {
    KeyHash(hash ^ (hash >> 16 << 40))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_data::keys::EngineKey;
    use flin_fakes::MemoryEngine;
    use flin_storage::engine::{Edit, Engine, WriteBatch};

    use super::*;
    use crate::table::{Table, TableOptions};

    fn key(number: u32) -> Bytes {
        EngineKey::Data(&number.to_be_bytes()).to_bytes(PartitionId(0))
    }

    fn write(engine: &dyn Engine, numbers: std::ops::Range<u32>, exists: bool) {
        let edits = numbers.map(|it| Edit::of(key(it), exists.then(|| "\x01".into()))).collect();
        engine.write(WriteBatch { edits }).unwrap();
    }

    /// A table without a cache, over so many keys.
    fn table(keys: u32, filter_bytes: usize) -> Table<MemoryEngine> {
        let engine = MemoryEngine::new();
        write(&engine, 0..keys, true);
        Table::new(engine, TableOptions { dirty_bytes: 0, cache_bytes: 0 })
            .with_key_filter(PartitionId(0), filter_bytes)
    }

    /// How many of a thousand absent keys the filter keeps from the engine.
    fn spared(table: &Table<MemoryEngine>) -> usize {
        (0..1_000_u32).filter(|it| table.shared.lacks(table.shared.index.hash(&key(!it)))).count()
    }

    #[test]
    fn every_key_is_found_at_each_step_of_the_scan_and_if_there_are_too_many() {
        for (filter_bytes, spared_in_the_end) in [(64 << 10, 900..=1_000), (1 << 10, 0..=0)] {
            let table = table(20_000, filter_bytes);
            for _ in 0..3 {
                assert!((0..20_000).all(|it| table.get(&key(it)).unwrap().is_some()));
                table.shared.build_filter();
            }
            assert!(spared_in_the_end.contains(&spared(&table)));
        }
    }

    #[test]
    fn filter_stays_useful_while_keys_come_and_go() {
        let table = table(100, 1 << 10);
        for first in (100..10_000).step_by(100) {
            write(&table, first..first + 100, true);
            table.shared.build_filter();
            assert!(
                (0..100).chain(first..first + 100).all(|it| table.get(&key(it)).unwrap().is_some())
            );
            write(&table, first..first + 100, false);
        }
        assert!(spared(&table) > 700);
    }
}
