//! Tells a store that is slow from a store that does not answer.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flin_storage::mutex::lock;

/// Tracks how long a store has sent nothing. All calls to a store share one tracker, because they
/// share one link, on which one download can keep the others waiting.
#[derive(Clone, Debug)]
pub(super) struct Silence {
    /// The length of the silence after which a call fails.
    pub limit: Duration,
    last_data: Arc<Mutex<Instant>>,
}

impl Silence {
    pub fn new(limit: Duration) -> Silence {
        Silence { limit, last_data: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Records that the store has just delivered data.
    pub fn end(&self) {
        *lock(&self.last_data) = Instant::now();
    }

    /// Returns how long the store has been silent, not counting the time before `start`.
    pub fn since(&self, start: Instant) -> Duration {
        start.max(*lock(&self.last_data)).elapsed()
    }
}
