//! The hash index of the table: the newest version of every dirty row, and of the clean records
//! that fit into the cache.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::{array, hint, mem};

use bytes::Bytes;
use flin_data::keys::is_user_record;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::row::{POISONED, Row, Sequence, Version};

/// Parts of the index, each with its own lock.
pub(super) const SHARDS: usize = 64;

/// How many buckets the clock hand moves at a time. It is odd, so the hand visits all. Evicting
/// neighbours one after the other would leave the buckets ahead of the hand overfull.
const HAND_STEP: usize = 0x9E37_79B1;

/// How many keys are prefetched together. Their shards are locked meanwhile.
pub(super) const PREFETCHED_KEYS: usize = 32;
/// For fewer keys the locks cost more than the waits, and a common lookup on the disk gains
/// nothing.
const PREFETCHED_KEYS_MIN: usize = 4;

/// The hash of an engine key. It is computed once for each edit, and kept with the row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyHash(pub(super) u64);

impl KeyHash {
    /// Buckets are chosen by the lowest bits of a hash, and told apart by the highest.
    fn shard(self) -> usize {
        (self.0 >> 32) as usize % SHARDS
    }
}

/// Counts the events after which a key that is missing from the index may have another value in the
/// engine than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epoch(u64);

/// When a row that enters the cache is read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    Unknown,
    /// It was loaded for a reader, and has to stay until that comes.
    Soon,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    shards: Vec<Mutex<Shard>>,
    /// The most memory of the clean rows of one shard.
    shard_bytes_max: usize,
    /// What the engine has borrowed of that.
    lent_bytes: AtomicUsize,
    /// What sealed rows take of that.
    reserved_bytes: AtomicUsize,
    hasher: ahash::RandomState,
    epoch: AtomicU64,
    /// The sequence of the last range tombstone.
    last_range_tombstone: AtomicU64,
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
    /// The row's position among the dirty rows that have this version; `None` if the engine has it.
    pub(super) position: Option<u32>,
    /// Whether it was read since it was last considered for eviction.
    was_read: bool,
    /// Whether it leaves a full cache once the engine has it, unless it is read before.
    is_released: bool,
}

impl Slot {
    fn new(hash: KeyHash, version: Version, position: Option<u32>) -> Self {
        Slot { hash, version, position, was_read: false, is_released: false }
    }

    fn stays_when_clean(&self, room_bytes: usize) -> bool {
        let Slot { version: Version { row, .. }, was_read, is_released, .. } = self;
        is_cacheable(row) && (*was_read || !is_released || row.size_bytes() <= room_bytes)
    }

    fn is_of(&self, hash: KeyHash, key: &[u8]) -> bool {
        self.hash == hash && self.version.row.key() == key
    }

    fn clean_bytes(&self) -> usize {
        if self.position.is_none() { self.version.row.size_bytes() } else { 0 }
    }
}

/// Whether a row may stay when the engine has it. Ranges of other rows are deleted often, and would
/// empty the cache each time.
fn is_cacheable(row: &Row) -> bool {
    row.is_small() && is_user_record(row.key())
}

