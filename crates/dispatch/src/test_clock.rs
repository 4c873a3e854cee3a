//! A clock for tests of waits.

use std::time::Duration;

use flin_groups::clock::{Clock, Sleep};
use flin_storage::ids::Timestamp;
use tokio::time::Instant;

/// Tokio's clock, which the tests pause.
pub(crate) struct TokioClock(Instant);

impl TokioClock {
    pub(crate) fn start() -> Self {
        TokioClock(Instant::now())
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic_us(&self) -> u64 {
        self.0.elapsed().as_micros() as u64
    }

    fn boot_us(&self) -> u64 {
        self.monotonic_us()
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(duration))
    }
}
