//! Deadlines, metrics and retries for the reconcile passes of every kind of resource.
//!
//! Retries back off exponentially. Each object has its own delay, so an object that keeps failing
//! does not delay the rest.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use tracing::{debug, warn};

use super::{Error, Result};
use crate::error_chain::error_chain;
use crate::metrics::Metrics;
use crate::requests::kind_of;

/// The deadline for a pass, including any retries by the Kubernetes client.
pub(super) const PASS_TIMEOUT: Duration = Duration::from_secs(30);

const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Runs a pass over an object, subject to the deadline.
///
/// # Errors
/// Returns the error from the pass, or [`Error::TimedOut`].
pub(crate) async fn run_with_deadline<K: Resource>(
    object: &K,
    metrics: &Metrics,
    failures: &Failures,
    pass: impl Future<Output = Result<Action>>,
) -> Result<Action> {
    let start = Instant::now();
    let result = tokio::time::timeout(PASS_TIMEOUT, pass).await.unwrap_or(Err(Error::TimedOut));
    metrics.observe_reconcile(result.is_ok(), start.elapsed());
    if result.is_ok() {
        failures.forget(&key(object));
    }
    result
}

/// Schedules the next attempt after a failed pass, with exponential backoff.
pub(crate) fn requeue_after_error<K>(object: &K, error: &Error, failures: &Failures) -> Action
where
    K: Resource<DynamicType = ()>,
{
    let kind = kind_of::<K>();
    let name = object.name_any();
    let delay = failures.count(key(object));
    if matches!(error, Error::Conflict) {
        debug!(kind, %name, "the object was changed during the pass, trying again");
    } else {
        warn!(kind, %name, error = %error_chain(error), ?delay, "reconcile failed");
    }
    Action::requeue(delay)
}

fn key<K: Resource>(object: &K) -> (String, String) {
    (object.namespace().unwrap_or_default(), object.name_any())
}

/// The number of consecutive failures for each object, keyed by namespace and name. Clones share
/// the same counts.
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

    /// Resets an object's failure count.
    pub fn forget(&self, object: &(String, String)) {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).remove(object);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_minute_and_is_reset_by_success() {
        let failures = Failures::default();
        let demo = ("flin".to_owned(), "demo".to_owned());
        let delays: Vec<_> = (0..9).map(|_| failures.count(demo.clone()).as_millis()).collect();
        assert_eq!(delays, [500, 1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000]);
        failures.forget(&demo);
        assert_eq!(failures.count(demo), DELAY_MIN);
    }
}
