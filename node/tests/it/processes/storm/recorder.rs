//! Records the operations of all clients, for the checker of histories.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use flin_check::linear::{self, FailureKind, Limits, Operation};

/// How long the checker may search for an order of the operations of one object.
const STEPS_MAX: u64 = 5_000_000;

/// What clients asked, and what they were told. What surely failed is not written down.
pub struct HistoryRecorder {
    began: Instant,
    written: Mutex<Written>,
}

#[derive(Default)]
struct Written {
    history: Vec<Operation>,
    /// When the last request that was answered had been sent, for each object.
    served_us: BTreeMap<u32, u64>,
    last_value: i64,
}

impl HistoryRecorder {
    /// An empty history, whose time begins now.
    pub fn new() -> Self {
        HistoryRecorder { began: Instant::now(), written: Mutex::default() }
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock().expect("no client panics while it writes")
    }

    /// The time by the clock of the history.
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).expect("a short time")
    }

    /// A value that was never written; counters have room up to the next one.
    pub fn fresh_value(&self) -> i64 {
        let mut written = self.written();
        written.last_value += 1_000;
        written.last_value
    }

    /// Writes down an operation that was answered, or may yet take effect.
    pub fn add(&self, operation: Operation) {
        let mut written = self.written();
        if operation.response.is_some() {
            let served_us = written.served_us.entry(operation.object).or_default();
            *served_us = operation.from_us.max(*served_us);
        }
        written.history.push(operation);
    }

    /// Those of `objects` about which no request was answered that was sent after `since_us`.
    pub fn unserved(&self, objects: Range<u32>, since_us: u64) -> Vec<u32> {
        let written = self.written();
        let is_served =
            |object: &u32| written.served_us.get(object).is_some_and(|at| *at > since_us);
        objects.filter(|object| !is_served(object)).collect()
    }

    /// Judges all that was written down about `objects`, and says in a few words how much that was.
    ///
    /// An object that would take too long to decide accuses nobody, and is counted.
    pub fn judge(&self, objects: Range<u32>) -> String {
        let mut history = self.written().history.clone();
        history.retain(|operation| objects.contains(&operation.object));
        // Nothing expires here, so that no clock decides anything.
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
