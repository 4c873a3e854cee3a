//! A clock that only goes backward when the database resets it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use flin_storage::ids::Timestamp;

/// A monotonic wrapper around the system clock. It ensures that expired keys do not come back if
/// the system clock is set back.
pub(crate) struct Clock {
    source: Box<dyn Fn() -> Timestamp + Send + Sync>,
    latest: AtomicU64,
}

impl Clock {
    /// Creates a clock that reads the system clock.
    pub fn system() -> Self {
        Clock::from(|| {
            let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
        })
    }

    /// Creates a clock with a custom time source.
    pub fn from(source: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Clock { source: Box::new(source), latest: AtomicU64::new(0) }
    }

    /// Returns the current time. The result is never earlier than a previous result, except after a
    /// reset.
    pub fn now(&self) -> Timestamp {
        loop {
            // Load `latest` before reading the source, so that a time from before a reset is never
            // stored after the reset.
            let latest = self.latest.load(Ordering::Acquire);
            let Timestamp(now) = (self.source)();

            // Most calls fall within the same millisecond as the previous call and do not need to
            // write.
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

    /// Returns how far this clock is ahead of its source.
    pub fn lead_ms(&self) -> u64 {
        let latest = self.latest.load(Ordering::Acquire);
        latest.saturating_sub((self.source)().0)
    }

    /// Resets the clock to its source's current time.
    pub fn reset(&self) {
        self.latest.store((self.source)().0, Ordering::Release);
    }

    /// Advances the clock so that it does not return a time before `moment`.
    pub fn advance_to(&self, moment: Timestamp) {
        self.latest.fetch_max(moment.0, Ordering::AcqRel);
    }
}
