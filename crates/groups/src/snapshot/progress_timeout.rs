//! A timeout that suits transfers of any size, because it requires progress at a minimum rate.
//!
//! A fixed timeout would have to fit the largest transfer. A timeout that restarts with every byte
//! would never expire for a receiver that accepts a little data now and then, so that receiver
//! could tie up the sender's resources forever. This timeout is a time budget instead, similar to a
//! token bucket. The budget starts at `stall`. Every byte sent adds the time that the byte takes at
//! the minimum rate, and waiting for the receiver consumes the budget. Delays on the sender's side,
//! caused by a rate limit or a slow disk, do not count.
//!
//! A transfer therefore waits for at most `stall + bytes / minimum rate` in total. A fast receiver
//! cannot accumulate credit beyond the time for the data in flight, so if it stalls, it times out
//! as quickly as any other receiver.

use std::time::Duration;

/// The timeout of one transfer.
#[derive(Clone, Debug)]
pub struct ProgressTimeout {
    stall: Duration,
    min_bytes_per_second: u64,
    /// The remaining budget.
    left: Duration,
    unacknowledged_bytes: u64,
}

impl ProgressTimeout {
    /// Creates a timeout that expires once the receiver has accepted nothing for `stall`, or has
    /// stayed below the minimum rate for about as long.
    pub fn new(stall: Duration, min_bytes_per_second: u64) -> Self {
        let min_bytes_per_second = min_bytes_per_second.max(1);
        ProgressTimeout { stall, min_bytes_per_second, left: stall, unacknowledged_bytes: 0 }
    }

    /// Records that `bytes` were sent for the first time. Must not be called for resent bytes.
    pub fn sent(&mut self, bytes: u64) {
        self.unacknowledged_bytes += bytes;
        self.left += self.budget_for(bytes);
    }

    /// Records that the receiver has acknowledged `bytes`.
    pub fn acknowledged(&mut self, bytes: u64) {
        self.unacknowledged_bytes = self.unacknowledged_bytes.saturating_sub(bytes);
        self.left = self.left.min(self.stall + self.budget_for(self.unacknowledged_bytes));
    }

    /// Records `time` that the sender spent waiting for the receiver.
    pub fn waited(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time);
    }

    /// Returns the time until the receiver times out if nothing else happens, or zero if it has
    /// already timed out.
    pub fn left(&self) -> Duration {
        self.left
    }

    /// Returns the time that it takes to send `bytes` at the minimum rate.
    fn budget_for(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.min_bytes_per_second as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(30);
    const MIN_RATE: u64 = 1_000;

    /// Returns the time until a receiver times out if it acknowledges 100 bytes every `every_ms`
    /// while 4,000 bytes are in flight. Returns `None` if it does not time out within an hour.
    fn time_until_timeout(every_ms: u64) -> Option<Duration> {
        let mut progress_timeout = ProgressTimeout::new(STALL, MIN_RATE);
        progress_timeout.sent(4_000);
        let mut waited = Duration::ZERO;
        while waited < Duration::from_secs(3_600) {
            let pause = Duration::from_millis(every_ms);
            if progress_timeout.left() <= pause {
                return Some(waited + progress_timeout.left());
            }
            progress_timeout.waited(pause);
            waited += pause;
            progress_timeout.acknowledged(100);
            progress_timeout.sent(100);
        }
        None
    }

    #[test]
    fn receiver_that_reads_nothing_times_out() {
        assert_eq!(time_until_timeout(u64::MAX / 2), Some(STALL + Duration::from_secs(4)));
    }

    #[test]
    fn receiver_below_the_minimum_rate_times_out_and_one_at_that_rate_does_not() {
        // The first two receivers accept 50 and 1,000 bytes per second.
        let slow = time_until_timeout(2_000).expect("it times out");
        assert!(slow < Duration::from_secs(40), "{slow:?}");
        assert_eq!(time_until_timeout(100), None);
        assert_eq!(time_until_timeout(10), None);
    }

    #[test]
    fn fast_receiver_does_not_accumulate_extra_time() {
        let mut progress_timeout = ProgressTimeout::new(STALL, MIN_RATE);
        for _ in 0..1_000 {
            progress_timeout.sent(1_000_000);
            progress_timeout.acknowledged(1_000_000);
        }
        assert_eq!(progress_timeout.left(), STALL);
    }

    #[test]
    fn timeout_scales_with_the_size_of_a_large_value() {
        let mut progress_timeout = ProgressTimeout::new(STALL, MIN_RATE);
        progress_timeout.sent(60_000);
        progress_timeout.waited(Duration::from_secs(89));
        assert!(!progress_timeout.left().is_zero());
        progress_timeout.waited(Duration::from_secs(2));
        assert!(progress_timeout.left().is_zero());
    }
}
