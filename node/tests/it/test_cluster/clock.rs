//! The clocks of a test cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use flin_groups::clock::{Clock, Sleep};
use flin_storage::ids::Timestamp;

/// Three independent clocks: wall time, boot time and monotonic time. Only the monotonic clock,
/// which drives ticks and timeouts, advances on its own.
pub struct TestClock {
    now_ms: AtomicU64,
    /// The clock for follower freshness and the time limit of scripts. It does not advance on its
    /// own, so that neither can expire on a busy host.
    boot_us: AtomicU64,
    started: Instant,
}

impl TestClock {
    pub(super) fn start() -> Self {
        TestClock {
            now_ms: AtomicU64::new(1_700_000_000_000),
            // Start above zero, because a follower that was last fresh at time zero counts as never
            // having been fresh.
            boot_us: AtomicU64::new(1_000_000),
            started: Instant::now(),
        }
    }

    /// Advances the wall clock.
    pub fn advance_ms(&self, ms: u64) {
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Sets the wall clock back.
    pub fn turn_back_ms(&self, ms: u64) {
        self.now_ms.fetch_sub(ms, Ordering::SeqCst);
    }

    /// Advances the boot clock, so that followers become stale as they would while their hosts are
    /// suspended.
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
