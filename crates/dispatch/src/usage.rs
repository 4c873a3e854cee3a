//! What a node notes about the use of keys: hits and misses for INFO, and idle times for OBJECT
//! IDLETIME.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use flin_commands::{Command, Flag, Group, Lookups};
use flin_data::keys::hash_of;
use flin_groups::clock::Clock;

/// Keys share so many times of last use by their hashes, which takes 1 MiB.
const BUCKETS: usize = 1 << 18;

/// The counters and times of one node. Times are seconds of the monotonic clock.
pub(crate) struct KeyUsage {
    hits: AtomicU64,
    misses: AtomicU64,
    used_s: Box<[AtomicU32]>,
}

/// Where the time of a key's last use is.
pub(crate) struct Bucket(usize);

impl KeyUsage {
    /// Any key may have been used until now.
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

    /// Notes that the keys of these `buckets` are used. Each is a miss of the processor's cache,
    /// and those of one call overlap.
    pub(crate) fn touch(&self, buckets: impl IntoIterator<Item = Bucket>, now_s: u32) {
        buckets.into_iter().for_each(|bucket| self.used_s[bucket.0].store(now_s, Relaxed));
    }

    pub(crate) fn idle_s(&self, key: &[u8], now_s: u32) -> u32 {
        now_s.saturating_sub(self.used_s[Bucket::of(key).0].load(Relaxed))
    }
}

impl Bucket {
    /// That of `key`, if `command` uses it. As in Redis, asking about a key is no use of it.
    pub(crate) fn used_by(command: &Command, key: &[u8]) -> Option<Bucket> {
        let only_asks = matches!(command.group, Group::Generic | Group::Server)
            && command.has(Flag::ReadOnly)
            && !matches!(command.name, "dump" | "sort_ro" | "touch");
        (!only_asks).then(|| Bucket::of(key))
    }

    fn of(key: &[u8]) -> Bucket {
        Bucket(hash_of(key) as usize % BUCKETS)
    }
}

pub(crate) fn now_s(clock: &dyn Clock) -> u32 {
    (clock.monotonic_us() / 1_000_000) as u32
}
