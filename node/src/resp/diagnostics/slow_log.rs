//! The last slow pipelines of a node, for SLOWLOG.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;

/// As Redis has by default.
const ENTRIES_MAX: usize = 128;

/// The log, the newest entry first.
#[derive(Debug, Default)]
pub(crate) struct SlowLog {
    threshold_ms: AtomicU64,
    next_id: AtomicU64,
    entries: Mutex<VecDeque<(u64, Entry)>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) unix_seconds: u64,
    pub(crate) duration: Duration,
    /// The command, its first key, and how much is left out.
    pub(crate) words: Vec<Bytes>,
    pub(crate) peer: SocketAddr,
    pub(crate) client_name: String,
}

impl SlowLog {
    pub(crate) fn set_threshold_ms(&self, threshold_ms: u64) {
        self.threshold_ms.store(threshold_ms, Relaxed);
    }

    pub(super) fn is_slow(&self, duration: Duration) -> bool {
        duration >= Duration::from_millis(self.threshold_ms.load(Relaxed))
    }

    pub(super) fn push(&self, entry: Entry) {
        let mut entries = self.entries();
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((self.next_id.fetch_add(1, Relaxed), entry));
    }

    /// The entries with their ids.
    pub(crate) fn entries(&self) -> MutexGuard<'_, VecDeque<(u64, Entry)>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
