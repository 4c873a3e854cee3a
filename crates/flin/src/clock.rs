//! A clock that never goes back while a database is open.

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

    /// Returns the time, which is never before an earlier result.
    pub fn now(&self) -> Timestamp {
        let now = (self.source)();
        self.advance_to(now);
        Timestamp(self.latest.load(Ordering::Relaxed))
    }

    /// Makes sure that the clock is never before `moment` from now on.
    pub fn advance_to(&self, moment: Timestamp) {
        // Most calls are within the same millisecond, and only read.
        if self.latest.load(Ordering::Relaxed) < moment.0 {
            self.latest.fetch_max(moment.0, Ordering::Relaxed);
        }
    }
}
