//! Implements `Clock` with the operating system's clocks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flin_groups::clock::{Clock, Sleep};
use flin_storage::ids::Timestamp;
use rustix::time::{ClockId, clock_gettime};

/// The operating system's clocks. [`Clock::sleep`] requires a tokio runtime.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
    /// The CPU's cycle counter if that is reliable, and its value at the start.
    counter: quanta::Clock,
    started_cycles: u64,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts now.
    pub fn start() -> Self {
        let counter = quanta::Clock::new();
        SystemClock { started: Instant::now(), started_cycles: counter.raw(), counter }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now_us() / 1_000)
    }

    fn now_us(&self) -> u64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX)
    }

    fn monotonic_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn stopwatch_us(&self) -> u64 {
        self.counter.delta_as_nanos(self.started_cycles, self.counter.raw()) / 1_000
    }

    fn boot_us(&self) -> u64 {
        let now = clock_gettime(ClockId::Boottime);
        let seconds = now.tv_sec.unsigned_abs();
        let nanoseconds = now.tv_nsec.unsigned_abs();
        seconds * 1_000_000 + nanoseconds / 1_000
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(duration))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flin_groups::agreed_clock::AgreedClock;

    use super::*;

    #[test]
    fn wall_clock_has_fractions_of_a_millisecond() {
        let clock = AgreedClock::new(Arc::new(SystemClock::start()));
        assert!((0..10_000).any(|_| !clock.now_us().is_multiple_of(1_000)));
    }
}
