//! The counters and latency histograms of a run.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};

/// The smallest latency that the histogram can distinguish.
const LATENCY_NS_MIN: u64 = 1_000;
/// The largest recordable latency. Larger latencies are clamped to this value.
const LATENCY_NS_MAX: u64 = 600_000_000_000;
/// The latency at or above which a response counts as slow.
const SLOW_NS: u64 = 100_000_000;
/// The number of significant digits recorded for latencies.
const SIGNIFICANT_DIGITS: u8 = 3;
/// The maximum number of distinct error kinds. Any further kinds are counted together.
const KINDS_MAX: usize = 32;

/// The result of a run, or of one thread in one stage.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The measurements from the measured stage. Errors and wrong values cover the whole run.
    pub measurements: Measurements,
    /// The duration of the measured stage.
    pub seconds: f64,
    /// The number of responses before the measured stage, during the fill and the warm-up.
    pub answered_before: u64,
    /// The CPU time that the generator's threads used during the measured stage.
    pub cpu_seconds: f64,
}

impl Outcome {
    /// Returns the number of responses per second, excluding responses that arrived after the
    /// measured time ended.
    pub fn per_second(&self) -> f64 {
        let in_time = self.measurements.reads.in_time + self.measurements.writes.in_time;
        if self.seconds > 0.0 { in_time as f64 / self.seconds } else { 0.0 }
    }
}

/// The measurements of one or more threads.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The statistics for reads.
    pub reads: OperationStats,
    /// The statistics for writes.
    pub writes: OperationStats,
    /// The number of reads of missing keys. They count as answered.
    pub misses: u64,
    /// The number of requests that were due before the end but were never sent, because the
    /// pipelines were full. The time that they had waited is included in the latencies.
    pub late: u64,
    /// The errors, grouped by kind.
    pub errors: Errors,
    /// The incorrect values that were read, grouped by kind.
    pub wrong: Errors,
}

/// The statistics for either reads or writes.
#[derive(Clone, Debug)]
pub struct OperationStats {
    /// The number of responses.
    pub answered: u64,
    /// The number of responses that arrived before the measured time ended.
    pub in_time: u64,
    /// The number of responses that took 100 ms or more.
    pub slow: u64,
    /// The latencies, in nanoseconds from a request's intended start to its response.
    pub latency_ns: Histogram<u64>,
}

/// Error counts, keyed by kind.
pub type Errors = BTreeMap<String, ErrorCount>;

/// The errors of one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorCount {
    /// The number of errors.
    pub count: u64,
    /// The message of the first error.
    pub first: String,
}

impl Measurements {
    /// Returns the combined statistics for reads and writes.
    pub fn all(&self) -> OperationStats {
        let mut all = self.reads.clone();
        all.add(&self.writes);
        all
    }

    pub(crate) fn add(&mut self, other: &Measurements) {
        self.reads.add(&other.reads);
        self.writes.add(&other.writes);
        self.misses += other.misses;
        self.late += other.late;
        add_errors(&mut self.errors, &other.errors);
        add_errors(&mut self.wrong, &other.wrong);
    }
}

impl Default for OperationStats {
    fn default() -> OperationStats {
        let latency_ns =
            Histogram::new_with_bounds(LATENCY_NS_MIN, LATENCY_NS_MAX, SIGNIFICANT_DIGITS)
                .expect("the histogram's bounds are valid");
        OperationStats { answered: 0, in_time: 0, slow: 0, latency_ns }
    }
}

impl OperationStats {
    /// Records a response.
    pub fn record(&mut self, latency_ns: u64, in_time: bool) {
        self.answered += 1;
        self.in_time += u64::from(in_time);
        self.slow += u64::from(latency_ns >= SLOW_NS);
        self.latency_ns.saturating_record(latency_ns);
    }

    fn add(&mut self, other: &OperationStats) {
        self.answered += other.answered;
        self.in_time += other.in_time;
        self.slow += other.slow;
        self.latency_ns.add(&other.latency_ns).expect("the histograms have the same bounds");
    }
}

/// Adds `count` errors of one kind. `text` supplies the message if this is the first error of that
/// kind.
pub fn add_error(errors: &mut Errors, kind: &str, count: u64, text: impl FnOnce() -> String) {
    if let Some(failed) = errors.get_mut(kind) {
        failed.count += count;
        return;
    }
    let kind = if errors.len() < KINDS_MAX { kind } else { "others" };
    let failed = errors.entry(kind.to_owned());
    failed.or_insert_with(|| ErrorCount { count: 0, first: text() }).count += count;
}

/// Merges in the errors from another thread or an earlier stage.
pub(crate) fn add_errors(errors: &mut Errors, others: &Errors) {
    for (kind, failed) in others {
        add_error(errors, kind, failed.count, || failed.first.clone());
    }
}

/// Returns the CPU time that this thread or process has used so far, depending on `clock`.
pub fn cpu_seconds(clock: ClockId) -> f64 {
    let time = clock_gettime(clock);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_of_100_ms_or_more_are_slow() {
        let mut measurements = Measurements::default();
        measurements.reads.record(99_999_999, true);
        measurements.reads.record(100_000_000, true);
        measurements.writes.record(u64::MAX, false);
        assert_eq!((measurements.all().answered, measurements.all().slow), (3, 2));
    }

    #[test]
    fn errors_are_counted_by_kind_with_the_first_message_of_each() {
        let mut errors = Errors::new();
        for text in ["ERR one", "MOVED 1 a:1", "ERR two"] {
            add_error(&mut errors, text.split(' ').next().unwrap(), 1, || text.to_owned());
        }
        let all: Vec<_> = errors.iter().map(|(k, f)| (&**k, f.count, &*f.first)).collect();
        assert_eq!(all, [("ERR", 2, "ERR one"), ("MOVED", 1, "MOVED 1 a:1")]);
        (0..100).for_each(|kind| add_error(&mut errors, &kind.to_string(), 1, String::new));
        assert!(errors.len() <= KINDS_MAX + 1);
        assert_eq!(errors.values().map(|failed| failed.count).sum::<u64>(), 103);
    }
}
