//! Tracks key usage on a node: hits and misses for `INFO`, and idle times for `OBJECT IDLETIME`.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use flin_commands::{Command, CommandCategory, Flag, Lookups};
use flin_data::keys::hash_of;
use flin_groups::clock::Clock;

/// The number of last-use timestamps, which take 1 MiB in total. Keys that hash to the same bucket
/// share a timestamp.
const BUCKETS: usize = 1 << 18;

/// A node's hit and miss counters and last-use timestamps. Timestamps are in seconds on the
/// monotonic clock.
pub(crate) struct KeyUsage {
    hits: AtomicU64,
    misses: AtomicU64,
    used_s: Box<[AtomicU32]>,
}

/// The index of a key's last-use timestamp.
pub(crate) struct Bucket(usize);

impl KeyUsage {
    /// Creates a tracker that treats every key as last used at `now_s`, because earlier usage is
    /// unknown.
    pub(crate) fn new(now_s: u32) -> Self {
        let used_s = (0..BUCKETS).map(|_| AtomicU32::new(now_s)).collect();
        KeyUsage { hits: AtomicU64::new(0), misses: AtomicU64::new(0), used_s }
    }

    #[inline]
    pub(crate) fn add(&self, lookups: Lookups) {
        if lookups.hits > 0 {
            self.hits.fetch_add(lookups.hits, Relaxed);
        }
        if lookups.misses > 0 {
            self.misses.fetch_add(lookups.misses, Relaxed);
        }
    }

    pub(crate) fn lookups(&self) -> Lookups {
        Lookups { hits: self.hits.load(Relaxed), misses: self.misses.load(Relaxed) }
    }

    /// Records that the keys in `buckets` were used at `now_s`. Each store is a CPU cache miss, so
    /// passing many buckets in one call lets the misses overlap.
    pub(crate) fn touch(&self, buckets: impl IntoIterator<Item = Bucket>, now_s: u32) {
        buckets.into_iter().for_each(|bucket| self.used_s[bucket.0].store(now_s, Relaxed));
    }

    pub(crate) fn idle_s(&self, key: &[u8], now_s: u32) -> u32 {
        now_s.saturating_sub(self.used_s[Bucket::of(key).0].load(Relaxed))
    }
}

impl Bucket {
    /// Returns the bucket of `key` if `command` counts as a use of the key. As in Redis, a command
    /// that only inspects a key's metadata does not count.
    pub(crate) fn used_by(command: &Command, key: &[u8]) -> Option<Bucket> {
        let only_inspects =
            matches!(command.category, CommandCategory::Generic | CommandCategory::Server)
                && command.has(Flag::ReadOnly)
                && !matches!(command.name, "dump" | "sort_ro" | "touch");
        (!only_inspects).then(|| Bucket::of(key))
    }

    fn of(key: &[u8]) -> Bucket {
        Bucket(hash_of(key) as usize % BUCKETS)
    }
}

pub(crate) fn now_s(clock: &dyn Clock) -> u32 {
    (clock.monotonic_us() / 1_000_000) as u32
}
