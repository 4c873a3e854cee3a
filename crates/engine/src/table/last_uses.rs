//! When records were last looked up, so that a cache can evict the least recently used keys.
//!
//! The cache of records cannot tell: it holds only a part of the keys, and no long values. So this
//! is a set-associative table with eight bytes for each key. Its clock is the sequence of edits. A
//! full bucket forgets its oldest use, which then counts as older than all others. Threads do not
//! wait for each other, so one may overwrite what another has just noted.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::index::KeyHash;
use super::row::Sequence;

/// The lower bits of a slot tell the keys of a bucket apart. The others are the sequence, which
/// lasts for years at a million edits a second.
const TAG_BITS: u32 = 16;

/// One line of the processor's cache.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Bucket([AtomicU64; 8]);

#[derive(Debug)]
pub(super) struct LastUses(Box<[Bucket]>);

impl LastUses {
    /// A table of about so many `bytes`.
    pub(super) fn new(bytes: usize) -> Self {
        LastUses((0..=bytes / size_of::<Bucket>()).map(|_| Bucket::default()).collect())
    }

    pub(super) fn note(&self, hash: KeyHash, now: Sequence) {
        let oldest = || self.bucket(hash).iter().min_by_key(|slot| slot.load(Relaxed));
        if let Some(slot) = self.slot(hash).or_else(oldest) {
            slot.store((now.0 + 1) << TAG_BITS | u64::from(tag(hash)), Relaxed);
        }
    }

    /// Frees the slot of a key that is removed. Its removal has looked it up, so it would otherwise
    /// outlast keys that are in use.
    pub(super) fn forget(&self, hash: KeyHash) {
        self.slot(hash).inspect(|slot| slot.store(0, Relaxed));
    }

    /// See [`Engine::last_use`](flin_storage::engine::Engine::last_use).
    pub(super) fn get(&self, hash: KeyHash) -> u64 {
        self.slot(hash).map_or(0, |slot| slot.load(Relaxed) >> TAG_BITS)
    }

    fn slot(&self, hash: KeyHash) -> Option<&AtomicU64> {
        self.bucket(hash).iter().find(|slot| slot.load(Relaxed) as u16 == tag(hash))
    }

    fn bucket(&self, hash: KeyHash) -> &[AtomicU64; 8] {
        &self.0[(hash.0 >> TAG_BITS) as usize % self.0.len()].0
    }
}

/// Never 0, which a free slot has.
fn tag(hash: KeyHash) -> u16 {
    (hash.0 as u16).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_bucket_forgets_its_oldest_use() {
        let uses = LastUses::new(0);
        for (now, key) in [1, 2, 3, 4, 5, 6, 7, 8, 1, 9].into_iter().enumerate() {
            uses.note(KeyHash(key), Sequence(now as u64));
        }
        assert_eq!([1, 2, 3, 9].map(|key| uses.get(KeyHash(key))), [9, 0, 3, 10]);

        uses.forget(KeyHash(9));
        uses.note(KeyHash(2), Sequence(10));
        assert_eq!([2, 3, 9].map(|key| uses.get(KeyHash(key))), [11, 3, 0]);
    }

    #[test]
    fn free_slot_hides_no_use() {
        let uses = LastUses::new(0);
        uses.note(KeyHash(7), Sequence(1));
        uses.note(KeyHash(0), Sequence(2));
        uses.forget(KeyHash(7));
        assert_eq!(uses.get(KeyHash(0)), 3);
    }
}
