//! A clock that goes back only when the database resets it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use flin_storage::ids::Timestamp;

/// The system clock, made monotonic: if it is set back, a key that has expired does not come back.
pub(crate) struct Clock {
    source: Box<dyn Fn() -> Timestamp + Send + Sync>,
    latest: AtomicU64,
}

impl Clock {
    /// The system clock.
    pub fn system() -> Self {
        Clock::from(|| {
            let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
        })
    }

    /// A clock with another source.
    pub fn from(source: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Clock { source: Box::new(source), latest: AtomicU64::new(0) }
    }

    /// Returns the time, which is never before an earlier result, except after a reset.
    pub fn now(&self) -> Timestamp {
        loop {
            // In this order, so that a time from before a reset is never stored after it.
            let latest = self.latest.load(Ordering::Acquire);
            let Timestamp(now) = (self.source)();

            // Most calls are within the same millisecond, and only read.
            if now <= latest {
                return Timestamp(latest);
            }
            let advanced =
                self.latest.compare_exchange(latest, now, Ordering::AcqRel, Ordering::Relaxed);
            if advanced.is_ok() {
                return Timestamp(now);
            }
        }
    }

    /// How far this clock is ahead of its source.
    pub fn lead_ms(&self) -> u64 {
        let latest = self.latest.load(Ordering::Acquire);
        latest.saturating_sub((self.source)().0)
    }

    /// Sets the clock back to its source.
    pub fn reset(&self) {
        self.latest.store((self.source)().0, Ordering::Release);
    }

    /// Makes sure that the clock is never before `moment` from now on.
    pub fn advance_to(&self, moment: Timestamp) {
        self.latest.fetch_max(moment.0, Ordering::AcqRel);
    }
}
