//! A timeout for transfers of any size: it requires progress at a minimum rate.
//!
//! A plain timeout would have to fit the largest transfer, and one that starts again with every
//! byte never ends for a receiver that takes a little now and then; it could block its sender's
//! resources for ever. So this is a budget of time, as in a token bucket. It begins with `stall`.
//! Every byte that is sent adds the time which that byte takes at the minimum rate, and waiting for
//! the receiver uses the budget up. Time that the sender needs for itself, because of a rate limit
//! or a slow disk, does not count.
//!
//! So a transfer waits for at most `stall + bytes / minimum rate` in total. A fast receiver saves
//! up nothing beyond the time for what is in flight: if it stops, it times out as soon as any
//! other.

use std::time::Duration;

/// The timeout of one transfer.
#[derive(Clone, Debug)]
pub struct ProgressTimeout {
    stall: Duration,
    min_bytes_per_second: u64,
    /// The budget that is left.
    left: Duration,
    unacknowledged_bytes: u64,
}

impl ProgressTimeout {
    /// A receiver times out after it has taken nothing for `stall`, or less than the minimum rate
    /// for about as long.
    pub fn new(stall: Duration, min_bytes_per_second: u64) -> Self {
        let min_bytes_per_second = min_bytes_per_second.max(1);
        ProgressTimeout { stall, min_bytes_per_second, left: stall, unacknowledged_bytes: 0 }
    }

    /// Bytes were sent for the first time. Not to be called for bytes that are sent again.
    pub fn sent(&mut self, bytes: u64) {
        self.unacknowledged_bytes += bytes;
        self.left += self.budget_for(bytes);
    }

    /// The receiver has acknowledged bytes.
    pub fn acknowledged(&mut self, bytes: u64) {
        self.unacknowledged_bytes = self.unacknowledged_bytes.saturating_sub(bytes);
        self.left = self.left.min(self.stall + self.budget_for(self.unacknowledged_bytes));
    }

    /// The sender has waited for the receiver.
    pub fn waited(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time);
    }

    /// The time until the receiver times out if nothing happens; zero once it has.
    pub fn left(&self) -> Duration {
        self.left
    }

    /// The time that `bytes` take at the minimum rate.
    fn budget_for(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.min_bytes_per_second as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(30);
    const MIN_RATE: u64 = 1_000;

    /// When a receiver times out that takes 100 bytes every `every_ms` of 4,000 in flight; `None`
    /// if not within an hour.
    fn timeout_of(every_ms: u64) -> Option<Duration> {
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
    fn receiver_that_takes_nothing_times_out() {
        assert_eq!(timeout_of(u64::MAX / 2), Some(STALL + Duration::from_secs(4)));
    }

    #[test]
    fn receiver_below_the_minimum_rate_times_out_and_one_at_that_rate_does_not() {
        // 50 bytes a second, and 1,000.
        let slow = timeout_of(2_000).expect("it times out");
        assert!(slow < Duration::from_secs(40), "{slow:?}");
        assert_eq!(timeout_of(100), None);
        assert_eq!(timeout_of(10), None);
    }

    #[test]
    fn fast_receiver_saves_up_no_time() {
        let mut progress_timeout = ProgressTimeout::new(STALL, MIN_RATE);
        for _ in 0..1_000 {
            progress_timeout.sent(1_000_000);
            progress_timeout.acknowledged(1_000_000);
        }
        assert_eq!(progress_timeout.left(), STALL);
    }

    #[test]
    fn large_value_has_a_timeout_according_to_its_size() {
        let mut progress_timeout = ProgressTimeout::new(STALL, MIN_RATE);
        progress_timeout.sent(60_000);
        progress_timeout.waited(Duration::from_secs(89));
        assert!(!progress_timeout.left().is_zero());
        progress_timeout.waited(Duration::from_secs(2));
        assert!(progress_timeout.left().is_zero());
    }
}