impl Index {
    /// An index that caches up to about `clean_bytes_max` bytes.
    pub(super) fn new(clean_bytes_max: usize) -> Self {
        Index {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            shard_bytes_max: clean_bytes_max / SHARDS,
            // Clients choose the keys, so the hash function has a secret.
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

    /// Keeps out what readers have found in the engine so far.
    pub(super) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    /// Precedes the publication of a range tombstone.
    pub(super) fn note_range_tombstone(&self, since: Sequence) {
        self.last_range_tombstone.store(since.0, Ordering::Release);
    }

    /// Whether a `version` in the index has to be [checked](super::dirty::Content::hides_version)
    /// against range tombstones.
    pub(super) fn may_be_hidden(&self, version: &Version) -> bool {
        version.since.0 < self.last_range_tombstone.load(Ordering::Acquire)
            && !is_user_record(version.row.key())
    }

    pub(super) fn has(&self, hash: KeyHash, key: &[u8]) -> bool {
        self.shard(hash).slots.find(hash.0, |slot| slot.is_of(hash, key)).is_some()
    }

    /// The slot of `key`, which counts as read.
    pub(super) fn read(&self, hash: KeyHash, key: &[u8]) -> Option<Slot> {
        let mut shard = self.shard(hash);
        let slot = shard.slots.find_mut(hash.0, |slot| slot.is_of(hash, key))?;
        slot.was_read = true;
        Some(slot.clone())
    }

    /// Loads the slots and rows of up to [`PREFETCHED_KEYS`] `hashes` into the processor's cache,
    /// and lets `touch_dirty` do the same for their [positions](Slot::position).
    ///
    /// A lookup waits for memory three times in a row. Here no load depends on those of another
    /// key, and no lock comes between them, so the processor waits for many at once.
    ///
    /// Returns how many it has looked for in vain.
    pub(super) fn prefetch(&self, hashes: &[KeyHash], touch_dirty: impl Fn(u32) -> u8) -> usize {
        if hashes.len() < PREFETCHED_KEYS_MIN {
            return 0;
        }
        let needed = hashes.iter().fold(0_u64, |needed, hash| needed | 1 << hash.shard());
        // In ascending order, so two threads cannot wait for each other.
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

    /// Makes `version` the newest of its key. `place` adds it to the dirty rows and returns its
    /// position there; it gets the slot that is replaced. Returns that position.
    pub(super) fn write(
        &self,
        hash: KeyHash,
        version: Version,
        place: impl FnOnce(Option<&Slot>) -> u32,
    ) -> u32 {
        let Shard { slots, clean_bytes, .. } = &mut *self.shard(hash);
        match slots.entry(hash.0, |slot| slot.is_of(hash, version.row.key()), |slot| slot.hash.0) {
            Entry::Occupied(entry) => {
                let slot = entry.into_mut();
                *clean_bytes -= slot.clean_bytes();
                let position = place(Some(slot));
                (slot.position, slot.version) = (Some(position), version);
                position
            }
            Entry::Vacant(entry) => {
                let position = place(None);
                entry.insert(Slot::new(hash, version, Some(position)));
                position
            }
        }
    }

    /// Caches the `value` that a reader as of `since` has found in the engine, unless the key may
    /// have changed since `epoch`.
    pub(super) fn fill(
        &self,
        hash: KeyHash,
        key: &[u8],
        value: Option<&Bytes>,
        (since, epoch): (Sequence, Epoch),
        reuse: Reuse,
    ) {
        if !is_user_record(key) {
            return;
        }
        let version = Version { row: Row::new(key, value, &mut Vec::new()), since };
        let mut shard = self.shard(hash);
        let bytes = version.row.size_bytes();
        let fits = version.row.is_small() && bytes <= self.shard_bytes_max;
        if !fits || self.epoch() != epoch {
            return;
        }
        if let Entry::Vacant(entry) =
            shard.slots.entry(hash.0, |slot| slot.is_of(hash, key), |slot| slot.hash.0)
        {
            entry.insert(Slot { was_read: reuse == Reuse::Soon, ..Slot::new(hash, version, None) });
            shard.clean_bytes += bytes;
            shard.evict(self.shard_limit_bytes());
        }
    }

    /// The engine has got these versions. Those that are still the newest become clean, or leave
    /// the index.
    pub(super) fn mark_clean(&self, drained: impl Iterator<Item = (KeyHash, Sequence)>) {
        self.begin_epoch();
        let own_bytes = self.shard_own_bytes();
        for (hash, since) in drained {
            let Shard { slots, clean_bytes, .. } = &mut *self.shard(hash);
            // No two edits have the same sequence.
            let is_drained = |slot: &Slot| slot.position.is_some() && slot.version.since == since;
            let room_bytes = own_bytes.saturating_sub(*clean_bytes);
            match slots.find_entry(hash.0, is_drained) {
                Ok(entry) if entry.get().stays_when_clean(room_bytes) => {
                    let slot = entry.into_mut();
                    (slot.position, slot.is_released) = (None, false);
                    *clean_bytes += slot.clean_bytes();
                }
                Ok(entry) => drop(entry.remove()),
                Err(_) => {}
            }
        }
        self.make_room(0);
    }

    /// Keeps the dirty row of `key` out of a full cache.
    pub(super) fn release(&self, hash: KeyHash, key: &[u8]) {
        if let Some(slot) = self.shard(hash).slots.find_mut(hash.0, |slot| slot.is_of(hash, key)) {
            (slot.was_read, slot.is_released) = (false, slot.position.is_some());
        }
    }

    /// Keeps so many `bytes` of the cache free, but at most half, until the next call.
    pub(super) fn make_room(&self, bytes: usize) {
        self.reserved_bytes.store(bytes / SHARDS, Ordering::Relaxed);
        self.all_shards().for_each(|mut shard| shard.evict(self.shard_limit_bytes()));
    }

    /// The bytes of a shard that the engine has not borrowed.
    fn shard_own_bytes(&self) -> usize {
        self.shard_bytes_max - self.lent_bytes.load(Ordering::Relaxed)
    }

    fn shard_limit_bytes(&self) -> usize {
        let own = self.shard_own_bytes();
        let reserved = self.reserved_bytes.load(Ordering::Relaxed);
        own - reserved.min(own / 2)
    }

    /// Offers up to three quarters of the cache to `borrow`, which returns how much it takes.
    pub(super) fn lend(&self, borrow: impl FnOnce(usize) -> usize) {
        let bytes = borrow(self.shard_bytes_max / 4 * 3 * SHARDS);
        self.lent_bytes.store(bytes / SHARDS, Ordering::Relaxed);
        self.all_shards().for_each(|mut shard| shard.evict(self.shard_limit_bytes()));
    }

    #[cfg(test)]
    pub(super) fn evict_all(&self) {
        self.all_shards().for_each(|mut shard| shard.evict(0));
    }

    /// Drops the clean rows whose keys have changed in the engine, or are being deleted.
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
    /// Evicts clean rows until the limit holds. One that was read since the hand last passed gets a
    /// second chance (CLOCK).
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
