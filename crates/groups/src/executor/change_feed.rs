//! Tracks the keys that a partition's recent entries have written, for nodes whose clients cache
//! values (docs/internals/execution.md).
//!
//! A feed exists only while some node is requesting it. Its contents may be lost at any time, in
//! which case the reply says that any key may have changed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::event::KeyEvent;
use flin_storage::ids::{LogIndex, PartitionId};
use flin_storage::mutex::lock;
use tokio::sync::watch;

use crate::clock::Clock;

/// The memory limits for all feeds combined and for a single feed.
const ALL_BYTES_MAX: usize = 16 << 20;
const FEED_BYTES_MAX: usize = 1 << 20;
/// The approximate memory overhead per key.
const KEY_OVERHEAD_BYTES: usize = 64;
/// How long a feed is kept after its last request.
const IDLE_MS: u64 = 10_000;

/// The feeds of all partitions.
#[derive(Debug, Default)]
pub(crate) struct ChangeFeeds {
    feeds: Mutex<BTreeMap<PartitionId, Arc<ChangeFeed>>>,
    /// Whether any feed exists. It lets the executor skip the lock when there are none.
    is_used: AtomicBool,
}

/// The feed of one partition.
#[derive(Debug, Default)]
pub(crate) struct ChangeFeed {
    window: Mutex<Window>,
    /// The index of the last entry in the engine, as far as the feed knows.
    pub(crate) applied: watch::Sender<LogIndex>,
}

/// All keys written by the entries with `after < index <= last`.
#[derive(Debug, Default)]
struct Window {
    after: LogIndex,
    last: LogIndex,
    keys: VecDeque<(LogIndex, Bytes)>,
    bytes: usize,
    bytes_max: usize,
    requested_ms: u64,
}

impl ChangeFeeds {
    /// Starts the feed of `partition`, or extends its lifetime.
    pub(crate) fn request(&self, partition: PartitionId, now_ms: u64) -> Arc<ChangeFeed> {
        let mut feeds = lock(&self.feeds);
        let feed = feeds.entry(partition).or_default().clone();
        self.is_used.store(true, Relaxed);
        let mut window = lock(&feed.window);
        window.requested_ms = now_ms;
        window.bytes_max = (ALL_BYTES_MAX / feeds.len()).min(FEED_BYTES_MAX);
        drop(window);
        feed
    }

    /// Returns whether any partition has a feed.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// Returns the feed of `partition`, if some node is still requesting it.
    pub(crate) fn get(&self, partition: PartitionId, clock: &dyn Clock) -> Option<Arc<ChangeFeed>> {
        let mut feeds = self.is_used.load(Relaxed).then(|| lock(&self.feeds))?;
        let now_ms = clock.monotonic_ms();
        let is_wanted = |feed: &ChangeFeed| now_ms < lock(&feed.window).requested_ms + IDLE_MS;
        if !is_wanted(feeds.get(&partition)?) {
            feeds.retain(|_, feed| is_wanted(feed));
            self.is_used.store(!feeds.is_empty(), Relaxed);
        }
        feeds.get(&partition).cloned()
    }
}

impl ChangeFeed {
    /// Records the keys that an entry changed: the keys that its writes name, the keys that
    /// transactions `installed`, and the keys that expired. If `written` is `None`, any key may
    /// have changed.
    pub(crate) fn record(
        &self,
        index: LogIndex,
        written: Option<Vec<Bytes>>,
        installed: &[Bytes],
        expirations: &[KeyEvent],
    ) {
        let mut window = lock(&self.window);
        if written.is_none() || window.last.next() != index {
            window.after = if written.is_none() { index } else { LogIndex(index.0 - 1) };
            window.keys.clear();
            window.bytes = 0;
        }
        window.last = index;
        let expired = expirations.iter().map(|event| &event.key);
        for key in written.iter().flatten().chain(installed).chain(expired) {
            window.push(index, key);
        }
    }

    /// Returns the keys changed by the entries with `after < index <= last`, or `None` if the feed
    /// does not have them all.
    pub(crate) fn keys(&self, after: LogIndex, last: LogIndex) -> Option<Vec<(LogIndex, Bytes)>> {
        if after == last {
            return Some(Vec::new());
        }
        let window = lock(&self.window);
        let end_of = |entry| window.keys.partition_point(|(index, _)| *index <= entry);
        let is_known = [window.after, after, last, window.last].is_sorted();
        is_known.then(|| window.keys.range(end_of(after)..end_of(last)).cloned().collect())
    }
}

impl Window {
    fn push(&mut self, index: LogIndex, key: &[u8]) {
        // Copy the key, because a slice would keep the whole entry in memory.
        self.keys.push_back((index, Bytes::copy_from_slice(key)));
        self.bytes += KEY_OVERHEAD_BYTES + key.len();
        while self.bytes > self.bytes_max
            && let Some((index, key)) = self.keys.pop_front()
        {
            self.bytes -= KEY_OVERHEAD_BYTES + key.len();
            self.after = index;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of keys after entry 4 in a feed that has recorded `entries`. Each entry
    /// writes one key of the given length, or is a flush if the length is `None`.
    fn known_keys(entries: &[(u64, Option<usize>)], last: u64) -> Option<usize> {
        let feed = ChangeFeeds::default().request(PartitionId(1), 0);
        for (index, bytes) in entries {
            feed.record(LogIndex(*index), bytes.map(|bytes| vec![vec![0; bytes].into()]), &[], &[]);
        }
        feed.keys(LogIndex(4), LogIndex(last)).map(|keys| keys.len())
    }

    #[test]
    fn feed_returns_all_requested_keys_or_none() {
        let small = Some(1);
        let large = Some(FEED_BYTES_MAX / 2);
        assert_eq!(known_keys(&[], 4), Some(0));
        assert_eq!(known_keys(&[(4, None), (5, small), (6, small), (7, small)], 6), Some(2));
        assert_eq!(known_keys(&[(6, small)], 6), None, "it began too late");
        assert_eq!(known_keys(&[(5, small), (7, small)], 7), None, "a snapshot came between");
        assert_eq!(known_keys(&[(5, small)], 6), None, "a snapshot came last");
        assert_eq!(known_keys(&[(5, None), (6, small)], 6), None, "a flush");
        assert_eq!(known_keys(&[(5, large), (6, large)], 6), None, "it was full");
        assert_eq!(known_keys(&[(3, small)], 3), None, "a recovery has shortened the log");
    }
}
