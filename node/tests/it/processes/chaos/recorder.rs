//! Records the operations of all clients for the linearizability checker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use flin_check::linear::{self, FailureKind, Limits, Operation};

/// The maximum number of steps that the checker may take to find an order for one object's
/// operations.
const STEPS_MAX: u64 = 5_000_000;

/// A record of the clients' requests and the replies they received. Requests that definitely failed
/// are omitted.
pub struct HistoryRecorder {
    began: Instant,
    written: Mutex<RecorderState>,
}

#[derive(Default)]
struct RecorderState {
    history: Vec<Operation>,
    /// For each object, the send time of the most recent request that was answered.
    served_us: BTreeMap<u32, u64>,
    last_value: i64,
}

impl HistoryRecorder {
    /// Creates an empty history whose clock starts now.
    pub fn new() -> Self {
        HistoryRecorder { began: Instant::now(), written: Mutex::default() }
    }

    fn lock_state(&self) -> MutexGuard<'_, RecorderState> {
        self.written.lock().expect("no client panics while it writes")
    }

    /// Returns the current time on the history's clock.
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).expect("a short time")
    }

    /// Returns a value that has never been written. Values are spaced apart to leave room for
    /// counter increments.
    pub fn fresh_value(&self) -> i64 {
        let mut written = self.lock_state();
        written.last_value += 1_000;
        written.last_value
    }

    /// Records an operation that was answered or may still take effect.
    pub fn add(&self, operation: Operation) {
        let mut written = self.lock_state();
        if operation.response.is_some() {
            let served_us = written.served_us.entry(operation.object).or_default();
            *served_us = operation.from_us.max(*served_us);
        }
        written.history.push(operation);
    }

    /// Returns the `objects` for which no request sent after `since_us` has been answered.
    pub fn unserved(&self, objects: Range<u32>, since_us: u64) -> Vec<u32> {
        let written = self.lock_state();
        let is_served =
            |object: &u32| written.served_us.get(object).is_some_and(|at| *at > since_us);
        objects.filter(|object| !is_served(object)).collect()
    }

    /// Asserts that the recorded history of `objects` is linearizable, and returns a short summary.
    ///
    /// An object that would take too long to check does not fail the test, but is counted as
    /// undecided.
    pub fn judge(&self, objects: Range<u32>) -> String {
        let mut history = self.lock_state().history.clone();
        history.retain(|operation| objects.contains(&operation.object));

        // No keys expire in these tests, so clock error is irrelevant.
        let limits = Limits { clock_error_us: 0, steps_max: STEPS_MAX };
        let failures = linear::check(&history, &limits).expect("a well-formed history");

        let (wrong, undecided): (Vec<_>, Vec<_>) =
            failures.iter().partition(|failure| failure.kind == FailureKind::NotLinearizable);
        let wrong: Vec<String> = wrong.iter().map(ToString::to_string).collect();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));

        let unknown = history.iter().filter(|operation| operation.response.is_none()).count();
        format!(
            "{} operations, {unknown} of unknown outcome; {} objects undecided",
            history.len(),
            undecided.len()
        )
    }
}
