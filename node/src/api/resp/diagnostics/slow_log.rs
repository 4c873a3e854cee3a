//! A node's most recent slow requests, for SLOWLOG and LATENCY.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use flin_storage::mutex::lock;

/// The maximum number of entries, which matches the Redis default.
pub(crate) const ENTRIES_MAX: usize = 128;
const SAMPLES_MAX: usize = 160;

/// The slow log, newest entry first.
#[derive(Debug, Default)]
pub(crate) struct SlowLog {
    /// The time from which a request is logged. A negative value turns the log off.
    threshold_us: AtomicI64,
    next_id: AtomicU64,
    entries: Mutex<VecDeque<(u64, Entry)>>,
    history: Mutex<History>,
}

/// A time series of slow requests.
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
    pub(crate) duration_us: u32,
    /// The command, its first key, and notes on how much was omitted.
    pub(crate) words: Vec<Bytes>,
    /// The request's subcommand, the digest of its script, or the name of its function.
    pub(crate) detail: Option<Bytes>,
    pub(crate) peer: SocketAddr,
    pub(crate) client_name: String,
    pub(crate) user: String,
}

impl SlowLog {
    pub(crate) fn set_threshold_us(&self, threshold_us: i64) {
        self.threshold_us.store(threshold_us, Relaxed);
    }

    pub(crate) fn threshold_us(&self) -> i64 {
        self.threshold_us.load(Relaxed)
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(super) fn is_slow(&self, duration_us: u32) -> bool {
        (0..=duration_us.into()).contains(&self.threshold_us())
    }

    pub(super) fn push(&self, entry: Entry) {
        self.history().push(entry.unix_seconds, u64::from(entry.duration_us) / 1_000);
        let mut entries = self.entries();
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((self.next_id.fetch_add(1, Relaxed), entry));
    }

    /// Returns the entries with their ids.
    pub(crate) fn entries(&self) -> MutexGuard<'_, VecDeque<(u64, Entry)>> {
        lock(&self.entries)
    }
}
