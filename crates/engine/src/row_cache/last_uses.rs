//! Tracks when records were last looked up, so that a cache can evict its least recently used keys.
//!
//! The row cache cannot provide this information, because it holds only some of the keys and no
//! large values. This module therefore uses a set-associative table with eight bytes per key, and
//! uses the edit sequence number as its clock. A full bucket forgets its oldest use, and that key
//! then counts as older than all others. Threads do not synchronize, so one thread may overwrite a
//! use that another has just recorded.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::index::KeyHash;
use super::row::Sequence;

/// The number of low bits in a slot that distinguish the keys in a bucket. The remaining bits store
/// the sequence number, which takes years to overflow at a million edits per second.
const TAG_BITS: u32 = 16;

/// A bucket, which fills one CPU cache line.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Bucket([AtomicU64; 8]);

#[derive(Debug)]
pub(super) struct LastUses(Box<[Bucket]>);

impl LastUses {
    /// Creates a table that uses about `bytes` of memory.
    pub(super) fn new(bytes: usize) -> Self {
        LastUses((0..=bytes / size_of::<Bucket>()).map(|_| Bucket::default()).collect())
    }

    pub(super) fn note(&self, hash: KeyHash, now: Sequence) {
        let oldest = || self.bucket(hash).iter().min_by_key(|slot| slot.load(Relaxed));
        if let Some(slot) = self.slot(hash).or_else(oldest) {
            slot.store((now.0 + 1) << TAG_BITS | u64::from(tag(hash)), Relaxed);
        }
    }

    /// Frees the slot of a removed key. The removal looked the key up, which counted as a use, so
    /// its slot would otherwise outlive the slots of keys that are still in use.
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

/// Returns the tag for a hash. The tag is never 0, which marks a free slot.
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
    fn freed_slot_does_not_hide_the_use_of_another_key() {
        let uses = LastUses::new(0);
        uses.note(KeyHash(7), Sequence(1));
        uses.note(KeyHash(0), Sequence(2));
        uses.forget(KeyHash(7));
        assert_eq!(uses.get(KeyHash(0)), 3);
    }
}
