//! Limits the combined rate of all snapshots that a node sends.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// How often a waiting sender checks whether the rate has changed.
const RATE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A rate limiter whose rate can change at any time.
pub(super) struct RateLimiter {
    /// Returns the current limit, or 0 for no limit.
    bytes_per_second: Box<dyn Fn() -> u64 + Send + Sync>,
    bucket: Mutex<Bucket>,
}

impl RateLimiter {
    pub(super) fn new(bytes_per_second: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let bucket = Bucket { debt_bytes: 0, settled: Instant::now() };
        RateLimiter { bytes_per_second: Box::new(bytes_per_second), bucket: Mutex::new(bucket) }
    }

    /// Waits until `bytes` bytes may be sent.
    pub(super) async fn pass(&self, bytes: u64) {
        loop {
            let rate = (self.bytes_per_second)();
            let wait = self.bucket.lock().expect(POISON).take(Instant::now(), rate, bytes);
            match wait {
                None => return,
                Some(wait) => tokio::time::sleep(wait.min(RATE_CHECK_INTERVAL)).await,
            }
        }
    }
}

/// A token bucket that can go into debt. If there is no debt, a frame of any size passes
/// immediately and adds its size as debt, which is paid off over time. This lets any frame pass at
/// any rate, and prevents bursts after idle periods.
struct Bucket {
    debt_bytes: u64,
    /// The time up to which repayments have been applied to the debt.
    settled: Instant,
}

impl Bucket {
    /// Returns `None` if `bytes` bytes may pass now, or otherwise the time to wait.
    fn take(&mut self, now: Instant, bytes_per_second: u64, bytes: u64) -> Option<Duration> {
        if bytes_per_second == 0 {
            self.debt_bytes = 0;
            self.settled = now;
            return None;
        }

        let elapsed_us = now.saturating_duration_since(self.settled).as_micros();
        let paid = elapsed_us.saturating_mul(u128::from(bytes_per_second)) / MICROS;
        let paid = u64::try_from(paid).unwrap_or(u64::MAX);
        // If the elapsed time pays for less than one byte, carry it over to the next call.
        if paid > 0 {
            self.debt_bytes = self.debt_bytes.saturating_sub(paid);
            self.settled = now;
        }

        if self.debt_bytes > 0 {
            let wait_us = u128::from(self.debt_bytes) * MICROS / u128::from(bytes_per_second) + 1;
            return Some(Duration::from_micros(u64::try_from(wait_us).unwrap_or(u64::MAX)));
        }

        self.debt_bytes = bytes;
        self.settled = now;
        None
    }
}

const MICROS: u128 = 1_000_000;
const POISON: &str = "no thread panics while it holds the bucket";

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many 100-byte frames pass within `ms` at `rate`, when trying once per
    /// millisecond.
    fn passed(bucket: &mut Bucket, begin: Instant, ms: u64, rate: u64) -> u64 {
        let attempts = (0..ms).map(|at| begin + Duration::from_millis(at));
        attempts.map(|now| u64::from(bucket.take(now, rate, 100).is_none())).sum()
    }

    #[test]
    fn bytes_pass_at_the_rate_without_a_burst_after_idle_time() {
        let begin = Instant::now();
        let mut bucket = Bucket { debt_bytes: 0, settled: begin };
        assert_eq!(passed(&mut bucket, begin, 1_000, 10_000), 100);
        let later = begin + Duration::from_secs(60);
        assert_eq!(passed(&mut bucket, later, 1_000, 10_000), 100);
    }

    #[test]
    fn frame_larger_than_one_second_of_budget_passes_and_incurs_debt() {
        let begin = Instant::now();
        let mut bucket = Bucket { debt_bytes: 0, settled: begin };
        assert_eq!(bucket.take(begin, 1_000, 5_000), None);
        let wait = bucket.take(begin, 1_000, 1).expect("the bucket is overdrawn");
        assert_eq!(wait.as_secs(), 5);
        assert!(bucket.take(begin + Duration::from_millis(4_999), 1_000, 1).is_some());
        assert_eq!(bucket.take(begin + Duration::from_millis(5_001), 1_000, 1), None);
    }

    #[test]
    fn frequent_checks_do_not_lose_elapsed_time() {
        let begin = Instant::now();
        let mut bucket = Bucket { debt_bytes: 10, settled: begin };
        // Paying for one byte takes 100 ms, so the 30 ms intervals between checks must accumulate.
        let checks = (1..).map(|n| begin + Duration::from_millis(30 * n));
        let first = checks.take(100).position(|now| bucket.take(now, 10, 1).is_none());
        assert!(first.is_some_and(|checks| (33..=42).contains(&checks)), "{first:?}");
    }

    #[test]
    fn lifted_limit_forgives_the_debt() {
        let begin = Instant::now();
        let mut bucket = Bucket { debt_bytes: 1 << 40, settled: begin };
        assert!(bucket.take(begin, 1, 1).is_some());
        assert_eq!(bucket.take(begin, 0, 1), None);
        assert_eq!(bucket.take(begin, 1, 1), None);
    }
}
