//! Decides when a node that is waiting for other nodes logs the reason.

/// How long the other nodes may take to start and connect before anything is logged.
const QUIET_PERIOD_MS: u64 = 3_000;

/// A filter that passes no reason during a quiet period, and afterwards every change of the reason.
#[derive(Debug)]
pub struct LogFilter {
    started_ms: u64,
    logged: String,
}

impl LogFilter {
    /// Starts the quiet period at the monotonic time `now_ms`.
    pub fn new(now_ms: u64) -> LogFilter {
        LogFilter { started_ms: now_ms, logged: String::new() }
    }

    /// Returns whether the caller should log `reason` now.
    pub fn passes(&mut self, reason: &str, now_ms: u64) -> bool {
        if now_ms < self.started_ms + QUIET_PERIOD_MS || reason == self.logged {
            return false;
        }

        reason.clone_into(&mut self.logged);
        true
    }
}
