//! Caches how many shards each queue has.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use flin_storage::mutex::lock;
use tokio::time::Instant;

/// How long it is remembered how many shards a queue has, and of how many queues.
const KNOWN_TIME: Duration = Duration::from_secs(5);
const KNOWN_MAX: usize = 10_000;

/// A cache of the number of shards of each queue.
#[derive(Debug, Default)]
pub struct ShardCounts(Mutex<HashMap<Bytes, (u32, Instant)>>);

impl ShardCounts {
    /// The number of shards of `queue`, if it was read lately.
    pub fn shards(&self, queue: &Bytes) -> Option<u32> {
        let known = lock(&self.0);
        let (shards, until) = known.get(queue)?;
        (Instant::now() < *until).then_some(*shards)
    }

    /// The number that was read last, however long ago.
    pub(super) fn stale(&self, queue: &Bytes) -> Option<u32> {
        lock(&self.0).get(queue).map(|(shards, _)| *shards)
    }

    pub(super) fn note(&self, queue: &Bytes, shards: u32) {
        let mut known = lock(&self.0);
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        // The name is a part of the request that it came with, which is not to be kept.
        known.insert(Bytes::copy_from_slice(queue), (shards, Instant::now() + KNOWN_TIME));
    }

    pub(super) fn forget(&self, queue: &Bytes) {
        lock(&self.0).remove(queue);
    }
}
