//! Caches how many shards each queue has.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use flin_storage::mutex::lock;
use tokio::time::Instant;

/// How long a cached shard count stays valid.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// The maximum number of queues in the cache.
const CACHED_QUEUES_MAX: usize = 10_000;

/// A cache of each queue's shard count.
#[derive(Debug, Default)]
pub struct ShardCounts(Mutex<HashMap<Bytes, (u32, Instant)>>);

impl ShardCounts {
    /// Returns the shard count of `queue`, if it was read recently.
    pub fn shards(&self, queue: &Bytes) -> Option<u32> {
        let known = lock(&self.0);
        let (shards, until) = known.get(queue)?;
        (Instant::now() < *until).then_some(*shards)
    }

    /// Returns the most recently read shard count of `queue`, even if it has expired.
    pub(super) fn stale(&self, queue: &Bytes) -> Option<u32> {
        lock(&self.0).get(queue).map(|(shards, _)| *shards)
    }

    pub(super) fn note(&self, queue: &Bytes, shards: u32) {
        let mut known = lock(&self.0);
        if known.len() >= CACHED_QUEUES_MAX {
            known.clear();
        }
        // Copy the name, because it is a slice of the request buffer and would keep that buffer
        // alive.
        known.insert(Bytes::copy_from_slice(queue), (shards, Instant::now() + CACHE_TTL));
    }

    pub(super) fn forget(&self, queue: &Bytes) {
        lock(&self.0).remove(queue);
    }
}
