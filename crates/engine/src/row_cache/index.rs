//! The row cache's hash index. It contains the newest version of every dirty row, plus as many
//! clean records and elements as fit in the cache.
//!
//! A hash table cannot find the elements in a deleted range. While the range's tombstone is dirty,
//! it hides these elements. Once the tombstone has been flushed, **all clean elements that are
//! older than the tombstone count as evicted.**

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::{array, hint, mem};

use bytes::Bytes;
use flin_data::keys::{Space, is_user_record};
use flin_storage::mutant::{Bug, is_active};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::row::{POISONED, Row, SMALL_VALUE_BYTES_MAX, Sequence, Version};

/// The number of shards in the index. Each shard has its own lock.
pub(super) const SHARDS: usize = 64;

/// The number of buckets that the clock hand advances per step. It is odd, so the hand visits every
/// bucket. Evicting from adjacent buckets in turn would leave the buckets ahead of the hand
/// overfull.
const HAND_STEP: usize = 0x9E37_79B1;

/// The number of keys that are prefetched together. Their shards stay locked during the prefetch.
pub(super) const PREFETCHED_KEYS: usize = 32;
/// The minimum number of keys worth prefetching. With fewer keys, the locks cost more than the
/// memory stalls, and a batched disk lookup gains nothing.
const PREFETCHED_KEYS_MIN: usize = 4;

/// The hash of an engine key. It is computed once per edit and stored with the row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyHash(pub(super) u64);

impl KeyHash {
    /// Returns the key's shard. This uses the middle bits of the hash, because the hash table
    /// selects buckets with the lowest bits and distinguishes their entries with the highest bits.
    fn shard(self) -> usize {
        (self.0 >> 32) as usize % SHARDS
    }
}

/// A counter of the events that may change the engine's value for a key that is not in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epoch(u64);

/// A hint about when a newly cached row will be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    Unknown,
    /// The row was preloaded for a reader and must stay cached until that reader arrives.
    Soon,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    shards: Vec<Mutex<Shard>>,
    /// The maximum memory for the clean rows in one shard.
    shard_bytes_max: usize,
    /// The part of `shard_bytes_max` that the engine has borrowed.
    lent_bytes: AtomicUsize,
    /// The part of `shard_bytes_max` that is reserved for the sealed rows.
    reserved_bytes: AtomicUsize,
    hasher: ahash::RandomState,
    epoch: AtomicU64,
    /// The sequence number of the latest range tombstone.
    last_range_tombstone: AtomicU64,
    /// The sequence number of the latest range tombstone that has been flushed.
    flushed_range_tombstone: AtomicU64,
}

#[derive(Debug, Default)]
struct Shard {
    slots: HashTable<Slot>,
    clean_bytes: usize,
    /// The bucket that was last considered for eviction.
    hand: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Slot {
    hash: KeyHash,
    pub(super) version: Version,
    /// The row's position in the dirty rows that contain this version, or `None` if the row is
    /// clean.
    pub(super) position: Option<u32>,
    /// Whether the row has been read since it was last considered for eviction.
    was_read: bool,
    /// Whether the row is dropped from a full cache once it has been flushed, unless it is read
    /// first.
    is_released: bool,
}

impl Slot {
    fn new(hash: KeyHash, version: Version, position: Option<u32>) -> Self {
        Slot { hash, version, position, was_read: false, is_released: false }
    }

    fn is_retained_when_clean(&self, available_bytes: usize) -> bool {
        let Slot { version: Version { row, .. }, was_read, is_released, .. } = self;
        if is_user_record(row.key()) {
            return row.is_small()
                && (*was_read || !is_released || row.size_bytes() <= available_bytes);
        }

        // Most elements of streams and queues are never looked up, or only once before they are
        // deleted.
        row.is_small() && is_cacheable(row.key()) && *was_read && row.value().is_some()
    }

    fn matches_key(&self, hash: KeyHash, key: &[u8]) -> bool {
        self.hash == hash && self.version.row.key() == key
    }

    fn clean_bytes(&self) -> usize {
        if self.position.is_none() { self.version.row.size_bytes() } else { 0 }
    }
}

/// Returns whether the index may contain a clean row for `key`.
fn is_cacheable(key: &[u8]) -> bool {
    is_user_record(key) || Space::Element.has(key)
}

impl Index {
    /// Creates an index that caches up to about `clean_bytes_max` bytes.
    pub(super) fn new(clean_bytes_max: usize) -> Self {
        Index {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            shard_bytes_max: clean_bytes_max / SHARDS,
            // Clients choose the keys, so the hash function uses a secret seed.
            hasher: ahash::RandomState::new(),
            ..Index::default()
        }
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.hasher.hash_one(key))
    }

