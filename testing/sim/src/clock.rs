//! The clocks of a machine, with configurable errors.

use std::sync::Mutex;
use std::time::Duration;

use flin_groups::clock::{Clock, Sleep};
use flin_storage::ids::Timestamp;

use crate::runtime::Time;

/// The wall clock time at the start of a simulation, in milliseconds since the Unix epoch.
pub const EPOCH_MS: u64 = 1_700_000_000_000;

/// The clocks of one machine.
pub struct MachineClock {
    time: Time,
    error: Mutex<Error>,
}

/// The current errors of a machine's clocks.
#[derive(Clone, Copy, Debug, Default)]
struct Error {
    /// The offset of the wall clock.
    wall_us: i64,
    /// The size of a far forward jump of the wall clock, which is added to its other errors.
    ahead_us: u64,
    /// The total time for which the machine was suspended. The monotonic clock does not count this
    /// time.
    suspended_us: u64,
    /// The total time for which the machine was paused without any clock counting the pause.
    hidden_us: u64,
    /// The drift rate of both clocks, in parts per million. A positive rate means that they run
    /// fast.
    drift_ppm: i64,
    /// The time at which the clocks started drifting at the current rate.
    drift_since_us: u64,
    /// The drift that had accumulated before `drift_since_us`.
    drifted_us: i64,
}

impl MachineClock {
    /// Creates clocks without any errors.
    pub fn new(time: Time) -> Self {
        MachineClock { time, error: Mutex::default() }
    }

    /// Makes the wall clock jump so that it is off by `error_us`.
    pub fn jump(&self, error_us: i64) {
        let now_us = self.time.now_us();
        let mut error = self.error.lock().expect(POISON);
        error.wall_us = error_us - error.drifted_at(now_us);
    }

    /// Sets the wall clock ahead by `ahead_us`, on top of its other errors. Passing 0 reverts the
    /// jump.
    pub fn set_ahead(&self, ahead_us: u64) {
        self.error.lock().expect(POISON).ahead_us = ahead_us;
    }

    /// Returns whether the wall clock has been set ahead.
    pub fn is_ahead(&self) -> bool {
        self.error.lock().expect(POISON).ahead_us > 0
    }

    /// Makes both clocks drift from now on.
    pub fn drift(&self, ppm: i64) {
        let now_us = self.time.now_us();
        let mut error = self.error.lock().expect(POISON);
        error.drifted_us = error.drifted_at(now_us);
        error.drift_ppm = ppm;
        error.drift_since_us = now_us;
    }

    /// Records a suspension, during which the monotonic clock does not advance.
    pub fn record_suspension(&self, us: u64) {
        self.error.lock().expect(POISON).suspended_us += us;
    }

    /// Records a pause during which no clock advances.
    pub fn record_hidden_pause(&self, us: u64) {
        let mut error = self.error.lock().expect(POISON);
        error.hidden_us += us;
        error.wall_us -= i64::try_from(us).expect("a run is short");
    }

    /// Corrects the wall clock, as NTP does, and stops the drift.
    pub fn reset(&self) {
        self.drift(0);
        self.jump(0);
        self.set_ahead(0);
    }
}

impl Error {
    fn boot_us(&self, now_us: u64) -> u64 {
        // Processes start some time after their machine has booted, so timestamps are never 0.
        (1_000_000_000 + now_us - self.hidden_us).saturating_add_signed(self.drifted_at(now_us))
    }

    fn drifted_at(&self, now_us: u64) -> i64 {
        let since_us = i64::try_from(now_us - self.drift_since_us).expect("a run is short");
        self.drifted_us + since_us * self.drift_ppm / 1_000_000
    }
}

impl Clock for MachineClock {
    fn now(&self) -> Timestamp {
        let error = *self.error.lock().expect(POISON);
        let now_us = self.time.now_us();
        let us = (EPOCH_MS * 1_000 + now_us).saturating_add_signed(error.drifted_at(now_us));
        Timestamp((us.saturating_add_signed(error.wall_us) + error.ahead_us) / 1_000)
    }

    fn monotonic_us(&self) -> u64 {
        let error = *self.error.lock().expect(POISON);
        let now_us = self.time.now_us();
        error.boot_us(now_us).saturating_sub(error.suspended_us)
    }

    fn boot_us(&self) -> u64 {
        self.error.lock().expect(POISON).boot_us(self.time.now_us())
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        let for_us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX / 2);
        Box::pin(self.time.sleep(for_us))
    }
}

const POISON: &str = "only one thread uses the clocks";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_jumps_and_monotonic_clock_does_not() {
        let time = Time::default();
        let clock = MachineClock::new(time.clone());
        let wall = clock.now();
        let monotonic = clock.monotonic_us();
        clock.jump(-5_000_000);
        assert_eq!(clock.now().0, wall.0 - 5_000);
        assert_eq!(clock.monotonic_us(), monotonic);

        time.advance(1_000_000);
        clock.drift(100_000);
        time.advance(2_000_000);
        assert_eq!(clock.monotonic_us(), monotonic + 2_100_000);

        clock.reset();
        assert_eq!(clock.now().0, wall.0 + 2_000);
    }
}
