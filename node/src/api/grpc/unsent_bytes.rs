//! Tracks the reply bytes that a connection's client has not read yet, and detects stalled clients.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use flin_dispatch::client_memory::progress_timeout;
use flin_groups::snapshot::ProgressTimeout;
use tokio::time::Instant;

/// The reply bytes on one connection that have been queued but not sent.
#[derive(Debug)]
pub(super) struct UnsentBytes {
    stall: Duration,
    backlog: Mutex<Option<Backlog>>,
}

/// The replies that are waiting for the client to read them.
#[derive(Debug)]
struct Backlog {
    bytes: u64,
    progress_timeout: ProgressTimeout,
    /// The time up to which the wait has been charged to `progress_timeout`.
    checked_at: Instant,
}

impl UnsentBytes {
    pub(super) fn new(stall: Duration) -> Self {
        UnsentBytes { stall, backlog: Mutex::new(None) }
    }

    /// Records that bytes of a reply were queued.
    pub(super) fn queued(&self, bytes: u64) {
        let mut backlog = self.lock();
        let backlog = backlog.get_or_insert_with(|| Backlog {
            bytes: 0,
            progress_timeout: progress_timeout(self.stall),
            checked_at: Instant::now(),
        });
        backlog.bytes += bytes;
        backlog.progress_timeout.sent(bytes);
    }

    /// Records that queued bytes were sent.
    pub(super) fn sent(&self, bytes: u64) {
        let mut guard = self.lock();
        let Some(backlog) = &mut *guard else { return };
        backlog.bytes = backlog.bytes.saturating_sub(bytes);
        backlog.progress_timeout.acknowledged(bytes);
        if backlog.bytes == 0 {
            *guard = None;
        }
    }

    /// Returns the number of unsent bytes if the progress timeout has expired.
    pub(super) fn overdue(&self) -> Option<u64> {
        let mut guard = self.lock();
        let backlog = guard.as_mut()?;
        let now = Instant::now();
        backlog.progress_timeout.waited(now - backlog.checked_at);
        backlog.checked_at = now;
        backlog.progress_timeout.left().is_zero().then_some(backlog.bytes)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Backlog>> {
        self.backlog.lock().expect("no thread panics while it counts unsent bytes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn client_that_reads_nothing_is_overdue_after_a_while() {
        let unsent = UnsentBytes::new(STALL);
        tokio::time::advance(STALL * 10).await;
        assert_eq!(unsent.overdue(), None, "nothing waits for it");
        unsent.queued(100);
        tokio::time::advance(STALL / 2).await;
        assert_eq!(unsent.overdue(), None);
        tokio::time::advance(STALL).await;
        assert_eq!(unsent.overdue(), Some(100));
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_periodically_reads_everything_is_never_overdue() {
        let unsent = UnsentBytes::new(STALL);
        for _ in 0..100 {
            unsent.queued(100);
            tokio::time::advance(STALL / 2).await;
            assert_eq!(unsent.overdue(), None);
            unsent.sent(100);
        }
    }
}
