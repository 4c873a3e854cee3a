//! Exponential back-off after failures. Each object has its own, so that one that always fails does
//! not delay the others.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The consecutive failures of each object, by namespace and name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    counts: Arc<Mutex<HashMap<(String, String), u32>>>,
}

impl Failures {
    /// Counts a failure and returns the delay before the next attempt.
    pub fn count(&self, object: (String, String)) -> Duration {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(object).or_default();
        let delay = DELAY_MIN.saturating_mul(2_u32.saturating_pow(*count)).min(DELAY_MAX);
        *count = count.saturating_add(1);
        delay
    }

    /// Forgets the failures of an object.
    pub fn forget(&self, object: &(String, String)) {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).remove(object);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_minute_and_is_reset_by_success() {
        let (failures, demo) = (Failures::default(), ("flin".to_owned(), "demo".to_owned()));
        let delays: Vec<_> = (0..9).map(|_| failures.count(demo.clone()).as_millis()).collect();
        assert_eq!(delays, [500, 1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000]);
        failures.forget(&demo);
        assert_eq!(failures.count(demo), DELAY_MIN);
    }
}
