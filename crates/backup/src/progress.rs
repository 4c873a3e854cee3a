//! Progress reporting, rate limiting and cancellation for backups and restores.

use std::num::NonZeroU64;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use flin_storage::mutex::lock;
use serde::Serialize;

use crate::error::{Error, Result};

/// The progress of an operation, which is shared between the operation and its observers.
#[derive(Debug, Default)]
pub struct Progress {
    bytes_per_second: Option<NonZeroU64>,
    state: Mutex<State>,
    cancelled: Condvar,
}

/// Counters for the work that has been done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// The number of completed partitions.
    pub partitions_done: usize,
    /// The total number of partitions.
    pub partitions: usize,
    /// The size of the rows processed so far, in bytes before compression.
    pub bytes: u64,
}

#[derive(Debug, Default)]
struct State {
    counts: Counts,
    /// The earliest time at which the rate limit allows more bytes.
    next: Option<Instant>,
    is_cancelled: bool,
}

impl Progress {
    /// Creates a progress tracker that limits the rate at which rows are copied. The log is not
    /// rate limited, because it has to keep up with the cluster.
    pub fn with_rate(bytes_per_second: Option<NonZeroU64>) -> Progress {
        Progress { bytes_per_second, ..Progress::default() }
    }

    /// Returns a separate tracker with the same rate limit, which is never observed or cancelled.
    pub(crate) fn detached(&self) -> Progress {
        Progress::with_rate(self.bytes_per_second)
    }

    /// Returns the current counters.
    pub fn counts(&self) -> Counts {
        lock(&self.state).counts
    }

    /// Cancels the operation, which soon fails with [`Error::Cancelled`].
    pub fn cancel(&self) {
        lock(&self.state).is_cancelled = true;
        self.cancelled.notify_all();
    }

    /// Sleeps for the given time.
    ///
    /// # Errors
    /// Returns [`Error::Cancelled`] as soon as the operation is cancelled.
    pub fn pause(&self, time: Duration) -> Result<()> {
        let state = lock(&self.state);
        drop(self.cancelled.wait_timeout_while(state, time, |state| !state.is_cancelled));
        self.check()
    }

    pub(crate) fn check(&self) -> Result<()> {
        if lock(&self.state).is_cancelled { Err(Error::Cancelled) } else { Ok(()) }
    }

    pub(crate) fn begin(&self, partitions: usize) {
        lock(&self.state).counts = Counts { partitions, ..Counts::default() };
    }

    pub(crate) fn finish_partition(&self) {
        lock(&self.state).counts.partitions_done += 1;
    }

    /// Counts `bytes` bytes of rows, and waits until the rate limit allows them.
    pub(crate) fn add_bytes(&self, bytes: usize) -> Result<()> {
        self.pause(self.reserve(bytes as u64, Instant::now()))
    }

    fn reserve(&self, bytes: u64, now: Instant) -> Duration {
        let mut state = lock(&self.state);
        state.counts.bytes += bytes;
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let start = state.next.map_or(now, |next| next.max(now));
        state.next = Some(start + Duration::from_secs_f64(bytes as f64 / rate.get() as f64));
        start - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_queues_reservations_and_does_not_accumulate_idle_time() {
        let progress = Progress::with_rate(NonZeroU64::new(100));
        let now = Instant::now();
        let wait = |second| progress.reserve(200, now + Duration::from_secs(second)).as_secs();
        assert_eq!([0, 0, 1, 60, 60].map(wait), [0, 2, 3, 0, 2]);
    }
}
