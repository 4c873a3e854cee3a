//! Tracks how stale a follower's state is. The worker publishes this information to readers on any
//! thread.
//!
//! See [`crate::read::follower`] for how the worker determines the staleness. Times are taken
//! *before* the request is sent to the leader, on a clock that keeps running while the host is
//! suspended. A slow response can therefore make a follower look staler than it is, but never
//! fresher.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The maximum staleness of a follower's reply. The reply reflects every write that was
/// acknowledged longer ago than this. The limit is long enough for followers to keep answering
/// while a new leader is elected.
pub const STALENESS_MAX: Duration = Duration::from_secs(3);

/// The interval between freshness checks while a follower is serving reads.
const REFRESH_AFTER_US: u64 = 500_000;

/// Returns the time up to which a follower must have applied all commits in order to serve a read
/// at `now_us`. Both times are measured by [`crate::clock::Clock::boot_us`].
pub(crate) fn oldest_allowed_us(now_us: u64) -> u64 {
    let staleness_us = u64::try_from(STALENESS_MAX.as_micros()).unwrap_or(u64::MAX);
    // Zero means unknown, so it must never qualify, even if the host has just booted.
    now_us.saturating_sub(staleness_us).max(1)
}

/// The known freshness of one follower.
#[derive(Default)]
pub(crate) struct Freshness {
    /// The time up to which all commits are known to be applied, or 0 if unknown.
    complete_us: AtomicU64,
    /// Whether there has been a read since the worker last checked.
    is_used: AtomicBool,
}

impl Freshness {
    /// Records that everything committed by `time_us` has been applied.
    pub(crate) fn confirm(&self, time_us: u64) {
        self.complete_us.fetch_max(time_us, Ordering::Release);
    }

    /// Disallows reads until the next [`Freshness::confirm`].
    pub(crate) fn reset(&self) {
        self.complete_us.store(0, Ordering::Release);
    }

    pub(crate) fn mark_used(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether this follower may answer a read at `now_us`.
    pub(crate) fn is_fresh(&self, now_us: u64) -> bool {
        self.complete_us.load(Ordering::Acquire) >= oldest_allowed_us(now_us)
    }

    /// Returns whether the last freshness check is old and there has been a read since the last
    /// call.
    pub(crate) fn needs_refresh(&self, now_us: u64) -> bool {
        let age_us = now_us.saturating_sub(self.complete_us.load(Ordering::Acquire));
        age_us >= REFRESH_AFTER_US && self.is_used.swap(false, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    #[test]
    fn follower_serves_reads_until_the_maximum_staleness_after_the_read_index_request() {
        let bound_us = STALENESS_MAX.as_secs() * SECOND_US;
        for (confirmed_us, now_us, expected) in [
            (None, SECOND_US, false),
            (None, 0, false),
            (Some(SECOND_US), SECOND_US, true),
            (Some(SECOND_US), SECOND_US + bound_us, true),
            (Some(SECOND_US), SECOND_US + bound_us + 1, false),
        ] {
            let freshness = Freshness::default();
            confirmed_us.into_iter().for_each(|time_us| freshness.confirm(time_us));
            assert_eq!(freshness.is_fresh(now_us), expected, "{confirmed_us:?} at {now_us}");
        }
    }

    #[test]
    fn follower_with_replaced_state_serves_no_reads_until_the_next_freshness_check() {
        let freshness = Freshness::default();
        freshness.confirm(2 * SECOND_US);
        freshness.reset();
        assert!(!freshness.is_fresh(2 * SECOND_US));
        freshness.confirm(SECOND_US);
        assert!(freshness.is_fresh(2 * SECOND_US));
    }

    #[test]
    fn freshness_is_checked_only_while_there_are_reads() {
        let freshness = Freshness::default();
        assert!(!freshness.needs_refresh(SECOND_US));
        freshness.mark_used();
        assert!(freshness.needs_refresh(SECOND_US));
        assert!(!freshness.needs_refresh(SECOND_US), "nobody has read since");
        freshness.confirm(SECOND_US);
        freshness.mark_used();
        assert!(!freshness.needs_refresh(SECOND_US + REFRESH_AFTER_US - 1), "it is fresh enough");
        assert!(freshness.needs_refresh(SECOND_US + REFRESH_AFTER_US));
    }
}
