//! How stale a follower's state is, published by the worker to readers on any thread.
//!
//! The worker finds it out (see [`crate::read::follower`]). Times count from *before* the leader
//! was asked, on a clock that goes on while the machine is suspended, so a slow answer makes a
//! follower look staler than it is and never fresher.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How stale a reply of a follower may be: it has every write that was acknowledged longer ago than
/// this. It is long enough for followers to answer while a new leader is elected.
pub const STALENESS_MAX: Duration = Duration::from_secs(3);

/// While somebody reads, the next freshness check begins this long after the last one.
const REFRESH_AFTER_US: u64 = 500_000;

/// A follower that is read at `now_us` needs everything that was committed by the returned time,
/// both by [`crate::clock::Clock::boot_us`].
pub(crate) fn oldest_allowed_us(now_us: u64) -> u64 {
    let staleness_us = u64::try_from(STALENESS_MAX.as_micros()).unwrap_or(u64::MAX);
    // Zero means unknown, even if the machine has just started.
    now_us.saturating_sub(staleness_us).max(1)
}

/// How fresh one follower is known to be.
#[derive(Default)]
pub(crate) struct Freshness {
    /// Everything that was committed by this time is applied; 0 if nothing is known.
    complete_us: AtomicU64,
    /// Whether somebody has read since the worker last looked.
    is_used: AtomicBool,
}

impl Freshness {
    /// Everything that was committed by `time_us` is applied.
    pub(crate) fn confirm(&self, time_us: u64) {
        self.complete_us.fetch_max(time_us, Ordering::Release);
    }

    /// Allows no reads until the next [`Freshness::confirm`].
    pub(crate) fn reset(&self) {
        self.complete_us.store(0, Ordering::Release);
    }

    pub(crate) fn mark_used(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a read at `now_us` may be answered by this follower.
    pub(crate) fn is_fresh(&self, now_us: u64) -> bool {
        self.complete_us.load(Ordering::Acquire) >= oldest_allowed_us(now_us)
    }

    /// Whether somebody has read since the last call, and the last freshness check is old.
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
    fn follower_answers_until_the_greatest_staleness_after_the_read_index_request() {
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
    fn follower_whose_state_is_replaced_answers_nothing_until_the_next_freshness_check() {
        let freshness = Freshness::default();
        freshness.confirm(2 * SECOND_US);
        freshness.reset();
        assert!(!freshness.is_fresh(2 * SECOND_US));
        freshness.confirm(SECOND_US);
        assert!(freshness.is_fresh(2 * SECOND_US));
    }

    #[test]
    fn freshness_is_checked_only_while_somebody_reads() {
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
