//! A node's most recent slow pipelines, for SLOWLOG and LATENCY.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use flin_storage::mutex::lock;

/// The maximum number of entries, which matches the Redis default.
pub(crate) const ENTRIES_MAX: usize = 128;
const SAMPLES_MAX: usize = 160;

/// The slow log, newest entry first.
#[derive(Debug, Default)]
pub(crate) struct SlowLog {
    threshold_ms: AtomicU64,
    next_id: AtomicU64,
    entries: Mutex<VecDeque<(u64, Entry)>>,
    history: Mutex<History>,
}

/// A time series of slow pipelines.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Pairs of a Unix time in seconds and the longest duration in that second in milliseconds,
    /// oldest first.
    pub(crate) samples: VecDeque<[u64; 2]>,
    pub(crate) longest_ms: u64,
}

impl History {
    fn push(&mut self, unix_seconds: u64, ms: u64) {
        self.longest_ms = self.longest_ms.max(ms);
        match self.samples.back_mut() {
            Some([second, longest_ms]) if *second >= unix_seconds => {
                *longest_ms = ms.max(*longest_ms)
            }
            _ => self.samples.push_back([unix_seconds, ms]),
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) unix_seconds: u64,
    pub(crate) duration: Duration,
    /// The command, its first key, and notes on how much was omitted.
    pub(crate) words: Vec<Bytes>,
    pub(crate) peer: SocketAddr,
    pub(crate) client_name: String,
}

impl SlowLog {
    pub(crate) fn set_threshold_ms(&self, threshold_ms: u64) {
        self.threshold_ms.store(threshold_ms, Relaxed);
    }

    pub(crate) fn threshold_ms(&self) -> u64 {
        self.threshold_ms.load(Relaxed)
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(super) fn is_slow(&self, duration: Duration) -> bool {
        duration >= Duration::from_millis(self.threshold_ms())
    }

    pub(super) fn push(&self, entry: Entry) {
        self.history().push(entry.unix_seconds, entry.duration.as_millis() as u64);
        let mut entries = self.entries();
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((self.next_id.fetch_add(1, Relaxed), entry));
    }

    /// Returns the entries with their ids.
    pub(crate) fn entries(&self) -> MutexGuard<'_, VecDeque<(u64, Entry)>> {
        lock(&self.entries)
    }
}
