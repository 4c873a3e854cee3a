//! The clocks of a test cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use flin_groups::clock::{Clock, Sleep};
use flin_storage::ids::Timestamp;

/// Three clocks that do not depend on each other. Only the monotonic one, of ticks and timeouts,
/// runs by itself.
pub struct TestClock {
    now_ms: AtomicU64,
    /// Leases and the freshness of followers count on it. It stands still, so that neither ends on
    /// a busy machine.
    boot_us: AtomicU64,
    started: Instant,
}

impl TestClock {
    pub(super) fn start() -> Self {
        TestClock {
            now_ms: AtomicU64::new(1_700_000_000_000),
            // A follower that was fresh at time zero counts as one that never was.
            boot_us: AtomicU64::new(1_000_000),
            started: Instant::now(),
        }
    }

    /// Advances the wall clock.
    pub fn pass_ms(&self, ms: u64) {
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Sets the wall clock back.
    pub fn turn_back_ms(&self, ms: u64) {
        self.now_ms.fetch_sub(ms, Ordering::SeqCst);
    }

    /// Lets followers age, as they do while their machines are suspended.
    pub fn suspend_for(&self, duration: Duration) {
        self.boot_us.fetch_add(duration.as_micros() as u64, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now_ms.load(Ordering::SeqCst))
    }

    fn monotonic_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    fn boot_us(&self) -> u64 {
        self.boot_us.load(Ordering::SeqCst)
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(duration))
    }
}