    fn shard(&self, hash: KeyHash) -> MutexGuard<'_, Shard> {
        self.shards[hash.shard()].lock().expect(POISONED)
    }

    fn all_shards(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.lock().expect(POISONED))
    }

    pub(super) fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::SeqCst))
    }

    /// Starts a new epoch, which prevents readers from caching values that they have already found
    /// in the engine.
    pub(super) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    /// Records a range tombstone. This must be called before the tombstone is published.
    pub(super) fn note_range_tombstone(&self, since: Sequence) {
        self.last_range_tombstone.store(since.0, Ordering::Release);
    }

    /// Returns whether a `version` from the index has to be
    /// [checked](super::dirty::Content::hides_version) against the range tombstones.
    pub(super) fn may_be_hidden(&self, version: &Version) -> bool {
        version.since.0 < self.last_range_tombstone.load(Ordering::Acquire)
            && !is_user_record(version.row.key())
    }

    pub(super) fn has(&self, hash: KeyHash, key: &[u8]) -> bool {
        self.shard(hash).slots.find(hash.0, |slot| slot.matches_key(hash, key)).is_some()
    }

    /// Returns the slot for `key` and marks it as read.
    pub(super) fn read(&self, hash: KeyHash, key: &[u8]) -> Option<Slot> {
        let Shard { slots, clean_bytes, .. } = &mut *self.shard(hash);
        let mut entry = slots.find_entry(hash.0, |slot| slot.matches_key(hash, key)).ok()?;
        if self.may_be_deleted(entry.get()) {
            *clean_bytes -= entry.remove().0.clean_bytes();
            return None;
        }

        entry.get_mut().was_read = true;
        Some(entry.get().clone())
    }

    /// Returns whether `slot` is a clean element that a flushed range tombstone may have deleted.
    fn may_be_deleted(&self, slot: &Slot) -> bool {
        slot.position.is_none()
            && slot.version.since.0 < self.flushed_range_tombstone.load(Ordering::Acquire)
            && !is_user_record(slot.version.row.key())
            && !is_active(Bug::CacheDeletedElements)
    }

    /// Loads the slots and rows for up to [`PREFETCHED_KEYS`] `hashes` into the CPU cache, and
    /// calls `touch_dirty` to do the same for their [positions](Slot::position).
    ///
    /// A normal lookup stalls on memory three times in a row. Here, no load depends on another
    /// key's loads and no lock is taken between them, so the CPU can overlap many of the stalls.
    ///
    /// Returns the number of keys that were looked up but not found.
    pub(super) fn prefetch(&self, hashes: &[KeyHash], touch_dirty: impl Fn(u32) -> u8) -> usize {
        if hashes.len() < PREFETCHED_KEYS_MIN {
            return 0;
        }

        let needed = hashes.iter().fold(0_u64, |needed, hash| needed | 1 << hash.shard());
        // Lock the shards in ascending order, so that two threads cannot deadlock.
        let lock =
            |at: usize| (needed >> at & 1 == 1).then(|| self.shards[at].lock().expect(POISONED));
        let shards: [_; SHARDS] = array::from_fn(lock);

        let mut found = [None; PREFETCHED_KEYS];
        for (found, hash) in found.iter_mut().zip(hashes) {
            let slots = shards[hash.shard()].as_ref().map(|shard| &shard.slots);
            *found = slots.and_then(|slots| slots.find(hash.0, |slot| slot.hash == *hash));
        }

        let touch = |slot: &Slot| slot.version.row.touch() ^ slot.position.map_or(0, &touch_dirty);
        hint::black_box(found.into_iter().flatten().fold(0, |sum, slot| sum ^ touch(slot)));
        found[..hashes.len()].iter().filter(|slot| slot.is_none()).count()
    }

    /// Makes `version` the newest version of its key, and returns its position in the dirty rows.
    /// `place` receives the slot that is being replaced, if any. It must add the version to the
    /// dirty rows and return its position.
    pub(super) fn write(
        &self,
        hash: KeyHash,
        version: Version,
        place: impl FnOnce(Option<&Slot>) -> u32,
    ) -> u32 {
        let Shard { slots, clean_bytes, .. } = &mut *self.shard(hash);
        match slots.entry(
            hash.0,
            |slot| slot.matches_key(hash, version.row.key()),
            |slot| slot.hash.0,
        ) {
            Entry::Occupied(entry) => {
                let slot = entry.into_mut();
                *clean_bytes -= slot.clean_bytes();
                // An element that was looked up before it was written is worth keeping.
                slot.was_read |= slot.position.is_none() && !is_user_record(version.row.key());

                let position = place(Some(slot));
                slot.position = Some(position);
                slot.version = version;
                position
            }
            Entry::Vacant(entry) => {
                let position = place(None);
                entry.insert(Slot::new(hash, version, Some(position)));
                position
            }
        }
    }

    /// Caches a `value` that a reader found in the engine as of `since`, unless the key may have
    /// changed since `epoch`.
    pub(super) fn fill(
        &self,
        hash: KeyHash,
        key: &[u8],
        value: Option<&Bytes>,
        (since, epoch): (Sequence, Epoch),
        reuse: Reuse,
    ) {
        if !is_cacheable(key) || value.is_some_and(|value| value.len() > SMALL_VALUE_BYTES_MAX) {
            return;
        }

        let version = Version { row: Row::new(key, value, &mut Vec::new()), since };
        let mut shard = self.shard(hash);
        let bytes = version.row.size_bytes();
        if bytes > self.shard_bytes_max || self.epoch() != epoch {
            return;
        }

        if let Entry::Vacant(entry) =
            shard.slots.entry(hash.0, |slot| slot.matches_key(hash, key), |slot| slot.hash.0)
        {
            entry.insert(Slot { was_read: reuse == Reuse::Soon, ..Slot::new(hash, version, None) });
            shard.clean_bytes += bytes;
            shard.evict(self.shard_limit_bytes());
        }
    }

    /// Records that these versions and range tombstones have been written to the engine. Each
    /// version that is still its key's newest either becomes clean or is removed from the index.
    pub(super) fn mark_clean(
        &self,
        flushed: impl Iterator<Item = (KeyHash, Sequence)>,
        last_range_tombstone: Sequence,
    ) {
        self.flushed_range_tombstone.fetch_max(last_range_tombstone.0, Ordering::AcqRel);
        self.begin_epoch();
        let own_bytes = self.shard_own_bytes();

        for (hash, since) in flushed {
            let Shard { slots, clean_bytes, .. } = &mut *self.shard(hash);
            // The sequence number identifies the version, because no two edits share one.
            let is_flushed = |slot: &Slot| slot.position.is_some() && slot.version.since == since;
            let available_bytes = own_bytes.saturating_sub(*clean_bytes);
            match slots.find_entry(hash.0, is_flushed) {
                Ok(entry) if entry.get().is_retained_when_clean(available_bytes) => {
                    let slot = entry.into_mut();
                    slot.position = None;
                    slot.is_released = false;
                    *clean_bytes += slot.clean_bytes();
                }
                Ok(entry) => drop(entry.remove()),
                Err(_) => {}
            }
        }

        self.make_room(0);
    }

    /// Marks the dirty row for `key` so that it is not kept in a full cache after it has been
    /// flushed.
    pub(super) fn release(&self, hash: KeyHash, key: &[u8]) {
        if let Some(slot) =
            self.shard(hash).slots.find_mut(hash.0, |slot| slot.matches_key(hash, key))
        {
            slot.was_read = false;
            slot.is_released = slot.position.is_some();
        }
    }

    /// Keeps `bytes` of the cache free until the next call, up to a maximum of half the cache.
    pub(super) fn make_room(&self, bytes: usize) {
        self.reserved_bytes.store(bytes / SHARDS, Ordering::Relaxed);
        self.all_shards().for_each(|mut shard| shard.evict(self.shard_limit_bytes()));
    }

    /// Returns the part of a shard's capacity that the engine has not borrowed.
    fn shard_own_bytes(&self) -> usize {
        self.shard_bytes_max - self.lent_bytes.load(Ordering::Relaxed)
    }

    fn shard_limit_bytes(&self) -> usize {
        let own = self.shard_own_bytes();
        let reserved = self.reserved_bytes.load(Ordering::Relaxed);
        own - reserved.min(own / 2)
    }

    /// Offers up to 75% of the cache to `borrow`, which returns the number of bytes that it takes.
    pub(super) fn lend(&self, borrow: impl FnOnce(usize) -> usize) {
        let bytes = borrow(self.shard_bytes_max / 4 * 3 * SHARDS);
        self.lent_bytes.store(bytes / SHARDS, Ordering::Relaxed);
        self.all_shards().for_each(|mut shard| shard.evict(self.shard_limit_bytes()));
    }

    #[cfg(test)]
    pub(super) fn evict_all(&self) {
        self.all_shards().for_each(|mut shard| shard.evict(0));
    }

    /// Drops the clean rows whose keys have changed in the engine or are being deleted.
    pub(super) fn evict_where(&self, is_outdated: impl Fn(&[u8]) -> bool) {
        self.begin_epoch();
        for mut shard in self.all_shards().filter(|shard| shard.clean_bytes > 0) {
            let Shard { slots, clean_bytes, .. } = &mut *shard;
            let is_dropped =
                |slot: &mut Slot| slot.position.is_none() && is_outdated(slot.version.row.key());
            slots.extract_if(is_dropped).for_each(|slot| *clean_bytes -= slot.clean_bytes());
        }
    }
}

impl Shard {
    /// Evicts clean rows until the shard is within the limit. A row that has been read since the
    /// hand last passed it gets a second chance (the CLOCK algorithm).
    fn evict(&mut self, bytes_max: usize) {
        while self.clean_bytes > bytes_max {
            // The number of buckets is a power of two.
            self.hand = self.hand.wrapping_add(HAND_STEP) & (self.slots.num_buckets() - 1);
            if let Ok(mut entry) = self.slots.get_bucket_entry(self.hand)
                && entry.get().position.is_none()
                && !mem::take(&mut entry.get_mut().was_read)
            {
                self.clean_bytes -= entry.remove().0.clean_bytes();
            }
        }
    }
}
